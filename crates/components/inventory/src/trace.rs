//! Records the files that the descendants of a process actually read, using ptrace(2).
//!
//! Each descendant is stopped after every system call, and its open files are inspected. This catches every file,
//! however briefly it is open, and needs no knowledge of individual system calls. It costs about 30 microseconds per
//! call, which is acceptable only for a single run of an agent.
//!
//! Tracees are detached when the tracer exits. A tracee that receives a stop signal keeps running, because the ptrace
//! requests used here cannot leave it stopped.

use nix::sys::ptrace::{self, Options};
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use nonpoison::Mutex;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// `PTRACE_SYSCALL_INFO_EXIT` from `linux/ptrace.h`, which is part of the stable kernel ABI.
const PTRACE_SYSCALL_INFO_EXIT: u8 = 2;

/// Locale, time zone and documentation files. Like regenerated caches, they can differ without causing a failure.
const IGNORED_DIRS: [&str; 5] =
    ["/usr/share/locale", "/usr/lib/locale", "/usr/share/zoneinfo", "/usr/share/doc", "/usr/share/man"];

/// The set of files read so far, shared with the tracer thread.
#[derive(Debug, Clone, Default)]
pub struct TracedFiles(Arc<Mutex<BTreeSet<PathBuf>>>);

impl TracedFiles {
    /// Returns a snapshot of the set.
    pub fn files(&self) -> BTreeSet<PathBuf> {
        self.0.lock().clone()
    }

    fn add(&self, path: PathBuf) {
        let is_cache = path.extension().is_some_and(|end| end == "pyc" || end == "cache");
        let is_ignored = IGNORED_DIRS.iter().any(|dir| path.starts_with(dir));
        if is_cache || is_ignored || !super::is_installed(&path) || !path.is_file() {
            return;
        }
        self.0.lock().insert(path);
    }
}

/// Traces the processes that `process` starts from now on, until all have exited. Files that `process` itself opens are
/// not recorded. `on_attached` is called once tracing has begun.
pub fn trace_descendants(process: u32, read: &TracedFiles, on_attached: impl FnOnce()) -> io::Result<()> {
    let process = i32::try_from(process).map_err(io::Error::other)?;
    let options = Options::PTRACE_O_TRACESYSGOOD
        | Options::PTRACE_O_TRACEFORK
        | Options::PTRACE_O_TRACEVFORK
        | Options::PTRACE_O_TRACECLONE
        | Options::PTRACE_O_TRACEEXEC;
    for thread in std::fs::read_dir(format!("/proc/{process}/task"))?.flatten() {
        if let Some(thread) = thread.file_name().to_str().and_then(|name| name.parse().ok()) {
            ptrace::seize(Pid::from_raw(thread), options)?;
        }
    }
    on_attached();
    let mut tracer = Tracer { process, in_root_process: HashMap::new(), seen: HashSet::new(), read };
    loop {
        match waitpid(None, Some(WaitPidFlag::__WALL)) {
            Ok(status) => tracer.handle_status(status),
            Err(nix::errno::Errno::EINTR) => {}
            Err(nix::errno::Errno::ECHILD) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

struct Tracer<'r> {
    process: i32,
    /// For each thread, whether it belongs to the root process.
    in_root_process: HashMap<Pid, bool>,
    /// The open files already inspected, by thread and path.
    seen: HashSet<(Pid, PathBuf)>,
    read: &'r TracedFiles,
}

impl Tracer<'_> {
    fn handle_status(&mut self, status: WaitStatus) {
        match status {
            WaitStatus::PtraceSyscall(thread) => {
                if ptrace::syscall_info(thread).is_ok_and(|info| info.op == PTRACE_SYSCALL_INFO_EXIT) {
                    self.record_open_files(thread);
                }
                self.resume(thread, None);
            }
            WaitStatus::PtraceEvent(thread, _, event) => {
                if event == nix::libc::PTRACE_EVENT_EXEC {
                    self.in_root_process.remove(&thread);
                    self.record_exec(thread);
                }
                self.resume(thread, None);
            }
            WaitStatus::Stopped(thread, signal) => self.resume(thread, Some(signal)),
            WaitStatus::Exited(thread, _) | WaitStatus::Signaled(thread, ..) => {
                self.in_root_process.remove(&thread);
            }
            _ => {}
        }
    }

    /// Resumes a thread: until its next system call, or freely if it belongs to the root process.
    fn resume(&mut self, thread: Pid, signal: Option<Signal>) {
        let process = self.process;
        let is_own = *self.in_root_process.entry(thread).or_insert_with(|| is_thread_of(thread, process));
        // Resuming fails if the thread was killed meanwhile; `waitpid` then reports its exit.
        let _ = if is_own { ptrace::cont(thread, signal) } else { ptrace::syscall(thread, signal) };
    }

    /// Records the program and its dynamic loader after an `exec`.
    fn record_exec(&mut self, thread: Pid) {
        if let Ok(pid) = u32::try_from(thread.as_raw()) {
            super::processes::executable_files(pid).into_iter().for_each(|path| self.read.add(path));
        }
    }

    /// Records the files that a thread has open for reading only.
    fn record_open_files(&mut self, thread: Pid) {
        let open = std::fs::read_dir(format!("/proc/{thread}/fd")).into_iter().flatten().flatten();
        for entry in open {
            let Ok(path) = std::fs::read_link(entry.path()) else { continue };
            if !path.is_absolute() || !self.seen.insert((thread, path.clone())) {
                continue;
            }
            if is_read_only(thread, &entry.file_name().to_string_lossy()) {
                self.read.add(path);
            }
        }
    }
}

fn is_thread_of(thread: Pid, process: i32) -> bool {
    Path::new(&format!("/proc/{process}/task/{thread}")).exists()
}

/// Returns whether a descriptor is read-only. A file opened for writing is an output, not a dependency.
fn is_read_only(thread: Pid, fd: &str) -> bool {
    let text = std::fs::read_to_string(format!("/proc/{thread}/fdinfo/{fd}")).unwrap_or_default();
    let flags = text.lines().find_map(|line| line.strip_prefix("flags:"));
    flags.and_then(|flags| u32::from_str_radix(flags.trim(), 8).ok()).is_some_and(|flags| flags & 0o3 == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::process::{Command, Stdio};

    /// The shell waits on its standard input until the tracer has attached.
    #[test]
    #[ignore = "cargo xtask test"]
    fn trace_records_files_with_computed_names() {
        let mut shell = Command::new("/bin/sh")
            .args(["-c", "read go; name=ca; /bin/${name}t /usr/share/common-licenses/GPL-3 /etc/hostname"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut to, from) = (shell.stdin.take().unwrap(), shell.stdout.take().unwrap());
        let read = TracedFiles::default();
        let id = shell.id();
        let recorded = read.clone();
        let follower =
            std::thread::spawn(move || trace_descendants(id, &recorded, || to.write_all(b"go\n").unwrap()));
        assert!(BufReader::new(from).lines().count() > 0);
        follower.join().unwrap().unwrap();
        let files: BTreeSet<String> = read.files().iter().map(|path| path.display().to_string()).collect();
        let has = |end: &str| files.iter().any(|path| path.ends_with(end));
        assert!(has("/cat") && has("/libc.so.6") && has("/GPL-3"), "{files:?}");
        assert!(!has("hostname"), "files outside the installation directories are ignored: {files:?}");
        // The tracer has already reaped the shell.
        let _ = shell.wait();
    }

    #[test]
    fn tracing_missing_process_fails() {
        assert!(
            trace_descendants(u32::MAX >> 1, &TracedFiles::default(), || panic!("must not attach")).is_err()
        );
    }
}
