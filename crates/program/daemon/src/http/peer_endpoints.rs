//! The peer endpoints that the API's handlers call, and those of the other crates.

use super::routes::apply::addresses::AddressUses;
use super::routes::apply::validation::{Validation, ValidationRequest};
use super::routes::report::node_report::NodeReport;
use super::routes::resources::ResourceRequest;
use crate::logs::{LogRequest, NodeLogs};
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::{AnyIncarnation, Peer};
use api::{EventQuery, NodeProgram, PlanInputs, PlanInputsQuery, PlanSummary, PlansQuery, ReportQuery};
use execution::config_change::{Progress, ProgressQuery};
use model::Revision;
use model::stored::{Actor, EventRecord};
use node_runtime::drills::changes::{EditVerdict, EditedGroup};
use node_runtime::drills::examination::{Examination, ExaminationRequest};
use resource_api::message::TypeAvailability;

pub(super) use component_manager::peer_endpoints::*;
pub(super) use node_runtime::drills::controls::DRILL_CONTROL;
pub(super) use node_runtime::drills::probes::PROBES;
pub(super) use node_runtime::files::ARCHIVE_CHUNK;
pub(super) use node_runtime::files::requests::FILE_STEP;
pub(super) use node_runtime::force::diverged::HAS_DIVERGED;
pub(super) use node_runtime::hooks::incidents::DELIVER_NOTIFICATION;
pub(super) use node_runtime::hooks::incidents::INCIDENTS;
pub(super) use node_runtime::liveness::HEARTBEAT_AGES;
pub(super) use node_runtime::peer_endpoints::*;
pub(super) use node_runtime::running::footprints::FOOTPRINTS;
pub(super) use node_runtime::running::notes::NOTES;
pub(super) use node_runtime::running::notify::NOTIFY;
pub(super) use node_runtime::running::orders::ORDERS;
pub(super) use node_runtime::status::groups::GROUPS;
pub(super) use node_runtime::tiebreaker::candidate::{RACE_AT_VOTE_PLACE, TRY_VOTE_PLACE};
pub(super) use node_runtime::tiebreaker::comparison::RAISE_VOTE_NUMBER;
pub(super) use node_runtime::types::LIBRARY_TYPE;

/// Inspects the peer for this replica of a volume. Since protocol 5.
pub(super) const INSPECT_VOLUME: PeerEndpoint<
    Peer,
    model::desired::ResourceSpec,
    resource_api::volume::VolumeInspection,
> = PeerEndpoint::new("/peer/v1/inspect-volume");

/// Validates new parameters of resources that run on the peer. Since protocol 3.
pub(super) const VALIDATE_CHANGE: PeerEndpoint<Peer, ValidationRequest, Vec<Validation>> =
    PeerEndpoint::new("/peer/v1/validate-change");

/// Returns how the peer uses each of its IP addresses. Since protocol 4.
pub(super) const ADDRESS_USES: PeerEndpoint<Peer, (), AddressUses> =
    PeerEndpoint::new("/peer/v1/address-uses");

/// Queries the leader for the progress of a configuration change. Since protocol 3.
pub(super) const CHANGE_PROGRESS: PeerEndpoint<Peer, ProgressQuery, Vec<Progress>> =
    PeerEndpoint::new("/peer/v1/change-progress");

/// Drills a group on the peer. Since protocol 4.
pub(super) const DRILL: PeerEndpoint<Peer, ExaminationRequest, Option<Examination>> =
    PeerEndpoint::new("/peer/v1/drill");

/// Drills new definitions on the peer. Since protocol 4.
pub(super) const DRILL_EDITS: PeerEndpoint<Peer, Vec<EditedGroup>, Vec<EditVerdict>> =
    PeerEndpoint::new("/peer/v1/drill-edits");

/// Forwards an operation on a resource that runs on the peer.
pub(super) const RESOURCE: PeerEndpoint<Peer, ResourceRequest, ()> = PeerEndpoint::new("/peer/v1/resource");

/// Queries the peer's event log.
pub(super) const EVENTS: PeerEndpoint<AnyIncarnation, EventQuery, Vec<EventRecord>> =
    PeerEndpoint::new("/peer/v1/events");

/// Returns the output of resources on the peer. Daemons of protocol 2 do not serve it.
pub(super) const LOGS: PeerEndpoint<AnyIncarnation, LogRequest, NodeLogs> =
    PeerEndpoint::new("/peer/v1/logs");

/// Returns the peer's part of a support report. Daemons of protocol 2 do not serve it.
pub(super) const SUPPORT_REPORT: PeerEndpoint<AnyIncarnation, ReportQuery, NodeReport> =
    PeerEndpoint::new("/peer/v1/support-report");

/// Returns the peer's current planner input, or that of a recorded plan.
pub(super) const PLAN_INPUTS: PeerEndpoint<AnyIncarnation, PlanInputsQuery, PlanInputs> =
    PeerEndpoint::new("/peer/v1/plan-inputs");

/// Lists the peer's recorded plans.
pub(super) const PLANS: PeerEndpoint<AnyIncarnation, PlansQuery, Vec<PlanSummary>> =
    PeerEndpoint::new("/peer/v1/plans");

/// Lists the resource types that the peer's resource monitors provide, with the status of each.
pub(super) const TYPES: PeerEndpoint<Peer, (), Vec<TypeAvailability>> = PeerEndpoint::new("/peer/v1/types");

/// Returns the status of the peer's running program, including whether a different one is installed.
pub(super) const PROGRAM: PeerEndpoint<Peer, (), NodeProgram> = PeerEndpoint::new("/peer/v1/program");

/// Makes the peer's daemon shut down gracefully and start the installed program.
pub(super) const RESTART: PeerEndpoint<Peer, (), ()> = PeerEndpoint::new("/peer/v1/restart");

/// Makes the peer deliver a test notification to the named recipient, once it has applied the revision.
pub(super) const TEST_NOTIFICATION: PeerEndpoint<Peer, (String, Actor, Revision), ()> =
    PeerEndpoint::new("/peer/v1/test-notification");
