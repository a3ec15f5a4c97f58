//! Decides when the data of a replica is cloned, rewound or set aside (rules 6 and 8).
//!
//! A standby connects only after it has replayed its own log and found it to be a prefix of the primary's. A diverged
//! standby would report positions beyond the fork, and the primary would take them as acknowledgements.

use crate::action::{Action, StartOptions, Urgency};
use crate::context::Context;
use crate::decision::{Decision, require_clone_source, require_fact, require_source, take_action};
use crate::query::{Contents, Facts, Gap, Query};
use model::Moment;
use model::stored::{DataIdentity, LogPosition};
use replication::repair::{Repair, choose_repair};
use std::time::Duration;

/// The instance goes on as before for this long, if the primary does not answer when its data is to be replaced.
const REPLACEMENT_RETRY_DELAY: Duration = Duration::from_secs(10);

/// The knowledge about the data directory. It outlasts the server.
#[derive(Debug, Default)]
pub(crate) struct Data {
    /// `None` until it has been read, and while the directory holds no database.
    pub(crate) identity: Option<DataIdentity>,
    /// The epoch in which the data was last rewound. A second rewind would not help.
    pub(crate) rewound_in: Option<u64>,
    /// The data is from a backup, and has not caught up yet. If it is replaced, the next clone uses the primary.
    pub(crate) is_from_backup: bool,
    /// The end of the last complete record that a server is known to have received into this log.
    pub(crate) received_end: Option<u64>,
    /// The reason why the data must be replaced as soon as this node has left the in-sync set.
    pub(crate) replacement: Option<String>,
    /// The replacement waits until this time, because the primary has not answered.
    replacement_due: Moment,
}

/// Whether a pending replacement keeps the server from starting.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Replacement {
    None,
    AwaitsRemoval,
}

/// Sets the data aside once the primary has answered, so that the next step clones that.
pub(crate) fn replace_data<T>(facts: &Facts, reason: &str) -> Decision<T> {
    require_clone_source(facts)?;
    take_action(Action::SetAside(reason.to_owned()))
}

impl Data {
    /// Carries out a pending replacement. It is abandoned without a primary, because this node may be its successor.
    pub(crate) fn advance_replacement(
        &mut self,
        cx: &Context<'_>,
        facts: &Facts,
        is_stopped: bool,
    ) -> Decision<Replacement> {
        self.replacement.take_if(|_| !cx.has_clone_source() || cx.view.is_frozen);
        let Some(reason) = self.replacement.clone() else { return Ok(Replacement::None) };
        if cx.now < self.replacement_due {
            return Ok(Replacement::None);
        }
        let contents = *require_fact(&facts.contents, Query::Contents)?;
        if !matches!(contents, Contents::Database | Contents::HalfRewound) {
            self.replacement = None;
            return Ok(Replacement::None);
        } else if require_fact(&facts.clone_source, Query::CloneSource)?.is_err() {
            self.replacement_due = cx.now.plus(REPLACEMENT_RETRY_DELAY);
            return Ok(Replacement::None);
        }
        match (cx.is_member(), is_stopped) {
            (false, _) => replace_data(facts, &reason),
            (true, false) => take_action(Action::Stop(Urgency::Orderly)),
            (true, true) => Ok(Replacement::AwaitsRemoval),
        }
    }

    /// Follows the primary, if there is one, once a standby that was `started` so has replayed its log up to `end`.
    pub(crate) fn join_primary(
        &self,
        cx: &Context<'_>,
        facts: &Facts,
        started: &StartOptions,
        end: LogPosition,
    ) -> Decision {
        let (record, follow) = (&cx.view.record, Action::Follow(cx.settings.upstream.clone()));
        if cx.follows_outside_source() {
            return take_action(follow);
        } else if cx.view.source().is_none() {
            return Ok(());
        }
        let markers = require_fact(&facts.markers, Query::Markers)?;
        // Timelines are compared by number, which shows nothing if the primary's history has the same number.
        let has_same_number = record.lineage.as_ref().is_some_and(|it| it.timeline >= end.timeline);
        let is_incomparable = (has_same_number && markers.has_unclaimed_timeline) || markers.gap.is_some();
        match choose_repair(record, cx.view.me, end) {
            _ if record.identity != self.identity => take_action(Action::Stop(Urgency::Orderly)),
            _ if markers.gap == Some(Gap::DamagedLog) && cx.may_replace_data() => {
                replace_data(facts, "its WAL is damaged")
            }
            _ if is_incomparable && cx.may_replace_data() => {
                replace_data(facts, "it was promoted or restored outside the cluster")
            }
            _ if is_incomparable => Ok(()),
            Repair::NotNeeded if started.stays_on_timeline => take_action(Action::Stop(Urgency::Orderly)),
            Repair::NotNeeded => take_action(follow),
            Repair::Rewind(fork) if cx.may_replace_data() => self.rewind_data(cx, facts, fork, end),
            Repair::SetAside if cx.may_replace_data() => {
                replace_data(facts, "it may hold writes that the primary lacks")
            }
            Repair::Rewind(_) | Repair::SetAside | Repair::Wait => Ok(()),
        }
    }

    fn rewind_data(&self, cx: &Context<'_>, facts: &Facts, fork: u64, end: LogPosition) -> Decision {
        let primary = require_source(facts, fork)?;
        if !primary.has_log || self.rewound_in == Some(cx.view.record.epoch) {
            replace_data(facts, "it has diverged, and cannot be rewound")
        } else if primary.has_checkpoint {
            take_action(Action::Rewind { fork, end })
        } else {
            Ok(())
        }
    }
}
