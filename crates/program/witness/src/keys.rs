//! The witness's certificate and heartbeat keys for one cluster, and their replacement during a rotation.

use crate::cluster_membership::{ClusterMembership, MembershipError};
use model::stored::{HeartbeatKeys, Identity, MemberHint, WitnessBriefing};
use peer_network::CallError;
use peer_network::peer_endpoints::{RECORD_WITNESS_KEY, SIGN_WITNESS_KEY};
use peer_network::tls::{self, TlsError, authority, succession};
use rustls::ServerConfig;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of a request, which may include a write to the cluster database.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// An identity, with the forms in which its keys are used.
pub(crate) struct ActiveKeys {
    pub(crate) identity: Identity,
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) heartbeat: HeartbeatKeys,
}

impl ActiveKeys {
    pub(crate) fn new(identity: Identity) -> Result<Arc<Self>, MembershipError> {
        let server =
            tls::serve::member_config(&identity.certificate, &identity.key, &identity.ca_certificate)?;
        let heartbeat = identity.heartbeat_keys().ok_or(MembershipError::HeartbeatKey)?;
        Ok(Arc::new(Self { identity, server, heartbeat }))
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum RotationError {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Membership(#[from] MembershipError),
}

/// Adopts the keys in the briefing of `node` if they are newer, with a certificate that this node issues and records.
pub(crate) async fn follow_rotation(
    membership: &ClusterMembership,
    node: &MemberHint,
    briefing: WitnessBriefing,
) -> Result<(), RotationError> {
    let Some(keys) = briefing.keys else { return Ok(()) };
    let (own, number) = (membership.keys().identity.clone(), keys.progress.number);
    if own.is_older_than(&keys) {
        let mut next = own.clone().with_keys(keys);
        if number > own.rotation_number() {
            next.key = authority::generate_key()?;
            let request = authority::create_signing_request(&next.key, &own.node_name)?;
            let certificate =
                membership.links.call(node, SIGN_WITNESS_KEY, &request, REQUEST_TIMEOUT).await?;
            next.certificate = succession::extend_chain(&own.certificate, &own.key, &certificate, &next.key)?;
        }
        membership.replace_identity(next)?;
    }
    if briefing.needs_new_certificate && number >= own.rotation_number() {
        membership.links.call(node, RECORD_WITNESS_KEY, &(), REQUEST_TIMEOUT).await?;
    }
    Ok(())
}
