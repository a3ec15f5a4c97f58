//! Identifies the current boot of this machine.

/// The position of `starttime` among the fields of `/proc/PID/stat` that follow the command name.
const START_TIME_FIELD: usize = 19;

/// The kernel's boot id, and the start time of process 1: containers share the kernel, and boot by starting that
/// process.
pub fn read_boot_id() -> Option<String> {
    let kernel = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let stat = std::fs::read_to_string("/proc/1/stat").unwrap_or_default();
    let init = stat.rsplit_once(") ").and_then(|(_, fields)| fields.split(' ').nth(START_TIME_FIELD));
    Some(format!("{}/{}", kernel.trim(), init.unwrap_or_default()))
}
