//! The paths of requests between nodes, on the same port as the API. Only members may use them.

/// "May I go on?": [`model::stored::LeaseRequest`], answered with a [`model::stored::LeaseGrant`], or nothing.
pub const LEASE: &str = "/peer/v1/lease";
/// The report of a node to the leader: `execution::Report`, answered with `execution::Sequel`.
pub const REPORT: &str = "/peer/v1/report";
/// A step, to a node: `execution::Order`, answered with the life and the report that tells of it.
pub const ORDER: &str = "/peer/v1/order";
/// Several of them, each with an answer. Since protocol 2.
pub const ORDERS: &str = "/peer/v1/orders";
/// The leader's probe, answered with `execution::leader::reachability::BrokenLinks`. Since protocol 3.
pub const LINKS: &str = "/peer/v1/links";
/// The groups as the asked node knows them, and which of them wait for a person.
pub const GROUPS: &str = "/peer/v1/groups";
/// The leader's probe of a voter: `ProtectionHistory`, answered with `VoterFindings` (`execution::forecast`). Since protocol 3.
pub const FAILOVER_PROBE: &str = "/peer/v1/failover-probe";
/// Something to do with a resource that runs on the asked node.
pub const RESOURCE: &str = "/peer/v1/resource";
/// Something that an agent on the asking node noted: a `resource_api::Note`.
pub const NOTE: &str = "/peer/v1/note";
/// What agents noted about the asking node: `running::notes::OwnNotes`, answered with the same of the asked one. Since
/// protocol 2.
pub const NOTES: &str = "/peer/v1/notes";
/// Something happens to a copy of what has roles: `running::notify::Happens`. Answered when the copies of the asked
/// node know.
pub const NOTIFY: &str = "/peer/v1/notify";
/// The engine's messages.
pub const RAFT: &str = "/peer/v1/raft";
/// A write, to the leader: [`model::stored::Proposal`], answered with [`model::stored::Outcome`].
pub const PROPOSE: &str = "/peer/v1/propose";
/// A daemon that has started: [`model::stored::Hello`], answered with [`model::stored::HelloAnswer`].
pub const HELLO: &str = "/peer/v1/hello";
/// The members as the asked node knows them: a list of [`model::stored::MemberHint`].
pub const MEMBERS: &str = "/peer/v1/members";
/// What a witness may know of the cluster: [`model::stored::WitnessBriefing`]. Since protocol 2.
pub const WITNESS: &str = "/peer/v1/witness";
/// To a witness: its cluster goes on without it. Answered once it has left for good. Since protocol 2.
pub const RETIRE: &str = "/peer/v1/retire";
/// Before a quorum is forced: the numbers of the lost nodes, answered with a `store::engine::LogSummary`. Daemons of
/// protocol 2 do not serve it.
pub const LOG_SUMMARY: &str = "/peer/v1/log-summary";
/// The free space for the asked node's data directory, in bytes; `null` if it is unknown. Daemons of protocol 2 do not
/// serve it.
pub const FREE_SPACE: &str = "/peer/v1/free-space";
/// Whether a place can have the third vote, as seen from the asked node: a [`model::stored::VotePlace`], answered with
/// `third_vote::settings::Tried`. Since protocol 2.
pub const TRY_VOTE_PLACE: &str = "/peer/v1/try-vote-place";
/// The asked node is about to be fenced, and hands over the leadership if it has it. Since protocol 3.
pub const PREPARE_FENCE: &str = "/peer/v1/prepare-fence";
/// The asked node's own events.
pub const EVENTS: &str = "/peer/v1/events";
/// The planner's input as the asked node has it, or had it at a plan of its own: [`api::PlanInputsQuery`], answered with
/// [`api::PlanInputs`].
pub const PLAN_INPUTS: &str = "/peer/v1/plan-inputs";
/// The plans that the asked node made: [`api::PlansQuery`], answered with a list of [`api::PlanMade`].
pub const PLANS: &str = "/peer/v1/plans";
/// The types that the asked node's monitors have: a list of `resource_api::message::TypeStanding`.
pub const TYPES: &str = "/peer/v1/types";
/// The description of one of them: a [`model::TypeName`], answered with a `resource_api::TypeDescription`.
pub const TYPE: &str = "/peer/v1/type";
/// The description of a type in a library: a `LibraryType`, answered the same.
pub const LIBRARY_TYPE: &str = "/peer/v1/library-type";
/// The paths that a witness may ask. It votes, and so it has to be heard there; everything else it neither needs nor may
/// read.
pub const OPEN_TO_WITNESSES: [&str; 3] = [RAFT, HELLO, WITNESS];

/// The one path that a node without a certificate may ask: [`model::stored::JoinRequest`].
pub const JOIN_REQUEST: &str = "/join/v1/request";

/// The header in which a node says which life of it is asking.
pub const INCARNATION: &str = "x-steadfast-incarnation";

/// The program that a node runs, and whether another one is installed.
pub const PROGRAM: &str = "/peer/v1/program";
/// Has a daemon stop in order and start the installed program.
pub const RESTART: &str = "/peer/v1/restart";
/// Has a node deliver a test notification.
pub const TEST_NOTIFICATION: &str = "/peer/v1/test-notification";
