//! The loss of each node, and its outcome for each group.

use super::terms::{TakeoverTerms, Terms, describe_shared_power, has_other_owner};
use crate::maintenance::Maintenance;
use model::desired::GroupSpec;
use model::stored::ClusterState;
use model::{GroupName, HumanDuration, NodeName};
use planner::hypothesis::Hypothesis;
use planner::impact::{Baseline, Impact, TakeoverDoubt};
use planner::{NodeAvailability, View};
use std::collections::{BTreeMap, BTreeSet};

/// The effect of a node loss on a group. Ordered by importance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossOutcome {
    /// The group stays down, or without a primary, until an administrator acts or the node returns.
    Down,
    /// Another node starts the group, or becomes its primary.
    Takeover,
    /// The group is stopped, and started again on the same node.
    Interrupted,
    /// A clone loses an instance, and its service continues.
    Continues,
}

/// The loss of one node, for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeLoss {
    /// The node that is lost.
    pub node: NodeName,
    /// The effect on the group.
    pub outcome: LossOutcome,
    /// Whether the group is not expected to recover: it stays down, or moves to a node that is not ready for it or
    /// on which it keeps failing.
    pub is_fatal: bool,
    /// The node that takes over.
    pub successor: Option<NodeName>,
    /// Milliseconds until the start may begin; `None` if there is no start, or if it waits for a fence device.
    pub after_ms: Option<u64>,
    /// A clause that summarizes the loss, such as `if n1 is lost, n2 takes over after 1.5 s`.
    pub reason: String,
    /// The command that recovers the group after the loss.
    pub next_command: Option<String>,
    /// The change that would prevent a fatal loss.
    pub remedy: Option<String>,
}

/// The losses that affect each group, the most important first.
pub(super) fn node_losses(
    state: &ClusterState,
    baseline: &Baseline<'_>,
    terms: &Terms,
) -> BTreeMap<GroupName, Vec<NodeLoss>> {
    let groups: BTreeMap<_, _> = state.spec.groups.iter().map(|group| (&group.name, group)).collect();
    let mut losses: BTreeMap<GroupName, Vec<NodeLoss>> = BTreeMap::new();
    for node in baseline.view.nodes.iter().filter(|node| node.availability.is_available()) {
        let node = &node.name;
        let Some(aftermath) = baseline.simulate(&[Hypothesis::Node(node.clone(), NodeAvailability::Down)])
        else {
            continue;
        };
        let terms_of = |group: &GroupName| terms.get(group).and_then(|terms| terms.get(node));
        let is_fenced = terms.keys().filter_map(terms_of).any(|terms| terms.is_fenced);
        let scenario =
            Scenario { state, view: &baseline.view, node, has_quorum: aftermath.has_quorum, is_fenced };
        let exposed = baseline.view.conditions.list_exposed_nodes(node);
        for (group, loss) in list_possible_interruptions(&scenario, baseline, &aftermath.impacts, &exposed) {
            losses.entry(group).or_default().push(loss);
        }
        for (name, impact) in aftermath.impacts {
            let Some(group) = groups.get(&name) else { continue };
            let mut loss = scenario.evaluate_loss(group, impact, terms_of(&name));
            if let Some(risk) = crate::arbitrated::describe_remaining_risk(group).filter(|_| !loss.is_fatal) {
                loss.reason = format!("{}, also without quorum; {risk}", loss.reason);
            }
            if let Some(rival) = loss.successor.as_ref().and_then(|_| scenario.find_unseen_owner(group)) {
                loss.reason += &format!("; {rival} may take over instead if it is down only for {node}");
            }
            if let Some(successor) = loss.successor.as_ref().filter(|it| exposed.contains(it)) {
                loss.reason += &format!("; this assumes that {successor} can reach the next leader");
            }
            losses.entry(name).or_default().push(loss);
        }
    }
    for (group, losses) in &mut losses {
        let serves = |node: &NodeName| baseline.serving.get(group).is_some_and(|nodes| nodes.contains(node));
        losses.sort_by_key(|loss| (!loss.is_fatal, loss.outcome, !serves(&loss.node)));
    }
    losses
}

/// The groups that the loss of the leader interrupts only if the election leaves their node without a lease.
fn list_possible_interruptions(
    scenario: &Scenario<'_>,
    baseline: &Baseline<'_>,
    certain: &BTreeMap<GroupName, Impact>,
    exposed: &BTreeSet<&NodeName>,
) -> Vec<(GroupName, NodeLoss)> {
    let groups = scenario.state.spec.groups.iter().filter(|_| !exposed.is_empty());
    let unaffected =
        groups.filter(|group| !group.runs_without_quorum() && !certain.contains_key(&group.name));
    let losses = unaffected.filter_map(|group| {
        let [owner] = &baseline.serving.get(&group.name)?[..] else { return None };
        let text = format!(
            "the group is interrupted unless {owner}, which has a faulty link, can reach the next leader"
        );
        exposed
            .contains(owner)
            .then(|| (group.name.clone(), scenario.new_loss(LossOutcome::Interrupted, &text)))
    });
    losses.collect()
}

/// The loss of one node.
struct Scenario<'a> {
    state: &'a ClusterState,
    view: &'a View,
    node: &'a NodeName,
    has_quorum: bool,
    /// Whether any group of the node waits for its fence device.
    is_fenced: bool,
}

impl Scenario<'_> {
    /// `terms` are the group's takeover terms on the lost node, if the group is on that node.
    fn evaluate_loss(&self, group: &GroupSpec, impact: Impact, terms: Option<&TakeoverTerms>) -> NodeLoss {
        // A group on another node is affected through a group on the lost node, and may wait for the same fence.
        let has_gap =
            !group.runs_without_quorum() && self.view.conditions.quorum_gaps_ms.contains_key(self.node);
        let is_fenced = !has_gap && terms.map_or(self.is_fenced, |terms| terms.is_fenced);
        let when = |after_ms: u64| match after_ms {
            _ if is_fenced => format!("once {} is fenced", self.node),
            ms if has_gap => {
                format!("once {} is fenced (estimated: {})", self.node, HumanDuration::from_ms(ms))
            }
            // The clients wait for the service's group, which has its own delay.
            0 if group.is_volume_replicas() => "before the service starts there".to_owned(),
            0 => "immediately".to_owned(),
            ms => format!("after {}", HumanDuration::from_ms(ms)),
        };
        match impact {
            Impact::Continues if self.has_only_disk(group) => self.new_loss(
                LossOutcome::Down,
                "the group stays down because the primary's disk has failed, and no other one is in sync",
            ),
            Impact::Continues => self.new_loss(LossOutcome::Continues, "the other instances keep running"),
            Impact::Interrupted { after_ms } => NodeLoss {
                after_ms: (!is_fenced).then_some(after_ms),
                ..self.new_loss(
                    LossOutcome::Interrupted,
                    &format!("the group stops, and restarts {}", when(after_ms)),
                )
            },
            Impact::Takeover { to, after_ms, doubt } => {
                let (objection, remedy) = doubt.map(|doubt| describe_doubt(group, &to, &doubt)).unzip();
                let replay_ms = self.replay_ms(group, &to);
                let replay =
                    replay_ms.map(|ms| format!(" and about {} of replay", HumanDuration::from_ms(ms)));
                let text = format!(
                    "{to} takes over {}{}{}",
                    when(after_ms),
                    replay.unwrap_or_default(),
                    objection.unwrap_or_default()
                );
                NodeLoss {
                    is_fatal: remedy.is_some(),
                    after_ms: (!is_fenced).then_some(after_ms.saturating_add(replay_ms.unwrap_or(0))),
                    remedy,
                    successor: Some(to),
                    ..self.new_loss(LossOutcome::Takeover, &text)
                }
            }
            Impact::Down { reason } => self.loss_without_takeover(group, &reason, terms),
        }
    }

    /// A possible owner that counts as down for the lost node, if that is the leader. The next leader may reach it.
    fn find_unseen_owner(&self, group: &GroupSpec) -> Option<&NodeName> {
        let down = self.view.nodes.iter().filter(|node| node.availability == NodeAvailability::Down);
        let may_own = |node: &&NodeName| group.is_possible_owner(node);
        let is_leader = self.view.conditions.leader.as_ref() == Some(self.node);
        down.map(|node| &node.name).find(may_own).filter(|_| is_leader && group.policy.clones.is_none())
    }

    /// Whether the group's primary has lost its own disk, and works only with that of the lost node.
    fn has_only_disk(&self, group: &GroupSpec) -> bool {
        let is_diskless =
            self.view.groups.get(&group.name).is_some_and(|it| it.replication.diskless_primary.is_some());
        let lost = self.state.node_named(self.node).map(|(id, _)| id);
        is_diskless
            && self.state.replicas.get(&group.name).is_some_and(|it| it.in_sync.iter().copied().eq(lost))
    }

    /// The time for which the group, or one that it starts after, replays its log on `successor`.
    fn replay_ms(&self, group: &GroupSpec, successor: &NodeName) -> Option<u64> {
        let prerequisites = group.policy.start_after.iter().flat_map(|any| any.names()).map(|it| &it.group);
        let secs_of = |name| self.view.groups.get(name)?.replication.replay_secs.get(successor);
        prerequisites.chain([&group.name]).filter_map(secs_of).max().map(|secs| secs.saturating_mul(1_000))
    }

    fn loss_without_takeover(
        &self,
        group: &GroupSpec,
        planner_reason: &str,
        terms: Option<&TakeoverTerms>,
    ) -> NodeLoss {
        let down = |why: &str| self.new_loss(LossOutcome::Down, &format!("the group stays down {why}"));
        let known = self.view.groups.get(&group.name);
        if terms.is_some() && !has_other_owner(self.state, group, self.node) {
            return down("because no other node may run it");
        }
        if !self.has_quorum && !group.runs_without_quorum() {
            return self.loss_without_quorum();
        }
        if self.state.spec.maintenance || known.is_some_and(|known| known.maintenance) {
            // In a dry run, only the view has the request.
            let setting = Maintenance::of_group(self.state, group).unwrap_or(Maintenance::Group);
            return NodeLoss {
                remedy: Some(setting.describe_end(&group.name)),
                ..down("because maintenance mode is on")
            };
        }
        match terms.filter(|terms| terms.next_command.is_some()) {
            Some(terms) => NodeLoss {
                next_command: terms.next_command.clone(),
                remedy: terms.remedy.clone(),
                ..down(&format!("because of resource {}", terms.reason))
            },
            None => down(&format!("({planner_reason})")),
        }
    }

    fn loss_without_quorum(&self) -> NodeLoss {
        let conditions = &self.view.conditions;
        if let Some(evidence) = conditions.tiebreaker.as_ref().and(conditions.tiebreaker_hosts.get(self.node))
        {
            let text = format!(
                "the group stays down because the cluster loses quorum (the tiebreaker is on {}, {evidence})",
                self.node
            );
            let remedy = Some("a tiebreaker on a machine that is not a node of this cluster".to_owned());
            return NodeLoss { remedy, ..self.new_loss(LossOutcome::Down, &text) };
        }
        let survives = |node: &NodeName| node != self.node;
        let link = conditions.broken_links.iter().find(|(from, to)| survives(from) && survives(to));
        let tiebreaker = conditions.without_tiebreaker.iter().find(|node| survives(node));
        let impaired = conditions.impaired.iter().find(|node| survives(node));
        let full_disk = conditions.full_disks.iter().find(|node| survives(node));
        let (shared_power, second_device) =
            describe_shared_power(conditions, self.node).filter(|_| conditions.fences_vote).unzip();
        let cause = match (full_disk, link, tiebreaker, impaired) {
            (Some(node), ..) => {
                format!(" (the disk of {node} is full or not writable, or lacks its data files)")
            }
            (_, Some((from, to)), ..) => format!(" ({from} cannot reach {to})"),
            (_, _, Some(node), _) => match shared_power {
                Some(problem) => format!(" ({problem}, so {node} cannot get the tiebreaker's vote)"),
                None => format!(" ({node} cannot get the tiebreaker's vote)"),
            },
            (.., Some(node)) => format!(" ({node} is partly unreachable)"),
            _ => String::new(),
        };
        let needs_witness = self.state.nodes.len() == 2 && self.state.witnesses.is_empty();
        NodeLoss {
            next_command: conditions
                .fences_vote
                .then(|| format!("steadfast node confirm-down {}", self.node)),
            remedy: second_device
                .map(|device| format!("{device}, or another tiebreaker (`steadfast quorum set PLACE`)"))
                .or_else(|| {
                    needs_witness.then(|| "a witness (`steadfast token create --witness`)".to_owned())
                }),
            ..self.new_loss(
                LossOutcome::Down,
                &format!("the group stays down because the cluster loses quorum{cause}"),
            )
        }
    }

    fn new_loss(&self, outcome: LossOutcome, text: &str) -> NodeLoss {
        NodeLoss {
            node: self.node.clone(),
            outcome,
            is_fatal: outcome == LossOutcome::Down,
            successor: None,
            after_ms: None,
            reason: format!("if {} is lost, {text}", self.node),
            next_command: None,
            remedy: None,
        }
    }
}

/// Returns a clause to append to the description of a takeover, and the remedy.
fn describe_doubt(group: &GroupSpec, to: &NodeName, doubt: &TakeoverDoubt) -> (String, String) {
    match doubt {
        TakeoverDoubt::FailedRecently(resource) => (
            ", but the group has recently failed on that node".to_owned(),
            format!(
                "a repair on {to} (see `steadfast logs {0}/{resource}`), then `steadfast resource clear {0}/{resource}`",
                group.name
            ),
        ),
        TakeoverDoubt::NotReady(why) => (
            format!(", but is not ready for the group: {why}"),
            format!("a repair on {to}; `steadfast doctor` shows the steps"),
        ),
    }
}
