//! The decisions of a primary: it keeps the in-sync set (rules 2 to 5), and records its position.

use crate::action::Action;
use crate::context::{Context, Serving};
use crate::decision::{Decision, take_action};
use crate::query::PrimaryStatus;
use model::stored::{LogPosition, ReplicaChange, ReplicationReport, ReplicationState};
use model::{Moment, NodeId};
use replication::selection::{Replica, Selector};
use replication::sync_set::{Awaited, Observation, Step, SyncSet};
use resource_api::replication::Peer;
use std::collections::BTreeSet;
use std::time::Duration;

/// The minimum interval between records of the position. A rollback by less than this goes unnoticed.
const POSITION_INTERVAL: Duration = Duration::from_secs(5);

/// The state of a primary since its server was started or promoted.
#[derive(Debug, Default)]
pub(crate) struct Primary {
    pub(crate) sync: SyncSet,
    /// The end of the latest record that all members have flushed.
    pub(crate) durable_offset: Option<u64>,
    /// Commits may have been acknowledged without the replicas, so all of them must leave the set and join again.
    pub(crate) must_rebuild: bool,
    selector: Selector,
    /// The end of a record that some member has not flushed yet.
    pending_offset: Option<u64>,
    position_sent_at: Option<Moment>,
}

impl Primary {
    /// Takes the next step towards the desired set. Call it once for each status.
    pub(crate) fn advance_sync_set(&mut self, cx: &Context<'_>, status: &PrimaryStatus) -> Decision {
        self.track_position(cx, status);
        let (desired, record) = (self.select_replicas(cx, status), &cx.view.record);
        let to_set = |order: &Vec<NodeId>| Awaited::Replicas(order.iter().copied().collect());
        let seen = Observation {
            me: cx.view.me,
            record,
            awaited: &status.awaited.as_ref().map_or(Awaited::Blocked, to_set),
            flushed: status.flushed,
            replicas: &status.replicas,
        };
        let position =
            self.durable_offset.map(|offset| LogPosition { timeline: status.lineage.timeline, offset });
        let is_position_due = position > record.position
            && self.position_sent_at.is_none_or(|at| cx.now.since(at) >= POSITION_INTERVAL);
        let replicas = match self.sync.next_step(&seen, &desired) {
            Step::Commit(replicas) => replicas,
            Step::Await(replicas) => return await_replicas(status, &replicas),
            Step::Confirm => return take_action(Action::Confirm),
            Step::Pending => return Ok(()),
            Step::Settled if status.is_outdated => return await_replicas(status, &desired),
            Step::Settled if is_position_due && !self.must_rebuild => desired,
            Step::Settled => {
                self.must_rebuild = false;
                return Ok(());
            }
        };
        debug_assert!(
            status.awaited.as_ref().is_none_or(|awaited| replicas.iter().all(|id| awaited.contains(id))),
            "rule 2: commits wait for every replica that a request names"
        );
        self.position_sent_at = Some(cx.now);
        take_action(Action::Request(ReplicaChange::Update {
            replicas,
            position,
            lineage: status.lineage.clone(),
        }))
    }

    fn select_replicas(&mut self, cx: &Context<'_>, status: &PrimaryStatus) -> BTreeSet<NodeId> {
        let to_replica = |peer: &Peer| Replica {
            node: peer.id,
            is_up: peer.is_up,
            is_fit: peer.is_fit && cx.peer_serving(peer.id) != Serving::No,
            is_move_target: peer.is_move_target,
            flushed: status.replicas.get(&peer.id).copied(),
        };
        let replicas: Vec<Replica> = cx.view.peers.iter().map(to_replica).collect();
        let count = cx.settings.synchronous_replicas.max(cx.settings.is_strict.into());
        let members = &cx.view.record.in_sync;
        let selected = self.selector.select_replicas(cx.now, status.flushed, &replicas, members, count);
        if self.must_rebuild { BTreeSet::new() } else { selected }
    }

    /// Finds a position that every member has flushed. It must be the end of a record, because a restarted member
    /// reports the end of its last complete record.
    fn track_position(&mut self, cx: &Context<'_>, status: &PrimaryStatus) {
        let members = cx.view.record.in_sync.iter().filter(|id| **id != cx.view.me);
        let replicas = members.chain(status.awaited.iter().flatten());
        let flushed =
            replicas.map(|id| status.replicas.get(id).copied().unwrap_or(0)).fold(status.flushed, u64::min);
        if let Some(offset) = self.pending_offset.take_if(|offset| *offset <= flushed) {
            self.durable_offset = Some(offset);
        }
        self.pending_offset = self.pending_offset.or(status.record_end);
    }
}

/// New replicas are listed first. That changes the priority of every other one, which shows that the process which serves
/// it has applied the setting.
fn await_replicas(status: &PrimaryStatus, replicas: &BTreeSet<NodeId>) -> Decision {
    let before = status.awaited.as_deref().unwrap_or_default();
    let new = replicas.iter().filter(|id| !before.contains(id));
    take_action(Action::Await(new.chain(before.iter().filter(|id| replicas.contains(id))).copied().collect()))
}

pub(crate) fn create_primary_report(cx: &Context<'_>, status: &PrimaryStatus) -> ReplicationReport {
    let lag = |(id, flushed): (&NodeId, &u64)| (*id, status.flushed.saturating_sub(*flushed));
    let is_blocked = cx.settings.is_strict && status.awaited.as_ref().is_some_and(Vec::is_empty);
    let problem = "commits are blocked, because no replica is in sync (`synchronous_strict`)";
    ReplicationReport {
        state: ReplicationState::Primary,
        position: Some(LogPosition { timeline: status.lineage.timeline, offset: status.flushed }),
        is_verified: true,
        delays_move: status.delays_move,
        replicas: status.replicas.iter().map(lag).collect(),
        problem: is_blocked.then(|| problem.to_owned()),
        ..ReplicationReport::default()
    }
}
