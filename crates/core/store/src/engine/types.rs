//! The types that openraft is instantiated with.

use super::joint_consensus::JointEdit;
use super::shared_proposal::SharedProposal;
use model::NodeId;
use model::stored::Outcome;
use openraft::async_runtime::AsyncRuntime;
use openraft::vote::leader_id_std;
use openraft::{EntryPayload, RaftTypeConfig, impls};
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

/// openraft's type configuration for the runtime `R`. This is a marker type without data.
pub(crate) struct Types<R>(PhantomData<fn() -> R>);

impl<R: AsyncRuntime> RaftTypeConfig for Types<R> {
    type D = SharedProposal;
    type R = Outcome;
    type NodeId = NodeId;
    // A node's addresses can change while its ID stays the same, so they are kept in the replicated state instead.
    type Node = ();
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = JointEdit;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = R;
    type Responder<T>
        = impls::ProgressResponder<Self, T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = impls::BoxedErrorSource;
}

/// The leader ID of standard Raft, which allows at most one leader per term. openraft's default lets a node with a
/// higher ID replace the leader within the same term. A term would then not identify a leader, and neither leases nor
/// log entries could be distinguished by their term.
pub(crate) type LeaderId = leader_id_std::LeaderId<u64, NodeId>;
pub(crate) type CommittedLeaderId = leader_id_std::CommittedLeaderId<u64>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type LogId = openraft::LogId<CommittedLeaderId>;
pub(crate) type Membership = openraft::Membership<NodeId, ()>;
pub(crate) type Payload = EntryPayload<SharedProposal, Membership>;
pub(crate) type Entry = openraft::Entry<CommittedLeaderId, Payload>;
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;
/// A snapshot is the state itself, which is small enough to be stored and sent in one piece.
pub(crate) type SnapshotData = Arc<model::stored::ClusterState>;
pub(crate) type Snapshot = openraft::Snapshot<CommittedLeaderId, Membership, SnapshotData>;

// The following traits are implemented manually, because a derive would require them of `R` as well.
impl<R> fmt::Debug for Types<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Types")
    }
}
impl<R> Clone for Types<R> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<R> Copy for Types<R> {}
impl<R> Default for Types<R> {
    fn default() -> Self {
        Self(PhantomData)
    }
}
impl<R> PartialEq for Types<R> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
impl<R> Eq for Types<R> {}
impl<R> PartialOrd for Types<R> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl<R> Ord for Types<R> {
    fn cmp(&self, _: &Self) -> std::cmp::Ordering {
        std::cmp::Ordering::Equal
    }
}
