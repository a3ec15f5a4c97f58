//! A process that does nothing but keep the device of an armed watchdog open.
//!
//! A watchdog whose daemon has ended goes on counting, and restarts the machine unless another daemon is back in
//! time. But its device is free then, and at a reboot systemd opens it, with a time-out of ten minutes and a feeding
//! whenever it likes (`RebootWatchdogSec=`): what the cluster runs could go on for so long. So the device stays open
//! and in use, until the next daemon ends this process, or the machine restarts.
//!
//! systemd kills all processes at the end of a shutdown, except those whose name begins with `@`: these belong to the
//! file systems that are still needed (<https://systemd.io/ROOT_STORAGE_DAEMONS>).
//!
//! The process is this program again. A program whose `main` does not call [`hold_if_asked`] has no such process, and
//! neither have tests.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// What it is called, by which it knows its task.
const NAME: &str = "@steadfast-watchdog";

/// Whether this program would know it.
static KNOWS_ITS_TASK: AtomicBool = AtomicBool::new(false);

/// How long it may take to end after it was killed.
const ENDS: Duration = Duration::from_secs(2);

/// For the first lines of `main`, with the name by which the program was called: if that is the one of this
/// process, it never returns.
pub fn hold_if_asked(name: &OsStr) {
    if name == NAME {
        loop {
            std::thread::park();
        }
    }
    KNOWS_ITS_TASK.store(true, Ordering::Relaxed);
}

/// The process, as its daemon has it. It outlives this value.
#[derive(Debug)]
pub(super) struct Holder(Option<Child>);

impl Holder {
    pub(super) fn start(device: File) -> io::Result<Self> {
        if !KNOWS_ITS_TASK.load(Ordering::Relaxed) {
            return Ok(Self(None));
        }
        // A package may have replaced the file.
        let program = std::env::current_exe().ok().filter(|path| path.exists());
        let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
        command.arg0(NAME).env_clear().process_group(0).current_dir("/");
        command.stdin(Stdio::from(device)).stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().map(Some).map(Self)
    }

    /// The watchdog is disarmed, and is to be closed.
    pub(super) fn end(self) {
        if let Some(mut child) = self.0 {
            // One that has ended already is as good.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Ends the process that a former daemon left at this device; whether there was one.
pub(super) fn end(device: &Path) -> bool {
    let Ok(device) = fs::metadata(device) else { return false };
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let found = processes.map(|process| process.path()).find(|process| {
        let name = fs::read(process.join("cmdline")).unwrap_or_default();
        let holds_it = || {
            let input = fs::metadata(process.join("fd/0"));
            input.is_ok_and(|input| (input.dev(), input.ino()) == (device.dev(), device.ino()))
        };
        name.split(|byte| *byte == 0).next() == Some(NAME.as_bytes()) && holds_it()
    });
    let Some(process) = found else { return false };
    let number = process.file_name().and_then(|name| name.to_str()?.parse().ok());
    let Some(pid) = number.and_then(rustix::process::Pid::from_raw) else { return false };
    let until = Instant::now() + ENDS;
    let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
    // Its files are closed before nothing of it can be read any more.
    while fs::read_link(process.join("fd/0")).is_ok() && Instant::now() < until {
        std::thread::sleep(Duration::from_millis(2));
    }
    true
}
