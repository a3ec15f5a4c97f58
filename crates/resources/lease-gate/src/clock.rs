//! The clock of all deadlines: `CLOCK_BOOTTIME`, in nanoseconds since boot.
//!
//! This clock advances during suspend and cannot be set. eBPF programs read the host's clock, whereas a process in a
//! time namespace may see an offset, so the eBPF gate is refused there ([`time_namespace_offset`]).

use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// The current `CLOCK_BOOTTIME` in nanoseconds.
pub fn boot_now_ns() -> u64 {
    let now = clock_gettime(ClockId::Boottime);
    // Neither field is negative, because the clock counts from boot.
    let (seconds, nanos) = (now.tv_sec.cast_unsigned(), u64::try_from(now.tv_nsec).unwrap_or_default());
    seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
}

/// The time remaining until a deadline, or zero if it has passed.
pub fn time_until(deadline_boot_ns: u64) -> Duration {
    Duration::from_nanos(deadline_boot_ns.saturating_sub(boot_now_ns()))
}

/// The `CLOCK_BOOTTIME` offset of this process's time namespace, formatted as seconds and nanoseconds, from
/// `/proc/self/timens_offsets`. `None` if there is no offset.
pub(crate) fn time_namespace_offset() -> std::io::Result<Option<String>> {
    Ok(optional_fs::read_text("/proc/self/timens_offsets")?
        .and_then(|offsets| parse_boottime_offset(&offsets)))
}

fn parse_boottime_offset(offsets: &str) -> Option<String> {
    offsets.lines().find_map(|line| {
        let mut fields = line.split_whitespace();
        // Older kernels print the numeric clock ID.
        let is_boottime = matches!(fields.next()?, "boottime" | "7");
        let (seconds, nanos) = (fields.next()?, fields.next()?);
        (is_boottime && (seconds, nanos) != ("0", "0")).then(|| format!("{seconds} s {nanos} ns"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_namespace_offset_is_detected() {
        assert_eq!(
            parse_boottime_offset("monotonic           0         0\nboottime            0         0\n"),
            None
        );
        let text = "monotonic 5 0\nboottime -3600 20\n";
        assert_eq!(parse_boottime_offset(text), Some("-3600 s 20 ns".to_owned()));
        assert_eq!(
            time_namespace_offset().unwrap(),
            None,
            "the tests must run without a time namespace offset"
        );
    }
}
