//! A node's part in replacing the certificate of a witness, which can neither issue one nor write to the database.

use crate::member::LocalMember;
use api::{Problem, ProblemKind};
use model::NodeId;
use model::stored::{Actor, ClusterState, Command, NodeRecord};
use peer_network::tls::authority::{self, CertificateAndKey, SigningRequest};

fn require_pending(state: &ClusterState, witness: NodeId) -> Result<&NodeRecord, Problem> {
    let record = state.witnesses.get(&witness).filter(|_| state.needs_new_certificate(witness));
    record.ok_or_else(|| {
        Problem::new(ProblemKind::Conflict, "the caller is not a witness that needs a new certificate")
    })
}

/// Issues a certificate for the key in a signing request, in PEM format.
pub fn sign_key(node: &LocalMember, witness: NodeId, request: &str) -> Result<String, Problem> {
    let state = node.state()?;
    let name = &require_pending(&state, witness)?.name;
    let no_cluster = || Problem::new(ProblemKind::NoCluster, node.unavailable_reason().0);
    let cluster = state.cluster.as_ref().ok_or_else(no_cluster)?;
    let ca = CertificateAndKey::ca_of(cluster);
    let issued =
        SigningRequest::parse(request).and_then(|it| authority::issue_node(&ca, name, &it, Some(cluster.id)));
    issued.map_err(|error| {
        Problem::new(ProblemKind::BadRequest, format!("cannot issue a certificate: {error}"))
    })
}

/// Records the fingerprint of the certificate with which the witness has authenticated.
pub async fn record_certificate(
    node: &LocalMember,
    witness: NodeId,
    certificate: String,
) -> Result<(), Problem> {
    let state = node.state()?;
    require_pending(&state, witness)?;
    let rotation = state.rotation_number();
    let command = Command::SetMemberKeys { node: witness, rotation, certificate, wrapping_key: None };
    node.write(Actor::Node(node.name().clone()), command).await?;
    Ok(())
}
