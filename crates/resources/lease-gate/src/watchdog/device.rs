//! The kernel's watchdog device interface (Documentation/watchdog/watchdog-api.rst).
#![allow(
    unsafe_code,
    reason = "ioctl(2) accesses memory as its request number specifies, which the compiler cannot check"
)]

use super::{WatchdogError, holder};
use rustix::fs::{major, minor};
use rustix::io::Errno;
use rustix::ioctl::{Getter, Opcode, Updater, ioctl, opcode};
use std::ffi::c_int;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// `struct watchdog_info`.
#[repr(C)]
#[derive(Clone, Copy)]
struct WatchdogInfo {
    options: u32,
    firmware_version: u32,
    identity: [u8; 32],
}

/// Request numbers from linux/watchdog.h.
const WDIOC_GETSUPPORT: Opcode = opcode::read::<WatchdogInfo>(b'W', 0);
const WDIOC_SETOPTIONS: Opcode = opcode::read::<c_int>(b'W', 4);
const WDIOC_SETTIMEOUT: Opcode = opcode::read_write::<c_int>(b'W', 6);
const WDIOC_GETTIMEOUT: Opcode = opcode::read::<c_int>(b'W', 7);

/// The driver supports magic close.
const WDIOF_MAGICCLOSE: u32 = 0x0100;

/// The option that stops the timer.
const WDIOS_DISABLECARD: c_int = 1;

/// Writing any byte other than the magic character `V` feeds the watchdog.
pub(super) const KEEPALIVE_BYTE: &[u8] = b"\0";
const MAGIC_CLOSE_BYTE: &[u8] = b"V";

/// Major and minor number of `/dev/watchdog`, the legacy alias of `/dev/watchdog0`.
const LEGACY_DEVICE_NUMBER: (u32, u32) = (10, 130);

/// An armed watchdog device. Dropping it does not disarm it.
#[derive(Debug)]
pub(super) struct Device {
    file: File,
    path: PathBuf,
    identity: String,
}

impl Device {
    pub(super) fn arm(path: &Path, timeout: Duration) -> Result<Self, WatchdogError> {
        let unknown = |source| {
            system_error(format!("determine whether the watchdog {} can be disarmed", path.display()), source)
        };
        if is_nowayout(path, Path::new("/sys")).map_err(unknown)? {
            return Err(WatchdogError::NoWayOut { path: path.to_owned() });
        }
        let file = File::options().write(true).open(path).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => WatchdogError::Missing { path: path.to_owned() },
            io::ErrorKind::ResourceBusy => WatchdogError::Busy { path: path.to_owned() },
            _ => system_error(format!("open the watchdog {}", path.display()), source),
        })?;
        // SAFETY: `WDIOC_GETSUPPORT` writes one `struct watchdog_info`, for which every bit pattern is valid.
        let info: WatchdogInfo = unsafe { ioctl(&file, Getter::<WDIOC_GETSUPPORT, WatchdogInfo>::new()) }
            .map_err(|source| {
                // Do not disarm here: nothing must be written to a device that is not a watchdog.
                system_error(format!("identify {} (is it a watchdog?)", path.display()), source.into())
            })?;
        let name = info.identity.split(|byte| *byte == 0).next().unwrap_or_default();
        let identity = String::from_utf8_lossy(name).into_owned();
        let device = Self { file, path: path.to_owned(), identity };
        match device.configure(info.options, timeout) {
            Ok(()) => Ok(device),
            Err(error) => {
                // Opening the device has armed it. Report the original error, not a failure to disarm.
                let _ = device.disarm();
                Err(error)
            }
        }
    }

    fn configure(&self, options: u32, timeout: Duration) -> Result<(), WatchdogError> {
        let (path, identity) = (self.path.clone(), self.identity.clone());
        if options & WDIOF_MAGICCLOSE == 0 {
            return Err(WatchdogError::NoMagicClose { path, identity });
        }
        let mut seconds = c_int::try_from(timeout.as_secs()).unwrap_or(c_int::MAX);
        // Some drivers reject the request but already have the right timeout, and others choose a different value.
        // The result is therefore ignored, and the effective timeout is read back below.
        // SAFETY: `WDIOC_SETTIMEOUT` reads and writes one `int`.
        let _ = unsafe { ioctl(&self.file, Updater::<WDIOC_SETTIMEOUT, c_int>::new(&mut seconds)) };
        // SAFETY: `WDIOC_GETTIMEOUT` writes one `int`.
        let actual = unsafe { ioctl(&self.file, Getter::<WDIOC_GETTIMEOUT, c_int>::new()) };
        let instead = actual.ok().and_then(|actual| u64::try_from(actual).ok()).map(Duration::from_secs);
        match instead {
            Some(actual) if actual == timeout => Ok(()),
            _ => Err(WatchdogError::Timeout { path, identity, requested: timeout, instead }),
        }
    }

    pub(super) fn identity(&self) -> &str {
        &self.identity
    }

    /// Duplicates the descriptor for the holder process, which keeps the device open after this process exits.
    pub(super) fn clone_file(&self) -> io::Result<File> {
        self.file.try_clone()
    }

    pub(super) fn feed(&self) -> Result<(), WatchdogError> {
        (&self.file)
            .write_all(KEEPALIVE_BYTE)
            .map_err(|source| system_error(format!("feed the watchdog {}", self.path.display()), source))
    }

    /// Stops the timer. If the driver does not allow that, leaves a process that feeds the device instead.
    pub(super) fn disarm(self) -> Result<(), WatchdogError> {
        // The magic close does not report a failure. This request does, but it cannot serve as a test when the device is
        // armed, because it would interrupt the protection.
        let mut options = WDIOS_DISABLECARD;
        // SAFETY: `WDIOC_SETOPTIONS` reads one `int`.
        let stopped = unsafe { ioctl(&self.file, Updater::<WDIOC_SETOPTIONS, c_int>::new(&mut options)) };
        if stopped == Err(Errno::BUSY) {
            let what = format!("keep feeding the watchdog {}, which cannot be stopped", self.path.display());
            return holder::start_feeder(self.file).map_err(|source| system_error(what, source));
        }
        (&self.file)
            .write_all(MAGIC_CLOSE_BYTE)
            .map_err(|source| system_error(format!("disarm the watchdog {}", self.path.display()), source))
    }
}

fn system_error(what: String, source: io::Error) -> WatchdogError {
    WatchdogError::System { what, source }
}

/// Whether sysfs reports that the device cannot be disarmed. Such a device is never opened, because opening arms it.
fn is_nowayout(path: &Path, sys: &Path) -> io::Result<bool> {
    let device = optional_fs::read_metadata(path)?.filter(|device| device.file_type().is_char_device());
    device.map_or(Ok(false), |device| read_nowayout((major(device.rdev()), minor(device.rdev())), sys))
}

fn read_nowayout(number: (u32, u32), sys: &Path) -> io::Result<bool> {
    let dir = match number {
        LEGACY_DEVICE_NUMBER => sys.join("class/watchdog/watchdog0"),
        (major, minor) => sys.join(format!("dev/char/{major}:{minor}")),
    };
    Ok(optional_fs::kernel::read_text(dir.join("nowayout"))?.is_some_and(|value| value.trim() == "1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nowayout_is_detected_from_sysfs() {
        let sys = std::env::temp_dir().join(format!("steadfast-watchdog-{}", std::process::id()));
        for (dir, value) in [("class/watchdog/watchdog0", "1\n"), ("dev/char/248:1", "0\n")] {
            std::fs::create_dir_all(sys.join(dir)).unwrap();
            std::fs::write(sys.join(dir).join("nowayout"), value).unwrap();
        }
        assert!(read_nowayout((10, 130), &sys).unwrap(), "/dev/watchdog is an alias of watchdog0");
        assert!(!read_nowayout((248, 1), &sys).unwrap());
        assert!(!read_nowayout((248, 2), &sys).unwrap(), "older kernels have no such attribute");
        std::fs::create_dir_all(sys.join("dev/char/248:3/nowayout")).unwrap();
        assert!(read_nowayout((248, 3), &sys).is_err(), "an unreadable attribute may be set");
        std::fs::remove_dir_all(&sys).unwrap();
    }

    #[test]
    fn missing_or_non_watchdog_device_is_rejected() {
        let missing = Device::arm(Path::new("/nowhere/watchdog"), Duration::from_secs(5)).unwrap_err();
        assert!(missing.to_string().contains("modprobe softdog"), "{missing}");
        let other = Device::arm(Path::new("/dev/null"), Duration::from_secs(5)).unwrap_err().to_string();
        assert!(other.contains("/dev/null") && other.contains("is it a watchdog?"), "{other}");
    }
}
