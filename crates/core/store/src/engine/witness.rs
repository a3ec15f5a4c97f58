//! Witnesses: voters that store an encrypted log.
//!
//! A witness votes and stores the log like any other voter, but its entries are sealed (`sealing.rs`). It applies no
//! commands and so cannot build a snapshot; it fetches one from a data node when its log has grown long. It campaigns
//! only as a last resort, and only to transfer leadership, because it may be the only voter
//! with an acknowledged change.

use super::handle::Engine;
use super::message::{PeerReply, PeerRequest, PeerResponse, RefusedMessage, decode, encode};
use super::raft_status::Role;
use super::sealing::{WrappingKey, seal_state};
use super::types::Snapshot;
use super::verify::StoredSnapshot;
use model::NodeId;
use model::stored::ClusterState;
use openraft::Instant as _;
use openraft::async_runtime::AsyncRuntime;
use std::sync::Arc;
use std::time::Duration;

/// The time that a data node has to send a snapshot.
const SNAPSHOT_FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// A witness campaigns after this multiple of the maximum election timeout without a leader. By then a data node has
/// been elected, unless only the witness has the latest entries.
const WITNESS_ELECTION_TIMEOUT_FACTOR: u32 = 4;

impl<R: AsyncRuntime> Engine<R> {
    /// Runs a witness's election logic; call it periodically. The witness campaigns if it has had no leader for a long
    /// time. Once elected, it transfers leadership to the first data node that has caught up.
    pub async fn run_witness_election(&self) {
        let status = self.raft_status();
        // If no leader has been heard from yet, measure from the start of the engine.
        let silence = status.leader_age.unwrap_or_else(|| self.0.base.elapsed());
        self.allow_elections(silence > self.0.settings.election_max * WITNESS_ELECTION_TIMEOUT_FACTOR);
        if status.role != Role::Leader {
            return;
        }
        if status.changing {
            // Leadership cannot be transferred during joint consensus, which only a leader can end. All voters stay, and
            // the next leader chooses again. A failure is retried by the next call.
            let _ = self.change_voters(status.voters.clone(), self.0.settings.election_max).await;
        }
        for node in status.voters.iter().filter(|node| **node != status.node) {
            if self.transfer_leadership(*node).await.is_ok() {
                return;
            }
        }
    }

    /// Compacts the log of a witness, if it has grown long, by fetching a snapshot from one of `nodes`. Returns whether
    /// a usable snapshot was found; otherwise the log is unchanged.
    pub async fn compact_witness_log(&self, nodes: &[NodeId]) -> bool {
        let Some(fetched) = &self.0.fetched else { return false };
        let index = |id: Option<super::types::LogId>| id.map_or(0, |id| id.index);
        let (applied, covered) =
            self.with_metrics(|metrics| (index(metrics.last_applied), index(metrics.snapshot)));
        if applied.saturating_sub(covered) < self.0.settings.snapshot_every {
            return false;
        }
        for node in nodes.iter().filter(|node| **node != self.0.node) {
            let Some(snapshot) = self.fetch_snapshot(*node).await else { continue };
            let last = index(snapshot.meta.last_log_id);
            if last > covered && last <= applied {
                let state = Arc::new(snapshot.state);
                *fetched.lock() = Some((snapshot.meta, state));
                return self.0.raft.trigger().snapshot().await.is_ok();
            }
        }
        false
    }

    pub(super) async fn fetch_snapshot(&self, from: NodeId) -> Option<StoredSnapshot<ClusterState>> {
        let request = encode(&PeerRequest::<R>::State { from: self.0.node }).ok()?;
        let response = self.0.peers.transport.send(from, request, SNAPSHOT_FETCH_TIMEOUT).await.ok()?;
        let PeerResponse { reply: PeerReply::<R>::State(text), .. } = decode(&response).ok()? else {
            return None;
        };
        // A plaintext snapshot would be a bug in the data node, and must not be stored on a witness.
        serde_json::from_str(&text)
            .ok()
            .filter(|snapshot: &StoredSnapshot<ClusterState>| snapshot.state.sealed.is_some())
    }

    /// Returns the response to a snapshot request: the latest snapshot, sealed unless `from` is a data node.
    pub(super) async fn handle_snapshot_request(&self, from: NodeId) -> PeerReply<R> {
        let refuse = |reason: &str| PeerReply::Stopped(reason.to_owned());
        let Ok(Some(Snapshot { meta, snapshot: mut state })) = self.0.raft.get_snapshot().await else {
            return refuse("no snapshot exists yet");
        };
        let audience = &self.0.peers.audience;
        if audience.must_seal_for(from) {
            match seal_state(meta.last_log_id, &state) {
                Ok(sealed) => state = sealed,
                Err(error) => return refuse(&error.to_string()),
            }
        }
        let stored = StoredSnapshot { meta, state: state.as_ref() };
        serde_json::to_string(&stored).map_or_else(|error| refuse(&error.to_string()), PeerReply::State)
    }

    /// Lets this data node open the envelopes that a rotation of the keys has addressed to `key`.
    pub fn add_wrapping_key(&self, key: WrappingKey) {
        self.0.peers.audience.sealing.add_wrapping_key(key);
    }

    /// Converts a request to the form that this node stores: unsealed on a data node, and unchanged on a witness.
    pub(super) fn unseal_request(
        &self,
        mut request: PeerRequest<R>,
    ) -> Result<PeerRequest<R>, RefusedMessage> {
        let audience = &self.0.peers.audience;
        if audience.is_witness {
            return Ok(request);
        }
        let sender = audience.kind_of(request.sender());
        match &mut request {
            PeerRequest::Append { request, .. } => {
                audience.sealing.unseal_entries(&mut request.entries, sender)?;
            }
            PeerRequest::Snapshot { meta, state, .. } => {
                *state = audience.sealing.unseal_state(meta.last_log_id, Arc::clone(state), sender)?;
            }
            _ => {}
        }
        Ok(request)
    }
}
