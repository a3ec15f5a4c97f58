//! On every node: adopts the keys of a rotation, replaces the node's certificate, and records its public keys.
//!
//! The new identity is durable before it is used, and is used before it is recorded. Peers accept it in the meantime as
//! the successor of the recorded certificate, so a crash between any two steps is harmless.

use crate::member::LocalMember;
use model::stored::{Actor, ClusterState, Command, Identity, SharedKeys};
use node_data::identity::{self, IdentityError};
use peer_network::member_directory::members_of;
use peer_network::tls::authority::{self, CertificateAndKey};
use peer_network::tls::{self, TlsError, succession};
use std::sync::Arc;
use store::engine::WrappingKey;

#[derive(Debug, thiserror::Error)]
enum AdoptionError {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Store(#[from] IdentityError),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// The state between polls.
#[derive(Default)]
pub(super) struct KeyReporter {
    /// The identity whose public keys were found in the database.
    recorded: Option<Arc<Identity>>,
    last_problem: String,
}

impl KeyReporter {
    /// Takes the steps that are due. Returns `false` if one has failed.
    pub(super) async fn reconcile(&mut self, node: &LocalMember, state: &ClusterState) -> bool {
        let Some(mut own) = node.identity.borrow().clone() else { return true };
        if let Some(keys) = state.shared_keys().filter(|keys| own.is_older_than(keys)) {
            match adopt_keys(node, state, &own, keys).await {
                Ok(adopted) => own = Arc::new(adopted),
                Err(error) => {
                    let problem = error.to_string();
                    if std::mem::replace(&mut self.last_problem, problem.clone()) != problem {
                        node.log.raise(events::KeysNotAdopted { problem });
                    }
                    return false;
                }
            }
        }
        let is_recorded = self.recorded.as_ref().is_some_and(|recorded| Arc::ptr_eq(recorded, &own));
        if is_recorded
            || own.rotation_number() != state.rotation_number()
            || !state.nodes.contains_key(&own.node)
        {
            return true;
        }
        let Some(command) = report_command(state, &own) else {
            self.recorded = Some(own);
            return true;
        };
        !node.quorum().has || node.write(Actor::Node(node.name().clone()), command).await.is_ok()
    }
}

/// The command that records the public keys of `own`; `None` if `state` has them.
fn report_command(state: &ClusterState, own: &Identity) -> Option<Command> {
    let wrapping_key = Some(WrappingKey::derive(&own.key).public_key());
    let certificate = tls::fingerprint(&tls::parse_certificate(&own.certificate).ok()?);
    let is_due =
        state.needs_new_certificate(own.node) || state.wrapping_keys.get(&own.node) != wrapping_key.as_ref();
    let rotation = own.rotation_number();
    is_due.then_some(Command::SetMemberKeys { node: own.node, rotation, certificate, wrapping_key })
}

async fn adopt_keys(
    node: &LocalMember,
    state: &ClusterState,
    own: &Identity,
    keys: SharedKeys,
) -> Result<Identity, AdoptionError> {
    let new_ca = state.cluster.as_ref().filter(|_| keys.progress.number > own.rotation_number());
    let mut next = Identity { members: members_of(state), ..own.clone().with_keys(keys) };
    // The database has these keys too, so a node whose disk is full or slow need not fall silent.
    node.use_heartbeat_keys(&next);
    if let Some(cluster) = new_ca {
        next.key = authority::generate_key()?;
        let certificate = authority::issue_own(&CertificateAndKey::ca_of(cluster), node.name(), &next.key)?;
        next.certificate = succession::extend_chain(&own.certificate, &own.key, &certificate, &next.key)?;
    }
    let (dir, stored) = (node.dir.clone(), next.clone());
    scheduling::spawn_blocking(move || identity::store(&dir, &stored)).await??;
    if new_ca.is_some() {
        node.new_key_senders.lock().clear();
        node.activate_certificate(&next)?;
        if let Some(engine) = node.engine() {
            engine.add_wrapping_key(WrappingKey::derive(&next.key));
        }
    }
    node.publish_identity(next.clone());
    Ok(next)
}
