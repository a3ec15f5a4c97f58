//! Applies the replica record to the planner's view: which instances may be promoted, and why the others may not.
//!
//! The planner knows only promotion scores. An instance with a veto gets none, so plans, hypotheses and the forecast
//! all respect the record.

mod reads;

use crate::order::{InstanceReport, Reports};
use crate::overview::node_name;
use model::catalogue::VolumeRole;
use model::desired::{GroupSpec, ReplicaTracking};
use model::stored::{ClusterState, ReplicaRecord, ReplicationReport, ReplicationState, SourceState};
use model::{NodeId, NodeName};
use planner::{Degree, GroupView, NotReady, ReadObstacle, State};
use replication::eligibility::{Candidate, Veto, check_candidate, rank_stale_replicas};
use replication::record::{RecordError, check_node};
use std::collections::BTreeMap;

/// The promotion score of a current instance of a built-in type. Each preferred owner before it subtracts one.
const CURRENT_SCORE: i32 = 1_000;

/// The deduction for an instance of which a database refuses clients. It may still serve the others.
const CANNOT_SERVE_PENALTY: i32 = 500;

/// The assumed speed of replay. PostgreSQL replays with one process, and is slower than this only if it waits for a disk.
const REPLAY_BYTES_PER_SEC: u64 = 16 << 20;

/// The nodes that may own a group, the preferred ones first.
pub fn possible_owners(state: &ClusterState, spec: &GroupSpec) -> Vec<NodeId> {
    let may_own = |name: &NodeName| spec.possible_owners.is_empty() || spec.possible_owners.contains(name);
    let mut nodes: Vec<_> =
        state.nodes.iter().filter(|(_, node)| node.confirmed && may_own(&node.name)).collect();
    if spec.is_volume_replicas() {
        // A node that joins later gets a replica only when one of the first two is evicted.
        let record = state.replicas.get(&spec.name);
        nodes.sort_by_key(|(id, _)| !record.is_some_and(|record| record.in_sync.contains(id)));
        nodes.truncate(2);
    }
    nodes.sort_by_key(|(_, node)| preference_rank(spec, &node.name));
    nodes.into_iter().map(|(id, _)| *id).collect()
}

/// The volumes for which `node` is a possible owner, but not one of the two that keep the replicas.
pub(crate) fn list_foreign_volumes(state: &ClusterState, node: NodeId) -> impl Iterator<Item = NotReady> {
    let clones =
        state.spec.groups.iter().filter(|spec| spec.has_primaries() && spec.possible_owners.is_empty());
    clones.filter_map(move |spec| {
        let replica = spec.volume_resource(VolumeRole::Replica)?;
        (!possible_owners(state, spec).contains(&node)).then(|| NotReady {
            kind: replica.kind.clone(),
            resource: Some(format!("{}/{}", spec.name, replica.name)),
            reason: "two other nodes keep the replicas; choose two with `possible_owners`".to_owned(),
            degree: Degree::Unable,
        })
    })
}

fn preference_rank(spec: &GroupSpec, node: &NodeName) -> i32 {
    let rank = spec.preferred_owners.iter().position(|owner| owner == node);
    i32::try_from(rank.unwrap_or(spec.preferred_owners.len())).unwrap_or(CURRENT_SCORE)
}

/// A replicated group, with the reports of the nodes that are up.
pub(crate) struct ReplicatedGroup<'a> {
    state: &'a ClusterState,
    spec: &'a GroupSpec,
    tracking: ReplicaTracking,
    record: ReplicaRecord,
    candidates: Vec<Candidate<'a>>,
}

impl<'a> ReplicatedGroup<'a> {
    /// `None` if the cluster does not track the group's replicas.
    pub(crate) fn new(
        state: &'a ClusterState,
        spec: &'a GroupSpec,
        reports: &'a Reports,
        is_up: impl Fn(NodeId) -> bool,
    ) -> Option<Self> {
        let (resource, tracking) = spec.replicated_resource().filter(|_| state.supports_protocol(3))?;
        let candidate = |node: NodeId| {
            let instance =
                reports.latest(node).filter(|_| is_up(node)).and_then(|all| all.groups.get(&spec.name));
            let is_owner =
                state.groups.get(&spec.name).is_some_and(|known| known.ownerships.contains_key(&node));
            let cannot_start = |instance: &InstanceReport| {
                let own = instance.resources.get(&resource.name);
                own.is_some_and(|own| own.state == State::StopFailed || own.cause().is_some())
            };
            let is_expected = is_up(node) && is_owner && !instance.is_some_and(cannot_start);
            Candidate {
                node,
                report: instance.and_then(|instance| instance.replication.as_ref()),
                is_expected,
            }
        };
        let candidates = possible_owners(state, spec).into_iter().map(candidate).collect();
        let record = state.replicas.get(&spec.name).cloned().unwrap_or_default();
        Some(Self { state, spec, tracking, record, candidates })
    }

    /// Sets the promotion scores of the instances, and the explanations.
    pub(crate) fn restrict_promotions(&self, view: &mut GroupView) {
        let has_primary =
            view.instances.iter().any(|instance| instance.primary && instance.is_running(self.spec));
        let delays_move = self.candidates.iter().any(|own| own.report.is_some_and(|it| it.delays_move));

        let mut reports = Vec::new();
        for instance in &mut view.instances {
            let id = self.state.node_named(&instance.node).map(|(id, _)| id);
            let Some(own) = self.candidates.iter().find(|own| Some(own.node) == id && own.is_expected) else {
                continue;
            };
            if self.tracking == ReplicaTracking::BuiltIn {
                instance.promotion = Some(self.score_candidate(own, &instance.node));
            }
            // The state of an instance changes during its promotion, which the cluster database checks itself.
            let is_promoted = instance.primary || (instance.chosen && own.report.is_some());
            let awaits_primary =
                has_primary && delays_move && view.move_target.as_ref() == Some(&instance.node);
            let veto = (has_primary && self.serves_worse_than_primary(own)).then_some(Veto::CannotServe);
            let veto = veto.or_else(|| self.find_veto(own)).or(awaits_primary.then_some(Veto::AwaitsPrimary));
            let veto = match self.has_unrecorded_role(own.node, instance) {
                true => Some(Veto::Record(RecordError::Distrusted)),
                false => veto.filter(|_| !is_promoted),
            };
            if let Some(veto) = veto {
                instance.promotion = None;
                if has_primary
                    && veto != Veto::CannotServe
                    && own.state() == Some(ReplicationState::Streaming)
                {
                    view.replication.catching_up.push(instance.node.clone());
                }
                view.replication
                    .vetoes
                    .insert(instance.node.clone(), self.describe_veto(&instance.node, &veto, has_primary));
            }
            reports.extend(own.report.map(|report| (instance.node.clone(), report)));
        }
        self.describe_primary(view, &reports);
        view.replication.read_obstacles = self.find_read_obstacles();
        view.replication.problems = self.list_problems(view, &reports, has_primary);
        view.replication.replay_secs = reports
            .iter()
            .filter_map(|(node, report)| Some((node.clone(), estimate_replay_secs(report)?)))
            .collect();
        if self.spec.promotes_stale() && self.record.identity.is_some() {
            let ranked = rank_stale_replicas(&self.record, &self.candidates).into_iter();
            view.replication.last_resort = ranked.filter_map(|node| node_name(self.state, node)).collect();
        }
    }

    /// The problems of the instances, the worst first.
    fn list_problems(
        &self,
        view: &GroupView,
        reports: &[(NodeName, &ReplicationReport)],
        has_primary: bool,
    ) -> Vec<String> {
        let reported = match self.follows_source() {
            true => self.describe_standby_problems(reports),
            false => describe_problems(reports, has_primary),
        };
        self.describe_unrecorded_primary(view).into_iter().chain(reported).collect()
    }

    /// Whether a designated primary has outlived the trust in its record, as when quorum is forced within its lease. It
    /// must be demoted: it cannot change the in-sync set, so its commits could wait for a lost replica forever.
    fn has_unrecorded_role(&self, node: NodeId, instance: &planner::InstanceView) -> bool {
        // An agent requests its epoch after its promotion, and a built-in type during it.
        let will_request_epoch = !instance.primary || self.tracking == ReplicaTracking::Agent;
        let promotes_stale = self.spec.promotes_stale() && will_request_epoch;
        let ownership = self.state.groups.get(&self.spec.name).and_then(|group| group.ownerships.get(&node));
        ownership.is_some_and(|it| it.primary)
            && check_node(&self.record, node, promotes_stale) == Err(RecordError::Distrusted)
    }

    /// Maintenance mode delays the demotion of a primary with [such a role](Self::has_unrecorded_role).
    fn describe_unrecorded_primary(&self, view: &GroupView) -> Option<String> {
        let is_unrecorded = |instance: &&planner::InstanceView| {
            let id = self.state.node_named(&instance.node).map(|(id, _)| id);
            instance.primary && id.is_some_and(|id| self.has_unrecorded_role(id, instance))
        };
        let (node, group) = (&view.instances.iter().find(is_unrecorded)?.node, &self.spec.name);
        Some(format!(
            "writes on {node} may be blocked, because the replica record is out of date; outside maintenance mode, \
             the primary is demoted, and `steadfast group promote {group} --on {node} --accept-data-loss` restores it"
        ))
    }

    /// A group that follows an outside primary has no problem only while all its instances are seen to stream.
    fn describe_standby_problems(&self, reports: &[(NodeName, &ReplicationReport)]) -> Vec<String> {
        let mut problems = describe_problems(reports, true);
        let silent = self.candidates.iter().filter(|own| own.is_expected && own.report.is_none());
        problems
            .extend(silent.map(|own| format!("the replica on {} is starting", self.display_name(own.node))));
        if let Some((node, _)) = reports.iter().find(|(_, own)| own.source == Some(SourceState::Stopped)) {
            let command = format!("`steadfast group promote {} --on {node}`", self.spec.name);
            problems
                .insert(0, format!("the outside primary is stopped; start it, or take over with {command}"));
        }
        problems
    }

    fn find_read_obstacles(&self) -> BTreeMap<NodeName, ReadObstacle> {
        if !self.spec.has_readable_replicas() {
            return BTreeMap::new();
        }
        let of_instance = |own: &Candidate<'_>| {
            let obstacle = reads::find_read_obstacle(&self.record, own.node, own.report)?;
            Some((node_name(self.state, own.node)?, obstacle))
        };
        self.candidates.iter().filter_map(of_instance).collect()
    }

    fn score_candidate(&self, own: &Candidate<'_>, node: &NodeName) -> i32 {
        let score = CURRENT_SCORE - preference_rank(self.spec, node);
        match own.report {
            // Consent is the last resort of an administrator, so a current instance that appears meanwhile wins.
            _ if self.record.consent == Some(own.node) => 0,
            // A primary decides itself when it gives up its role.
            Some(report) if report.cannot_serve && report.state != ReplicationState::Primary => {
                score - CANNOT_SERVE_PENALTY
            }
            _ => score,
        }
    }

    fn serves_worse_than_primary(&self, own: &Candidate<'_>) -> bool {
        let mut reports = self.candidates.iter().filter_map(|other| other.report);
        own.report.is_some_and(|report| report.cannot_serve)
            && !reports.any(|report| report.state == ReplicationState::Primary && report.cannot_serve)
    }

    /// Records whether the primary should give up its role, or cannot.
    fn describe_primary(&self, view: &mut GroupView, reports: &[(NodeName, &ReplicationReport)]) {
        let Some(id) = self.record.primary else { return };
        let name = node_name(self.state, id);
        let Some((node, report)) = reports.iter().find(|(node, _)| Some(node) == name.as_ref()) else {
            return;
        };
        // The designation outlasts the demotion, and must not lead to another promotion.
        let has_role = |it: &&mut planner::InstanceView| it.node == *node && (it.primary || it.chosen);
        let Some(instance) = view.instances.iter_mut().find(has_role) else { return };
        view.replication.diskless_primary = (!self.record.in_sync.contains(&id)).then(|| node.clone());
        if let Some(obstacle) = &report.demotion_obstacle {
            view.replication.demotion_obstacles.insert(node.clone(), obstacle.clone());
            // A restart begins with a demotion, so it waits too.
            let changed = instance.resources.values_mut().filter(|state| **state == State::Changed);
            changed.for_each(|state| *state = State::Online);
        }
    }

    fn find_veto(&self, own: &Candidate<'_>) -> Option<Veto> {
        match (self.tracking, own.report) {
            (ReplicaTracking::Agent, _) => check_node(&self.record, own.node, false).err().map(Veto::Record),
            (ReplicaTracking::BuiltIn, None) => Some(Veto::NotReady(ReplicationState::Recovering)),
            (ReplicaTracking::BuiltIn, Some(report))
                if self.follows_source() && self.record.consent != Some(own.node) =>
            {
                let is_following = matches!(
                    report.state,
                    ReplicationState::Streaming | ReplicationState::Disconnected | ReplicationState::Empty
                );
                Some(if is_following { Veto::FollowsSource } else { Veto::NotReady(report.state) })
            }
            (ReplicaTracking::BuiltIn, Some(report)) => {
                check_candidate(&self.record, own.node, report, &self.candidates).err()
            }
        }
    }

    fn follows_source(&self) -> bool {
        self.state.follows_source(self.spec)
    }

    fn display_name(&self, node: NodeId) -> String {
        node_name(self.state, node).map_or_else(|| format!("node number {node}"), |name| name.to_string())
    }

    /// The command is not suggested while a member is about to be promoted, as in a switchover.
    fn describe_stale_replica(&self, node: &NodeName, command: &str, has_primary: bool) -> String {
        let members: Vec<String> = self.record.in_sync.iter().map(|id| self.display_name(*id)).collect();
        let is_usable = |own: &Candidate<'_>| {
            let is_starting =
                matches!(self.find_veto(own), None | Some(Veto::NotReady(ReplicationState::Recovering)));
            self.record.in_sync.contains(&own.node) && own.is_expected && is_starting
        };
        let stale = format!("{node} is not in sync with {}", members.join(" and "));
        match !has_primary && self.candidates.iter().any(is_usable) {
            true => stale,
            // This text is also used in forecasts and for rejected moves, when the members are up.
            false => {
                let verb = if members.len() == 1 { "is" } else { "are" };
                format!("{stale}; while {} {verb} down, only {command} promotes it", members.join(" and "))
            }
        }
    }

    fn describe_veto(&self, node: &NodeName, veto: &Veto, has_primary: bool) -> String {
        let command = format!("`steadfast group promote {} --on {node} --accept-data-loss`", self.spec.name);
        let risky = |why: String| format!("{node} {why}; {command} promotes it anyway");
        let is_empty =
            |own: &Candidate<'_>| own.report.is_some_and(|report| report.state == ReplicationState::Empty);
        match veto {
            Veto::NotReady(ReplicationState::Empty) if self.candidates.iter().all(is_empty) => {
                format!("{node} has no data; {command} creates an empty database")
            }
            Veto::NotReady(ReplicationState::Empty) => format!("{node} has no data"),
            Veto::NotReady(ReplicationState::Cloning) => format!("{node} is being cloned"),
            Veto::NotReady(ReplicationState::Rewinding) => format!("{node} is being rewound"),
            Veto::NotReady(ReplicationState::Idle) if self.spec.is_volume_replicas() => {
                risky("may have outdated or damaged data".to_owned())
            }
            Veto::NotReady(ReplicationState::Idle) => risky("has outdated or restored data".to_owned()),
            Veto::NotReady(ReplicationState::Blocked) => format!("the instance on {node} cannot run"),
            Veto::NotReady(_) => format!("the instance on {node} is starting or has not reported yet"),
            Veto::Record(RecordError::OtherIdentity) => risky("holds another database".to_owned()),
            Veto::Record(RecordError::RolledBack) => risky("has older data than it had before".to_owned()),
            Veto::Record(RecordError::Distrusted) => {
                risky("may be stale, since quorum was forced or the cluster was restored".to_owned())
            }
            Veto::Record(_) => self.describe_stale_replica(node, &command, has_primary),
            Veto::AwaitsComparison(other) => {
                format!(
                    "{node} must be compared with {}, which has not reported its position yet",
                    self.display_name(*other)
                )
            }
            Veto::FollowsSource => format!(
                "{node} follows the outside primary until `steadfast group promote {} --on {node}`",
                self.spec.name
            ),
            Veto::AwaitsPrimary => {
                format!("the move to {node} waits for a checkpoint, or for copies of logical slots")
            }
            Veto::CannotServe => format!("a database on {node} accepts no connections"),
            Veto::Behind(other) => format!("{node} is behind {}", self.display_name(*other)),
            Veto::AwaitsFirstReport(other) => {
                risky(format!("waits for {} to report whether it has data", self.display_name(*other)))
            }
            Veto::DataElsewhere(other) => {
                format!("{node} is empty, and {} has data", self.display_name(*other))
            }
            Veto::SeveralDatabases(other) => {
                format!("{node} and {} both have data; {command} chooses {node}", self.display_name(*other))
            }
        }
    }
}

/// `None` if it is less than a second.
fn estimate_replay_secs(report: &ReplicationReport) -> Option<u64> {
    Some(report.unreplayed_bytes? / REPLAY_BYTES_PER_SEC).filter(|secs| *secs > 0)
}

/// The reason why the cluster cannot keep a stale replica of the group's block devices from being promoted, if it
/// cannot.
pub(crate) fn describe_untracked_devices(state: &ClusterState, spec: &GroupSpec) -> Option<String> {
    let (name, software) = spec
        .resources
        .iter()
        .find_map(|resource| Some((&resource.name, resource.kind.facts().replicas.devices?.software)))?;
    if !state.supports_protocol(3) || spec.replicated_resource().is_some() {
        return None;
    }
    let remedy = match spec.policy.clones.is_some_and(|clones| clones.primaries == 1) {
        true => format!("move it to a group of its own, or make the {software} resources volumes of one"),
        false => "set `primaries = 1` in `[group.clones]`".to_owned(),
    };
    Some(format!(
        "the cluster cannot tell which replicas of {software} resource `{name}` are current; {remedy}"
    ))
}

/// The reasons why instances do not replicate as they should. Nodes with the same problem share an entry.
fn describe_problems(reports: &[(NodeName, &ReplicationReport)], has_primary: bool) -> Vec<String> {
    let describe = |(node, report): &(NodeName, &ReplicationReport)| {
        let Some(problem) = &report.problem else {
            let activity = describe_activity(report.state).filter(|_| has_primary)?;
            return Some(format!("the replica on {node} {activity}"));
        };
        let affected = reports.iter().filter(|(_, other)| other.problem == report.problem);
        let affected: Vec<&str> = affected.map(|(node, _)| node.as_str()).collect();
        (affected.first() == Some(&node.as_str()))
            .then(|| format!("on {}, {problem}", affected.join(" and ")))
    };
    reports.iter().filter_map(describe).collect()
}

/// `None` if an instance in this state replicates.
fn describe_activity(state: ReplicationState) -> Option<&'static str> {
    match state {
        ReplicationState::Streaming | ReplicationState::Primary => None,
        ReplicationState::Cloning => Some("is being cloned"),
        ReplicationState::Rewinding => Some("is being rewound"),
        ReplicationState::Recovering => Some("is starting"),
        _ => Some("is not connected to the primary"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_problem_is_described_once() {
        let report =
            |problem: &str| ReplicationReport { problem: Some(problem.to_owned()), ..Default::default() };
        let (typo, full) = (report("a setting is unknown"), report("the disk is full"));
        let reports =
            [("n1", &typo), ("n2", &full), ("n3", &typo)].map(|(node, own)| (node.parse().unwrap(), own));
        assert_eq!(
            describe_problems(&reports, true),
            ["on n1 and n3, a setting is unknown", "on n2, the disk is full"]
        );
    }
}
