//! Replication and storage: openraft over one redb file.
//!
//! ```text
//!            propose                         handle (a peer's bytes)
//!               |                               |
//!            Engine ------------------------ openraft ---- network ---> Transport (injected)
//!               |                            /      \
//!      state(), changes()            log (LogStore)  machine store ---> NoticeSink (injected)
//!                                            \      /
//!                                      disk: one queue, one committer, one redb file
//! ```
//!
//! * [`open_file`] verifies a file and returns an [`OpenStore`], or an error that identifies the problem.
//! * [`Engine`] is the handle that the rest of the daemon uses.
//! * All writes pass through one ordered queue. Each batch is one redb transaction and one fsync, and no write is
//!   acknowledged before that fsync returns. After the first failed write, nothing further is acknowledged: the engine
//!   stops and reports the cause. The caller starts a new engine on the same file once the disk has recovered.
//!
//! Handled elsewhere: addresses (openraft identifies a node by number, and the transport resolves it), TLS, timer
//! values (see `membership`), and the choice of voters.

mod acknowledged;
mod busy_grace;
mod campaigns;
mod committer;
mod disk;
mod executor;
mod failure;
mod force;
mod handle;
mod joint_consensus;
mod keepalive;
mod learner_heartbeats;
mod lease_hooks;
mod log;
mod machine_store;
mod message;
mod network;
mod open;
mod passive_voter;
mod place;
mod quorum;
mod raft_status;
mod record;
mod request_handler;
mod rpc;
mod sealing;
mod settings;
mod shared_proposal;
mod shared_ticks;
mod stall;
mod timeouts;
mod two_node;
mod types;
mod verify;
mod witness;

pub use acknowledged::PositionNote;
pub use executor::{DedicatedThread, DiskExecutor};
pub use failure::DiskError;
pub use force::{FetchLogError, LogSummary, WitnessLog, force_quorum};
pub use handle::{Engine, MembershipChangeError, ProposeError, StartError, StateWatcher, TransferError};
pub use keepalive::{KEEPALIVE_LEN_MAX, KeepaliveTick, ReceivedKeepalive};
pub use lease_hooks::{LeadingTerm, LeaseHooks, NoLeases, QuorumWatcher};
pub use machine_store::NoticeSink;
pub use message::{MAX_MESSAGE_BYTES, MAX_PROPOSAL_BYTES, RefusedMessage};
pub use network::{Transport, TransportError};
pub use open::{IfMissing, OpenError, OpenStore, create_backend, open_backend, open_file};
pub use passive_voter::{VotePlaceError, VotePlaces};
pub use place::{RecordHistory, VoteRecordError, first_vote_record, vote_record_name};
pub use raft_status::{EngineStopReason, LostEntries, RaftPeerStatus, RaftStatus, Role};
pub use sealing::{SealingError, WrappingKey, create_envelope, retained_sealing_key};
pub use settings::EngineSettings;
pub use shared_ticks::next_tick;

/// The daemon's implementation of openraft's `AsyncRuntime`.
pub type Tokio = openraft_rt_tokio::TokioRuntime;

/// The boxed future that the injected traits return.
pub type BoxFuture<T> = std::pin::Pin<Box<dyn Future<Output = T> + Send>>;

#[cfg(test)]
mod tests;
