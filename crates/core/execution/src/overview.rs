//! Builds the planner's view out of the database and the nodes' reports.
//!
//! The database says whose a group is, what the administrator wants, and what failed; the reports say what
//! runs. Where they differ, both are told: a copy may be owned and not run, or run and not be owned. Of a node
//! that is there and has not said anything yet, nothing is known, and the planner has it find out.

use crate::order::{CopyReport, Reports, is_of_newcomer};
use model::desired::{GroupSpec, WhenNoneReady};
use model::stored::{ClusterState, CopyRecord, CopyStage, GroupRecord};
use model::{Generation, GroupName, NodeId, NodeName};
use planner::{CopyView, Degree, Failure, GroupView, NotReady, Standing, State, Takeover};
use std::collections::{BTreeMap, BTreeSet};

/// The groups, of which anything is known.
///
/// `standing` is how each member is; `takeover` says when another may have what that node owns.
pub fn groups(
    state: &ClusterState,
    reports: &Reports,
    standing: &BTreeMap<NodeId, Standing>,
    takeover: impl Fn(&GroupName, NodeId, &CopyRecord) -> Takeover,
) -> BTreeMap<GroupName, GroupView> {
    let nothing = GroupRecord::default();
    let views = state.spec.groups.iter().map(|spec| {
        let record = state.groups.get(&spec.name).unwrap_or(&nothing);
        let known = Sources { state, reports, standing };
        let copies = known.nodes(spec, record).into_iter().filter_map(|node| {
            let copy = known.copy(spec, node, record.copies.get(&node))?;
            let takeover =
                record.copies.get(&node).map_or(Takeover::Now, |of| takeover(&spec.name, node, of));
            Some(CopyView { takeover, ..copy })
        });
        let view = GroupView {
            wanted_offline: record.wanted_offline,
            maintenance: record.maintenance || state.maintenance,
            asked: record.asked.and_then(|node| name(state, node)),
            copies: copies.collect(),
            failures: known.failures(spec, record),
            failovers: record.failovers.iter().map(|at| at.unix_ms()).collect(),
            kept_if_lost: BTreeMap::new(),
            data_on: home(state, spec, record),
            added: known.added(spec, record),
        };
        (spec.name.clone(), view)
    });
    views.collect()
}

/// The node whose own disk has the data of a group's database; none, if there is no such database, or other machines can
/// write to that node's storage too.
#[must_use]
pub fn home(state: &ClusterState, spec: &GroupSpec, record: &GroupRecord) -> Option<NodeName> {
    spec.local_database()?;
    let home = record.home.or_else(|| record.copies.keys().next().copied())?;
    // A machine that has joined again under its name still has the data.
    let former = state.evicted.get(&home).map(|gone| gone.name.clone());
    former.or_else(|| name(state, home)).filter(|_| state.shared_storage(home).is_none())
}

/// The resources that a node cannot run, although its types can be used: for a cause outside them, as the node
/// reports, or because their data is damaged there. That waits for a person.
pub fn not_ready(state: &ClusterState, reports: &Reports, node: NodeId) -> Vec<NotReady> {
    obstacles(state, reports, node).chain(damaged(state, node)).collect()
}

fn damaged(state: &ClusterState, node: NodeId) -> impl Iterator<Item = NotReady> + '_ {
    let word = resource_api::Failure::Corrupt.to_string();
    state.groups.iter().flat_map(move |(group, record)| {
        let here = record.failures.iter().filter(|failure| failure.node == node);
        let damaged = here.filter(|failure| failure.reason.starts_with(&word));
        let spec = state.spec.group(group);
        let of_it = damaged.filter_map(move |failure| {
            let one = spec?.resources.iter().find(|one| one.name == failure.resource)?;
            let reason = format!(
                "{}; when it is mended: `steadfast resource clear {group}/{}`",
                failure.reason, one.name
            );
            let resource = Some(format!("{group}/{}", one.name));
            Some(NotReady { kind: one.kind.clone(), resource, reason, degree: Degree::Unable })
        });
        of_it.collect::<Vec<_>>()
    })
}

fn obstacles<'a>(
    state: &'a ClusterState,
    reports: &'a Reports,
    node: NodeId,
) -> impl Iterator<Item = NotReady> + 'a {
    let copies = reports.latest(node).into_iter().flat_map(|report| &report.groups);
    copies.flat_map(move |(group, copy)| {
        let spec = state.spec.group(group);
        let known = spec.into_iter().flat_map(|spec| &spec.resources);
        known.filter_map(move |one| {
            let cause = copy.resources.get(&one.name)?.cause()?;
            // Who does not want doubtful nodes tried would never see the group again.
            let is_dropped = cause.is_doubtful() && state.spec.when_none_ready == WhenNoneReady::Stay;
            (!is_dropped).then(|| NotReady {
                kind: one.kind.clone(),
                resource: Some(format!("{group}/{}", one.name)),
                reason: cause.reason().to_owned(),
                degree: if cause.is_doubtful() { Degree::NotReady } else { Degree::Unable },
            })
        })
    })
}

/// The name of a member, or of one that was.
#[must_use]
pub fn name(state: &ClusterState, node: NodeId) -> Option<NodeName> {
    let former = || crate::former_members::display_name(state, node);
    state.nodes.get(&node).map(|member| member.name.clone()).or_else(former)
}

struct Sources<'a> {
    state: &'a ClusterState,
    reports: &'a Reports,
    standing: &'a BTreeMap<NodeId, Standing>,
}

impl Sources<'_> {
    fn is_there(&self, node: NodeId) -> bool {
        self.standing.get(&node).is_some_and(|standing| !matches!(standing, Standing::Down))
    }

    /// The resources that were added while the group ran on each node. A node that may not have applied the latest
    /// configuration yet cannot report them, so there every resource counts that its report lacks.
    fn added(
        &self,
        spec: &GroupSpec,
        record: &GroupRecord,
    ) -> BTreeMap<NodeName, BTreeSet<model::ResourceName>> {
        let of_node = |node: &NodeId| {
            let report = self.reports.latest(*node).filter(|_| self.is_there(*node))?;
            let copy = report.groups.get(&spec.name)?;
            let is_behind =
                report.revision < self.state.requested && copy.resources.values().any(|it| it.state.serves());
            let names = spec.resources.iter().map(|resource| &resource.name);
            let added = names.filter(|name| {
                copy.added.contains(*name) || (is_behind && !copy.resources.contains_key(*name))
            });
            let added: BTreeSet<_> = added.cloned().collect();
            Some((name(self.state, *node).filter(|_| !added.is_empty())?, added))
        };
        record.copies.keys().filter_map(of_node).collect()
    }

    /// Where anything of a group may be, in the order of joining.
    fn nodes(&self, spec: &GroupSpec, record: &GroupRecord) -> BTreeSet<NodeId> {
        let mut nodes: BTreeSet<NodeId> = record.copies.keys().copied().collect();
        for report in self.reports.iter().filter(|report| self.is_there(report.node)) {
            if report.groups.get(&spec.name).is_some_and(|copy| copy.open.is_some() || may_run(copy)) {
                nodes.insert(report.node);
            }
        }
        nodes
    }

    fn copy(&self, spec: &GroupSpec, node: NodeId, record: Option<&CopyRecord>) -> Option<CopyView> {
        let report = self.reports.latest(node).filter(|_| self.is_there(node));
        let copy = report.and_then(|report| report.groups.get(&spec.name));
        let is_over = copy.is_some_and(|copy| self.is_over(spec, copy, record));
        let resources = match (report, copy) {
            (Some(_), Some(copy)) => {
                let states = copy.resources.iter().filter(|(_, one)| one.state != State::Offline);
                let shown = |state: State| if is_over && state.serves() { State::Stopping } else { state };
                states.map(|(name, one)| (name.clone(), shown(one.state))).collect()
            }
            // It is there, and has not said yet what runs.
            (None, _) if self.is_there(node) => {
                spec.resources.iter().map(|one| (one.name.clone(), State::Unknown)).collect()
            }
            _ => BTreeMap::new(),
        };
        let primary = match copy {
            Some(copy) => copy.primary,
            // Of a node that is gone, the database's word counts.
            None => record.is_some_and(|record| record.primary) && !self.is_there(node),
        };
        // In the ownership in which it was chosen, and not in a later one.
        let chosen = record.is_some_and(|record| {
            let open = copy.and_then(|copy| copy.open);
            record.primary && record.stage == CopyStage::Held && open == Some(record.generation)
        });
        // What is revoked is a lost node's, until it is there again and says what it has: what it has open it
        // closes and releases by itself, and what it has not open is nobody's. What is open in an ownership
        // that somebody took over is that one's.
        let may_own = |record: &CopyRecord| record.stage == CopyStage::Held || report.is_none();
        let is_taken = is_over && record.is_none() && spec.policy.clones.is_none();
        let has_open = copy.is_some_and(|copy| copy.open.is_some()) && !is_taken;
        Some(CopyView {
            node: name(self.state, node)?,
            owned: record.is_some_and(may_own) || has_open,
            takeover: Takeover::Now,
            primary,
            chosen: chosen && !primary,
            promotion: copy.and_then(|copy| copy.promotion),
            resources,
        })
    }

    /// Whether what a node has open of a group is of an ownership that is over: it was away, wakes, and says what
    /// it last knew. It closes that copy by itself as soon as it learns of it, so whatever of it still runs
    /// is being stopped; it must not count as running on two nodes, which would stop the new owner's too.
    fn is_over(&self, spec: &GroupSpec, copy: &CopyReport, record: Option<&CopyRecord>) -> bool {
        let latest = self.state.groups.get(&spec.name).map_or(Generation(0), |group| group.generation);
        let is_its = |open: &Generation| {
            record.is_some_and(|record| record.stage == CopyStage::Held && record.generation == *open)
        };
        // An ownership that this node has not heard of yet is not over.
        copy.open.is_some_and(|open| open <= latest && !is_its(&open))
    }

    fn failures(&self, spec: &GroupSpec, record: &GroupRecord) -> Vec<Failure> {
        let of_group = record.failures.iter().filter(|failure| !is_of_newcomer(&failure.reason));
        let recorded = of_group.filter_map(|failure| {
            Some(Failure {
                resource: failure.resource.clone(),
                node: name(self.state, failure.node)?,
                at_ms: failure.at.unix_ms(),
                at_start: failure.at_start,
            })
        });
        let mut all: Vec<Failure> = recorded.collect();
        for report in self.reports.iter() {
            let seen = report.groups.get(&spec.name).map_or(&[][..], |copy| &copy.failures);
            let Some(node) = name(self.state, report.node) else { continue };
            for failure in seen.iter().filter(|failure| !is_of_newcomer(&failure.reason)) {
                let failure = Failure {
                    resource: failure.resource.clone(),
                    node: node.clone(),
                    at_ms: failure.at.unix_ms(),
                    at_start: failure.at_start,
                };
                if !all.contains(&failure) {
                    all.push(failure);
                }
            }
        }
        all
    }
}

fn may_run(copy: &CopyReport) -> bool {
    copy.resources.values().any(|one| one.state.may_run())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::Report;
    use model::{Incarnation, Revision, Timestamp};

    const WEB: &str =
        r#"{"name": "web", "resources": [{"name": "d", "type": "dummy", "exclusive": "gate"}]}"#;

    fn record(generation: u64, stage: CopyStage) -> CopyRecord {
        CopyRecord {
            generation: Generation(generation),
            stage,
            primary: false,
            needs: Vec::new(),
            since: Timestamp::default(),
            follows: false,
        }
    }

    fn report(node: u64, groups: BTreeMap<GroupName, CopyReport>) -> Report {
        let (node, incarnation, revision) = (NodeId(node), Incarnation([1; 8]), Revision(1));
        Report { node, incarnation, number: 1, since: 0, revision, leaving: false, groups }
    }

    /// A database with this group, and members that have left: of those a name is all that is wanted here.
    fn database(copies: &[(u64, CopyRecord)]) -> ClusterState {
        let mut state = ClusterState::default();
        std::sync::Arc::make_mut(&mut state.spec).groups.push(serde_json::from_str(WEB).unwrap());
        for node in 1..=2 {
            let gone = model::stored::EvictedRecord {
                name: format!("n{node}").parse().unwrap(),
                certificate: String::new(),
                at: Timestamp::default(),
                by: String::new(),
                means: Default::default(),
            };
            state.evicted.insert(NodeId(node), gone);
        }
        let record = state.groups.entry("web".parse().unwrap()).or_default();
        record.generation = copies.iter().map(|(_, copy)| copy.generation).max().unwrap_or_default();
        record.copies = copies.iter().map(|(node, copy)| (NodeId(*node), copy.clone())).collect();
        state
    }

    /// Whether a node counts as the owner of what is revoked, by what it says of it; nothing: it is silent.
    fn owned(there: bool, says: Option<Option<Generation>>) -> bool {
        let group: GroupName = "web".parse().unwrap();
        let state = database(&[(1, record(3, CopyStage::Revoked))]);
        let mut reports = Reports::default();
        if let Some(open) = says {
            let copy = CopyReport { open, ..CopyReport::default() };
            reports.take(report(1, BTreeMap::from([(group.clone(), copy)])));
        }
        let standing = BTreeMap::from([(NodeId(1), if there { Standing::Up } else { Standing::Down })]);
        let views = groups(&state, &reports, &standing, |_, _, _| Takeover::Now);
        views[&group].copies.iter().any(|copy| copy.owned)
    }

    #[test]
    fn what_was_revoked_is_its_nodes_until_that_is_there_again_and_has_nothing_open() {
        assert!(owned(false, None), "the node is lost: it is waited for");
        assert!(owned(true, None), "nobody knows yet what it has");
        assert!(owned(true, Some(Some(Generation(3)))), "it closes it by itself");
        assert!(!owned(true, Some(None)), "it lost power: nothing would ever release it");
    }

    /// What is planned where n2 has it in generation 8 and is starting it, and n1 says that it runs there too.
    fn planned(open: Option<Generation>) -> planner::Plan {
        let group: GroupName = "web".parse().unwrap();
        let state = database(&[(2, record(8, CopyStage::Held))]);
        let says = |open, state| {
            let one = crate::order::ResourceReport { state, text: String::new() };
            let resources = BTreeMap::from([("d".parse().unwrap(), one)]);
            BTreeMap::from([(group.clone(), CopyReport { open, resources, ..CopyReport::default() })])
        };
        let mut reports = Reports::default();
        reports.take(report(1, says(open, State::Online)));
        reports.take(report(2, says(Some(Generation(8)), State::Starting)));
        let standing = BTreeMap::from([(NodeId(1), Standing::Up), (NodeId(2), Standing::Up)]);
        let groups = groups(&state, &reports, &standing, |_, _, _| Takeover::Now);
        let nodes =
            ["n1", "n2"].map(|name| planner::NodeView::new(name.parse().unwrap(), Standing::Up)).to_vec();
        planner::plan(
            &state.spec,
            &planner::View { now: planner::Now::at(1_000, 0), nodes, groups, ..planner::View::default() },
        )
    }

    #[test]
    fn what_a_node_that_wakes_still_has_of_an_ownership_that_is_over_disturbs_nobody() {
        let told = |plan: &planner::Plan, node: &str| -> Vec<planner::Action> {
            let steps = plan.steps.iter().filter(|step| step.node.as_str() == node);
            steps.map(|step| step.action).collect()
        };
        let wakes = planned(Some(Generation(7)));
        assert_eq!(told(&wakes, "n2"), [planner::Action::Start], "it goes on with its start: {wakes:?}");
        // What runs there without any ownership of ours was started by somebody else: the stray copy is stopped.
        let stranger = planned(None);
        assert_eq!(told(&stranger, "n1"), [planner::Action::Stop], "{stranger:?}");
        assert!(!told(&stranger, "n2").contains(&planner::Action::Stop), "{stranger:?}");
        let newer = planned(Some(Generation(9)));
        let all = [told(&newer, "n1"), told(&newer, "n2")].concat();
        assert!(all.contains(&planner::Action::Stop), "not over, but unheard of: {newer:?}");
    }
    #[test]
    fn a_node_is_not_ready_for_what_it_cannot_run_and_for_damaged_data_until_that_is_cleared() {
        let mut state = database(&[]);
        let told = |state: &ClusterState, resource_state, text: &str| {
            let one = crate::order::ResourceReport { state: resource_state, text: text.to_owned() };
            let copy =
                CopyReport { resources: [("d".parse().unwrap(), one)].into(), ..CopyReport::default() };
            let mut reports = Reports::default();
            reports.take(report(1, BTreeMap::from([("web".parse().unwrap(), copy)])));
            let all = not_ready(state, &reports, NodeId(1)).into_iter();
            all.map(|one| (one.degree, one.reason)).collect::<Vec<_>>()
        };
        let certain = crate::order::Cause::certain("no carrier");
        assert_eq!(told(&state, State::Offline, certain.text()), [(Degree::Unable, "no carrier".to_owned())]);
        assert_eq!(told(&state, State::Online, certain.text()), []);
        assert_eq!(told(&state, State::Failed, "it ended at once"), []);
        let doubtful = crate::order::Cause::doubtful("no disk");
        assert_eq!(told(&state, State::Offline, doubtful.text()), [(Degree::NotReady, "no disk".to_owned())]);
        let damaged = resource_api::Outcome::failed(resource_api::Failure::Corrupt, "bad superblock");
        let failure = model::stored::FailureRecord {
            resource: "d".parse().unwrap(),
            node: NodeId(1),
            at: Timestamp::default(),
            at_start: true,
            reason: damaged.to_string(),
        };
        state.groups.get_mut(&"web".parse().unwrap()).unwrap().failures.push(failure);
        let [(degree, reason)] = &told(&state, State::Offline, "")[..] else { panic!("one reason") };
        assert!(*degree == Degree::Unable && reason.contains("steadfast resource clear web/d"), "{reason}");
    }
}
