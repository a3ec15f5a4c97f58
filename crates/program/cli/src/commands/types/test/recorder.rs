//! Records the files that a resource reads. A separate process traces everything that a monitor starts.

use crate::failure::CliError;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::Read as _;
use std::process::{Child, Command, Stdio};

/// The tracer processes, one for each monitor.
#[derive(Default)]
pub(super) struct Recorder(RefCell<Vec<Child>>);

impl Recorder {
    /// Starts tracing the processes that the monitor with PID `monitor` starts from now on.
    pub(super) fn trace(&self, monitor: u32) -> Result<(), CliError> {
        let failure = |error: String| {
            CliError::new("cannot record the files that the resource uses")
                .because(error)
                .next("run `sudo steadfast type test …`, or omit --record to run only the test")
        };
        let spawned = Command::new("/proc/self/exe")
            .arg("trace")
            .arg(monitor.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut child = spawned.map_err(|error| failure(error.to_string()))?;
        let is_ready = child.stdout.as_mut().is_some_and(|out| out.read_exact(&mut [0]).is_ok());
        if is_ready {
            self.0.borrow_mut().push(child);
            return Ok(());
        }
        // The tracer exits if it cannot trace.
        let output = child.wait_with_output().map_err(|error| failure(error.to_string()))?;
        Err(failure(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
    }

    /// Stops all tracers and returns the paths that were read.
    pub(super) fn finish(&self) -> BTreeSet<String> {
        let mut files = BTreeSet::new();
        for child in self.0.borrow_mut().drain(..) {
            // Closing its standard input makes the tracer print its results.
            let stdout = child.wait_with_output().map(|output| output.stdout).unwrap_or_default();
            let paths = stdout.split(|byte| *byte == 0).filter(|path| !path.is_empty());
            files.extend(paths.map(|path| String::from_utf8_lossy(path).into_owned()));
        }
        files
    }
}
