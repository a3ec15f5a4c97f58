//! Takeover terms: how long a successor waits after the loss of a group's node, and why.

use crate::{overview, protection, takeover_wait};
use lease::bound::MissingProtection;
use lease::{Bound, Wait};
use model::desired::{GroupSpec, ResourceSpec};
use model::stored::{ClusterState, NeedRecord, OwnershipRecord, OwnershipStage};
use model::{Generation, GroupName, NodeId, NodeName, Timestamp};
use planner::{FailoverConditions, SharedPower, View};
use std::collections::BTreeMap;

/// The bound that the leader would wait for. During a change of profile, the longer profile applies.
fn takeover_bound(state: &ClusterState, group: &GroupName, owner: NodeId, copy: &OwnershipRecord) -> Bound {
    takeover_wait::bound_for_profile(
        state,
        state.longest_profile.unwrap_or(state.spec.profile),
        group,
        owner,
        copy,
    )
}

/// The terms for each group, by the node that is lost.
pub(super) type Terms = BTreeMap<GroupName, BTreeMap<NodeName, TakeoverTerms>>;

/// The terms on which a group is taken over from one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakeoverTerms {
    /// The node from which the group is taken over.
    pub node: NodeName,
    /// The wait without a fence.
    pub wait: Wait,
    /// Whether a fence device ends a wait that would otherwise need an administrator.
    pub is_fenced: bool,
    /// The resource that requires this wait, and why.
    pub reason: String,
    /// The change that shortens the wait the most.
    pub remedy: Option<String>,
    /// The command that releases the group, if the takeover needs one.
    pub next_command: Option<String>,
}

impl TakeoverTerms {
    fn new(state: &ClusterState, conditions: &FailoverConditions, node: &NodeName, bound: &Bound) -> Self {
        let (wait, decisive) = (bound.takeover_wait(), bound.decisive_resource());
        let (is_endless, has_fence) =
            (matches!(wait, Wait::Never(_)), !state.spec.fence_devices(node).is_empty());
        let needs_fence = is_endless && has_fence;
        let is_unusable = conditions.unusable_fences.contains(node);
        let shared_power = describe_shared_power(conditions, node).filter(|_| needs_fence);
        let is_fenced = needs_fence && !is_unusable && shared_power.is_none();
        let mut reason = match (decisive, wait) {
            (None, _) => "the group tolerates running on two nodes at once".to_owned(),
            (Some(bound), Wait::For(_)) => format!("{}: {}", bound.resource, bound.protection),
            (Some(bound), Wait::Never(lack)) => match &bound.gate_gap {
                Some(gap) => format!("{}: {gap}, and {lack}", bound.resource),
                None => format!("{}: {lack}", bound.resource),
            },
        };
        let mut remedy = decisive.and_then(|bound| bound.remedies.first()).map(ToString::to_string);
        if let Some((problem, cure)) = shared_power {
            reason += &format!("; {problem}");
            remedy = Some(cure);
        } else if needs_fence && is_unusable {
            reason += &format!("; {node} has no working fence device");
        }
        Self {
            node: node.clone(),
            wait,
            is_fenced,
            reason,
            remedy,
            next_command: (is_endless && !is_fenced).then(|| format!("steadfast node confirm-down {node}")),
        }
    }

    /// The terms for a database whose data is stored only on this node.
    fn for_local_data(group: &GroupSpec, database: &ResourceSpec, node: &NodeName) -> Self {
        Self {
            node: node.clone(),
            wait: Wait::Never(MissingProtection::SharedData),
            is_fenced: false,
            reason: format!("{}: {}", database.name, MissingProtection::SharedData),
            remedy: Some(overview::local_data_remedy(group)),
            next_command: Some(format!("steadfast group move {} --to NODE", group.name)),
        }
    }
}

/// Why a node with a working fence device could not be fenced after a power cut, and the remedy.
pub(super) fn describe_shared_power(
    conditions: &FailoverConditions,
    node: &NodeName,
) -> Option<(String, String)> {
    let shared =
        conditions.fences_sharing_power.get(node).filter(|_| !conditions.unusable_fences.contains(node))?;
    Some(match shared {
        SharedPower::AllDevices => (
            format!("a power cut of {node} would also disable its fence device"),
            format!(
                "a second fence device for {node} with its own power supply, such as a switched PDU \
                 (`independent_power=true` in a device file declares one)"
            ),
        ),
        SharedPower::WorkingDevices => (
            format!("a power cut of {node} would also disable its remaining fence device"),
            format!("repairing the other fence device of {node} (see `steadfast status`)"),
        ),
    })
}

/// The ownerships for which terms are computed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Owners {
    /// The nodes that have the group in the view, with their ownerships as the database records them.
    Current,
    /// The same nodes, as if they had just started the group with its current configuration.
    Restarted,
    /// Every member, since a chain of hypotheses can move the group anywhere.
    All,
}

/// Adds the takeover terms of all groups and nodes to a view, so that hypotheses on it match the forecast.
pub fn add_takeover_terms(state: &ClusterState, view: &mut View) {
    add_terms(state, view, Owners::All);
}

/// Adds takeover terms to a view, and returns them.
pub(super) fn add_terms(state: &ClusterState, view: &mut View, owners: Owners) -> Terms {
    let mut all = Terms::new();
    view.conditions.takeover_waits_ms.clear();
    for group in &state.spec.groups {
        let known = view.groups.entry(group.name.clone()).or_default();
        let record = state.groups.get(&group.name);
        known.kept_if_lost.clear();
        known.data_on = record.and_then(|record| overview::data_node(state, group, record));
        for (id, member) in &state.nodes {
            let is_owner = known.instances.iter().any(|copy| copy.node == member.name);
            if !is_owner && owners != Owners::All {
                continue;
            }
            let recorded =
                record.and_then(|record| record.ownerships.get(id)).filter(|_| owners != Owners::Restarted);
            let bound = match recorded {
                Some(copy) => takeover_bound(state, &group.name, *id, copy),
                None => takeover_bound(state, &group.name, *id, &hypothetical_ownership(group)),
            };
            let mut terms = TakeoverTerms::new(state, &view.conditions, &member.name, &bound);
            terms.wait = terms.wait.max(arbitration_wait(state, group));
            match protection::wait_ms(terms.wait) {
                Some(ms) if is_owner => {
                    let waits = view.conditions.takeover_waits_ms.entry(group.name.clone()).or_default();
                    waits.insert(member.name.clone(), ms);
                }
                None if !terms.is_fenced => {
                    let remedy = terms.remedy.iter().map(|remedy| format!(" (automatic with {remedy})"));
                    known
                        .kept_if_lost
                        .insert(member.name.clone(), terms.reason.clone() + &remedy.collect::<String>());
                }
                _ => {}
            }
            if let Some(database) = group
                .local_database()
                .filter(|database| is_owner && overview::is_data_local(state, database, *id))
            {
                known.data_on.get_or_insert_with(|| member.name.clone());
                terms = TakeoverTerms::for_local_data(group, database, &member.name);
            }
            all.entry(group.name.clone()).or_default().insert(member.name.clone(), terms);
        }
    }
    all
}

/// The time for which the other nodes wait for the advertisements of a lost owner.
fn arbitration_wait(state: &ClusterState, group: &GroupSpec) -> Wait {
    let timers = membership::timers::Timers::for_profile(state.spec.profile);
    let wait = state.is_arbitrated(group).then(|| crate::arbitrated::timing_of(&timers).takeover_wait());
    Wait::For(wait.unwrap_or_default())
}

/// The ownership that a node would receive. Generation 0 marks it as hypothetical.
fn hypothetical_ownership(group: &GroupSpec) -> OwnershipRecord {
    let need = |resource: &ResourceSpec| NeedRecord {
        resource: resource.name.clone(),
        exclusive: resource.exclusive,
    };
    OwnershipRecord {
        generation: Generation(0),
        stage: OwnershipStage::Held,
        primary: false,
        needs: group.resources.iter().map(need).collect(),
        since: Timestamp::default(),
        follows: false,
    }
}

/// Whether the configuration lets a member other than `node` run the group.
pub(super) fn has_other_owner(state: &ClusterState, group: &GroupSpec, node: &NodeName) -> bool {
    let others = state.nodes.values().filter(|member| member.confirmed && member.name != *node);
    others
        .into_iter()
        .any(|member| group.possible_owners.is_empty() || group.possible_owners.contains(&member.name))
}

/// The terms for the node that owns a group now, which may be lost already; `None` for a clone.
pub(super) fn terms_for_owner(
    state: &ClusterState,
    group: &GroupSpec,
    view: &View,
    planned: &Terms,
) -> Option<TakeoverTerms> {
    let owner = &view.groups.get(&group.name)?.instances.iter().find(|copy| copy.owned)?.node;
    if group.policy.clones.is_some() || !has_other_owner(state, group, owner) {
        return None;
    }
    planned.get(&group.name).and_then(|terms| terms.get(owner)).cloned().or_else(|| {
        let record = state.groups.get(&group.name)?;
        if let Some(database) =
            group.local_database().filter(|_| overview::data_node(state, group, record).is_some())
        {
            return Some(TakeoverTerms::for_local_data(group, database, owner));
        }
        let (id, copy) = record.ownerships.first_key_value()?;
        Some(TakeoverTerms::new(
            state,
            &view.conditions,
            owner,
            &takeover_bound(state, &group.name, *id, copy),
        ))
    })
}
