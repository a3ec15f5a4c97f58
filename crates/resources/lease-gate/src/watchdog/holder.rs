//! The holder process, which keeps the device of an armed watchdog open.
//!
//! After the daemon exits, the watchdog keeps counting, and resets the machine unless a new daemon starts in time. If
//! the device were free, systemd would open it during a reboot, set a timeout of ten minutes and feed it
//! (`RebootWatchdogSec=`), so cluster resources could keep running for that long. The holder keeps the device busy
//! until the next daemon kills the holder or the machine resets.
//!
//! At the end of a shutdown, systemd kills all processes except those whose name starts with `@`, a convention for
//! daemons that back the root file system (<https://systemd.io/ROOT_STORAGE_DAEMONS>).
//!
//! A watchdog that cannot be disarmed (`nowayout`) gets a holder that feeds it indefinitely, which has the same effect.
//!
//! The holder is another instance of this executable. Programs whose `main` does not call [`run_holder_if_requested`],
//! including tests, start no holder.

use super::device::KEEPALIVE_BYTE;
use crate::WatchdogError;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The `argv[0]` that makes this executable act as the holder.
const HOLDER_PROCESS_NAME: &str = "@steadfast-watchdog";

/// The argument that makes the holder feed the device.
const FEED_ARGUMENT: &str = "feed";

/// A fraction of the shortest timeout, which is one second.
const FEED_INTERVAL: Duration = Duration::from_millis(200);

/// Whether `main` calls [`run_holder_if_requested`], so that this executable can act as the holder.
static CAN_ACT_AS_HOLDER: AtomicBool = AtomicBool::new(false);

/// Time to wait for a killed holder to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Call this at the start of `main` with `argv[0]`. If this process was started as the holder, it never returns.
pub fn run_holder_if_requested(name: &OsStr) {
    if name == HOLDER_PROCESS_NAME {
        if std::env::args_os().nth(1).is_some_and(|argument| argument == FEED_ARGUMENT) {
            feed_indefinitely();
        }
        loop {
            std::thread::park();
        }
    }
    CAN_ACT_AS_HOLDER.store(true, Ordering::Relaxed);
}

fn feed_indefinitely() -> ! {
    // The watchdog is also fed without real-time priority, and an error has no remedy here.
    let _ = scheduling::make_real_time();
    loop {
        let _ = rustix::io::write(io::stdin(), KEEPALIVE_BYTE);
        std::thread::sleep(FEED_INTERVAL);
    }
}

/// Starts a holder that feeds the device until the next daemon arms it.
pub(super) fn start_feeder(device: File) -> io::Result<()> {
    let HolderProcess(child) = HolderProcess::start_with(device, &[FEED_ARGUMENT])?;
    let mut child = child.ok_or(io::ErrorKind::Unsupported)?;
    // This daemon kills the process if it arms the device again, and must then collect its exit status.
    let _ = std::thread::Builder::new().name("watchdog-reaper".to_owned()).spawn(move || child.wait());
    Ok(())
}

/// The daemon's handle to the holder process. The process outlives this value.
#[derive(Debug)]
pub(super) struct HolderProcess(Option<Child>);

impl HolderProcess {
    pub(super) fn start(device: File) -> io::Result<Self> {
        Self::start_with(device, &[])
    }

    fn start_with(device: File, arguments: &[&str]) -> io::Result<Self> {
        if !CAN_ACT_AS_HOLDER.load(Ordering::Relaxed) {
            return Ok(Self(None));
        }
        // A package upgrade may have replaced the executable.
        let program = std::env::current_exe().ok().filter(|path| path.exists());
        let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
        command.arg0(HOLDER_PROCESS_NAME).args(arguments).env_clear().process_group(0).current_dir("/");
        command.stdin(Stdio::from(device)).stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().map(Some).map(Self)
    }

    /// Kills the holder after the watchdog has been disarmed, so that the device is closed.
    pub(super) fn kill(self) {
        if let Some(mut child) = self.0 {
            // Errors mean that the process has already exited, which is the desired result.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Kills the holder that a previous daemon left on this device. Returns whether there was one.
pub(super) fn kill_stale_holder(device: &Path) -> bool {
    let Ok(device) = fs::metadata(device) else { return false };
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let found = processes.map(|process| process.path()).find(|process| {
        let name = fs::read(process.join("cmdline")).unwrap_or_default();
        let holds_device = || {
            let input = fs::metadata(process.join("fd/0"));
            input.is_ok_and(|input| (input.dev(), input.ino()) == (device.dev(), device.ino()))
        };
        name.split(|byte| *byte == 0).next() == Some(HOLDER_PROCESS_NAME.as_bytes()) && holds_device()
    });
    let Some(process) = found else { return false };
    let number = process.file_name().and_then(|name| name.to_str()?.parse().ok());
    let Some(pid) = number.and_then(rustix::process::Pid::from_raw) else { return false };
    let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
    true
}

/// Repeats `open` until the killed holder has released the device. Nothing in `/proc` shows that moment: the kernel
/// releases a file after it has removed the file from the process.
pub(super) fn open_when_released<T>(open: impl Fn() -> Result<T, WatchdogError>) -> Result<T, WatchdogError> {
    let deadline = Instant::now() + EXIT_TIMEOUT;
    loop {
        match open() {
            Err(WatchdogError::Busy { .. }) if Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(2));
            }
            opened => return opened,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_that_is_released_late_is_opened() {
        let attempts = std::cell::Cell::new(0);
        let opened = open_when_released(|| match attempts.replace(attempts.get() + 1) {
            0 => Err(WatchdogError::Busy { path: "/dev/watchdog".into() }),
            attempt => Ok(attempt),
        });
        assert_eq!(opened.ok(), Some(1));
    }
}
