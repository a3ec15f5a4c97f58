//! Finds the processes that a resource started, using a marker in their environment.
//!
//! Without cgroup v2, a program that leaves its process group (`setsid`, a double fork) could not be tracked. It cannot
//! lose its environment by accident, however: the kernel exposes the environment that a process was started with, and
//! children inherit it. Every process started for a resource therefore has variables that identify the resource.
//!
//! Only processes in this process's PID namespace match. A machine that hosts containers also sees their processes,
//! and their resources may have the same names.
//!
//! This is not a containment mechanism: a program that deliberately clears its environment is not found. Only a cgroup
//! can track such a program.

use crate::ProcessStat;
use crate::stat::{list_pids, skip_foreign};
use crate::watched::ProcessIdentity;
use nonpoison::Mutex;
use optional_fs::kernel;
use rustix::process::Signal;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::sync::Arc;
use std::time::Duration;

/// How long a scan waits, in total, for processes to complete `execve`. It blocks the thread that enforces the leases.
const EXEC_TIMEOUT: Duration = Duration::from_millis(20);
const EXEC_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A set of environment variables that together identify the processes started for one purpose.
#[derive(Debug, Clone)]
pub struct EnvironmentMarker {
    variables: Vec<(OsString, OsString)>,
    /// The result of the previous scan. An exiting process loses its environment before it closes its files and ports.
    known: Arc<Mutex<Vec<ProcessIdentity>>>,
}

impl EnvironmentMarker {
    /// Creates a marker from `variables`. An empty marker matches no process.
    pub fn new(variables: impl IntoIterator<Item = (OsString, OsString)>) -> Self {
        Self { variables: variables.into_iter().collect(), known: Arc::default() }
    }

    /// The variables to add to the environment of started programs.
    pub fn variables(&self) -> &[(OsString, OsString)] {
        &self.variables
    }

    /// Returns all running processes that have the marker, or had it in an earlier call. Reads one file for every process
    /// on the machine, which takes several milliseconds, so it is unsuitable for frequent checks.
    pub fn find(&self) -> io::Result<Vec<ProcessIdentity>> {
        let own_namespace = kernel::link_target("/proc/self/ns/pid")?;
        let (mut found, mut wait_left) = (Vec::new(), EXEC_TIMEOUT);
        for pid in list_pids()? {
            let environment = skip_foreign(read_environment(pid, &mut wait_left))?;
            if environment.is_some_and(|environment| self.matches_environment(&environment))
                && skip_foreign(kernel::link_target(format!("/proc/{pid}/ns/pid")))? == own_namespace
            {
                found.extend(ProcessIdentity::try_from_pid(pid)?);
            }
        }
        let mut known = self.known.lock();
        known.retain(|it| !found.contains(it) && it.is_running().unwrap_or(true));
        known.append(&mut found);
        Ok(known.clone())
    }

    /// Signals all processes that have the marker, and returns their number. Safe against PID reuse.
    pub fn signal(&self, signal: Signal) -> io::Result<usize> {
        let found = self.find()?;
        for identity in &found {
            // A process that has exited in the meantime needs no signal.
            let _ = identity.signal(signal);
        }
        Ok(found.len())
    }

    fn matches_environment(&self, environment: &[u8]) -> bool {
        let has = |name: &OsStr, value: &OsStr| {
            let variable = [name.as_bytes(), b"=", value.as_bytes()].concat();
            environment.split(|byte| *byte == 0).any(|found| found == variable)
        };
        !self.variables.is_empty() && self.variables.iter().all(|(name, value)| has(name, value))
    }
}

/// The environment of a process reads as empty during `execve`, so that is waited for.
fn read_environment(pid: i32, wait_left: &mut Duration) -> io::Result<Option<Vec<u8>>> {
    let read = || kernel::read_bytes(format!("/proc/{pid}/environ"));
    let environment = read()?;
    if !environment.as_ref().is_some_and(Vec::is_empty) {
        return Ok(environment);
    }
    while !wait_left.is_zero() && ProcessStat::try_read(pid)?.is_some_and(|stat| stat.is_loading()) {
        std::thread::sleep(EXEC_POLL_INTERVAL);
        *wait_left = wait_left.saturating_sub(EXEC_POLL_INTERVAL);
    }
    read()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marker_matches_only_if_all_variables_match_exactly() {
        let mark = EnvironmentMarker::new([("A".into(), "1".into()), ("B".into(), "x y\n".into())]);
        assert!(mark.matches_environment(b"PATH=/bin\0B=x y\n\0A=1\0"));
        for other in [&b"A=1\0"[..], b"A=1\0B=x y\n2\0", b"AA=1\0B=x y\n\0", b"A=11\0B=x y\n\0", b""] {
            assert!(!mark.matches_environment(other), "{other:?}");
        }
        assert!(!EnvironmentMarker::new([]).matches_environment(b"A=1\0"));
    }

    #[test]
    fn process_stays_known_without_its_environment_until_it_has_exited() {
        use std::io::{Read as _, Write as _};
        use std::process::{Command, Stdio};
        let mark = EnvironmentMarker::new([("MARKER_TEST".into(), std::process::id().to_string().into())]);
        let mut child = Command::new("sh")
            .args(["-c", "printf a; read -r line; exec env -i /bin/cat"])
            .envs(mark.variables().iter().cloned())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut input, mut output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        output.read_exact(&mut [0]).unwrap();
        let found = mark.find().unwrap();
        assert_eq!(found.len(), 1);
        input.write_all(b"\nb").unwrap();
        output.read_exact(&mut [0]).unwrap();
        assert_eq!(mark.find().unwrap(), found);
        drop(input);
        child.wait().unwrap();
        assert_eq!(mark.find().unwrap(), []);
    }
}
