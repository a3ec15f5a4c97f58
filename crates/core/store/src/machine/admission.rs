//! Joining: a node is admitted when it presents a token, and confirmed when its join is complete.
//!
//! A join can fail at any point between these two steps, so admission does not consume the token or reserve the name.
//! Before the confirmation, another request with the same token or the same name replaces the incomplete admission.
//! The certificate that was issued for the replaced admission is rejected from then on, like that of an evicted member.

use super::members::{check_addresses_free, check_protocol_compatible, retire};
use super::{Accepted, CommandContext, CommandResult};
use events::{NodeAdmitted, NodeJoined};
use model::stored::{
    ClusterState, NewNode, NodeCapabilities, NodeIntent, NodeRecord, ReadinessRecord, Rejection,
};
use model::{NodeId, TokenId};

/// The kind of a new member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberKind {
    /// A data node, which runs groups and can be a voter.
    Node,
    /// A witness, which only votes.
    Witness,
}

pub(super) fn admit(
    state: &mut ClusterState,
    ctx: &CommandContext,
    token: TokenId,
    secret_hash: &str,
    node: &NewNode,
    part: MemberKind,
) -> CommandResult {
    validate_token(state, ctx, token, secret_hash, node, part)?;
    check_no_conflict(state, node, part)?;

    let replaced = |member: &NodeRecord| member.token == Some(token) || member.name == node.name;
    let unfinished: Vec<NodeId> = state
        .members()
        .filter(|(_, member)| !member.confirmed && replaced(member))
        .map(|(id, _)| id)
        .collect();
    for id in unfinished {
        retire(state, ctx, id);
    }
    let id = state.last_node.next();
    state.last_node = id;
    let record = NodeRecord {
        name: node.name.clone(),
        endpoints: node.endpoints.clone(),
        certificate: node.certificate.clone(),
        protocol: node.protocol,
        software: node.software.clone(),
        joined: ctx.at,
        confirmed: false,
        token: Some(token),
        incarnation: None,
        types: std::collections::BTreeMap::new(),
        intent: NodeIntent::default(),
        capabilities: NodeCapabilities::default(),
        // If a baseline exists, the node is in maintenance until it reports that its components match the baseline.
        readiness: ReadinessRecord { maintenance: !state.baselines.is_empty(), ..ReadinessRecord::default() },
        attributes: std::collections::BTreeMap::new(),
        place: None,
    };
    match part {
        MemberKind::Node => state.nodes.insert(id, record),
        MemberKind::Witness => state.witnesses.insert(id, record),
    };
    let admitted =
        NodeAdmitted { node: node.name.clone(), node_id: id, endpoints: node.endpoints.clone(), token };
    Ok(Accepted::changed(admitted).with_node(id))
}

/// Verifies that the name, addresses and certificate are not in use, that a new witness would be the only one, and that
/// the protocol versions are compatible.
fn check_no_conflict(state: &ClusterState, node: &NewNode, part: MemberKind) -> Result<(), Rejection> {
    if let Some((_, member)) = state.member_named(&node.name)
        && member.confirmed
    {
        return Err(Rejection::NameTaken { name: node.name.clone() });
    }
    if part == MemberKind::Witness
        && let Some(other) = state.witnesses.values().find(|other| other.confirmed)
    {
        return Err(Rejection::WitnessExists { name: other.name.clone() });
    }
    check_addresses_free(state, None, &node.endpoints)?;
    check_certificate_unused(state, node)?;
    check_protocol_compatible(state, None, &node.name, node.protocol)
}

/// Validates a join token. The secret is checked first, so that an unauthenticated client learns no token details.
fn validate_token(
    state: &ClusterState,
    ctx: &CommandContext,
    token: TokenId,
    secret_hash: &str,
    node: &NewNode,
    part: MemberKind,
) -> Result<(), Rejection> {
    let token = state.tokens.get(&token).ok_or(Rejection::UnknownToken)?;
    if token.secret_hash != secret_hash {
        return Err(Rejection::WrongSecret);
    }
    if let Some((by, at)) = &token.used {
        return Err(Rejection::TokenUsed { by: by.clone(), at: *at });
    }
    if ctx.at >= token.expires {
        return Err(Rejection::TokenExpired { at: token.expires });
    }
    if token.witness && part != MemberKind::Witness {
        return Err(Rejection::TokenForWitness);
    }
    match &token.node {
        Some(bound) if *bound != node.name => {
            Err(Rejection::TokenBound { bound: bound.clone(), given: node.name.clone() })
        }
        _ => Ok(()),
    }
}

/// Verifies that the certificate has never belonged to a member. The certificate of an evicted member is never reused.
fn check_certificate_unused(state: &ClusterState, node: &NewNode) -> Result<(), Rejection> {
    let evicted = state.evicted.values().map(|evicted| (&evicted.certificate, &evicted.name));
    let members = state.members().map(|(_, member)| (&member.certificate, &member.name));
    match evicted.chain(members).find(|(certificate, _)| **certificate == node.certificate) {
        Some((_, holder)) => Err(Rejection::CertificateKnown { holder: holder.clone() }),
        None => Ok(()),
    }
}

pub(super) fn confirm(state: &mut ClusterState, ctx: &CommandContext, node: NodeId) -> CommandResult {
    let unknown = || Rejection::UnknownNode { name: format!("number {node}") };
    let (_, member) = state.members().find(|(id, _)| *id == node).ok_or_else(unknown)?;
    if member.confirmed {
        return Ok(Accepted::unchanged());
    }
    // Since the admission, another member with the same address may have been confirmed.
    check_addresses_free(state, Some(node), &member.endpoints)?;
    check_protocol_compatible(state, Some(node), &member.name, member.protocol)?;
    let member = state.member_mut(node).ok_or_else(unknown)?;
    member.confirmed = true;
    let (name, token) = (member.name.clone(), member.token.take());
    // A token that expired long ago may have been deleted. The join is still valid, because it started in time.
    if let Some(token) = token.and_then(|token| state.tokens.get_mut(&token)) {
        token.node = Some(name.clone());
        token.used = Some((name.clone(), ctx.at));
    }
    Ok(Accepted::changed(NodeJoined { node: name }))
}
