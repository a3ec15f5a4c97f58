//! Restores an address that another program removed, so that dependent resources are not restarted.
//!
//! systemd-networkd removes every address that it did not add when it restarts, and on some DHCP renewals. Connections
//! survive if the address is restored immediately.
//!
//! An address is restored only while this node may still hold it. The daemon gives each address a lifetime that ends
//! with the lease, and a restored address gets at most the remainder. An address without a lifetime has no lease and
//! is not restored. Neither is an address whose daemon has exited, because the next incarnation may have released it.

use super::message::Held;
use rustix::process::{Pid, getppid};
use std::time::{Duration, Instant};

/// Maximum number of restores within [`RESTORE_WINDOW`]. Further removals are assumed to be deliberate.
const TIMES_MAX: usize = 5;
const PERIOD: Duration = Duration::from_secs(60);

/// Tracks the lifetime and the recent restores of a monitored address.
pub(super) struct Restore {
    daemon: Option<Pid>,
    /// The time at which the kernel would have expired the address.
    until: Option<Instant>,
    restored: Vec<Instant>,
}

impl Restore {
    /// Creates a tracker. The parent of this process must be the daemon.
    pub(super) fn new() -> Self {
        Self { daemon: getppid(), until: None, restored: Vec::new() }
    }

    /// Records the lifetime from an address dump. The kernel rounds it up there, so one second is subtracted.
    pub(super) fn listed(&mut self, assigned: &Held) {
        self.until = assigned.valid_secs.map(|secs| after(secs.saturating_sub(1)));
    }

    /// Records a lifetime that the kernel has just set.
    pub(super) fn renewed(&mut self, assigned: &Held) {
        self.until = assigned.valid_secs.map(after);
    }

    /// Handles the removal of the address. Returns the address to add again, if it may be restored.
    pub(super) fn gone(&mut self, assigned: &Held) -> Option<Held> {
        let now = Instant::now();
        let left = self.until.take()?.saturating_duration_since(now).as_secs();
        self.restored.retain(|at| now.duration_since(*at) < PERIOD);
        if left == 0 || self.restored.len() >= TIMES_MAX || getppid() != self.daemon {
            return None;
        }
        self.restored.push(now);
        Some(Held { valid_secs: u32::try_from(left).ok(), is_deprecated: false, ..assigned.clone() })
    }
}

fn after(secs: u32) -> Instant {
    Instant::now() + Duration::from_secs(secs.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held(valid_secs: Option<u32>) -> Held {
        Held { index: 7, network: "10.0.0.100/24".parse().unwrap(), is_deprecated: false, valid_secs }
    }

    #[test]
    fn an_address_comes_back_for_what_was_left_of_its_lifetime() {
        let mut restore = Restore::new();
        assert_eq!(restore.gone(&held(None)), None, "the lifetime is unknown");
        restore.renewed(&held(None));
        assert_eq!(restore.gone(&held(None)), None, "an address without a lifetime has no lease");
        restore.renewed(&held(Some(1)));
        assert_eq!(restore.gone(&held(None)), None, "less than a second is left");
        restore.listed(&held(Some(600)));
        assert_eq!(restore.gone(&held(None)), Some(held(Some(598))));
        assert_eq!(restore.gone(&held(None)), None, "the address has not been seen since its removal");
    }

    #[test]
    fn an_address_that_is_removed_again_and_again_stays_away() {
        let mut restore = Restore::new();
        for _ in 0..TIMES_MAX {
            restore.renewed(&held(Some(600)));
            assert!(restore.gone(&held(None)).is_some());
        }
        restore.renewed(&held(Some(600)));
        assert_eq!(restore.gone(&held(None)), None);
    }

    #[test]
    fn an_address_stays_away_without_its_daemon() {
        let mut restore = Restore { daemon: Pid::from_raw(1 << 22), ..Restore::new() };
        restore.renewed(&held(Some(600)));
        assert_eq!(restore.gone(&held(None)), None);
    }
}
