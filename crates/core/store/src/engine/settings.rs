//! openraft's configuration, with the rationale for each setting.

use openraft::{Config, ConfigError, SnapshotPolicy, StepDownPolicy};
use std::time::Duration;

/// The minimum of [`EngineSettings::quorum_timeout`].
const QUORUM_TIMEOUT_MIN: Duration = Duration::from_millis(60);

/// The settings that vary between profiles and simulations. All other openraft settings are fixed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EngineSettings {
    /// The leader's heartbeat interval. It is also the timeout of one append request, which leaves no time to establish
    /// a new connection.
    pub heartbeat: Duration,
    /// The minimum election timeout: the time without a leader's message after which a follower requests votes.
    pub election_min: Duration,
    /// The maximum election timeout. It is also the leader lease: a follower denies votes for this long after a message
    /// from its leader, so replacing a leader takes up to this time plus one election timeout.
    pub election_max: Duration,
    /// The number of entries after which a snapshot is taken.
    pub snapshot_every: u64,
    /// The number of entries that are retained after a snapshot covers them, for peers that were briefly unreachable.
    pub retained_log_entries: u64,
}

impl EngineSettings {
    /// Returns settings with these timers and a snapshot policy for a small, rarely changing database. 1,000 entries
    /// occupy about one megabyte and are replayed in a few milliseconds at startup. A peer that has missed up to 200
    /// entries catches up from the log; otherwise it receives a snapshot, which is not much larger.
    pub fn with_timers(heartbeat: Duration, election_min: Duration, election_max: Duration) -> Self {
        Self { heartbeat, election_min, election_max, snapshot_every: 1_000, retained_log_entries: 200 }
    }

    /// Returns the time without a quorum after which a leader becomes silent. Followers that were paused for a moment
    /// must not cause an election, which would make the renewal of leases wait for the disks.
    pub(crate) fn quorum_timeout(&self) -> Duration {
        self.election_max.max(QUORUM_TIMEOUT_MIN)
    }

    /// Returns how long a leader that has lost its quorum stays silent; it then sends for the same time. The silence
    /// lets followers that still receive its messages (in an asymmetric partition or a minority) time out and elect
    /// another leader. Two leader leases would just suffice for one uncontested election. Three allow for a second.
    pub(crate) fn silence_period(&self) -> Duration {
        self.quorum_timeout() * 3
    }

    /// Builds openraft's configuration. If `elects` is `false`, the node does not campaign until elections are enabled.
    pub(crate) fn to_raft_config(self, elects: bool) -> Result<Config, ConfigError> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let heartbeat = ms(self.heartbeat);
        let lease = ms(self.election_max);
        let mut config = Config {
            heartbeat_interval: heartbeat,
            // Send every heartbeat, even under load, because an acknowledged heartbeat renews the lease.
            heartbeat_min_interval: None,
            election_timeout_min: ms(self.election_min),
            election_timeout_max: lease,
            // A node that cannot win (because it is partitioned or behind) does not increment the term, and therefore
            // does not depose the leader when it returns.
            enable_pre_vote: Some(true),
            enable_elect: elects,
            // A restarted leader must be elected again, because its stored state may be out of date.
            enable_leader_restore: Some(false),
            // Immediately resend the entries of a follower whose disk has lost an acknowledged transaction. By default,
            // that follower would silently stop replicating, and the entries would be on one disk fewer than was
            // guaranteed.
            allow_log_reversion: Some(true),
            // `quorum.rs` silences all messages of a leader that has lost its quorum. openraft's own mechanism
            // suppresses only heartbeats, and is also triggered by a stall of the machine.
            quorum_loss_probe_interval: None,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            max_in_snapshot_log_to_keep: self.retained_log_entries,
            // Purge in batches, because each purge is a disk write.
            purge_batch_size: (self.retained_log_entries / 4).max(1),
            // The lag at which a learner counts as caught up. The default of 5,000 exceeds the length of the whole log.
            replication_lag_threshold: 10,
            // Detect a returning peer within a few heartbeats. A retry costs only one packet.
            backoff: Some(format!("{heartbeat}ms {heartbeat}ms {heartbeat}ms")),
            // Sufficient for the largest snapshot over the slowest link. Smaller snapshots get a shorter timeout
            // (`network.rs`).
            install_snapshot_timeout: 70_000,
            // Give an evicted leader time to send its last responses before it steps down.
            removed_leader_step_down: StepDownPolicy::After(heartbeat),
            ..Config::default()
        }
        .validate()?;
        // openraft counts this interval from the time at which it sent the previous heartbeat, so the delays of its timer
        // add up. Shorten it by 10%, so that a heartbeat is still sent in every interval.
        config.heartbeat_interval -= config.heartbeat_interval.div_ceil(10);
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_timers_are_accepted_and_inconsistent_timers_are_rejected() {
        let ms = Duration::from_millis;
        for (heartbeat, min, max) in [(100, 200, 300), (20, 60, 120), (8, 16, 20), (1000, 3000, 5000)] {
            let settings = EngineSettings::with_timers(ms(heartbeat), ms(min), ms(max));
            settings.to_raft_config(true).unwrap();
        }
        for (heartbeat, min, max) in [(100, 100, 300), (100, 300, 300), (100, 50, 80)] {
            let settings = EngineSettings::with_timers(ms(heartbeat), ms(min), ms(max));
            assert!(settings.to_raft_config(true).is_err(), "{settings:?}");
        }
    }
}
