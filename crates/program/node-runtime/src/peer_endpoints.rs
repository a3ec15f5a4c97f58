//! The peer endpoints that the runtime calls. Their handlers are in the crate `daemon`.

use crate::drills::controls::ControlRequest;
use crate::hooks::incidents::{ExchangeRequest, ExchangeResponse, Message};
use crate::liveness::HeartbeatReport;
use crate::running::notes::OwnNotes;
use crate::running::notify::CloneNotification;
use crate::running::orders::OrderResult;
use crate::status::groups::ClusterGroups;
use crate::tiebreaker::settings::MeasuredLatency;
use crate::types::LibraryType;
use api::endpoint::caller::{AnyIncarnation, Peer};
use api::endpoint::{PeerEndpoint, RawBody};
use execution::drill::verdict::Control;
use execution::forecast::VoterFindings;
use execution::forecast::alarms::ProtectionHistory;
use execution::leader::reachability::BrokenLinks;
use execution::shutdown::ShutdownStatus;
use execution::{Order, Report, ReportAck};
use history::BatchAck;
use model::stored::{LeaseGrant, LeaseRequest, Outcome, Proposal, VotePlace};
use model::{Incarnation, NodeId, TypeName};
use resource_api::{Note, TypeDescription};
use store::engine::LogSummary;

pub use peer_network::peer_endpoints::*;

/// Forwards a write to the leader.
pub const PROPOSE: PeerEndpoint<Peer, Proposal, Outcome> = PeerEndpoint::new("/peer/v1/propose");

/// Requests a lease.
pub const LEASE: PeerEndpoint<Peer, LeaseRequest, Option<LeaseGrant>> = PeerEndpoint::new("/peer/v1/lease");

/// Sends a node's report to the leader.
pub const REPORT: PeerEndpoint<Peer, Report, ReportAck> = PeerEndpoint::new("/peer/v1/report");

/// Sends a plan step to a node. Returns the node's incarnation and the number of the report that will reflect the step.
pub const ORDER: PeerEndpoint<Peer, Order, (Incarnation, u64)> = PeerEndpoint::new("/peer/v1/order");

/// Sends a batch of orders, with one result for each. Since protocol 2.
pub const ORDERS: PeerEndpoint<Peer, Vec<Order>, Vec<OrderResult>> = PeerEndpoint::new("/peer/v1/orders");

/// The leader's link probe. Since protocol 3.
pub const LINKS: PeerEndpoint<Peer, (), BrokenLinks> = PeerEndpoint::new("/peer/v1/links");

/// Returns the peer's view of the groups, including which of them require an administrator's action.
pub const GROUPS: PeerEndpoint<Peer, (), ClusterGroups> = PeerEndpoint::new("/peer/v1/groups");

/// The leader's probe of a voter. Since protocol 3.
pub const FAILOVER_PROBE: PeerEndpoint<Peer, ProtectionHistory, VoterFindings> =
    PeerEndpoint::new("/peer/v1/failover-probe");

/// Repeats a failed drill on the peer. Since protocol 4.
pub const DRILL_CONTROL: PeerEndpoint<Peer, ControlRequest, Option<Control>> =
    PeerEndpoint::new("/peer/v1/drill-control");

/// Returns the numeric ID of the named user. Since protocol 4.
pub const USER_ID: PeerEndpoint<Peer, String, Option<u32>> = PeerEndpoint::new("/peer/v1/user-id");

/// Sends a note from an agent on the calling node.
pub const NOTE: PeerEndpoint<Peer, Note, ()> = PeerEndpoint::new("/peer/v1/note");

/// Exchanges the agent notes about the two nodes. Since protocol 2.
pub const NOTES: PeerEndpoint<Peer, OwnNotes, OwnNotes> = PeerEndpoint::new("/peer/v1/notes");

/// Announces a change to an instance of a promotable clone. The peer responds after its own instance has been notified,
/// with whether that instance is running. Versions up to 0.2.0 respond with `null`.
pub const NOTIFY: PeerEndpoint<Peer, CloneNotification, Option<bool>> = PeerEndpoint::new("/peer/v1/notify");

/// Shares the TCP connections of virtual IPs. The request is a `running::tickle::message::Message`, which is encoded
/// and decoded at normal priority. The peer responds before it has processed the request. Since protocol 3.
pub const CONNECTIONS: PeerEndpoint<Peer, RawBody, ()> = PeerEndpoint::new("/peer/v1/connections");

/// Summarizes the end of the peer's Raft log before a quorum is forced. The request lists the lost nodes. Daemons of
/// protocol 2 do not serve it.
pub const LOG_SUMMARY: PeerEndpoint<Peer, Vec<NodeId>, LogSummary> =
    PeerEndpoint::new("/peer/v1/log-summary");

/// Returns how long ago a node or a witness last heard from each node. Since protocol 4.
pub const HEARTBEAT_AGES: PeerEndpoint<AnyIncarnation, (), HeartbeatReport> =
    PeerEndpoint::new("/peer/v1/heartbeat-ages");

/// Returns the free space for the peer's data directory in bytes, or `null` if it is unknown. Daemons of protocol 2 do
/// not serve it.
pub const FREE_SPACE: PeerEndpoint<Peer, (), Option<u64>> = PeerEndpoint::new("/peer/v1/free-space");

/// Tests a tiebreaker location from the peer. Since protocol 2.
pub const TRY_VOTE_PLACE: PeerEndpoint<Peer, VotePlace, MeasuredLatency> =
    PeerEndpoint::new("/peer/v1/try-vote-place");

/// Tells the peer that it is about to be fenced, so that it transfers leadership if it is the leader. Since protocol 3.
pub const PREPARE_FENCE: PeerEndpoint<Peer, (), ()> = PeerEndpoint::new("/peer/v1/prepare-fence");

/// Returns the progress of the peer's graceful shutdown. Since protocol 3.
pub const SHUTDOWN: PeerEndpoint<Peer, (), ShutdownStatus> = PeerEndpoint::new("/peer/v1/shutdown");

/// Copies the outage history. The request is a [`history::Batch`], which is encoded and decoded at normal priority.
/// Since protocol 3.
pub const HISTORY: PeerEndpoint<Peer, RawBody, BatchAck> = PeerEndpoint::new("/peer/v1/history");

/// Describes a resource type.
pub const TYPE: PeerEndpoint<Peer, TypeName, TypeDescription> = PeerEndpoint::new("/peer/v1/type");

/// Describes a resource type in a plug-in library.
pub const LIBRARY_TYPE: PeerEndpoint<Peer, LibraryType, TypeDescription> =
    PeerEndpoint::new("/peer/v1/library-type");

/// Passes events to the node that sends notifications. Since protocol 3.
pub const INCIDENTS: PeerEndpoint<Peer, ExchangeRequest, ExchangeResponse> =
    PeerEndpoint::new("/peer/v1/incidents");

/// Makes the peer deliver a message to the named recipient. Since protocol 3.
pub const DELIVER_NOTIFICATION: PeerEndpoint<Peer, (String, Message), ()> =
    PeerEndpoint::new("/peer/v1/deliver-notification");
