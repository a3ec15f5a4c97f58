//! Measures the CPU time that the hypervisor takes from this machine. No priority protects a process from that.

use std::time::{Duration, Instant};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// The unit of the times in `/proc/stat`, in milliseconds.
const TICK_MS: u64 = 10;

/// The stolen time within one sample that counts as a pause, in milliseconds. It restarts groups with `dedicated`.
pub(crate) const PAUSE_MS: u64 = 50;

/// Waits for `duration`. Returns the stolen milliseconds of each sample in which one CPU lost at least [`PAUSE_MS`].
pub(crate) async fn watch_pauses(duration: Duration) -> Vec<u64> {
    let read = || parse_steal_ms(&std::fs::read_to_string("/proc/stat").unwrap_or_default());
    let (started, mut before, mut pauses) = (Instant::now(), read(), Vec::new());
    while started.elapsed() < duration {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let after = read();
        let stolen = after.iter().zip(&before).map(|(after, before)| after.saturating_sub(*before));
        pauses.extend(stolen.max().filter(|ms| *ms >= PAUSE_MS));
        before = after;
    }
    pauses
}

/// The total stolen milliseconds of each CPU.
fn parse_steal_ms(stat: &str) -> Vec<u64> {
    let cpus = stat.lines().filter(|line| line.starts_with("cpu") && !line.starts_with("cpu "));
    cpus.filter_map(|line| Some(line.split_whitespace().nth(8)?.parse::<u64>().ok()? * TICK_MS)).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn steal_is_the_eighth_value_of_each_cpu() {
        let stat =
            "cpu  2 4 6 8 10 12 14 17 0 0\ncpu0 1 2 3 4 5 6 7 8 0 0\ncpu1 1 2 3 4 5 6 7 9 0 0\nintr 5\n";
        assert_eq!(super::parse_steal_ms(stat), [80, 90]);
    }
}
