//! Selects a usable watchdog automatically when the administrator has not configured a device.

use super::device::Device;
use super::{TCO_DRIVER, Watchdog, WatchdogError, holder};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

/// The identity of the kernel's `softdog` driver.
const SOFTDOG_IDENTITY: &str = "Software Watchdog";

/// The path shown in the error if no watchdog is found.
const DEFAULT_DEVICE_PATH: &str = "/dev/watchdog0";

impl Watchdog {
    /// Arms the first usable watchdog, as [`Watchdog::arm`] does, and returns it with its path. If there is none, loads
    /// `softdog`. An emulated TCO watchdog is skipped (see [`Watchdog::is_emulated_tco`]).
    ///
    /// # Errors
    /// The [`WatchdogError`] of the last device that was tried.
    pub fn arm_any(
        timeout: Duration,
        feed_interval: Duration,
        deadline_boot_ns: &Arc<AtomicU64>,
    ) -> Result<(PathBuf, Self), WatchdogError> {
        let sys = Path::new("/sys");
        let skipped = if crate::is_guest() { tco_devices(sys) } else { Vec::new() };
        let mut last_error = match skipped.first() {
            Some(path) => WatchdogError::EmulatedTco { path: path.clone() },
            None => WatchdogError::Missing { path: DEFAULT_DEVICE_PATH.into() },
        };
        let mut tried = Vec::new();
        for load in [false, true] {
            if load {
                load_softdog();
            }
            for path in list_candidates(sys, &skipped) {
                if tried.contains(&path) {
                    continue;
                }
                match Self::arm(&path, timeout, feed_interval, deadline_boot_ns.clone()) {
                    Ok(armed) => {
                        skipped.iter().for_each(|skipped| disarm_if_left_armed(skipped, timeout));
                        return Ok((path, armed));
                    }
                    Err(error) => last_error = error,
                }
                tried.push(path);
            }
        }
        Err(last_error)
    }
}

/// Disarms a skipped device that a daemon of an earlier release left armed: nothing feeds it, so it would reset the
/// machine. Call this only after another watchdog has been armed in its place.
fn disarm_if_left_armed(path: &Path, timeout: Duration) {
    if holder::kill_stale_holder(path) {
        // On failure the device stays armed and resets the machine, which is safe.
        let _ = Device::arm(path, timeout).and_then(Device::disarm);
    }
}

/// The TCO watchdogs of this machine. Without `CONFIG_WATCHDOG_SYSFS` there is no `identity`, only the driver link.
fn tco_devices(sys: &Path) -> Vec<PathBuf> {
    let is_tco = |dir: &Path| {
        fs::read_to_string(dir.join("identity")).is_ok_and(|identity| identity.trim() == TCO_DRIVER)
            || fs::read_link(dir.join("device/driver")).is_ok_and(|driver| driver.ends_with(TCO_DRIVER))
    };
    let entries = fs::read_dir(sys.join("class/watchdog")).into_iter().flatten().flatten();
    entries
        .filter(|entry| is_tco(&entry.path()))
        .map(|entry| Path::new("/dev").join(entry.file_name()))
        .collect()
}

/// The watchdog devices of this machine, hardware first. If a crash kernel is loaded, only `softdog` qualifies: it does
/// not run while the crash kernel writes its dump, whereas a hardware watchdog would interrupt the dump.
fn list_candidates(sys: &Path, skipped: &[PathBuf]) -> Vec<PathBuf> {
    let read = |path: PathBuf| fs::read_to_string(path).unwrap_or_default().trim().to_owned();
    let has_crash_kernel = read(sys.join("kernel/kexec_crash_loaded")) == "1";
    let entries = fs::read_dir(sys.join("class/watchdog")).into_iter().flatten().flatten();
    let mut found: Vec<(bool, u32, String)> = entries
        .filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let number = name.strip_prefix("watchdog")?.parse().ok()?;
            Some((read(entry.path().join("identity")) == SOFTDOG_IDENTITY, number, name))
        })
        .filter(|(is_softdog, ..)| *is_softdog || !has_crash_kernel)
        .collect();
    found.sort();
    found
        .into_iter()
        .map(|(.., name)| Path::new("/dev").join(name))
        .filter(|path| !skipped.contains(path))
        .collect()
}

fn load_softdog() {
    // Errors are ignored: without the module or the privileges to load it, the search finds no softdog.
    let mut modprobe = Command::new("modprobe");
    let _ = modprobe.arg("softdog").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hardware_precedes_softdog_unless_crash_kernel_is_loaded() {
        let sys = std::env::temp_dir().join(format!("steadfast-watchdogs-{}", std::process::id()));
        let devices = [("watchdog0", SOFTDOG_IDENTITY), ("watchdog1", "iTCO_wdt"), ("watchdog10", "hpwdt")];
        for (name, identity) in devices {
            let dir = sys.join("class/watchdog").join(name);
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join("identity"), format!("{identity}\n")).unwrap();
        }
        let paths = |names: &[&str]| -> Vec<PathBuf> {
            names.iter().map(|name| Path::new("/dev").join(name)).collect()
        };
        assert_eq!(list_candidates(&sys, &[]), paths(&["watchdog1", "watchdog10", "watchdog0"]));
        fs::create_dir_all(sys.join("kernel")).unwrap();
        fs::write(sys.join("kernel/kexec_crash_loaded"), "1\n").unwrap();
        assert_eq!(list_candidates(&sys, &[]), paths(&["watchdog0"]));
        fs::remove_dir_all(&sys).unwrap();
        assert_eq!(list_candidates(&sys, &[]), paths(&[]));
    }

    #[test]
    fn tco_watchdog_is_recognized_by_identity_or_driver_and_skipped() {
        let sys = tempfile::tempdir().unwrap();
        let class = sys.path().join("class/watchdog");
        for (name, identity) in
            [("watchdog0", "iTCO_wdt"), ("watchdog2", SOFTDOG_IDENTITY), ("watchdog3", "i6300ESB timer")]
        {
            fs::create_dir_all(class.join(name)).unwrap();
            fs::write(class.join(name).join("identity"), format!("{identity}\n")).unwrap();
        }
        fs::create_dir_all(class.join("watchdog1/device")).unwrap();
        std::os::unix::fs::symlink(
            "../../bus/platform/drivers/iTCO_wdt",
            class.join("watchdog1/device/driver"),
        )
        .unwrap();
        let usable = list_candidates(sys.path(), &tco_devices(sys.path()));
        assert_eq!(usable, [Path::new("/dev/watchdog3"), Path::new("/dev/watchdog2")]);
    }
}
