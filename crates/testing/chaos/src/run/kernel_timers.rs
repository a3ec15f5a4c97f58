//! Detects a node whose own kernel has stopped running timers. In the logs, that looks like a hang of the daemon.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::topology::HostId;

/// A running kernel handles its timer interrupt within milliseconds.
const TIMER_DELAY_MAX: Duration = Duration::from_secs(1);

/// Returns the time since the timers of a running node have stopped, if they have.
pub(super) fn measure_stop(cluster: &Cluster<'_>, node: HostId) -> Option<Duration> {
    if !cluster.host(node).has_own_kernel() {
        return None;
    }
    let timer_list = cluster.shell(node, "cat /proc/timer_list").ok()?;
    parse_timer_delay(&timer_list).filter(|delay| *delay > TIMER_DELAY_MAX)
}

/// Returns the time by which the next timer interrupt of the first CPU is overdue.
fn parse_timer_delay(timer_list: &str) -> Option<Duration> {
    let read_time = |label| {
        let line = timer_list.lines().find(|line| line.trim_start().starts_with(label))?;
        line.split_whitespace().find_map(|word| word.parse().ok()).map(Duration::from_nanos)
    };
    Some(read_time("now at")?.saturating_sub(read_time(".expires_next")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_interrupt_in_the_past_is_overdue() {
        let delay = |next| {
            parse_timer_delay(&format!("now at 9000 nsecs\n\ncpu: 0\n  .expires_next   : {next} nsecs\n"))
        };
        assert_eq!(delay(2_000), Some(Duration::from_micros(7)));
        assert_eq!(delay(9_500), Some(Duration::ZERO));
        assert_eq!(parse_timer_delay(""), None);
    }
}
