//! Rate-limits the events that unauthenticated clients can cause, so that they cannot flood the event log.

use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The minimum interval between two events about the same source.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of tracked sources. Beyond it, the source with the oldest event is dropped.
const SOURCES_MAX: usize = 64;

struct Source {
    reported_at: Instant,
    unreported: u64,
}

/// Counts by source: the first occurrence is reported at once, further ones at most once a minute with their count.
#[derive(Default)]
pub struct SourceRateLimiter(Mutex<BTreeMap<IpAddr, Source>>);

impl SourceRateLimiter {
    /// Counts an occurrence from `source`. If an event is due, returns the number of occurrences since the last one.
    pub fn record_occurrence(&self, source: IpAddr) -> Option<u64> {
        let now = Instant::now();
        let mut sources = self.0.lock();
        if let Some(known) = sources.get_mut(&source) {
            known.unreported += 1;
            if now.duration_since(known.reported_at) < REPORT_INTERVAL {
                return None;
            }
            known.reported_at = now;
            return Some(std::mem::take(&mut known.unreported));
        }
        if sources.len() >= SOURCES_MAX {
            let oldest = sources.iter().min_by_key(|(_, known)| known.reported_at).map(|(ip, _)| *ip);
            oldest.map(|ip| sources.remove(&ip));
        }
        sources.insert(source, Source { reported_at: now, unreported: 0 });
        Some(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_is_reported_once_and_table_size_is_bounded() {
        let rate = SourceRateLimiter::default();
        let ip: IpAddr = "10.0.0.1".parse().unwrap();
        assert_eq!(rate.record_occurrence(ip), Some(1));
        assert!((0..10_000).all(|_| rate.record_occurrence(ip).is_none()));
        for last in 0..=255 {
            rate.record_occurrence(IpAddr::from([10, 0, 1, last]));
        }
        assert!(rate.0.lock().len() <= SOURCES_MAX);
    }
}
