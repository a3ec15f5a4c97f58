//! Skips the periodic scan of connections while no TCP connection is opened or closed on this machine.
//!
//! A scan walks the kernel's whole connection table even if it is empty, and would be the most expensive task of an idle
//! node.

use model::Moment;
use std::time::Duration;

/// The longest time without a scan. The kernel counts a connection just before a scan can find it.
const RESCAN_INTERVAL: Duration = Duration::from_secs(10);

/// The counters `ActiveOpens`, `PassiveOpens` and `CurrEstab`, which cover IPv4 and IPv6.
pub(super) type TcpCounters = [u64; 3];

/// The time of the last scan, and the counters just before it.
#[derive(Default)]
pub(super) struct ActivityFilter(Option<(Moment, TcpCounters)>);

impl ActivityFilter {
    /// Returns whether a scan is needed, and records it if so. Without `counters`, it always is.
    pub(super) fn admit_scan(&mut self, now: Moment, counters: Option<TcpCounters>) -> bool {
        let is_current =
            self.0.is_some_and(|(at, known)| Some(known) == counters && now.since(at) < RESCAN_INTERVAL);
        if !is_current {
            self.0 = counters.map(|counters| (now, counters));
        }
        !is_current
    }
}

/// Reads the counters of this network namespace.
pub(super) fn read_counters() -> Option<TcpCounters> {
    parse_counters(&std::fs::read_to_string("/proc/net/snmp").ok()?)
}

fn parse_counters(snmp: &str) -> Option<TcpCounters> {
    let mut lines = snmp.lines().filter(|line| line.starts_with("Tcp:"));
    let columns = lines.next()?.split(' ').zip(lines.next()?.split(' '));
    let counter = |wanted: &str| columns.clone().find(|(name, _)| *name == wanted)?.1.parse::<u64>().ok();
    Some([counter("ActiveOpens")?, counter("PassiveOpens")?, counter("CurrEstab")?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_is_skipped_only_while_counters_are_known_and_unchanged() {
        let mut filter = ActivityFilter::default();
        let mut admit = |ms, counters| filter.admit_scan(Moment::from_ms(ms), counters);
        assert!(admit(0, Some([1, 2, 3])) && !admit(1_000, Some([1, 2, 3])));
        assert!(admit(2_000, Some([1, 3, 3])) && !admit(11_999, Some([1, 3, 3])));
        assert!(admit(12_000, Some([1, 3, 3])));
        assert!(admit(13_000, None) && admit(14_000, None));
    }

    #[test]
    fn counters_are_found_by_name() {
        let snmp = "Ip: Forwarding\nIp: 1\nTcp: MaxConn ActiveOpens PassiveOpens CurrEstab\nTcp: -1 7 8 9\n";
        assert_eq!(parse_counters(snmp), Some([7, 8, 9]));
        assert_eq!(parse_counters("Tcp: ActiveOpens\nTcp: 7\n"), None);
        assert_eq!(parse_counters(""), None);
    }
}
