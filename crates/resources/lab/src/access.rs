//! Files and Unix sockets of a host, with or without a kernel of its own.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, thread};

use crate::error::IoContext;
use crate::{Host, LabError, agent};

/// A connection to a socket of a host.
pub trait Connection: Read + Write + Send {}

impl<T: Read + Write + Send> Connection for T {}

impl Host {
    /// Writes a file and creates its directory. The file survives a power loss.
    pub fn write_file(&self, path: &str, contents: &[u8]) -> Result<(), LabError> {
        let dir = Path::new(path).parent().unwrap_or(Path::new("/"));
        let written = if self.has_own_kernel() {
            self.run_on_file(r#"mkdir -p "${0%/*}/"; cat > "$0"; sync -f "$0""#, path, contents)?.map(drop)
        } else {
            self.within(|| fs::create_dir_all(dir).and_then(|()| fs::write(path, contents)))?
        };
        written.with_context(|| format!("write {path} on {}", self.name()))
    }

    pub fn read_file(&self, path: &str) -> Result<Vec<u8>, LabError> {
        let contents = if self.has_own_kernel() {
            self.run_on_file(r#"exec cat "$0""#, path, &[])?
        } else {
            self.within(|| fs::read(path))?
        };
        contents.with_context(|| format!("read {path} on {}", self.name()))
    }

    /// Returns the kernel's boot ID, which changes with each boot of a host that has its own kernel.
    pub fn boot_id(&self) -> Result<String, LabError> {
        let id = self.read_file("/proc/sys/kernel/random/boot_id")?;
        Ok(String::from_utf8_lossy(&id).trim().to_owned())
    }

    /// Connects to a Unix socket. On a host with its own kernel, a refused connection ends without data instead.
    pub fn connect_unix(&self, path: &str, read_timeout: Duration) -> Result<Box<dyn Connection>, LabError> {
        let has_own_kernel = self.has_own_kernel();
        let connect = || -> io::Result<Box<dyn Connection>> {
            if has_own_kernel {
                let stream = agent::connect_unix(Path::new(path))?;
                stream.set_read_timeout(Some(read_timeout))?;
                return Ok(Box::new(stream));
            }
            let stream = UnixStream::connect(path)?;
            stream.set_read_timeout(Some(read_timeout))?;
            Ok(Box::new(stream))
        };
        self.within_namespaces(connect)?.with_context(|| format!("connect to {path} on {}", self.name()))
    }

    /// Runs a shell script with `path` as `$0`, and returns its output. The inner error is that of the script.
    fn run_on_file(&self, script: &str, path: &str, input: &[u8]) -> Result<io::Result<Vec<u8>>, LabError> {
        let command = self.command("sh").args(["-ec", script, path]);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let stdin = child.stdin.take();
        let output = thread::scope(|scope| {
            // A script that stops reading reports the cause itself.
            scope.spawn(|| stdin.map(|mut stdin| stdin.write_all(input)));
            child.wait_with_output()
        });
        Ok(output.and_then(|output| match output.status.success() {
            true => Ok(output.stdout),
            false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
        }))
    }
}
