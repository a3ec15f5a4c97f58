//! Identifies the current boot of this machine.

/// The position of `starttime` among the fields of `/proc/PID/stat` that follow the command name.
const START_TIME_FIELD: usize = 19;

/// The kernel's boot id, and the start time of process 1: containers share the kernel, and boot by starting that
/// process. Returns `None` if either is unknown, because another value would be mistaken for a reboot.
pub fn read_boot_id() -> Option<String> {
    let kernel = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let stat = match optional_fs::read_text("/proc/1/stat") {
        // With `hidepid`, this lasts for the whole boot.
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => String::new(),
        stat => stat.ok()?.unwrap_or_default(),
    };
    let init = stat.rsplit_once(") ").and_then(|(_, fields)| fields.split(' ').nth(START_TIME_FIELD));
    Some(format!("{}/{}", kernel.trim(), init.unwrap_or_default()))
}
