//! Decides which instances the leader may promote, from the record and the instances' reports (rules 1, 6, 7 and 9).
//!
//! Reports can be out of date, so the cluster database checks a promotion again ([`crate::record`]).

use crate::record::{RecordError, check_current};
use model::NodeId;
use model::stored::{DataIdentity, LogPosition, ReplicaRecord, ReplicationReport, ReplicationState};

/// A node that may own the group.
#[derive(Debug, Clone, Copy)]
pub struct Candidate<'a> {
    pub node: NodeId,
    /// The report of its running instance.
    pub report: Option<&'a ReplicationReport>,
    /// Its instance runs or is about to, so a report can be expected.
    pub is_expected: bool,
}

impl Candidate<'_> {
    /// `None` without a report.
    pub fn state(&self) -> Option<ReplicationState> {
        self.report.map(|report| report.state)
    }

    fn is_starting(&self) -> bool {
        self.is_expected && matches!(self.state(), None | Some(ReplicationState::Recovering))
    }

    fn position(&self) -> Option<LogPosition> {
        self.report.filter(|report| is_running(report.state))?.position
    }
}

/// The reason why an instance may not be promoted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Veto {
    /// Its server cannot be promoted in this state.
    NotReady(ReplicationState),
    /// It may lack acknowledged writes.
    Record(RecordError),
    /// It has restarted, and must first be compared with the member on this node.
    AwaitsComparison(NodeId),
    /// It has restarted, and the member on this node is further ahead.
    Behind(NodeId),
    /// There is no data set yet, and this node has not reported whether it has data.
    AwaitsFirstReport(NodeId),
    /// There is no data set yet. The instance is empty, and this node has data.
    DataElsewhere(NodeId),
    /// There is no data set yet, and both the instance and this node have data.
    SeveralDatabases(NodeId),
    /// There is no data set yet, and the group follows an outside primary. Only an administrator ends that.
    FollowsSource,
    /// It is the target of a move, which the running primary is still preparing.
    AwaitsPrimary,
    /// One of its databases refuses clients, unlike on the running primary.
    CannotServe,
}

fn is_running(state: ReplicationState) -> bool {
    matches!(state, ReplicationState::Disconnected | ReplicationState::Streaming | ReplicationState::Primary)
}

/// Checks whether the instance of a built-in type on `node` may be promoted. `all` are the possible owners.
pub fn check_candidate(
    record: &ReplicaRecord,
    node: NodeId,
    report: &ReplicationReport,
    all: &[Candidate<'_>],
) -> Result<(), Veto> {
    let is_stopped = matches!(report.state, ReplicationState::Empty | ReplicationState::Idle);
    if !is_stopped && !is_running(report.state) {
        return Err(Veto::NotReady(report.state));
    }
    if record.consent == Some(node) {
        return Ok(());
    }
    let mut others = all.iter().filter(|other| other.node != node);
    if record.identity.is_none() {
        // DRBD compares the replicas itself.
        let has_compared_replicas = report.is_verified && !is_stopped;
        if has_compared_replicas {
            return Ok(());
        }
        return others.try_for_each(|other| check_first_primary(report.identity.as_ref(), other));
    }
    let identity = report.identity.as_ref().ok_or(Veto::NotReady(report.state))?;
    // The position in the report of a streaming replica lags behind the record's.
    let position = report.position.filter(|_| !report.is_verified);
    check_current(record, node, identity, position).map_err(Veto::Record)?;
    if is_stopped {
        return Err(Veto::NotReady(report.state));
    }
    let mut members = others.filter(|other| !report.is_verified && record.in_sync.contains(&other.node));
    members.try_for_each(|other| match other.position() {
        _ if other.is_starting() => Err(Veto::AwaitsComparison(other.node)),
        theirs if theirs > report.position => Err(Veto::Behind(other.node)),
        _ => Ok(()),
    })
}

/// Rule 7: the first primary is the only node with data, or any node if all are empty.
fn check_first_primary(own: Option<&DataIdentity>, other: &Candidate<'_>) -> Result<(), Veto> {
    let has_data = other.report.is_some_and(|report| report.identity.is_some());
    match (own, other.state()) {
        (_, Some(ReplicationState::Empty)) => Ok(()),
        (Some(_), Some(ReplicationState::Idle)) => Err(Veto::SeveralDatabases(other.node)),
        (None, state) if has_data || state == Some(ReplicationState::Idle) => {
            Err(Veto::DataElsewhere(other.node))
        }
        _ => Err(Veto::AwaitsFirstReport(other.node)),
    }
}

/// The replicas that `promote_stale` allows to be promoted if no member is, the most advanced first. There are none
/// while a member is still starting.
pub fn rank_stale_replicas(record: &ReplicaRecord, all: &[Candidate<'_>]) -> Vec<NodeId> {
    if all.iter().any(|other| record.in_sync.contains(&other.node) && other.is_starting()) {
        return Vec::new();
    }
    let has_data = |other: &&Candidate<'_>| {
        other.report.is_some_and(|report| is_running(report.state) && report.identity == record.identity)
    };
    let mut ranked: Vec<&Candidate<'_>> = all.iter().filter(has_data).collect();
    ranked.sort_by_key(|other| std::cmp::Reverse(other.position()));
    ranked.into_iter().map(|other| other.node).collect()
}
