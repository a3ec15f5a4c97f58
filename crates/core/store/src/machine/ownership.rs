//! Ownership of groups.
//!
//! The database is where an ownership is decided: what is committed here, no two nodes can have of each
//! other. How long somebody has to wait before he proposes to take over, it does not know: that is the
//! leader's to count (crate `lease`), on a clock that a database does not have.

use super::{Accepted, Asked, Verdict, needs, restart_grace};
use events::{GroupOwned, NodeConfirmedDown, OwnershipRevoked};
use model::stored::{ClusterState, CopyRecord, CopyStage, GroupRecord, NewOwner, Rejection};
use model::{Generation, GroupName, Incarnation, NodeId, NodeName, Timestamp};
use std::collections::BTreeSet;

/// So many times of failovers are remembered: more than any limit that somebody would set.
const FAILOVERS_MAX: usize = 64;

/// Gives each of these groups to its new owner, or none of them.
pub(super) fn own_all(state: &mut ClusterState, asked: &Asked, owners: &[NewOwner]) -> Verdict {
    let mut groups = BTreeSet::new();
    for one in owners {
        check_owner(state, one)?;
        if !groups.insert(&one.group) {
            let why = "it is to be given to two nodes at once".to_owned();
            return Err(Rejection::NotOwnable { group: one.group.clone(), why });
        }
    }
    if owners.is_empty() {
        return Ok(Accepted::as_it_is());
    }
    let notices = owners.iter().filter_map(|one| own(state, asked, one)).map(Into::into).collect();
    Ok(Accepted { notices, ..Accepted::quietly().owned() })
}

/// Whether a group may have this owner.
fn check_owner(state: &ClusterState, new: &NewOwner) -> Result<(), Rejection> {
    let NewOwner { group, node, if_generation, .. } = new;
    let spec = state.spec.group(group).ok_or_else(|| Rejection::UnknownGroup { name: group.clone() })?;
    let refused = |why: String| Rejection::NotOwnable { group: group.clone(), why };
    if state.nodes.get(node).is_none_or(|member| !member.confirmed) {
        return Err(refused(format!("node number {node} is no full member")));
    }
    let record = state.groups.get(group);
    let latest = record.map_or(Generation(0), |record| record.generation);
    if latest != *if_generation {
        return Err(refused(format!("its latest generation is {latest}, not {if_generation}")));
    }
    let is_clone = spec.policy.clones.is_some();
    let in_the_way = |(owner, copy): &(&NodeId, &CopyRecord)| {
        copy.stage == CopyStage::Held && (!is_clone || *owner == node)
    };
    match record.and_then(|record| record.copies.iter().find(in_the_way)) {
        Some((owner, _)) => Err(refused(format!("node number {owner} owns it"))),
        None => Ok(()),
    }
}

/// Gives a group to its new owner, who was checked.
fn own(state: &mut ClusterState, asked: &Asked, new: &NewOwner) -> Option<GroupOwned> {
    let NewOwner { group, node, if_generation, failover } = new;
    let (spec, name) = (state.spec.group(group)?, state.nodes.get(node)?.name.clone());
    let is_clone = spec.policy.clones.is_some();
    let follows = state.groups.get(group).is_some_and(|record| follows(record, asked.at));
    let needs = needs::configured(spec);
    let keeps_data = spec.local_database().is_some() && state.speaks(2);
    let generation = state.last_generation.max(*if_generation).next();
    state.last_generation = generation;
    let record = state.groups.entry(group.clone()).or_default();
    if !is_clone {
        record.copies.clear();
        record.former.clear();
        if record.asked.is_some_and(|asked| asked != *node) {
            record.asked = None;
        }
    }
    let copy =
        CopyRecord { generation, stage: CopyStage::Held, primary: false, needs, since: asked.at, follows };
    record.generation = generation;
    record.copies.insert(*node, copy);
    restart_grace::remove_stale(record);
    record.home = keeps_data.then_some(*node);
    if *failover {
        record.failovers.push(asked.at);
        let surplus = record.failovers.len().saturating_sub(FAILOVERS_MAX);
        record.failovers.drain(..surplus);
    }
    Some(GroupOwned { group: group.clone(), node: name, generation: generation.0 })
}

/// So soon after another ownership a group is still known by what it was known by: caches of neighbours
/// last longer, and nobody who sees an address answer takes it for free.
const FOLLOWS_MS: u64 = 30_000;

/// Whether an ownership that begins now follows at once on one under which nothing failed.
fn follows(record: &GroupRecord, now: Timestamp) -> bool {
    let lost = record.copies.values().map(|copy| (copy.since, now));
    record.last.into_iter().chain(lost).any(|(since, until)| {
        let failed = record.failures.iter().any(|failure| failure.at >= since);
        !failed && since < until && now.unix_ms().saturating_sub(until.unix_ms()) <= FOLLOWS_MS
    })
}

pub(super) fn release(
    state: &mut ClusterState,
    at: Timestamp,
    node: NodeId,
    copies: &[(GroupName, Generation)],
) -> Verdict {
    let mut changed = false;
    for (group, generation) in copies {
        let Some(record) = state.groups.get_mut(group) else { continue };
        let Some(copy) = record.copies.get(&node).filter(|copy| copy.generation == *generation) else {
            continue;
        };
        record.last = Some((copy.since, at));
        record.copies.remove(&node);
        changed = true;
    }
    if !changed {
        return Ok(Accepted::as_it_is());
    }
    sweep(state);
    Ok(Accepted::quietly().owned())
}

pub(super) fn revoke(
    state: &mut ClusterState,
    at: Timestamp,
    node: NodeId,
    copies: &[(GroupName, Generation)],
) -> Verdict {
    let (mut revoked, mut deferred) = (Vec::new(), None);
    for (group, generation) in copies {
        let record = state.groups.get(group);
        if record.is_some_and(|record| restart_grace::defers_revocation(record, node, *generation, at)) {
            deferred = Some(group.clone());
            continue;
        }
        let copy = state.groups.get_mut(group).and_then(|record| record.copies.get_mut(&node));
        let held = |copy: &&mut CopyRecord| copy.generation == *generation && copy.stage == CopyStage::Held;
        if let Some(copy) = copy.filter(held) {
            copy.stage = CopyStage::Revoked;
            revoked.push(group.to_string());
        }
    }
    if revoked.is_empty() {
        // A refusal makes the leader pause before it asks again.
        let why = format!("the daemon of node number {node} is restarting");
        return deferred.map_or(Ok(Accepted::as_it_is()), |group| Err(Rejection::NotOwnable { group, why }));
    }
    let member = state.nodes.get(&node).map(|member| member.name.clone());
    let former = || state.evicted.get(&node).map(|gone| gone.name.clone());
    Ok(match member.or_else(former) {
        Some(name) => Accepted::changed(OwnershipRevoked { node: name, groups: revoked.join(", ") }).owned(),
        None => Accepted::quietly().owned(),
    })
}

pub(super) fn set_primary(
    state: &mut ClusterState,
    group: &GroupName,
    node: NodeId,
    generation: Generation,
    primary: bool,
) -> Verdict {
    let refused = |why: String| Rejection::NotPrimary { group: group.clone(), why };
    let clones = state.spec.group(group).and_then(|spec| spec.policy.clones);
    let forgets_move = primary && state.speaks(2);
    let most = clones.map_or(0, |clones| clones.primaries as usize);
    let unknown = || Rejection::UnknownGroup { name: group.clone() };
    let record = state.groups.get_mut(group).ok_or_else(unknown)?;
    let others = record.copies.iter().filter(|(other, copy)| **other != node && copy.primary).count();
    let Some(copy) = record.copies.get_mut(&node).filter(|copy| copy.generation == generation) else {
        return Err(refused(format!("node number {node} does not own it in generation {generation}")));
    };
    if copy.primary == primary {
        return Ok(Accepted::as_it_is());
    }
    if primary && copy.stage != CopyStage::Held {
        return Err(refused(format!("node number {node} may not run it any more")));
    }
    if primary && others >= most {
        return Err(refused(format!("there are {others} already, and may be {most}")));
    }
    // Otherwise the node that was asked for would take the role back when it returns.
    record.asked.take_if(|asked| forgets_move && most == 1 && *asked != node);
    copy.primary = primary;
    Ok(Accepted::quietly().owned())
}

/// Somebody has made sure that a node runs nothing: it is as if it had said so itself.
pub(super) fn confirm_down(
    state: &mut ClusterState,
    asked: &Asked,
    name: &NodeName,
    ended: Option<Incarnation>,
) -> Verdict {
    let unknown = || Rejection::UnknownNode { name: name.to_string() };
    let former = state.evicted.iter().find(|(_, gone)| gone.name == *name).map(|(id, _)| *id);
    let id = state.node_named(name).map(|(id, _)| id).or(former).ok_or_else(unknown)?;
    let present = state.nodes.get(&id).and_then(|member| member.incarnation);
    if ended.is_some() && present.is_some() && ended != present {
        return Ok(Accepted::as_it_is());
    }
    let mut freed = Vec::new();
    for (group, record) in &mut state.groups {
        if record.copies.remove(&id).is_some() {
            freed.push(group.to_string());
        }
    }
    let groups = if freed.is_empty() { "none".to_owned() } else { freed.join(", ") };
    let told = NodeConfirmedDown { node: name.clone(), groups, by: asked.by() };
    sweep(state);
    Ok(if freed.is_empty() { Accepted::changed(told) } else { Accepted::changed(told).owned() })
}

/// Forgets groups that the file does not have any more and nobody owns. Their generations are below the
/// last one that was given, so none is given twice.
pub(super) fn sweep(state: &mut ClusterState) {
    let ClusterState { spec, groups, .. } = state;
    groups.retain(|name, record: &mut GroupRecord| !record.copies.is_empty() || spec.group(name).is_some());
    groups.values_mut().for_each(restart_grace::remove_stale);
}
