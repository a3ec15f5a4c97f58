//! Requests to other nodes, over persistent HTTP/1.1 connections with failover between networks.
//!
//! A connection carries one request at a time, so there are as many connections as concurrent requests, typically two
//! or three. A snapshot transfer that takes seconds therefore delays no heartbeat, as it would on a shared connection.
//! A small request costs one write and one read. (HTTP/2 was measured at two writes, three tasks and a quarter of an
//! idle leader's CPU time.)
//!
//! A request is sent on the first network that appears healthy. If no response arrives within that network's share of
//! the timeout, the link is marked suspect and the request is resent on the next network. Losing one of two networks
//! thus costs only part of one request's timeout. Resending is safe: Raft messages are idempotent, and a write carries
//! an id by which duplicates are detected. A Raft message still accepts the response on the first network, because its
//! timeout is short, and a busy peer would be equally late on the next one.

pub mod path_probe;
pub mod refusal;
mod single_use;

use super::peer_endpoints::{INCARNATION, MEMBERS, RAFT};
use crate::member_directory::{CertificateOwner, MemberDirectory};
use crate::network::Network;
use crate::tls::{self, TlsError, connect, succession};
use api::Problem;
use api::endpoint::{EncodesAs, PeerEndpoint, PeerResponse};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::SendRequest;
use hyper::header::HOST;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use model::stored::{Identity, MemberHint};
use model::{ClusterId, Endpoint, Incarnation, NodeId};
use nonpoison::{Mutex, RwLock};
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The size limit of a peer's response: the snapshot size limit plus a margin.
const RESPONSE_BYTES_MAX: usize = 80 << 20;

/// How long a link that did not respond is avoided, if another link is available.
const SUSPECT_DURATION: Duration = Duration::from_secs(2);

/// The minimum timeout of one attempt. It allows for a TLS handshake and a small response.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_millis(25);

/// The maximum number of idle connections that are kept open on each link.
const IDLE_MAX: usize = 8;

/// A call with a longer timeout than this is checked by a probe, so that it fails early if the node is unreachable.
const LONG_CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How long such a call may be unanswered before the probe is sent.
const PROBE_DELAY: Duration = Duration::from_millis(500);

/// The timeout of that probe, for all networks together.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The connection of a Raft message is kept if the response arrives within this multiple of its timeout.
const LATE_RESPONSE_FACTOR: u32 = 8;

/// The upper bound of that time.
const LATE_RESPONSE_MAX: Duration = Duration::from_secs(1);

/// The reason why a request to a peer failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CallError {
    /// The node is not in the member directory, or this node is not a member.
    #[error("the node's address is unknown")]
    NoAddress,
    /// No response was received. The request may or may not have been executed.
    #[error("{0}")]
    NoResponse(String),
    /// The peer rejected the request.
    #[error("{0}")]
    Refused(Problem),
}

impl From<serde_json::Error> for CallError {
    fn from(error: serde_json::Error) -> Self {
        Self::NoResponse(format!("invalid JSON: {error}"))
    }
}

/// The connections to one node on one network.
#[derive(Default)]
struct Link {
    /// Open connections with no request in progress.
    idle: Vec<SendRequest<Full<Bytes>>>,
    suspect_until: Option<Instant>,
}

type LinkKey = (NodeId, Endpoint);

/// The connections of one cluster membership. A request uses the same membership from start to finish. Connections of
/// an earlier membership are never reused, because the response would refer to the old identity ("you were evicted").
#[derive(Default)]
struct Membership {
    /// The TLS configuration and the cluster id. `None` until this node is a member.
    client: Option<(Arc<ClientConfig>, ClusterId)>,
    ca_certificate: Option<CertificateDer<'static>>,
    links: Mutex<BTreeMap<LinkKey, Link>>,
}

impl Membership {
    fn with_link<R>(&self, key: LinkKey, change: impl FnOnce(&mut Link) -> R) -> R {
        let mut links = self.links.lock();
        change(links.entry(key).or_default())
    }

    /// The endpoints of a member in the order in which a request tries them: suspect links last, and before them those
    /// without heartbeats.
    fn rank_endpoints(&self, to: &MemberHint, is_healthy: &dyn Fn(usize) -> bool) -> Vec<Endpoint> {
        let mut endpoints: Vec<(usize, Endpoint)> = to.endpoints.iter().copied().enumerate().collect();
        let now = Instant::now();
        endpoints.sort_by_key(|(index, endpoint)| {
            let suspect =
                self.with_link((to.id, *endpoint), |link| link.suspect_until.is_some_and(|t| t > now));
            (suspect, !is_healthy(*index), *index)
        });
        endpoints.into_iter().map(|(_, endpoint)| endpoint).collect()
    }
}

struct Inner {
    network: Network,
    /// This node's addresses. A request is sent from the address on the destination's network.
    local_ips: Vec<IpAddr>,
    incarnation: Incarnation,
    membership: RwLock<Arc<Membership>>,
}

/// The connection pools for all peers. Clones share the same pools.
#[derive(Clone)]
pub struct Links(Arc<Inner>);

impl std::fmt::Debug for Links {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Links")
    }
}

impl Links {
    /// Creates an empty pool. Requests fail until [`Self::become_member`] is called.
    pub fn new(network: Network, own: Vec<IpAddr>, incarnation: Incarnation) -> Self {
        Self(Arc::new(Inner { network, local_ips: own, incarnation, membership: RwLock::default() }))
    }

    /// Uses this identity for all further requests, and closes the open connections.
    ///
    /// Fails without changing anything if the certificates are not usable.
    pub fn become_member(&self, identity: &Identity) -> Result<(), TlsError> {
        let client = Some((connect::member_config(&identity.certificate, &identity.key)?, identity.cluster));
        let ca_certificate = Some(tls::parse_certificate(&identity.ca_certificate)?);
        *self.0.membership.write() = Arc::new(Membership { client, ca_certificate, links: Mutex::default() });
        Ok(())
    }

    /// Sends a request to a member, without knowledge of which networks are healthy.
    pub async fn call<Caller, Request, Response: PeerResponse>(
        &self,
        to: &MemberHint,
        endpoint: PeerEndpoint<Caller, Request, Response>,
        request: &impl EncodesAs<Request>,
        timeout: Duration,
    ) -> Result<Response::Decoded, CallError> {
        Ok(Response::from_body(self.post(to, &|_| true, endpoint.path, request.to_body()?, timeout).await?)?)
    }

    /// Sends `body` to a member in a POST request, and returns the response body.
    ///
    /// `is_healthy` reports, by network index, whether the member's heartbeats arrive on that network. A long `timeout`
    /// is meant for a node that is processing the request: the call fails early if a probe gets no response either.
    pub async fn post(
        &self,
        to: &MemberHint,
        is_healthy: &(dyn Fn(usize) -> bool + Sync),
        path: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let call = self.call_on_any_network(to, is_healthy, path, body, timeout);
        // A witness does not serve the probe, and a snapshot may saturate the link.
        if timeout <= LONG_CALL_TIMEOUT || to.witness || path == RAFT.path {
            return call.await;
        }
        let probe = async {
            tokio::time::sleep(PROBE_DELAY).await;
            self.call_on_any_network(to, is_healthy, MEMBERS.path, Bytes::new(), PROBE_TIMEOUT).await
        };
        tokio::select! {
            response = call => response,
            Err(error @ CallError::NoResponse(_)) = probe => Err(error),
        }
    }

    /// Identifies the node or witness at `endpoint`. Fails with [`io::ErrorKind::InvalidData`] if the server there does
    /// not belong to this cluster.
    pub async fn owner_at(
        &self,
        endpoint: Endpoint,
        directory: &MemberDirectory,
        timeout: Duration,
    ) -> io::Result<CertificateOwner> {
        let membership = self.0.membership.read().clone();
        let (client, cluster) =
            membership.client.clone().ok_or_else(|| io::Error::other("this node is not a member yet"))?;
        let from = source_address_for(&self.0.local_ips, endpoint.0.ip());
        // A witness presents its certificate only to clients that name their cluster.
        for name in [tls::SERVER_NAME, &tls::witness_name(cluster)] {
            let stream =
                connect::open(&self.0.network, client.clone(), endpoint, name, from, timeout).await?;
            let chain = connect::server_chain(&stream);
            let owner = directory.chain_owner(chain);
            if owner != CertificateOwner::Unknown || chain.get(1) == membership.ca_certificate.as_ref() {
                return Ok(owner);
            }
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "the server's certificate is not from this cluster"))
    }

    async fn call_on_any_network(
        &self,
        to: &MemberHint,
        is_healthy: &(dyn Fn(usize) -> bool + Sync),
        path: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let membership = self.0.membership.read().clone();
        let deadline = Instant::now() + timeout;
        let paths = membership.rank_endpoints(to, is_healthy);
        let mut failure = CallError::NoAddress;
        let (late_sender, mut late_responses) = mpsc::channel(1);
        for (tried, endpoint) in paths.iter().enumerate() {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            let paths_left = u32::try_from(paths.len() - tried).unwrap_or(1);
            let share = (left / paths_left).max(ATTEMPT_TIMEOUT_MIN).min(left);
            let keeps_connection = path == RAFT.path && share < LATE_RESPONSE_MAX;
            let attempt = async {
                if !keeps_connection {
                    return self.call_endpoint(&membership, to, *endpoint, path, body.clone(), left).await;
                }
                let call = self.call_detached(&membership, to, *endpoint, body.clone(), share, &late_sender);
                tokio::select! {
                    response = call => response,
                    Some(response) = late_responses.recv() => Ok(response),
                }
            };
            let response = tokio::time::timeout(share, attempt).await;
            match response {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(refused @ CallError::Refused(_))) => return Err(refused),
                Ok(Err(error)) => failure = error,
                Err(_) => failure = timeout_error(*endpoint, share),
            }
            membership.with_link((to.id, *endpoint), |link| {
                link.idle.retain(|_| keeps_connection);
                link.suspect_until = Some(Instant::now() + SUSPECT_DURATION);
            });
        }
        Err(failure)
    }

    /// Sends a Raft message in a task that outlives the caller's timeout, so that a late response keeps its connection.
    /// Otherwise each late heartbeat would cost a TLS handshake, and a brief overload would sustain itself. A successful
    /// response is also sent to `responses`, for a caller that has begun its next attempt.
    async fn call_detached(
        &self,
        membership: &Arc<Membership>,
        to: &MemberHint,
        endpoint: Endpoint,
        body: Bytes,
        timeout: Duration,
        responses: &mpsc::Sender<Bytes>,
    ) -> Result<Bytes, CallError> {
        let (links, membership, to) = (self.clone(), membership.clone(), to.clone());
        let responses = responses.clone();
        let limit = (timeout * LATE_RESPONSE_FACTOR).min(LATE_RESPONSE_MAX);
        let task = tokio::spawn(async move {
            let call = links.call_endpoint(&membership, &to, endpoint, RAFT.path, body, limit);
            let response = tokio::time::timeout(limit, call).await;
            if let Ok(Ok(body)) = &response {
                // Fails if the caller has returned, or already has a response.
                let _ = responses.try_send(body.clone());
            }
            response.inspect_err(|_| membership.with_link((to.id, endpoint), |link| link.idle.clear())).ok()
        });
        task.await.ok().flatten().unwrap_or_else(|| Err(timeout_error(endpoint, limit)))
    }

    async fn call_endpoint(
        &self,
        membership: &Membership,
        to: &MemberHint,
        endpoint: Endpoint,
        path: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let no_response = |what: &str, error: &dyn std::fmt::Display| {
            CallError::NoResponse(format!("{what} {endpoint}: {error}"))
        };
        let key = (to.id, endpoint);
        let (connection, response) = loop {
            let idle = membership.with_link(key, |link| link.idle.pop());
            let reused = idle.is_some();
            let mut connection = match idle {
                Some(idle) => idle,
                None => self
                    .open_connection(membership, to, endpoint, timeout)
                    .await
                    .map_err(|error| no_response("could not connect to", &error))?,
            };
            let request = self
                .build_request(path, body.clone())
                .map_err(|error| no_response("could not build a request for", &error))?;
            let response = match connection.ready().await {
                Ok(()) => connection.send_request(request).await,
                Err(error) => Err(error),
            };
            match response {
                Ok(response) => break (connection, response),
                // The peer's daemon was restarted while the connection was idle. Retry on another connection.
                Err(_) if reused => {}
                Err(error) => return Err(no_response("no response from", &error)),
            }
        };
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX)
            .collect()
            .await
            .map_err(|error| no_response("could not read the response from", &error))?
            .to_bytes();
        // Pooled only now: a cancelled request closes its connection, so no other request can receive its response.
        membership.with_link(key, |link| {
            if !connection.is_closed() && link.idle.len() < IDLE_MAX {
                link.idle.push(connection);
            }
        });
        if status == StatusCode::OK {
            return Ok(body);
        }
        match serde_json::from_slice::<Problem>(&body) {
            Ok(problem) => Err(CallError::Refused(problem)),
            Err(_) => Err(no_response("unexpected non-Steadfast response from", &status)),
        }
    }

    fn build_request(&self, path: &str, body: Bytes) -> hyper::http::Result<Request<Full<Bytes>>> {
        Request::builder()
            .method(Method::POST)
            .uri(path)
            .header(HOST, tls::SERVER_NAME)
            .header(INCARNATION, self.0.incarnation.to_string())
            .body(Full::new(body))
    }

    /// Opens a connection, and verifies that the server presents the member's certificate or its successor.
    async fn open_connection(
        &self,
        membership: &Membership,
        to: &MemberHint,
        endpoint: Endpoint,
        timeout: Duration,
    ) -> io::Result<SendRequest<Full<Bytes>>> {
        let (client, cluster) =
            membership.client.clone().ok_or_else(|| io::Error::other("this node is not a member yet"))?;
        let from = source_address_for(&self.0.local_ips, endpoint.0.ip());
        let name = server_name(to, cluster);
        let stream = connect::open(&self.0.network, client, endpoint, &name, from, timeout).await?;
        if Presented::compare(connect::server_chain(&stream), to) == Presented::Other {
            return Err(io::Error::other(format!("the server's certificate is not that of {}", to.name)));
        }
        let (sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "peer connection closed with an error");
            }
        });
        membership.with_link((to.id, endpoint), |link| link.suspect_until = None);
        Ok(sender)
    }
}

/// A server's certificate, compared with the one that this node has for the member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presented {
    Listed,
    /// The member has replaced its key since.
    Successor,
    Other,
}

impl Presented {
    fn compare(chain: &[CertificateDer<'_>], member: &MemberHint) -> Self {
        if chain.first().is_some_and(|it| tls::fingerprint(it) == member.certificate) {
            Self::Listed
        } else if succession::predecessors(chain).any(|it| it == member.certificate) {
            Self::Successor
        } else {
            Self::Other
        }
    }
}

fn server_name(member: &MemberHint, cluster: ClusterId) -> String {
    if member.witness { tls::witness_name(cluster) } else { tls::SERVER_NAME.to_owned() }
}

/// Returns the local address that shares the longest prefix with `remote`. Each network then carries only its own
/// traffic, so the loss of one network does not affect the others.
pub fn source_address_for(own: &[IpAddr], remote: IpAddr) -> Option<IpAddr> {
    let bits = |ip: &IpAddr| match ip {
        IpAddr::V4(v4) => u128::from(u32::from(*v4)) << 96,
        IpAddr::V6(v6) => u128::from(*v6),
    };
    own.iter()
        .filter(|ip| ip.is_ipv4() == remote.is_ipv4() && ip.is_loopback() == remote.is_loopback())
        .max_by_key(|ip| (bits(ip) ^ bits(&remote)).leading_zeros())
        .copied()
}

fn timeout_error(endpoint: Endpoint, timeout: Duration) -> CallError {
    CallError::NoResponse(format!("no response from {endpoint} within {}", model::HumanDuration(timeout)))
}

#[cfg(test)]
mod tests;
