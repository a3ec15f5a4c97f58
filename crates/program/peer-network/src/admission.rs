//! The client side of joining: requests admission from a member, with a join token.

use crate::network::Network;
use crate::tls::{self, TlsError, connect, verify, verify::Pin};
use api::{Problem, ProblemKind};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::rt::TokioIo;
use model::stored::{Identity, JoinAnswer, JoinRequest, JoinToken};
use model::{Endpoint, NodeName, Secret};
use std::io;
use std::time::Duration;

/// The timeout of the whole join request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout for connecting to the member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The size limit of the response.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The reason why a join request failed.
#[derive(Debug, thiserror::Error)]
pub enum AdmissionError {
    /// The server does not belong to the cluster that issued the token. The request was not sent.
    #[error("{0} does not belong to the cluster that issued this token; the join request was not sent")]
    ForeignCluster(Endpoint),
    /// The member did not respond.
    #[error("could not reach a member at {address}: {problem}")]
    Unreachable {
        /// The member's address.
        address: Endpoint,
        /// The underlying error.
        problem: String,
    },
    /// The member rejected the request.
    #[error("{0}")]
    Refused(Problem),
    /// The response is invalid.
    #[error("invalid response from the member: {0}")]
    InvalidResponse(String),
}

impl From<serde_json::Error> for AdmissionError {
    fn from(error: serde_json::Error) -> Self {
        Self::InvalidResponse(error.to_string())
    }
}

impl From<TlsError> for AdmissionError {
    fn from(error: TlsError) -> Self {
        Self::InvalidResponse(error.to_string())
    }
}

/// Sends a join request to the member at `address`.
///
/// Fails if the member is unreachable, belongs to another cluster, rejects the request or sends an invalid response.
pub async fn send_join_request(
    network: &Network,
    address: Endpoint,
    token: &JoinToken,
    request: &JoinRequest,
) -> Result<JoinAnswer, AdmissionError> {
    let body = serde_json::to_vec(request)?;
    let sent = tokio::time::timeout(JOIN_TIMEOUT, post(network, address, token.ca_pin, body.into())).await;
    let sent = sent.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "request timed out")));
    let (status, body) = sent.map_err(|error| {
        if verify::is_foreign_cluster(&error) {
            return AdmissionError::ForeignCluster(address);
        }
        AdmissionError::Unreachable { address, problem: verify::describe_error(&error) }
    })?;
    if status == 200 {
        return Ok(serde_json::from_slice(&body)?);
    }
    let problem = serde_json::from_slice::<Problem>(&body).unwrap_or_else(|_| {
        Problem::new(ProblemKind::Internal, format!("{address} responded with HTTP status {status}"))
    });
    Err(AdmissionError::Refused(problem))
}

async fn post(network: &Network, address: Endpoint, pin: [u8; 32], body: Bytes) -> io::Result<(u16, Bytes)> {
    let client = connect::pinned_config(Pin::Authority(pin)).map_err(io::Error::other)?;
    let stream = connect::open(network, client, address, tls::SERVER_NAME, None, CONNECT_TIMEOUT).await?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let driver = tokio::spawn(connection);
    let request = hyper::Request::post(crate::peer_endpoints::JOIN_REQUEST.path)
        .header(hyper::header::HOST, tls::SERVER_NAME)
        .body(Full::new(body))
        .map_err(io::Error::other)?;
    let response = sender.send_request(request).await.map_err(io::Error::other)?;
    let status = response.status().as_u16();
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX)
        .collect()
        .await
        .map_err(io::Error::other)?
        .to_bytes();
    driver.abort();
    Ok((status, body))
}

/// Validates a join response, and builds the identity of the node `name`, which holds `key`.
///
/// Returns [`AdmissionError::InvalidResponse`] if the CA does not match the token or the certificate does not match
/// `key`.
pub fn build_identity(
    name: &NodeName,
    key: &Secret,
    token: &JoinToken,
    response: &JoinAnswer,
) -> Result<Identity, AdmissionError> {
    let ca_certificate = tls::parse_certificate(&response.ca_certificate)?;
    if tls::sha256(ca_certificate.as_ref()) != token.ca_pin {
        return Err(AdmissionError::InvalidResponse(
            "the cluster CA does not match the join token".to_owned(),
        ));
    }
    // Fails if the certificate was not issued for our key.
    tls::serve::member_config(&response.certificate, key, &response.ca_certificate)?;
    Ok(Identity {
        cluster: response.cluster,
        cluster_name: response.cluster_name.clone(),
        node: response.node,
        node_name: name.clone(),
        certificate: response.certificate.clone(),
        key: key.clone(),
        ca_certificate: response.ca_certificate.clone(),
        heartbeat_key: response.heartbeat_key.clone(),
        founding: None,
        rotation: response.rotation.clone(),
        members: response.members.clone(),
    })
}
