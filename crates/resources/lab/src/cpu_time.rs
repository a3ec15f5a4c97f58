//! Measures the idle time of this machine's CPUs.

use std::{fs, io};

/// The time of all CPUs since boot, in clock ticks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CpuTime {
    /// Includes the time of processes with a lowered priority, which yield to a test.
    idle_ticks: u64,
    total_ticks: u64,
}

impl CpuTime {
    pub(crate) fn read() -> io::Result<Self> {
        Self::parse(&fs::read_to_string("/proc/stat")?)
            .ok_or_else(|| io::Error::other("/proc/stat has no CPU times"))
    }

    fn parse(stat: &str) -> Option<Self> {
        let fields = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace();
        let ticks: Vec<u64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
        let [user, nice, system, idle, io_wait, irq, soft_irq, steal, ..] = ticks[..] else { return None };
        let idle_ticks = idle + nice;
        Some(Self { idle_ticks, total_ticks: idle_ticks + user + system + io_wait + irq + soft_irq + steal })
    }

    /// Zero if no tick has passed.
    pub(crate) fn idle_percent_since(self, earlier: Self) -> u64 {
        let idle_ticks = self.idle_ticks.saturating_sub(earlier.idle_ticks);
        (idle_ticks * 100).checked_div(self.total_ticks.saturating_sub(earlier.total_ticks)).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_priority_time_is_idle_but_stolen_time_and_disk_waits_are_not() {
        let earlier = CpuTime::parse("cpu  100 100 100 100 100 100 100 100 0 0\ncpu0 1 2 3").unwrap();
        let later = CpuTime::parse("cpu  120 110 110 125 115 100 105 115 20 0\n").unwrap();
        assert_eq!(later.idle_percent_since(earlier), 35);
        assert_eq!(later.idle_percent_since(later), 0);
        assert!(CpuTime::parse("cpu  1 2 3\n").is_none() && CpuTime::parse("").is_none());
    }
}
