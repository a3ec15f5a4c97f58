//! Requests to other members. Only encoding and decoding are generic, so the transport is compiled once.

use super::LocalMember;
use api::endpoint::{EncodesAs, PeerEndpoint, PeerResponse};
use bytes::Bytes;
use model::NodeId;
use peer_network::CallError;
use std::time::Duration;

impl LocalMember {
    /// Sends a request to a member. A response that cannot be decoded counts as no response.
    pub async fn call<Caller, Request, Response: PeerResponse>(
        &self,
        to: NodeId,
        endpoint: PeerEndpoint<Caller, Request, Response>,
        request: &impl EncodesAs<Request>,
        timeout: Duration,
    ) -> Result<Response::Decoded, CallError> {
        Ok(Response::from_body(self.post(to, endpoint.path, request.to_body()?, timeout).await?)?)
    }

    /// Sends a request to the leader. Returns `None` if this node is the leader, or if a majority supports none.
    pub async fn call_leader<Caller, Request, Response: PeerResponse>(
        &self,
        endpoint: PeerEndpoint<Caller, Request, Response>,
        request: &impl EncodesAs<Request>,
        timeout: Duration,
    ) -> Option<Result<Response::Decoded, CallError>> {
        let leader = self.quorum().leader.filter(|leader| Some(*leader) != self.id())?;
        Some(self.call(leader, endpoint, request, timeout).await)
    }

    /// Sends the same request to several members concurrently. Returns the results in the order of `to`.
    pub async fn call_all<Caller, Request, Response: PeerResponse>(
        &self,
        to: Vec<NodeId>,
        endpoint: PeerEndpoint<Caller, Request, Response>,
        request: &impl EncodesAs<Request>,
        timeout: Duration,
    ) -> Vec<(NodeId, Result<Response::Decoded, CallError>)> {
        let bodies = match request.to_body() {
            Ok(body) => self.post_all(&to, endpoint.path, body, timeout).await,
            Err(error) => vec![Err(error.into()); to.len()],
        };
        to.into_iter().zip(bodies.into_iter().map(|body| Ok(Response::from_body(body?)?))).collect()
    }

    /// The transport of [`Self::call`], for adapters that cannot be generic. It does not check the types.
    pub async fn post(
        &self,
        to: NodeId,
        path: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let member = self.members.member(to).ok_or(CallError::NoAddress)?;
        self.links.post(&member, &|network| self.is_network_up(to, network), path, body, timeout).await
    }

    async fn post_all(
        &self,
        to: &[NodeId],
        path: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Vec<Result<Bytes, CallError>> {
        futures::future::join_all(to.iter().map(|id| self.post(*id, path, body.clone(), timeout))).await
    }
}
