//! Baselines, their signers, and the nodes' reports about their components.
//!
//! The signatures of a baseline are not verified here. The proposer has verified them, and every node verifies them
//! again before it uses the baseline (crate `baselines`). This module checks only that it succeeds the current one.

use super::{Accepted, CommandContext, CommandResult, rollouts};
use events::{BaselineInstalled, SignerEnrolled, SignerRemoved};
use model::stored::{Baseline, ClusterState, ReadinessRecord, Rejection, SignedBaseline, SignerRecord};
use model::{AbsolutePath, BaselineGeneration, NodeId, Secret, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum number of retained baselines. A rollback returns to the last good baseline, not to a very old one.
const BASELINES_MAX: usize = 8;

/// The maximum total size of the retained baselines, in bytes, because every snapshot contains them. The current and
/// the previous baseline are retained regardless.
const BASELINES_TOTAL_BYTES_MAX: usize = 4 << 20;

/// The maximum size of one baseline, in bytes. This fits roughly ten thousand files.
const BASELINE_BYTES_MAX: usize = 2 << 20;

/// The maximum number of signers.
const SIGNERS_MAX: usize = 64;

/// The maximum number of subjects whose file usage is recorded.
const SUBJECTS_MAX: usize = 256;

/// The maximum number of recorded files per subject.
const FILES_PER_SUBJECT_MAX: usize = 1_024;

/// The maximum length of a signer's name or public key, in bytes.
const SIGNER_FIELD_BYTES_MAX: usize = 128;

pub(super) fn install(
    state: &mut ClusterState,
    ctx: &CommandContext,
    signed: &Arc<SignedBaseline>,
) -> CommandResult {
    // During a rollout, the files on the nodes are in transition and must not become the baseline.
    rollouts::ensure_none_active(state)?;
    validate_successor(state, signed)?;
    make_current(state, ctx, signed)
}

/// Verifies that `signed` is a valid successor of the current baseline, and returns its contents.
pub(super) fn validate_successor(
    state: &ClusterState,
    signed: &SignedBaseline,
) -> Result<Baseline, Rejection> {
    let invalid = |why: String| Rejection::NoBaseline { why };
    if signed.text.len() > BASELINE_BYTES_MAX {
        return Err(invalid(format!(
            "its size of {} bytes exceeds the limit of {BASELINE_BYTES_MAX}",
            signed.text.len()
        )));
    }
    let baseline = signed.baseline().map_err(|error| invalid(error.to_string()))?;
    let here = state.cluster.as_ref().map(|cluster| cluster.id).ok_or(Rejection::NotFormed)?;
    if baseline.cluster != here {
        return Err(Rejection::BaselineOfOther { given: baseline.cluster, here });
    }
    let current = current_generation(state);
    if baseline.generation != current.next() {
        return Err(Rejection::BaselineMoved { given: baseline.generation, current });
    }
    Ok(baseline)
}

/// Makes `signed` the current baseline, and discards the oldest baselines beyond the limits.
pub(super) fn make_current(
    state: &mut ClusterState,
    ctx: &CommandContext,
    signed: &Arc<SignedBaseline>,
) -> CommandResult {
    let baseline = validate_successor(state, signed)?;
    state.baselines.push(signed.clone());
    let bytes = |state: &ClusterState| state.baselines.iter().map(|stored| stored.text.len()).sum::<usize>();
    while state.baselines.len() > BASELINES_MAX
        || (state.baselines.len() > 2 && bytes(state) > BASELINES_TOTAL_BYTES_MAX)
    {
        state.baselines.remove(0);
    }
    Ok(Accepted::changed(BaselineInstalled {
        generation: baseline.generation.0,
        components: baseline.components.len() as u64,
        signers: signed
            .signatures
            .iter()
            .map(|signature| signature.signer.clone())
            .collect::<Vec<_>>()
            .join(", "),
        by: ctx.actor_name(),
        reason: baseline.reason.unwrap_or_else(|| "not specified".to_owned()),
    }))
}

/// Returns the generation of the current baseline, or 0 if there is none.
fn current_generation(state: &ClusterState) -> BaselineGeneration {
    let last = state.baselines.last().and_then(|signed| signed.baseline().ok());
    last.map(|baseline| baseline.generation).unwrap_or_default()
}

/// The data of a new signer.
pub(super) struct NewSigner<'a> {
    pub(super) name: &'a str,
    pub(super) public_key: &'a str,
    pub(super) private_key: Option<&'a Secret>,
    pub(super) expires: Option<Timestamp>,
}

pub(super) fn add_signer(
    state: &mut ClusterState,
    ctx: &CommandContext,
    signer: &NewSigner,
) -> CommandResult {
    let name = signer.name.to_owned();
    if state.signers.contains_key(&name) {
        return Err(Rejection::SignerExists { name });
    }
    if state.signers.len() >= SIGNERS_MAX
        || name.len() > SIGNER_FIELD_BYTES_MAX
        || signer.public_key.len() > SIGNER_FIELD_BYTES_MAX
    {
        return Err(Rejection::TooMany { what: "baseline signers".to_owned(), most: SIGNERS_MAX as u64 });
    }
    let record = SignerRecord {
        public_key: signer.public_key.to_owned(),
        private_key: signer.private_key.cloned(),
        added: ctx.at,
        by: ctx.actor_name(),
        expires: signer.expires,
    };
    state.signers.insert(name.clone(), record);
    Ok(Accepted::changed(SignerEnrolled { signer: name, by: ctx.actor_name() }))
}

pub(super) fn remove_signer(state: &mut ClusterState, ctx: &CommandContext, name: &str) -> CommandResult {
    match state.signers.remove(name) {
        Some(_) => Ok(Accepted::changed(SignerRemoved { signer: name.to_owned(), by: ctx.actor_name() })),
        None => Err(Rejection::UnknownSigner { name: name.to_owned() }),
    }
}

/// Stores the component readiness that a node reports. Emits no event, because the node has logged its own.
pub(super) fn report_readiness(
    state: &mut ClusterState,
    node: NodeId,
    readiness: &ReadinessRecord,
) -> CommandResult {
    let unknown = || Rejection::UnknownNode { name: format!("number {node}") };
    let member = state.nodes.get_mut(&node).ok_or_else(unknown)?;
    if member.readiness == *readiness {
        return Ok(Accepted::unchanged());
    }
    member.readiness.clone_from(readiness);
    Ok(Accepted::without_event())
}

/// Records the files that a subject was observed to use. Emits no event: the record is only an input to baselines.
pub(super) fn record_use(
    state: &mut ClusterState,
    subject: &str,
    files: &BTreeSet<AbsolutePath>,
) -> CommandResult {
    if state.uses.get(subject).map_or(files.is_empty(), |known| **known == *files) {
        return Ok(Accepted::unchanged());
    }
    if files.is_empty() {
        state.uses.remove(subject);
        return Ok(Accepted::without_event());
    }
    let too_many = |what: &str, most: usize| Rejection::TooMany { what: what.to_owned(), most: most as u64 };
    if files.len() > FILES_PER_SUBJECT_MAX {
        return Err(too_many("files recorded for one resource type", FILES_PER_SUBJECT_MAX));
    }
    if !state.uses.contains_key(subject) && state.uses.len() >= SUBJECTS_MAX {
        return Err(too_many("resource types with recorded file usage", SUBJECTS_MAX));
    }
    state.uses.insert(subject.to_owned(), Arc::new(files.clone()));
    Ok(Accepted::without_event())
}
