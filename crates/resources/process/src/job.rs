//! The description of a program to run, and the handle of the resulting child process.

use crate::cgroup::{Cgroup, CgroupError};
use crate::output::Output;
use crate::pid_file::PidFile;
use crate::pre_exec::{
    change_user_before_exec, join_cgroup_before_exec, reset_oom_score_before_exec, write_pid_before_exec,
};
use crate::start;
use crate::tree;
use crate::watched::{ProcessIdentity, WatchedProcess};
use rustix::process::{Pid, Signal, kill_process_group};
use std::ffi::OsString;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use tokio::process::{Child, Command};

/// The number of bytes of standard error that are kept if it is captured separately: about one screen.
const STDERR_MAX: usize = 4 << 10;

/// The user and group that a program runs as.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// The user ID.
    pub uid: u32,
    /// The ID of the user's primary group.
    pub gid: u32,
}

/// A program to run. It is executed without a shell and inherits no environment variables.
#[derive(Debug, Clone)]
pub struct Job {
    /// The absolute path of the executable.
    pub program: PathBuf,
    /// The arguments, passed verbatim.
    pub args: Vec<OsString>,
    /// The complete environment.
    pub environment: Vec<(OsString, OsString)>,
    /// The working directory. Defaults to `/`.
    pub working_dir: Option<PathBuf>,
    /// The user to run as. Defaults to the user of this process.
    pub user: Option<User>,
    /// The supplementary groups, if `user` is set.
    pub groups: Vec<u32>,
    /// The cgroup to run in.
    pub cgroup: Option<Cgroup>,
    /// The maximum amount of output to keep, in bytes.
    pub output_max: usize,
    /// The data for standard input, at most 64 KiB. Defaults to `/dev/null`.
    pub input: Option<Vec<u8>>,
    /// A file to append the output to; created if missing. If set, no output is captured, and the child survives
    /// the exit of this process. A pipe would be closed at that point, and the child would die of `SIGPIPE`.
    pub output_file: Option<PathBuf>,
    /// Whether standard error is captured separately, for output that will be parsed. Otherwise both streams are
    /// merged in the order in which they are read. They use two pipes, so writes to different streams in quick
    /// succession may be reordered; the order within each stream is preserved.
    pub separate_stderr: bool,
    /// A file that holds the child's PID while it runs. If this process dies, its next incarnation uses the file to
    /// find the orphaned run, and kills it before starting another run with the same PID file. Applies only to jobs
    /// that [`run`](crate::run()) waits for.
    pub pid_file: Option<PathBuf>,
}

impl Job {
    /// Creates a job with no arguments and an empty environment.
    pub fn new(program: impl Into<PathBuf>) -> Self {
        Self {
            program: program.into(),
            args: Vec::new(),
            environment: Vec::new(),
            working_dir: None,
            user: None,
            groups: Vec::new(),
            cgroup: None,
            output_max: 64 << 10,
            input: None,
            output_file: None,
            separate_stderr: false,
            pid_file: None,
        }
    }

    /// Appends an argument.
    #[must_use]
    pub fn arg(mut self, arg: impl Into<OsString>) -> Self {
        self.args.push(arg.into());
        self
    }

    /// Adds an environment variable.
    #[must_use]
    pub fn env(mut self, name: impl Into<OsString>, value: impl Into<OsString>) -> Self {
        self.environment.push((name.into(), value.into()));
        self
    }

    /// Adds the proxy variables of this process, such as `https_proxy` and `NO_PROXY`.
    #[must_use]
    pub fn with_proxy_variables(mut self) -> Self {
        let names = ["http_proxy", "https_proxy", "all_proxy", "no_proxy"];
        let is_proxy_variable = |name: &OsString| names.iter().any(|known| name.eq_ignore_ascii_case(known));
        self.environment.extend(std::env::vars_os().filter(|(name, _)| is_proxy_variable(name)));
        self
    }

    /// Starts the program without blocking this thread. If the executable is on an unresponsive disk, the future stays
    /// pending for as long as the caller waits. Dropping the returned handle leaves the child running; dropping the
    /// future kills it.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime.
    pub async fn start(self) -> Result<ChildProcess, SpawnError> {
        start::start(self).await
    }

    /// Returns a pipe that already holds the whole input, so that no writer has to wait for the child to read it.
    fn prepare_stdin(&self) -> std::io::Result<Stdio> {
        const PIPE: usize = 64 << 10;
        let Some(input) = &self.input else { return Ok(Stdio::null()) };
        if input.len() > PIPE {
            return Err(std::io::Error::other("the data for standard input exceeds 64 KiB"));
        }
        let (reader, mut writer) = std::io::pipe()?;
        writer.write_all(input)?;
        Ok(reader.into())
    }

    fn set_user(&self, command: &mut std::process::Command) {
        match &self.user {
            // When running as root, the standard library drops supplementary groups before it changes the user.
            Some(user) if self.groups.is_empty() => _ = command.gid(user.gid).uid(user.uid),
            Some(user) => change_user_before_exec(command, user, &self.groups),
            None => {}
        }
    }

    /// Starts the program and blocks until it has been executed: indefinitely if its disk is unresponsive.
    pub(crate) fn spawn(&self) -> Result<ChildProcess, SpawnError> {
        let failed = |source| SpawnError::Run { program: self.program.clone(), source };
        let mut command = std::process::Command::new(&self.program);
        command.args(&self.args).env_clear().envs(self.environment.iter().map(|(name, value)| (name, value)));
        command.current_dir(self.working_dir.as_deref().unwrap_or("/".as_ref())).process_group(0);
        command.stdin(self.prepare_stdin().map_err(failed)?).stdout(Stdio::piped()).stderr(Stdio::piped());
        if let Some(path) = &self.output_file {
            let refused = |source| SpawnError::OutputFile { path: path.clone(), source };
            // Append mode allows the file to be truncated while the child is writing to it.
            let file = File::options().create(true).append(true).mode(0o640).open(path).map_err(refused)?;
            command.stdout(file.try_clone().map_err(refused)?).stderr(file);
        }
        if let Some(path) = &self.pid_file {
            let refused = |source| SpawnError::PidFile { path: path.clone(), source };
            command.env(PidFile::VARIABLE, path);
            write_pid_before_exec(&mut command, File::create(path).map_err(refused)?);
        }
        if let Some(cgroup) = &self.cgroup {
            join_cgroup_before_exec(&mut command, cgroup.open_procs_file()?);
        }
        let is_protected = is_oom_protected();
        if is_protected {
            reset_oom_score_before_exec(&mut command);
        }
        self.set_user(&mut command);
        if self.pid_file.is_some() || self.cgroup.is_some() || is_protected || !self.groups.is_empty() {
            refuse_script_without_interpreter(&self.program).map_err(failed)?;
        }
        let mut child = Command::from(command).spawn().map_err(failed)?;
        let pid = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        let pid = pid.ok_or_else(|| failed(std::io::Error::other("the child process has no PID")))?;
        if is_protected && self.user.is_some() {
            // This fails if the child has already exited.
            let _ = std::fs::write(format!("/proc/{}/oom_score_adj", pid.as_raw_nonzero()), "0");
        }
        let output = Output::with_limit(self.output_max);
        let errors = if self.separate_stderr { Output::with_limit(STDERR_MAX) } else { output.clone() };
        let mut readers = tokio::task::JoinSet::new();
        if let Some(stdout) = child.stdout.take() {
            readers.spawn(output.clone().capture(stdout));
        }
        if let Some(stderr) = child.stderr.take() {
            readers.spawn(errors.clone().capture(stderr));
        }
        Ok(ChildProcess { child, pid, output, errors, readers })
    }
}

/// Whether this process is protected from the OOM killer. Children would inherit the protection, and the kernel would
/// then kill the administrator's login session instead of a service that exhausts memory.
fn is_oom_protected() -> bool {
    let own = std::fs::read_to_string("/proc/self/oom_score_adj").unwrap_or_default();
    own.trim().parse().is_ok_and(|score: i32| score < 0)
}

/// Fails with `ENOEXEC` for a text file without a `#!` line, as the kernel does. With a `pre_exec` hook the program is
/// started through the C library's `execvp`, which would otherwise pass such a file to a shell.
fn refuse_script_without_interpreter(program: &Path) -> std::io::Result<()> {
    let mut header = [0; 128];
    let count = File::open(program)?.read(&mut header)?;
    let header = &header[..count];
    if header.starts_with(b"#!") || header.contains(&0) {
        return Ok(());
    }
    Err(rustix::io::Errno::NOEXEC.into())
}

/// The reason why a program could not be started.
#[derive(Debug, thiserror::Error)]
pub enum SpawnError {
    /// The operating system returned an error.
    #[error("cannot run {}: {source}", program.display())]
    Run {
        /// Path of the program.
        program: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The output file cannot be opened.
    #[error("cannot open the output file {}: {source}", path.display())]
    OutputFile {
        /// Path of the output file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The PID file cannot be written.
    #[error("cannot write the PID file {}: {source}", path.display())]
    PidFile {
        /// Path of the PID file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// A run orphaned by a previous incarnation of this process was killed but has not exited.
    #[error("process {pid}, left running by a previous resource monitor, was killed but has not exited")]
    OrphanStillRunning {
        /// The PID of the remaining process.
        pid: i32,
    },
    /// It is unknown whether a previous incarnation of this process has left a run.
    #[error("cannot determine whether a previous resource monitor has left the program running: {0}")]
    OrphanUnknown(#[source] std::io::Error),
    /// The job's cgroup cannot be joined.
    #[error(transparent)]
    Cgroup(#[from] CgroupError),
}

/// The handle of a started child process.
#[derive(Debug)]
pub struct ChildProcess {
    child: Child,
    pid: Pid,
    output: Output,
    errors: Output,
    readers: tokio::task::JoinSet<()>,
}

impl ChildProcess {
    /// The child's PID, which is also its process group ID.
    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// The output captured so far.
    pub fn output(&self) -> &Output {
        &self.output
    }

    /// The standard error captured so far, or the merged output if the streams are not captured separately.
    pub fn errors(&self) -> &Output {
        &self.errors
    }

    /// Returns a watcher for the child's exit that can outlive this handle, or `None` if the child has exited.
    pub fn watch(&self) -> Option<WatchedProcess> {
        WatchedProcess::open(self.pid)
    }

    /// Waits for the child to exit. Does not wait for its descendants.
    pub async fn wait(&mut self) -> std::io::Result<ExitStatus> {
        self.child.wait().await
    }

    /// Signals the child's process group. It is not an error if the group no longer exists.
    pub fn signal(&self, signal: Signal) {
        // The PID cannot be reused until the child has been reaped.
        if self.child.id().is_some() {
            let _ = kill_process_group(self.pid, signal);
        }
    }

    /// Kills the child, its process group and all its descendants, unless it has already exited.
    pub(crate) fn kill_tree(&self) {
        // The PID cannot be reused until the child has been reaped.
        if let Some(leader) =
            self.child.id().and_then(|_| ProcessIdentity::from_pid(self.pid.as_raw_nonzero().get()))
        {
            tree::kill(leader);
        }
        // The child may be a zombie while other members of its process group are still running.
        self.signal(Signal::KILL);
    }

    /// Waits until all writers have closed the output pipes, or until `timeout` has elapsed.
    pub(crate) async fn drain_output(&mut self, timeout: std::time::Duration) {
        let all = async { while self.readers.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(timeout, all).await;
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // Descendants may still write output, so keep reading until end of file.
        self.readers.detach_all();
    }
}
