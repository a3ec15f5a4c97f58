//! Counts how often each kind of event occurred, so that a generator that has stopped working is noticed.

use super::admin::Action;
use super::edits::Edit;
use super::faults::Fault;
use std::collections::BTreeMap;
use std::fmt;

/// A kind of event that is counted.
pub(super) trait Counted: Copy {
    /// Returns the names of the enum and of the variant.
    fn key(self) -> (&'static str, &'static str);
}

/// Defines an enum whose variants are counted, with the list `ALL` of them.
macro_rules! counted_enum {
    ($(#[$meta:meta])* $name:ident { $($(#[$variant_meta:meta])* $variant:ident,)+ }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(super) enum $name { $($(#[$variant_meta])* $variant,)+ }

        impl $name {
            pub(super) const ALL: &[Self] = &[$(Self::$variant,)+];
        }

        impl super::statistics::Counted for $name {
            fn key(self) -> (&'static str, &'static str) {
                (stringify!($name), match self { $(Self::$variant => stringify!($variant),)+ })
            }
        }
    };
}
pub(super) use counted_enum;

counted_enum! {
    /// A situation that the faults and actions are meant to cause, or a check that has passed.
    Situation {
        WitnessJoined,
        QuorumForced,
        /// A daemon delayed its exit, because another node needed its vote to stop its groups.
        VoteKeptForEvacuation,
        SlowStart,
        SlowStop,
        SlowProbe,
        FailedStart,
        FailedStop,
        FailedProbe,
        FailedRoleChange,
        EditDuringStartOrStop,
        EditWithNodeDown,
        /// An asset became active on another host.
        AssetMoved,
        Promotion,
        LocalWrite,
        ReplicatedWrite,
        ReplicaRewound,
        DataSetAside,
        ArchiveBypassed,
        PrimaryRestarted,
        /// A primary that served no clients has failed, for a successor or for a restart.
        PrimaryGaveUp,
        CloneRemedyFollowed,
        AcceptedLoss,
        /// A monitor stopped a group because its copy of the lease had expired.
        MonitorDeadlinePassed,
        OrphanedMonitor,
        WatchdogReset,
        /// A service that cannot start on one node runs on another, two or more `runs_with` steps from a primary.
        ChainLeftBrokenNode,
        ForecastChecked,
        PureRenameChecked,
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Statistics(BTreeMap<(&'static str, &'static str), u64>);

impl Statistics {
    pub(super) fn count(&mut self, kind: impl Counted) {
        *self.0.entry(kind.key()).or_default() += 1;
    }

    pub(super) fn add(&mut self, other: &Self) {
        other.0.iter().for_each(|(key, count)| *self.0.entry(*key).or_default() += count);
    }

    /// Returns the kinds of events that never occurred.
    pub(super) fn missing(&self, includes_situations: bool) -> Vec<&'static str> {
        let required = all_keys().filter(|(category, _)| includes_situations || *category != "Situation");
        required.filter(|key| !self.0.contains_key(key)).map(|(_, name)| name).collect()
    }
}

fn all_keys() -> impl Iterator<Item = (&'static str, &'static str)> {
    fn keys(all: &[impl Counted]) -> impl Iterator<Item = (&'static str, &'static str)> {
        all.iter().map(|kind| kind.key())
    }
    keys(Fault::ALL).chain(keys(Action::ALL)).chain(keys(Edit::ALL)).chain(keys(Situation::ALL))
}

impl fmt::Display for Statistics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut previous = "";
        for key @ (category, name) in all_keys() {
            match std::mem::replace(&mut previous, category) == category {
                true => write!(f, ",")?,
                false => write!(f, "\n{category}:")?,
            }
            write!(f, " {name} {}", self.0.get(&key).unwrap_or(&0))?;
        }
        Ok(())
    }
}
