//! The rotation of the cluster's keys (docs/design/identity.md).

use super::{Accepted, CommandContext, CommandResult};
use events::{KeyRotationBegan, KeyRotationCompleted, MemberCertificateReplaced};
use model::NodeId;
use model::stored::{
    ClusterState, KeyRotation, NewKeys, NewSigningKey, Rejection, RotationProgress, RotationStage,
};
use std::sync::Arc;

/// Replaces the keys. Every member that runs a process must then replace its certificate.
pub(super) fn begin(state: &mut ClusterState, ctx: &CommandContext, keys: &NewKeys) -> CommandResult {
    check_can_begin(state, keys).map_err(|why| Rejection::NotRotatable { why })?;
    let pending = state.members().filter(|(_, member)| member.place.is_none()).map(|(id, _)| id).collect();
    let cluster = state.cluster.as_mut().ok_or(Rejection::NotFormed)?;
    cluster.ca_certificate.clone_from(&keys.ca_certificate);
    cluster.ca_key = keys.ca_key.clone();
    let former_heartbeat_key =
        Some(std::mem::replace(&mut cluster.heartbeat_key, keys.heartbeat_key.clone()));
    let mut former_sealing_keys =
        state.rotation.take().map(|last| last.former_sealing_keys).unwrap_or_default();
    former_sealing_keys.push(keys.former_sealing_key.clone());
    state.rotation = Some(KeyRotation {
        progress: RotationProgress {
            number: keys.number,
            stage: RotationStage::Announced,
            former_heartbeat_key,
        },
        at: ctx.at,
        by: ctx.actor_name(),
        pending,
        envelope: keys.envelope.clone(),
        former_sealing_keys,
    });
    // A token authenticates the cluster by the previous CA.
    state.tokens.retain(|_, token| token.used.is_some());
    state.session_epoch += 1;
    if let Some(key) = &keys.signing_key {
        replace_signing_key(state, key);
    }
    Ok(Accepted::changed(KeyRotationBegan { by: ctx.actor_name() }))
}

/// A member that missed two rotations could not recognize the others by the predecessors of their certificates.
fn check_can_begin(state: &ClusterState, keys: &NewKeys) -> Result<(), String> {
    const REPEAT: &str = "then run `steadfast cluster rotate-keys` again";
    if state.rotation.as_ref().is_some_and(|last| last.progress.stage != RotationStage::Complete) {
        return Err(format!("another rotation is in progress; wait for it, {REPEAT}"));
    }
    if let Some(names) = pending_names(state) {
        return Err(format!(
            "the previous rotation has not reached {names}; start each of these members or remove it with \
             `steadfast node evict NAME`, {REPEAT}"
        ));
    }
    if state.rollout.as_ref().is_some_and(|rollout| !rollout.has_ended()) {
        return Err(format!("a rollout is in progress; wait for it or abort it, {REPEAT}"));
    }
    if keys.number != state.rotation_number() + 1 || !covers_signatures(state, keys.signing_key.as_ref()) {
        return Err(
            "the cluster was changed in the meantime; run `steadfast cluster rotate-keys` again".to_owned()
        );
    }
    Ok(())
}

/// Whether `key` replaces the signing key that the cluster holds, if any, and each signature that was made with it.
fn covers_signatures(state: &ClusterState, key: Option<&NewSigningKey>) -> bool {
    let held = state.signers.iter().find(|(_, signer)| signer.private_key.is_some()).map(|(name, _)| name);
    let signatures = state.baselines.iter().flat_map(|baseline| &baseline.signatures);
    held == key.map(|key| &key.signer)
        && key.is_none_or(|key| {
            signatures
                .filter(|it| it.signer == key.signer)
                .all(|it| key.signatures.contains_key(&it.signature))
        })
}

fn replace_signing_key(state: &mut ClusterState, key: &NewSigningKey) {
    if let Some(signer) = state.signers.get_mut(&key.signer) {
        (signer.public_key, signer.private_key) = (key.public_key.clone(), Some(key.private_key.clone()));
    }
    for baseline in &mut state.baselines {
        for signature in Arc::make_mut(baseline).signatures.iter_mut().filter(|it| it.signer == key.signer) {
            if let Some(replacement) = key.signatures.get(&signature.signature) {
                signature.signature.clone_from(replacement);
            }
        }
    }
}

/// The names of the members that have not replaced their certificates; `None` if there are none.
fn pending_names(state: &ClusterState) -> Option<String> {
    let pending = state.members().filter(|(id, _)| state.needs_new_certificate(*id));
    let names: Vec<&str> = pending.map(|(_, member)| member.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

pub(super) fn advance(state: &mut ClusterState, number: u32, stage: RotationStage) -> Accepted {
    let progress = state.rotation.as_mut().map(|rotation| &mut rotation.progress);
    let Some(progress) = progress.filter(|progress| progress.number == number && progress.stage < stage)
    else {
        return Accepted::unchanged();
    };
    progress.stage = stage;
    if stage != RotationStage::Complete {
        return Accepted::without_event();
    }
    progress.former_heartbeat_key = None;
    Accepted::changed(KeyRotationCompleted {
        pending: pending_names(state).unwrap_or_else(|| "none".to_owned()),
    })
}

/// The public keys that a member reports.
pub(super) struct MemberKeys<'a> {
    pub(super) rotation: u32,
    pub(super) certificate: &'a str,
    pub(super) wrapping_key: Option<&'a String>,
}

/// Records the keys of a member. A delayed report from an earlier rotation changes nothing.
pub(super) fn set_member_keys(state: &mut ClusterState, node: NodeId, keys: &MemberKeys) -> CommandResult {
    let (is_current, is_pending) =
        (keys.rotation == state.rotation_number(), state.needs_new_certificate(node));
    let owner = state.members().find(|(_, member)| member.certificate == keys.certificate);
    if let Some((_, holder)) = owner.filter(|(id, _)| *id != node) {
        return Err(Rejection::CertificateKnown { holder: holder.name.clone() });
    }
    let unknown = || Rejection::UnknownNode { name: format!("number {node}") };
    let member = state.member_mut(node).ok_or_else(unknown)?;
    if !is_current || is_pending == (member.certificate == keys.certificate) {
        return Ok(Accepted::unchanged());
    }
    let mut accepted = Accepted::unchanged();
    if is_pending {
        keys.certificate.clone_into(&mut member.certificate);
        accepted = Accepted::changed(MemberCertificateReplaced { member: member.name.clone() });
        remove_from_pending(state, node);
    }
    if let Some(key) = keys.wrapping_key {
        accepted.changed |= state.wrapping_keys.insert(node, key.clone()).as_ref() != Some(key);
    }
    Ok(accepted)
}

pub(super) fn remove_member(state: &mut ClusterState, member: NodeId) {
    state.wrapping_keys.remove(&member);
    remove_from_pending(state, member);
}

fn remove_from_pending(state: &mut ClusterState, member: NodeId) {
    if let Some(rotation) = &mut state.rotation {
        rotation.pending.remove(&member);
    }
}
