//! Replaces the cluster CA, the certificates of the members and the cluster's keys (docs/design/identity.md).
//!
//! One command stores the new keys. Everything else follows from the database, so a rotation outlasts the node that
//! began it and any change of leader.

mod own_keys;
pub mod witness;

use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::problems::{internal, rejected};
use api::{Problem, ProblemKind};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use membership::rotation::{MemberProgress, STAGE_TIMEOUT, next_stage};
use model::stored::{Actor, ClusterState, Command, NewKeys, NewSigningKey, Rejection, RotationStage};
use model::{NodeId, Secret};
use node_data::clock;
use peer_network::tls::authority;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{create_envelope, retained_sealing_key};
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The delay after a failure to store or record this node's keys.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Begins a rotation, and waits until it is complete. The caller must have passed a read barrier before it made
/// `signing_key`. After a timeout, the rotation continues by itself.
pub async fn rotate_keys(
    node: &LocalMember,
    actor: Actor,
    signing_key: Option<NewSigningKey>,
) -> Result<(), Problem> {
    let keys = Box::new(generate_keys(node, signing_key)?);
    let (number, deadline) = (keys.number, Instant::now() + STAGE_TIMEOUT * 3);
    node.write(actor, Command::RotateKeys { keys }).await?;
    let is_complete = || {
        let own = node.identity.borrow().as_ref().and_then(|identity| identity.rotation.clone());
        own.is_some_and(|own| (own.number, own.stage) >= (number, RotationStage::Complete))
    };
    while !is_complete() && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn generate_keys(node: &LocalMember, signing_key: Option<NewSigningKey>) -> Result<NewKeys, Problem> {
    let state = node.state()?;
    let no_cluster = || Problem::new(ProblemKind::NoCluster, node.unavailable_reason().0);
    let cluster = state.cluster.as_ref().ok_or_else(no_cluster)?;
    require_wrapping_keys(&state)?;
    let ca = authority::create_ca(&cluster.name).map_err(|error| internal("cannot create a CA", &error))?;
    Ok(NewKeys {
        number: state.rotation_number() + 1,
        envelope: create_envelope(&ca.key, state.wrapping_keys.values(), clock::random()),
        former_sealing_key: retained_sealing_key(&cluster.ca_key),
        ca_certificate: ca.certificate,
        ca_key: ca.key,
        heartbeat_key: Secret::new(STANDARD.encode(clock::random::<32>())),
        signing_key,
    })
}

/// A node without a wrapping key could not catch up from the witness's log.
fn require_wrapping_keys(state: &ClusterState) -> Result<(), Problem> {
    let has_witness = state.witnesses.values().any(|witness| witness.place.is_none());
    let lacking =
        state.nodes.iter().find(|(id, node)| node.confirmed && !state.wrapping_keys.contains_key(id));
    let Some((_, node)) = lacking.filter(|_| has_witness && state.supports_protocol(4)) else {
        return Ok(());
    };
    let why = format!("{} has not reported its keys since it joined or the cluster was upgraded", node.name);
    Err(rejected(&Rejection::NotRotatable { why })
        .next(format!("start {} or evict it, then: steadfast cluster rotate-keys", node.name)))
}

/// Keeps this node's keys current and, on the leader, advances the stages. Never returns.
pub(crate) async fn run(node: Arc<LocalMember>) {
    let (mut reporter, mut stage_seen) = (own_keys::KeyReporter::default(), None);
    loop {
        node.idle.next_poll(POLL_INTERVAL).await;
        let Ok(state) = node.state() else { continue };
        if !state.supports_protocol(4) || *node.obstacle.borrow() != MembershipObstacle::None {
            continue;
        }
        let is_current = reporter.reconcile(&node, &state).await;
        if let Some(command) = next_stage_command(&node, &state, &mut stage_seen)
            && let Err(error) = node.write(Actor::Node(node.name().clone()), command).await
        {
            tracing::debug!(%error, "could not advance the rotation of the keys");
        }
        if !is_current {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// `seen` is the rotation and stage of the previous call, with the time since which this node has been leading in it.
fn next_stage_command(
    node: &LocalMember,
    state: &ClusterState,
    seen: &mut Option<((u32, RotationStage), Instant)>,
) -> Option<Command> {
    let before = seen.take();
    let progress = &state.rotation.as_ref().filter(|_| node.leader() == node.id())?.progress;
    let position = (progress.number, progress.stage);
    let (_, since) =
        *seen.insert(before.filter(|(at, _)| *at == position).unwrap_or((position, Instant::now())));
    let senders = node.new_key_senders.lock().clone();
    let progress_of = |id: NodeId| MemberProgress {
        has_new_certificate: !state.needs_new_certificate(id),
        sends_with_new_key: senders.contains(&id) || Some(id) == node.id(),
    };
    let up = state.members().filter(|(id, member)| member.place.is_none() && node.is_up(*id));
    let members: Vec<MemberProgress> = up.map(|(id, _)| progress_of(id)).collect();
    let stage = next_stage(progress.stage, &members, since.elapsed())?;
    Some(Command::AdvanceRotation { number: progress.number, stage })
}
