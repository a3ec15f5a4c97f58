//! Runs a program inside a host: a wrapper around `std::process::Command`.

use std::ffi::OsStr;
use std::fs::OpenOptions;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output, Stdio};

use crate::error::IoContext;
use crate::{Daemon, Host, LabError, agent, own_kernel, tool};

/// The cgroup of PID 1 and of all programs that are not daemons.
const DEFAULT_CGROUP: &str = "init";

/// A builder like [`std::process::Command`]. The program runs in the host's PID namespace but is a direct
/// child of this process, so its exit status, its pipes and [`Child::kill`] work as usual.
/// Standard input defaults to `/dev/null`.
#[must_use = "a command does nothing until it is run"]
pub struct HostCommand<'h> {
    host: &'h Host,
    command: Command,
    /// Whether `command` is `lab-agent run`, which stands in for a program on the host's own kernel.
    is_proxy: bool,
}

impl<'h> HostCommand<'h> {
    pub(crate) fn new(host: &'h Host, program: &OsStr) -> Self {
        if !host.has_own_kernel() {
            return Self::in_namespaces(host, program);
        }
        let proxy = Self::in_namespaces(host, own_kernel::agent_program().as_os_str());
        Self { is_proxy: true, ..proxy.arg("run").arg(program) }
    }

    pub(crate) fn in_namespaces(host: &'h Host, program: &OsStr) -> Self {
        let mut command = Command::new(program);
        command.env("PATH", tool::SEARCH_PATH).stdin(Stdio::null());
        command.envs(host.clock_environment());
        Self { host, command, is_proxy: false }
    }

    /// Adds an argument.
    pub fn arg(mut self, arg: impl AsRef<OsStr>) -> Self {
        self.command.arg(arg);
        self
    }

    /// Adds arguments.
    pub fn args<A: AsRef<OsStr>>(mut self, args: impl IntoIterator<Item = A>) -> Self {
        self.command.args(args);
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, key: impl AsRef<OsStr>, value: impl AsRef<OsStr>) -> Self {
        self.command.env(key, value);
        self
    }

    /// Sets the working directory, a path inside the host. The default is `/`.
    pub fn current_dir(mut self, dir: impl AsRef<Path>) -> Self {
        if self.is_proxy {
            return self.env(agent::WORKING_DIR_VARIABLE, dir.as_ref());
        }
        self.command.current_dir(dir);
        self
    }

    /// Sets standard input.
    pub fn stdin(mut self, stdin: impl Into<Stdio>) -> Self {
        self.command.stdin(stdin);
        self
    }

    /// Sets standard output.
    pub fn stdout(mut self, stdout: impl Into<Stdio>) -> Self {
        self.command.stdout(stdout);
        self
    }

    /// Sets standard error.
    pub fn stderr(mut self, stderr: impl Into<Stdio>) -> Self {
        self.command.stderr(stderr);
        self
    }

    /// Starts the program.
    pub fn spawn(self) -> Result<Child, LabError> {
        self.host.spawn(self.command, DEFAULT_CGROUP)
    }

    /// Runs the program and waits for it to exit.
    ///
    /// # Errors
    /// As [`HostCommand::spawn`]. A nonzero exit status is not an error.
    pub fn status(self) -> Result<ExitStatus, LabError> {
        let what = format!("wait for {:?} on {}", self.command.get_program(), self.host.name());
        self.spawn()?.wait().with_context(|| what)
    }

    /// Runs the program to completion and captures its output.
    ///
    /// # Errors
    /// As [`HostCommand::spawn`]. A nonzero exit status is not an error.
    pub fn output(self) -> Result<Output, LabError> {
        let what = format!("wait for {:?} on {}", self.command.get_program(), self.host.name());
        self.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?.wait_with_output().with_context(|| what)
    }

    /// Starts the program as a daemon that [`Host::daemon`] can look up by name. Its output is appended
    /// to a log file, which is kept after it exits.
    ///
    /// # Errors
    /// If a daemon with that name is already running, or the host has its own kernel; otherwise
    /// as [`HostCommand::spawn`].
    pub fn start_daemon(mut self, name: &str) -> Result<Daemon, LabError> {
        if self.is_proxy {
            return Err(LabError::OwnKernel { host: self.host.name().to_owned() });
        }
        if self.host.daemon(name).is_some_and(|earlier| earlier.is_running()) {
            let host = self.host.name().to_owned();
            return Err(LabError::AlreadyRunning { host, daemon: name.to_owned() });
        }
        let path = self.host.log_path(name);
        let what = || format!("open the log {}", path.display());
        let log = OpenOptions::new().create(true).append(true).open(&path).with_context(what)?;
        self.command.stdout(log.try_clone().with_context(what)?).stderr(log);

        let leaf = format!("daemon-{name}");
        let cgroup = self.host.cgroup().child(&leaf);
        // A previous daemon with this name may have been killed while frozen.
        cgroup.create()?;
        cgroup.set_frozen(false)?;
        let child = self.host.spawn(self.command, &leaf)?;
        let daemon = Daemon::new(name, child, path, cgroup);
        self.host.register_daemon(&daemon);
        Ok(daemon)
    }
}
