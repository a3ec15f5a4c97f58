//! Monitor executables, and starting them.

use crate::output::MonitorOutput;
use resource_api::message::VERSIONS;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

/// A monitor executable. It receives its socket as standard input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// A description of what it monitors, for messages: "the built-in types".
    pub description: String,
    /// The path of the executable.
    pub path: PathBuf,
    /// The name in process listings (`argv[0]`).
    pub process_name: OsString,
    /// The command-line arguments.
    pub args: Vec<OsString>,
}

impl Program {
    /// The name under which `steadfast` runs as [`Self::restricted_monitor`].
    pub const RESTRICTED_MONITOR: &str = "steadfast-restricted-monitor";

    /// The running executable as the monitor of the built-in types, OCF agents and systemd units. `/proc/self/exe`
    /// refers to the running version even after its file has been replaced.
    pub fn built_in() -> Self {
        Self {
            description: "the built-in types, agents and units".to_owned(),
            path: "/proc/self/exe".into(),
            process_name: "steadfast".into(),
            args: vec!["monitor".into()],
        }
    }

    /// The program `steadfast` at `path`, as the monitor of the types that do not configure the machine.
    pub fn restricted_monitor(path: &Path) -> Self {
        Self { path: path.to_owned(), process_name: Self::RESTRICTED_MONITOR.into(), ..Self::built_in() }
    }

    /// The plug-in host: a small, dynamically linked executable that is installed with the running one. It takes a
    /// library as its argument.
    pub fn plugin_host() -> Self {
        let running = std::env::current_exe().unwrap_or_default();
        Self {
            description: "plug-ins".to_owned(),
            path: plugin_host_path(&running),
            process_name: PLUGIN_HOST.into(),
            args: Vec::new(),
        }
    }

    /// Adds the plug-in library as an argument.
    #[must_use]
    pub fn with_library(mut self, library: &Path) -> Self {
        self.description = format!("the plug-in {}", library.display());
        self.args.push(library.into());
        self
    }
}

const PLUGIN_HOST: &str = "steadfast-plugin-host";

/// The plug-in host of `program`: in the same directory, or else in `lib/steadfast` of the same prefix, as packaged.
///
/// Baselines record this path, so it must not change when only the file is missing.
fn plugin_host_path(program: &Path) -> PathBuf {
    let sibling = program.with_file_name(PLUGIN_HOST);
    let packaged_dir = program.ancestors().nth(2).map(|prefix| prefix.join("lib/steadfast"));
    match packaged_dir {
        Some(dir) if !sibling.exists() && dir.is_dir() => dir.join(PLUGIN_HOST),
        _ => sibling,
    }
}

/// Returns a hint if the plug-in host is missing, because `cargo install steadfast` does not install it.
fn installation_advice(path: &Path) -> &'static str {
    match path.ends_with(PLUGIN_HOST) && !path.exists() {
        true => {
            "; native plug-ins need it: install the package, or repeat your `cargo install` for `plugin-host`"
        }
        false => "",
    }
}

/// An error from starting a monitor.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The process could not be spawned.
    #[error("could not start the resource monitor {}: {source}{}", path.display(), installation_advice(path))]
    Spawn {
        /// The program.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The handshake timed out, and the monitor was killed.
    #[error("the resource monitor did not send a handshake within {0} s and was killed")]
    HandshakeTimeout(u64),
    /// The monitor exited before the handshake.
    #[error("the resource monitor {how}{}", if output.is_empty() { String::new() } else { format!(": {output}") })]
    Exited {
        /// The reason for the exit.
        how: String,
        /// The last lines of the monitor's output.
        output: String,
    },
    /// There is no common protocol version.
    #[error(
        "the resource monitor ({software}) supports monitor protocol versions {oldest} to {newest}, \
         but {} to {} are required; install the same version of Steadfast as the daemon", VERSIONS.0, VERSIONS.1
    )]
    IncompatibleProtocol {
        /// The monitor's software version.
        software: String,
        /// The oldest protocol version that it supports.
        oldest: u32,
        /// The newest protocol version that it supports.
        newest: u32,
    },
}

/// A monitor's process, the client's end of its socket, and its output.
pub(crate) struct Spawned {
    pub(crate) child: Child,
    pub(crate) pid: u32,
    pub(crate) socket: UnixStream,
    pub(crate) output: MonitorOutput,
}

/// Starts a program with a socket as its standard input, in `cgroup` if one is given.
///
/// Waiting for the child's `exec` and moving it into the cgroup can take hundreds of milliseconds on a busy machine, so
/// both run on a blocking thread.
pub(crate) async fn spawn(program: &Program, cgroup: Option<&Path>) -> Result<Spawned, StartError> {
    let (owned, cgroup) = (program.clone(), cgroup.map(Path::to_owned));
    let spawned =
        tokio::task::spawn_blocking(move || spawn_and_wait_for_exec(&owned, cgroup.as_deref())).await;
    spawned.map_err(|error| StartError::Spawn { path: program.path.clone(), source: error.into() })?
}

fn spawn_and_wait_for_exec(program: &Program, cgroup: Option<&Path>) -> Result<Spawned, StartError> {
    let failed = |source| StartError::Spawn { path: program.path.clone(), source };
    let (ours, theirs) = std::os::unix::net::UnixStream::pair().map_err(failed)?;
    ours.set_nonblocking(true).map_err(failed)?;
    let mut command = std::process::Command::new(&program.path);
    command.arg0(&program.process_name).args(&program.args).process_group(0).current_dir("/");
    // The service manager's variables are meant for the daemon, not for its monitors.
    for variable in ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID", "LISTEN_FDS", "LISTEN_PID"] {
        command.env_remove(variable);
    }
    command.stdin(Stdio::from(OwnedFd::from(theirs))).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = Command::from(command).kill_on_drop(true).spawn().map_err(failed)?;
    let pid = child.id().ok_or_else(|| failed(io::Error::other("the process has no PID")))?;
    if let Some(dir) = cgroup
        // The monitor has no children yet, because it waits for the handshake first. It also works outside its cgroup,
        // only with less isolation.
        && let Err(error) = fs::write(dir.join("cgroup.procs"), pid.to_string())
    {
        tracing::warn!(%error, cgroup = %dir.display(), "could not move a resource monitor into its cgroup");
    }
    let printed = MonitorOutput::spawn_reader(&program.description, child.stderr.take());
    let socket = UnixStream::from_std(ours).map_err(failed)?;
    Ok(Spawned { child, pid, socket, output: printed })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plugin_host_is_a_sibling_or_in_the_packaged_directory() {
        let prefix = tempfile::tempdir().unwrap();
        let (bin, lib) = (prefix.path().join("bin"), prefix.path().join("lib/steadfast"));
        let found = || plugin_host_path(&bin.join("steadfast"));
        fs::create_dir(&bin).unwrap();
        assert_eq!(found(), bin.join(PLUGIN_HOST));
        fs::create_dir_all(&lib).unwrap();
        assert_eq!(found(), lib.join(PLUGIN_HOST));
        fs::write(bin.join(PLUGIN_HOST), "").unwrap();
        assert_eq!(found(), bin.join(PLUGIN_HOST));
    }
}
