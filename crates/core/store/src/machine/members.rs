//! Updates and evicts members.

use super::{Accepted, CommandContext, CommandResult, reservation_rules};
use events::{ClusterUpgraded, NodeConfigurationChanged, NodeEvicted, ThirdVoteCleared};
use model::stored::{
    ClusterState, EvictedRecord, NodeCapabilities, OwnershipStage, ProtocolRange, Rejection, SoftwareVersion,
    TypeProblem,
};
use model::{Endpoint, Incarnation, NodeId, NodeName, TypeName};
use std::collections::BTreeMap;

/// The data that a member reports about itself.
pub(super) struct MemberReport<'a> {
    pub(super) endpoints: &'a [Endpoint],
    pub(super) protocol: ProtocolRange,
    pub(super) software: &'a SoftwareVersion,
    pub(super) incarnation: Incarnation,
}

pub(super) fn update(
    state: &mut ClusterState,
    ctx: &CommandContext,
    node: NodeId,
    report: &MemberReport,
) -> CommandResult {
    let before = state.version();
    let Some((_, member)) = state.members().find(|(id, _)| *id == node) else {
        let name = state
            .evicted
            .get(&node)
            .map_or_else(|| format!("number {node}"), |evicted| evicted.name.to_string());
        return Err(Rejection::UnknownNode { name });
    };
    let name = member.name.clone();
    // Members that have exchanged addresses would each wait for the other to give up its recorded one.
    if !state.supports_protocol(3) {
        check_addresses_free(state, Some(node), report.endpoints)?;
    }
    check_protocol_compatible(state, Some(node), &name, report.protocol)?;
    let Some(member) = state.member_mut(node) else {
        return Err(Rejection::UnknownNode { name: name.to_string() });
    };
    let needs_event = member.endpoints != report.endpoints || member.software != *report.software;
    if !needs_event && member.protocol == report.protocol && member.incarnation == Some(report.incarnation) {
        return Ok(Accepted::unchanged());
    }
    member.endpoints = report.endpoints.to_vec();
    member.protocol = report.protocol;
    member.software = report.software.clone();
    member.incarnation = Some(report.incarnation);
    let mut accepted = Accepted::without_event();
    if needs_event {
        let (endpoints, software) = (report.endpoints.to_vec(), report.software.clone());
        accepted.notices.push(NodeConfigurationChanged { node: name, endpoints, software }.into());
    }
    if state.version() > before {
        accepted.notices.push(ClusterUpgraded { version: state.version(), by: ctx.actor_name() }.into());
    }
    Ok(accepted)
}

/// Ensures that the active protocol version never decreases after an eviction or a delayed report. If it would, the
/// minimum version of every node that supports `version` is raised to `version`.
pub(super) fn preserve_protocol_version(state: &mut ClusterState, version: u32) {
    if state.version() < version {
        for member in state.nodes.values_mut().filter(|member| member.protocol.max >= version) {
            member.protocol.min = member.protocol.min.max(version);
        }
    }
}

/// Stores the resource type availability that a node reports. Emits no event, because the node has logged its own.
pub(super) fn report_types(
    state: &mut ClusterState,
    node: NodeId,
    types: &BTreeMap<TypeName, Option<TypeProblem>>,
) -> CommandResult {
    let unknown = || Rejection::UnknownNode { name: format!("number {node}") };
    let member = state.nodes.get_mut(&node).ok_or_else(unknown)?;
    if member.types == *types {
        return Ok(Accepted::unchanged());
    }
    member.types.clone_from(types);
    Ok(Accepted::without_event())
}

/// Stores the fencing capabilities that a node reports.
pub(super) fn report_capabilities(
    state: &mut ClusterState,
    node: NodeId,
    capabilities: &NodeCapabilities,
) -> CommandResult {
    let unknown = || Rejection::UnknownNode { name: format!("number {node}") };
    let member = state.nodes.get_mut(&node).ok_or_else(unknown)?;
    if member.capabilities == *capabilities {
        return Ok(Accepted::unchanged());
    }
    let before = std::mem::replace(&mut member.capabilities, capabilities.clone());
    // A node that relies on sharing no storage with this one must see the change before it obtains its next lease.
    let accepted = Accepted::without_event();
    Ok(if before.storage == capabilities.storage { accepted } else { accepted.affects_ownership() })
}

pub(super) fn evict(state: &mut ClusterState, ctx: &CommandContext, name: &NodeName) -> CommandResult {
    let Some((id, member)) = state.member_named(name) else {
        return Err(Rejection::UnknownNode { name: name.to_string() });
    };
    let full_members = state.nodes.values().filter(|member| member.confirmed).count();
    if super::ownership::is_full_member(state, id) && full_members == 1 {
        return Err(Rejection::LastNode { name: name.clone() });
    }
    if let Some(place) = member.place.clone() {
        retire(state, ctx, id);
        return Ok(Accepted::changed(ThirdVoteCleared { place: place.at, by: ctx.actor_name() }));
    }
    let withdrawals = super::withdrawals::follow_eviction(state, id);
    let owned = revoke_all(state, id);
    retire(state, ctx, id);
    let mut accepted = Accepted::changed(NodeEvicted { node: name.clone(), by: ctx.actor_name() });
    accepted.notices.extend(withdrawals);
    Ok(if owned { accepted.affects_ownership() } else { accepted })
}

/// Revokes the ownerships of a node that is being evicted, and returns whether it held any. They are not removed,
/// because the node's lease may still be valid, and a takeover must wait.
fn revoke_all(state: &mut ClusterState, node: NodeId) -> bool {
    let (records_former_owner, revision) = (state.supports_protocol(4), state.revision.next());
    let mut owned = false;
    for (group, record) in &mut state.groups {
        record.move_target.take_if(|target| *target == node);
        let Some(copy) = record.ownerships.get_mut(&node).filter(|copy| copy.stage == OwnershipStage::Held)
        else {
            continue;
        };
        (copy.stage, owned) = (OwnershipStage::Revoked, true);
        if records_former_owner {
            let ownership = (group, copy.generation);
            reservation_rules::record_revocation(&mut state.reservations, revision, node, ownership);
        }
    }
    owned
}

/// Moves a member to the list of evicted members, whose certificates are rejected permanently. If its join was not
/// complete, its token remains valid.
pub(super) fn retire(state: &mut ClusterState, ctx: &CommandContext, id: NodeId) {
    super::rollouts::remove_node(state, ctx, id);
    super::files::remove_node(state, id);
    super::rotation::remove_member(state, id);
    if let Some(member) = state.nodes.remove(&id).or_else(|| state.witnesses.remove(&id)) {
        let record = EvictedRecord {
            name: member.name,
            certificate: member.certificate,
            at: ctx.at,
            by: ctx.actor_name(),
            capabilities: member.capabilities,
        };
        state.evicted.insert(id, record);
    }
}

/// Verifies that no confirmed member other than `except` uses one of `endpoints`. Loopback addresses are compared like
/// any others, because the nodes of a single-machine cluster use them.
pub(super) fn check_addresses_free(
    state: &ClusterState,
    except: Option<NodeId>,
    endpoints: &[Endpoint],
) -> Result<(), Rejection> {
    let others = state.members().filter(|(id, member)| member.confirmed && Some(*id) != except);
    for (_, member) in others {
        if let Some(endpoint) = endpoints.iter().find(|endpoint| member.endpoints.contains(endpoint)) {
            return Err(Rejection::AddressTaken { endpoint: *endpoint, holder: member.name.clone() });
        }
    }
    Ok(())
}

/// Verifies that `theirs` reaches the active protocol version and overlaps the range of every other confirmed node.
pub(super) fn check_protocol_compatible(
    state: &ClusterState,
    except: Option<NodeId>,
    name: &NodeName,
    theirs: ProtocolRange,
) -> Result<(), Rejection> {
    let version = state.version();
    if theirs.max < version {
        let ours = ProtocolRange { min: version, max: version };
        return Err(Rejection::Incompatible { node: name.clone(), theirs, ours });
    }
    let others = state.nodes.iter().filter(|(id, member)| member.confirmed && Some(**id) != except);
    for (_, member) in others {
        if member.protocol.newest_common(theirs).is_none() {
            return Err(Rejection::Incompatible { node: name.clone(), theirs, ours: member.protocol });
        }
    }
    Ok(())
}
