//! Ownership of groups.
//!
//! The database is the authority on ownership: committed ownerships never conflict. It does not know how long a
//! takeover must wait before it is proposed. The leader measures that time (crate `lease`), because the state machine
//! has no clock.

use super::{Accepted, CommandContext, CommandResult, needs, reservation_rules, reservations, restart_grace};
use events::{GroupOwned, NodeConfirmedDown, OwnershipRevoked};
use model::desired::GroupSpec;
use model::stored::{ClusterState, GroupRecord, NewOwner, OwnershipRecord, OwnershipStage, Rejection};
use model::{Generation, GroupName, Incarnation, NodeId, NodeName, Timestamp};
use std::collections::BTreeSet;

/// The number of failover timestamps that are retained per group. It exceeds any practical failover limit.
const FAILOVERS_MAX: usize = 64;

/// Assigns all of these groups to their new owners atomically: if one assignment is rejected, none is made.
pub(super) fn assign_all(
    state: &mut ClusterState,
    ctx: &CommandContext,
    owners: &[NewOwner],
) -> CommandResult {
    let mut groups = BTreeSet::new();
    for owner in owners {
        check_owner(state, owner)?;
        if !groups.insert(&owner.group) {
            let why = "the request assigns the group to two nodes".to_owned();
            return Err(Rejection::NotOwnable { group: owner.group.clone(), why });
        }
    }
    if owners.is_empty() {
        return Ok(Accepted::unchanged());
    }
    let mut notices = Vec::new();
    for owner in owners {
        notices.extend(assign(state, ctx, owner).map(events::Draft::from));
        notices.extend(reservations::preemption_events(state, &owner.group, owner.node));
    }
    Ok(Accepted { notices, ..Accepted::without_event().affects_ownership() })
}

/// Checks the rules of an assignment. The first one that fails is the reason of the rejection, which is stored.
fn check_owner(state: &ClusterState, new: &NewOwner) -> Result<(), Rejection> {
    let NewOwner { group, node, if_generation, .. } = new;
    let spec = state.spec.group(group).ok_or_else(|| Rejection::UnknownGroup { name: group.clone() })?;
    let never_owned = GroupRecord::default();
    let record = state.groups.get(group).unwrap_or(&never_owned);
    let refused = |why: String| Rejection::NotOwnable { group: group.clone(), why };
    super::restore::check_old_nodes_down(state, group)?;
    check_full_member(state, *node).map_err(refused)?;
    check_latest_generation(record, *if_generation).map_err(refused)?;
    check_no_migration(record).map_err(refused)?;
    check_data_location(state, spec, record, *node).map_err(refused)?;
    check_no_conflicting_owner(spec, record, *node).map_err(refused)
}

fn check_full_member(state: &ClusterState, node: NodeId) -> Result<(), String> {
    if is_full_member(state, node) { Ok(()) } else { Err(format!("node number {node} is not a full member")) }
}

fn check_latest_generation(record: &GroupRecord, expected: Generation) -> Result<(), String> {
    let latest = record.generation;
    if latest == expected {
        Ok(())
    } else {
        Err(format!("its latest generation is {latest}, not {expected}"))
    }
}

fn check_no_migration(record: &GroupRecord) -> Result<(), String> {
    match record.migration {
        Some(_) => Err("its live migration has not ended on both nodes".to_owned()),
        None => Ok(()),
    }
}

/// A database on a local disk stays with its data, unless an administrator moves it. The assignment may have been
/// planned before an edit gave the group its data.
fn check_data_location(
    state: &ClusterState,
    spec: &GroupSpec,
    record: &GroupRecord,
    node: NodeId,
) -> Result<(), String> {
    let Some(data_node) = record.data_node else { return Ok(()) };
    let is_bound_to_data = state.supports_protocol(4) && spec.local_database().is_some();
    let is_move_target = record.move_target == Some(node);
    let has_data = continuity::is_same_machine(state, data_node, node);
    let may_run_here = is_move_target || has_data;
    if is_bound_to_data && !may_run_here {
        return Err(format!("its data is on node number {data_node}"));
    }
    Ok(())
}

/// A clone has at most one held ownership on each node, and any other group at most one in the cluster.
fn check_no_conflicting_owner(spec: &GroupSpec, record: &GroupRecord, node: NodeId) -> Result<(), String> {
    let is_clone = spec.policy.clones.is_some();
    let held = record.ownerships.iter().filter(|(_, copy)| copy.stage == OwnershipStage::Held);
    match held.map(|(owner, _)| *owner).find(|owner| !is_clone || *owner == node) {
        Some(owner) => Err(format!("node number {owner} owns it")),
        None => Ok(()),
    }
}

/// Whether `node` is a node whose join is complete.
pub(super) fn is_full_member(state: &ClusterState, node: NodeId) -> bool {
    state.nodes.get(&node).is_some_and(|member| member.confirmed)
}

/// Whether the ownership is that of `generation`, and has not been revoked.
pub(super) fn is_held_in(ownership: &OwnershipRecord, generation: Generation) -> bool {
    ownership.generation == generation && ownership.stage == OwnershipStage::Held
}

/// Assigns a group to its new owner under a new generation. `check_owner` must have accepted the assignment.
fn assign(state: &mut ClusterState, ctx: &CommandContext, new: &NewOwner) -> Option<GroupOwned> {
    let NewOwner { group, node, if_generation, failover } = new;
    let (spec, name) = (state.spec.group(group)?, state.nodes.get(node)?.name.clone());
    let is_clone = spec.policy.clones.is_some();
    let follows = state.groups.get(group).is_some_and(|record| follows_clean_ownership(record, ctx.at));
    let keeps_data = spec.local_database().is_some() && state.supports_protocol(2);
    let has_container = spec.resources.iter().any(model::desired::ResourceSpec::is_container);
    // A revoked owner that gets its instance back may still run it as a primary, or with an earlier configuration. Its
    // role, needs and former resources remain until it reports otherwise.
    let previous = state.groups.get(group).and_then(|record| record.ownerships.get(node));
    let previous = previous.filter(|_| state.supports_protocol(4));
    let primary = spec.has_primaries() && previous.is_some_and(|copy| copy.primary);
    let needs = previous.map_or_else(|| needs::configured_needs(spec), |copy| copy.needs.clone());
    let is_regained = previous.is_some();
    let generation = state.last_generation.max(*if_generation).next();
    state.last_generation = generation;
    let record = state.groups.entry(group.clone()).or_default();
    if !is_clone {
        record.ownerships.clear();
        record.former.retain(|former| is_regained && !former.stopped_on.contains(node));
        if record.move_target.is_some_and(|target| target != *node) {
            record.move_target = None;
        }
    }
    let copy =
        OwnershipRecord { generation, stage: OwnershipStage::Held, primary, needs, since: ctx.at, follows };
    record.generation = generation;
    record.failed_migration = None;
    record.ownerships.insert(*node, copy);
    restart_grace::remove_stale(record);
    record.data_node = (keeps_data || has_container).then_some(*node);
    if *failover {
        record.failovers.push(ctx.at);
        let surplus = record.failovers.len().saturating_sub(FAILOVERS_MAX);
        record.failovers.drain(..surplus);
    }
    Some(GroupOwned { group: group.clone(), node: name, generation: generation.0 })
}

/// The time after an ownership during which the group's network identity is still considered the cluster's, in
/// milliseconds. Neighbor caches last longer than this, and an address that was seen to respond is not taken as free.
const SUCCESSION_WINDOW_MS: u64 = 30_000;

/// Returns whether an ownership that starts at `now` closely follows one during which no resource failed.
fn follows_clean_ownership(record: &GroupRecord, now: Timestamp) -> bool {
    let lost = record.ownerships.values().map(|copy| (copy.since, now));
    record.last.into_iter().chain(lost).any(|(since, until)| {
        let failed = record.failures.iter().any(|failure| failure.at >= since);
        !failed && since < until && now.unix_ms().saturating_sub(until.unix_ms()) <= SUCCESSION_WINDOW_MS
    })
}

/// Returns a test for whether an ownership is one of `copies`.
///
/// A generation is unique in the cluster. Since protocol 4 it alone selects the ownership, because an edit may rename
/// the group between the proposal and its commit, and `confirm-down` and storage fencing do not repeat their command.
pub(super) fn select_ownerships<'c>(
    state: &ClusterState,
    ownerships: &'c [(GroupName, Generation)],
) -> impl Fn(&GroupName, Generation) -> bool + use<'c> {
    let ignores_names = state.supports_protocol(4);
    let selected: BTreeSet<_> = ownerships
        .iter()
        .map(|(group, generation)| (*generation, (!ignores_names).then_some(group)))
        .collect();
    move |group, generation| selected.contains(&(generation, (!ignores_names).then_some(group)))
}

pub(super) fn release(
    state: &mut ClusterState,
    at: Timestamp,
    node: NodeId,
    ownerships: &[(GroupName, Generation)],
) -> CommandResult {
    let is_selected = select_ownerships(state, ownerships);
    let mut changed = false;
    for (group, record) in &mut state.groups {
        let Some(copy) = record.ownerships.get(&node).filter(|copy| is_selected(group, copy.generation))
        else {
            continue;
        };
        record.last = Some((copy.since, at));
        record.ownerships.remove(&node);
        changed = true;
    }
    if !changed {
        return Ok(Accepted::unchanged());
    }
    prune_groups(state);
    Ok(Accepted::without_event().affects_ownership())
}

pub(super) fn revoke(
    state: &mut ClusterState,
    at: Timestamp,
    node: NodeId,
    ownerships: &[(GroupName, Generation)],
) -> CommandResult {
    let (mut revoked, mut deferred) = (Vec::new(), None);
    for (group, generation) in ownerships {
        let record = state.groups.get(group);
        if record.is_some_and(|record| restart_grace::defers_revocation(record, node, *generation, at)) {
            deferred = Some(group.clone());
            continue;
        }
        let copy = state.groups.get_mut(group).and_then(|record| record.ownerships.get_mut(&node));
        if let Some(copy) = copy.filter(|copy| is_held_in(copy, *generation)) {
            copy.stage = OwnershipStage::Revoked;
            revoked.push(group);
            let revision = state.revision.next();
            reservation_rules::record_revocation(
                &mut state.reservations,
                revision,
                node,
                (group, *generation),
            );
        }
    }
    if revoked.is_empty() {
        // If a grace period deferred the revocation, reject the command, so that the leader backs off before retrying.
        let why = format!("the daemon of node number {node} is restarting");
        return deferred.map_or(Ok(Accepted::unchanged()), |group| Err(Rejection::NotOwnable { group, why }));
    }
    let member = state.nodes.get(&node).map(|member| member.name.clone());
    let former = || state.evicted.get(&node).map(|evicted| evicted.name.clone());
    Ok(match member.or_else(former) {
        Some(name) => report_revocation(state, (node, name), &revoked),
        None => Accepted::without_event().affects_ownership(),
    })
}

fn report_revocation(
    state: &ClusterState,
    (id, name): (NodeId, NodeName),
    groups: &[&GroupName],
) -> Accepted {
    let list = groups.iter().map(|group| group.as_str()).collect::<Vec<_>>().join(", ");
    let mut accepted = Accepted::changed(OwnershipRevoked { node: name.clone(), groups: list });
    for group in groups.iter().filter(|_| state.supports_protocol(5)) {
        let copy = state.groups.get(*group).and_then(|record| record.ownerships.get(&id));
        let spec = state.spec.group(group).filter(|_| copy.is_some_and(|copy| copy.primary));
        if spec.is_some_and(|it| {
            it.replicated_resource().is_none() && it.resources.iter().any(|it| it.is_database())
        }) {
            accepted
                .notices
                .push(events::UntrackedPrimaryLost { group: (*group).clone(), node: name.clone() }.into());
        }
    }
    accepted.affects_ownership()
}

pub(super) fn set_primary(
    state: &mut ClusterState,
    group: &GroupName,
    node: NodeId,
    generation: Generation,
    primary: bool,
) -> CommandResult {
    let refused = |why: String| Rejection::NotPrimary { group: group.clone(), why };
    if primary {
        super::replicas::check_designation(state, group, node)?;
    }
    let clones = state.spec.group(group).and_then(|spec| spec.policy.clones);
    let clears_move = primary && state.supports_protocol(2);
    let limit = clones.map_or(0, |clones| clones.primaries as usize);
    let unknown = || Rejection::UnknownGroup { name: group.clone() };
    let record = state.groups.get_mut(group).ok_or_else(unknown)?;
    let others = record.ownerships.iter().filter(|(other, copy)| **other != node && copy.primary).count();
    let Some(copy) = record.ownerships.get_mut(&node).filter(|copy| copy.generation == generation) else {
        return Err(refused(format!("node number {node} does not own the group in generation {generation}")));
    };
    if copy.primary == primary {
        return Ok(Accepted::unchanged());
    }
    if primary && copy.stage != OwnershipStage::Held {
        return Err(refused(format!("the ownership of node number {node} has been revoked")));
    }
    if primary && others >= limit {
        return Err(refused(format!("the limit of primaries is reached ({others} of {limit})")));
    }
    // Clear a pending move to another node. Otherwise that node would take the primary role back when it returns.
    record.move_target.take_if(|target| clears_move && limit == 1 && *target != node);
    copy.primary = primary;
    Ok(Accepted::without_event().affects_ownership())
}

/// Records that an administrator or a fence has confirmed that a node runs nothing, and releases its groups as if the
/// node had released them itself. Has no effect if `ended` is not the node's current incarnation.
pub(super) fn confirm_down(
    state: &mut ClusterState,
    ctx: &CommandContext,
    name: &NodeName,
    ended: Option<Incarnation>,
) -> CommandResult {
    let unknown = || Rejection::UnknownNode { name: name.to_string() };
    let former = state.evicted.iter().find(|(_, evicted)| evicted.name == *name).map(|(id, _)| *id);
    let id = state.node_named(name).map(|(id, _)| id).or(former).ok_or_else(unknown)?;
    let current = state.nodes.get(&id).and_then(|member| member.incarnation);
    let has_restarted = ended.zip(current).is_some_and(|(ended, current)| ended != current);
    if has_restarted {
        return Ok(Accepted::unchanged());
    }
    let revision = state.revision.next();
    reservation_rules::remove_former_owners(&mut state.reservations, revision, |former| former.node == id);
    let mut freed = Vec::new();
    for (group, record) in &mut state.groups {
        if record.ownerships.remove(&id).is_some() {
            freed.push(group.to_string());
        }
    }
    let groups = if freed.is_empty() { "none".to_owned() } else { freed.join(", ") };
    let event = NodeConfirmedDown { node: name.clone(), groups, by: ctx.actor_name() };
    prune_groups(state);
    Ok(if freed.is_empty() { Accepted::changed(event) } else { Accepted::changed(event).affects_ownership() })
}

/// Removes the records of groups that are neither configured nor owned, and stale grace periods. A generation cannot be
/// reused afterwards, because new generations are above the cluster-wide `last_generation`.
pub(super) fn prune_groups(state: &mut ClusterState) {
    let ClusterState { spec, groups, .. } = state;
    groups
        .retain(|name, record: &mut GroupRecord| !record.ownerships.is_empty() || spec.group(name).is_some());
    groups.values_mut().for_each(restart_grace::remove_stale);
}
