//! Commands for passive tiebreakers, whose vote is a record in shared storage.

use super::{Accepted, CommandContext, CommandResult};
use events::ThirdVoteSet;
use model::stored::{
    ClusterState, NodeCapabilities, NodeIntent, NodeRecord, ProtocolRange, ReadinessRecord, Rejection,
    SoftwareVersion, VotePlace,
};
use model::{NodeId, NodeName};
use std::collections::BTreeMap;

/// The member name under which a passive tiebreaker is listed among the voters.
const TIEBREAKER_NAME: &str = "third-vote";

/// The protocol range that is stored for a passive tiebreaker, which runs no software. It must not depend on the
/// version of this software, because every release must produce the same state from the command.
const PLACE_PROTOCOL: ProtocolRange = ProtocolRange { min: 2, max: 2 };

/// Adds a passive tiebreaker as a member with a new node ID, and evicts the previous one.
pub(super) fn set(state: &mut ClusterState, ctx: &CommandContext, place: &VotePlace) -> CommandResult {
    if state.vote_place().is_some_and(|(_, known)| known.record == place.record) {
        return Ok(Accepted::unchanged());
    }
    let witness = state.witnesses.values().find(|witness| witness.confirmed && witness.place.is_none());
    if let Some(witness) = witness {
        return Err(Rejection::WitnessExists { name: witness.name.clone() });
    }
    let unusable = |_| Rejection::UnknownNode { name: TIEBREAKER_NAME.to_owned() };
    let name: NodeName = TIEBREAKER_NAME.parse().map_err(unusable)?;
    if state.node_named(&name).is_some() {
        return Err(Rejection::NameTaken { name });
    }
    let former: Vec<NodeId> = state.vote_place().map(|(id, _)| id).into_iter().collect();
    for id in former {
        super::members::retire(state, ctx, id);
    }
    let id = state.last_node.next();
    state.last_node = id;
    let record = NodeRecord {
        name,
        endpoints: Vec::new(),
        // Every member needs a unique value. No real certificate can match this one.
        certificate: format!("record {}", place.record),
        protocol: PLACE_PROTOCOL,
        software: SoftwareVersion(String::new()),
        joined: ctx.at,
        confirmed: true,
        token: None,
        incarnation: None,
        types: BTreeMap::new(),
        intent: NodeIntent::default(),
        capabilities: NodeCapabilities::default(),
        readiness: ReadinessRecord::default(),
        attributes: BTreeMap::new(),
        place: Some(place.clone()),
    };
    state.witnesses.insert(id, record);
    Ok(Accepted::changed(ThirdVoteSet { place: place.at.clone(), by: ctx.actor_name() }).with_node(id))
}

/// Raises the sequence number that the tiebreaker's vote record must have. The number never decreases.
pub(super) fn raise_number(state: &mut ClusterState, node: NodeId, number: u64) -> CommandResult {
    let place = state.witnesses.get_mut(&node).and_then(|record| record.place.as_mut());
    let place = place.ok_or_else(|| Rejection::UnknownNode { name: format!("number {node}") })?;
    if place.number >= number {
        return Ok(Accepted::unchanged());
    }
    place.number = number;
    Ok(Accepted::without_event())
}
