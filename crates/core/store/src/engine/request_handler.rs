//! Handles requests from peers: validates each one, passes it to openraft, and adds lease evidence to the response.

use super::acknowledged::LOST_ENTRIES_REASON;
use super::campaigns::{CAMPAIGN_IN_PROGRESS_REASON, UNREACHABLE_CANDIDATE_REASON};
use super::executor::run_sized;
use super::handle::Engine;
use super::message::{PeerReply, PeerRequest, PeerResponse, RefusedMessage, decode, encode};
use super::quorum::ELECTIONS_DEFERRED_REASON;
use super::raft_status::EngineStopReason;
use super::rpc::{AppendReply, Candidacy};
use super::types::Types;
use futures::future::{Either, select};
use model::NodeId;
use openraft::Instant;
use openraft::alias::InstantOf;
use openraft::async_runtime::AsyncRuntime;
use openraft::entry::RaftEntry;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use std::pin::pin;
use std::time::Duration;

/// The JSON of a configuration is at least this many times as long as its text.
const JSON_PER_TEXT: usize = 4;

impl<R: AsyncRuntime> Engine<R> {
    /// Decodes a request, and verifies that it names `from` as its sender and is internally consistent.
    fn decode_request(from: NodeId, message: &[u8]) -> Result<PeerRequest<R>, RefusedMessage> {
        let request: PeerRequest<R> = decode(message)?;
        let claimed = request.sender();
        if claimed != from {
            return Err(RefusedMessage::SenderMismatch { from, claimed });
        }
        if !request.is_consistent() {
            return Err(RefusedMessage::Inconsistent(from));
        }
        if let PeerRequest::Append { request, .. } = &request {
            // Otherwise openraft's main task would encode the entries for the log, and delay the heartbeats.
            for entry in &request.entries {
                if let openraft::EntryPayload::Normal(proposal) = &entry.payload {
                    proposal.to_json();
                }
            }
        }
        Ok(request)
    }

    /// Handles a message from the peer `from`, which the transport has authenticated, and returns the encoded response.
    ///
    /// # Errors
    /// [`RefusedMessage`] if the message was rejected without being processed.
    pub async fn handle(&self, from: NodeId, message: &[u8]) -> Result<Vec<u8>, RefusedMessage> {
        let request = run_sized(&*self.0.executor, message.len() / JSON_PER_TEXT, || {
            Self::decode_request(from, message)
        })?;
        let request = self.unseal_request(request)?;
        let raft = &self.0.raft;
        let leader_term = request.leader_term();
        if let Some(reason) = self.rejection_reason(&request) {
            let reply = PeerReply::<R>::Stopped(reason);
            return encode(&PeerResponse { reply, evidence_ns: None, accepts_keepalives: false });
        }
        let mut accepts_keepalives = false;
        let reply = match request {
            PeerRequest::Append { quorum_age_ms, session_key, request } => {
                let vote = request.vote;
                let reply = self.handle_append(request, quorum_age_ms.map(Duration::from_millis)).await;
                accepts_keepalives = matches!(reply, Ok(AppendReply::Success))
                    && session_key.is_some_and(|key| self.accept_session_key(vote, key));
                reply.map(PeerReply::Append)
            }
            PeerRequest::Vote(request) => self.handle_vote(request).await,
            PeerRequest::PreVote(request) => self.handle_pre_vote(from, request).await,
            PeerRequest::Transfer(request) => {
                self.end_quiescence();
                raft.handle_transfer_leader(request).await.map(PeerReply::Transfer).map_err(RaftError::Fatal)
            }
            PeerRequest::Snapshot { vote, meta, state } => {
                let snapshot = super::types::Snapshot { meta, snapshot: state };
                let installed = raft.install_full_snapshot(vote, snapshot).await;
                installed.map(PeerReply::Snapshot).map_err(RaftError::Fatal)
            }
            PeerRequest::State { from } => Ok(self.handle_snapshot_request(from).await),
            PeerRequest::Log { after, .. } => Ok(self.handle_log_request(after)),
        };
        let reply = reply.unwrap_or_else(|error| PeerReply::<R>::Stopped(error.to_string()));
        // openraft executes commands in order, and a response waits for any earlier vote write, so an accepting
        // response implies that the term is durable here. (The heartbeat fast path checks the durable vote itself.)
        // The evidence is read last, because its age must refer to the time at which the response is sent.
        let accepted = leader_term.filter(|term| reply.accepts_leader(*term));
        let evidence = accepted.and_then(|term| self.0.peers.hooks.older_leader_response_age(term));
        let evidence_ns = evidence.and_then(|age| u64::try_from(age.as_nanos()).ok());
        encode(&PeerResponse { reply, evidence_ns, accepts_keepalives })
    }

    async fn handle_append(
        &self,
        request: AppendEntriesRequest<Types<R>>,
        quorum_age: Option<Duration>,
    ) -> Result<AppendReply, RaftError<Types<R>>> {
        let (leader, now) = (request.vote.leader_id.voted_for, <InstantOf<Types<R>> as Instant>::now());
        let last = request.last_log_id();
        let result = match request.entries.is_empty() {
            true => self.handle_heartbeat(request).await?,
            false => self.0.raft.append_entries(request).await?,
        };
        let reply = AppendReply::from_result(&result, last);
        if !matches!(reply, AppendReply::HigherVote(_)) {
            self.0.peers.quorum.record_leader_contact(leader, now, quorum_age);
        }
        Ok(reply)
    }

    /// Returns the reason why `request` must not be passed to openraft, if there is one.
    fn rejection_reason(&self, request: &PeerRequest<R>) -> Option<String> {
        if let Some(term) =
            request.leader_term().filter(|term| !self.0.peers.hooks.admit_leader_message(*term))
        {
            return Some(format!("the leader of term {term} has been replaced"));
        }
        match request {
            PeerRequest::Append { request, .. } => {
                self.detect_divergence(request).then(|| EngineStopReason::Diverged.to_string())
            }
            PeerRequest::Vote(request) | PeerRequest::PreVote(request) => self
                .0
                .peers
                .logs
                .candidate_lacks_lost_entries(request.last_log_id)
                .then(|| LOST_ENTRIES_REASON.to_owned()),
            PeerRequest::Transfer(_)
            | PeerRequest::Snapshot { .. }
            | PeerRequest::State { .. }
            | PeerRequest::Log { .. } => None,
        }
    }

    async fn handle_vote(&self, request: Candidacy) -> Result<PeerReply<R>, RaftError<Types<R>>> {
        let campaigns = &self.0.peers.quorum.campaigns;
        let began = campaigns.now();
        let response = self.0.raft.vote(request.to_request(self.0.peers.logs.vote())).await?;
        if response.vote_granted {
            campaigns.record_granted_vote(began);
        }
        Ok(PeerReply::Vote(response))
    }

    async fn handle_pre_vote(
        &self,
        from: NodeId,
        request: Candidacy,
    ) -> Result<PeerReply<R>, RaftError<Types<R>>> {
        let (quorum, last_entry) = (&self.0.peers.quorum, request.last_log_id);
        // A witness campaigns too late to be a better candidate.
        let is_witness = self.0.fetched.is_some();
        let is_deferred = !is_witness && quorum.campaigns.defers_candidate(from, quorum.leader_quorum_age());
        if self.has_keepalive_lease() {
            return Ok(PeerReply::Stopped("the current leader is alive".to_owned()));
        }
        if quorum.defers_elections() {
            return Ok(PeerReply::Stopped(ELECTIONS_DEFERRED_REASON.to_owned()));
        }
        // A pre-vote changes no state, so a granted one can still be refused here.
        let mut response = self.0.raft.pre_vote(request.to_request(None)).await?;
        // openraft applies the leader lease even to the pre-vote of that leader, and renews it when the engine starts.
        // The election after a change of profile, which restarts all engines, could then outlast the nodes' leases.
        response.vote_granted |= request.succeeds_itself(&response.vote, response.last_log_id);
        if response.vote_granted && is_deferred {
            return Ok(PeerReply::Stopped(UNREACHABLE_CANDIDATE_REASON.to_owned()));
        }
        if response.vote_granted && !quorum.campaigns.admit_peer_pre_vote(last_entry, from < self.0.node) {
            return Ok(PeerReply::Stopped(CAMPAIGN_IN_PROGRESS_REASON.to_owned()));
        }
        Ok(PeerReply::Vote(response))
    }

    fn detect_divergence(&self, request: &AppendEntriesRequest<Types<R>>) -> bool {
        let sent = request.entries.iter().map(RaftEntry::log_id);
        self.0.peers.logs.detect_divergence(&request.vote, request.prev_log_id.into_iter().chain(sent))
    }

    /// Responds to a heartbeat without waiting for pending log writes.
    ///
    /// openraft responds to a heartbeat only after everything that it accepted earlier is durable, so a stalled disk
    /// would cost the leader its quorum. A heartbeat only has to confirm that this node still follows the leader. That
    /// is known as soon as openraft has processed the heartbeat, provided that the leader's vote is durable here.
    async fn handle_heartbeat(
        &self,
        request: AppendEntriesRequest<Types<R>>,
    ) -> Result<AppendResult<Types<R>>, RaftError<Types<R>>> {
        let (vote, last) = (request.vote, request.last_log_id());
        let response = pin!(self.0.raft.append_entries(request));
        // Submitted second, so it completes after openraft has processed the heartbeat. Polled second, so a rejection
        // of the heartbeat takes precedence.
        let follows_leader = pin!(self.0.raft.with_raft_state(move |state| *state.vote_ref() == vote));
        match select(response, follows_leader).await {
            Either::Left((response, _)) => response,
            Either::Right((Ok(true), _)) if self.0.peers.logs.vote() == Some(vote) => Ok(Ok(last)),
            Either::Right((_, response)) => response.await,
        }
    }
}
