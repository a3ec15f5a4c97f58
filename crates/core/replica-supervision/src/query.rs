//! The questions of the supervisor, and the answers of its driver. An answer is valid for one step.

use crate::context::Upstream;
use crate::source::SourceSighting;
use model::NodeId;
use model::stored::{DataIdentity, Lineage, LogPosition};
use resource_api::Outcome;
use std::collections::{BTreeMap, BTreeSet};

/// A question. Its answer is the [`Observation`] of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Query {
    /// A shutdown matters only if the server has accepted a connection.
    Process {
        is_ready: bool,
    },
    StartError,
    LowLimits,
    /// Chooses the settings for the start that follows one with this error.
    OtherSettings {
        error: String,
        may_retry: bool,
    },
    Contents,
    /// Before a retry, an administrator may have changed the installation.
    Database {
        is_retry: bool,
    },
    Control,
    Markers,
    Server,
    Startup,
    Timeline,
    Upstream,
    Standby,
    /// `known` is the position that was last streamed.
    Position {
        known: Option<LogPosition>,
    },
    /// Asks the primary whether it has the log from this offset.
    Source {
        offset: u64,
    },
    CloneSource,
    ReplayBlocker,
    Primary,
    /// Maintains the objects and the settings of the server.
    Upkeep(Duty),
}

/// Declares each kind of answer, and the field that keeps it during a step.
macro_rules! observations {
    ($($(#[$doc:meta])* $variant:ident($type:ty) in $field:ident,)+) => {
        /// The answer to the [`Query`] of the same name.
        #[derive(Debug, Clone)]
        pub enum Observation { $($(#[$doc])* $variant($type),)+ }

        /// The answers of one step.
        #[derive(Debug, Default)]
        pub(crate) struct Facts { $(pub(crate) $field: Option<$type>,)+ }

        impl Facts {
            pub(crate) fn insert_answer(&mut self, observation: Observation) {
                match observation { $(Observation::$variant(fact) => self.$field = Some(fact),)+ }
            }
        }
    };
}

observations! {
    Process(Process) in process,
    /// The cause in the log of a server that has exited.
    StartError(String) in start_error,
    /// The limits that are configured lower than the primary had them, with its values.
    LowLimits(Vec<(&'static str, u64)>) in low_limits,
    /// Whether there are settings that have not been tried.
    OtherSettings(bool) in has_other_settings,
    Contents(Contents) in contents,
    Database(Database) in database,
    Control(Control) in control,
    Markers(Markers) in markers,
    Server(ServerState) in server,
    Startup(Startup) in startup,
    /// The timeline on which the server writes, if it tells.
    Timeline(Option<u64>) in timeline,
    /// The primary that the server is configured to follow.
    Upstream(Option<Upstream>) in upstream,
    Standby(StandbyStatus) in standby,
    /// The end of a standby's log.
    Position(LogPosition) in position,
    /// Fails unless the primary of the group's database answers.
    Source(Result<SourceFacts, Outcome>) in source,
    /// Fails unless the primary that a new clone would copy answers, inside or outside the cluster.
    CloneSource(Result<(), Outcome>) in clone_source,
    ReplayBlocker(Option<ReplayBlocker>) in replay_blocker,
    Primary(PrimaryStatus) in primary,
    Upkeep(Findings) in upkeep,
}

/// The main process of the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Process {
    Running,
    /// Another program has told it to shut down.
    ShuttingDown,
    Exited(Outcome),
}

/// The contents of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contents {
    /// The directory is empty or missing.
    Empty,
    Database,
    /// A rewind was interrupted, so the data is inconsistent.
    HalfRewound,
    /// Files that are not a database.
    Other,
}

/// The facts about data that can be read without a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Control {
    pub identity: DataIdentity,
    /// The data contains changes up to at least this position.
    pub reached: LogPosition,
    /// The data is a base backup that is not consistent yet.
    pub is_backup: bool,
    /// A standby has shut down cleanly.
    pub is_standby_shut_down: bool,
}

/// A database whose server is stopped.
#[derive(Debug, Clone)]
pub struct Database {
    pub control: Control,
    pub restore: Option<Restore>,
    /// The [`crate::Supervisor::received_end`] that was saved with the data, unless a server has started since.
    pub received_end: Option<u64>,
    /// The reason why it cannot become the group's first database yet.
    pub adoption_obstacle: Option<Outcome>,
}

/// The recovery that the files of a restored backup request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restore {
    /// Up to the end of the archive.
    Complete,
    ToTarget,
}

/// The durable marks in a data directory.
#[derive(Debug, Clone, Copy, Default)]
pub struct Markers {
    /// It was rewound, and has not been consistent since.
    pub is_rewound: bool,
    /// It was promoted outside the cluster.
    pub has_unclaimed_timeline: bool,
    pub gap: Option<Gap>,
    /// The recovery of a backup is still running.
    pub is_recovering_backup: bool,
}

/// The reason why data may lack acknowledged writes, whatever the record says. Only an administrator promotes such data,
/// and it is replaced if another node becomes the primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gap {
    /// It was recovered from a backup.
    RestoredBackup,
    /// Its server could not replay all of the log that it had received.
    DamagedLog,
}

impl Gap {
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::RestoredBackup => {
                "a restored backup has been recovered, and can be inspected with psql before its promotion"
            }
            Self::DamagedLog => {
                "the replica cannot replay all WAL that it has received, so it may lack acknowledged commits; start \
                 another node that has them"
            }
        }
    }
}

/// The response of a running server to the loop's session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerState {
    Standby,
    Writable,
    /// It starts, stops or recovers from a crash. `work` is as in [`Startup`].
    Refusing {
        error: String,
        work: Option<u64>,
    },
    Unresponsive,
    /// It does not admit the cluster's role, or is overloaded.
    Inaccessible(Outcome),
    /// It fails every new connection.
    Broken(Outcome),
}

/// The activity of the process that replays the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Activity {
    #[default]
    Working,
    Sleeping,
    /// It waits for the archive, which may deliver more of the log.
    Restoring,
    /// It waits for the archive, which has repeatedly had nothing more.
    Retrying,
}

/// The process that replays the log, as it can be observed without a connection.
#[derive(Debug, Clone, Copy)]
pub struct Startup {
    pub activity: Activity,
    /// A counter of its work; `None` if that cannot be measured.
    pub work: Option<u64>,
    /// The server is connected to a primary, or is connecting.
    pub has_receiver: bool,
}

/// A standby that accepts connections.
#[derive(Debug, Clone, Copy)]
pub struct StandbyStatus {
    pub replayed: u64,
    pub received: u64,
    /// Whether a record is known to end at `received`. Replay cannot reach an offset within a record.
    pub is_record_complete: bool,
    pub stream: Option<Stream>,
    pub activity: Activity,
    /// It has found nothing more to replay, and has no connection that could deliver more.
    pub is_drained: bool,
}

/// The connection through which a standby receives the log.
#[derive(Debug, Clone, Copy)]
pub struct Stream {
    pub timeline: Option<u64>,
    /// The end of the primary's log.
    pub primary_end: Option<u64>,
}

/// The state of the primary, as it reports it to a replica.
#[derive(Debug, Clone, Copy)]
pub struct SourceFacts {
    /// It has made a checkpoint on its timeline, which a rewind needs.
    pub has_checkpoint: bool,
    /// It still has the log from the offset that was asked about.
    pub has_log: bool,
}

/// The reason why a standby does not replay the log that it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplayBlocker {
    /// The primary has raised a limit. Only a restart ends that pause.
    Limits,
    Paused,
    Query,
}

/// The server of a primary.
#[derive(Debug, Clone, Default)]
pub struct PrimaryStatus {
    pub lineage: Lineage,
    pub flushed: u64,
    /// A recent offset at which a record ends. It may not be flushed yet.
    pub record_end: Option<u64>,
    /// The replicas that commits are configured to wait for, in order; `None` while all commits are blocked.
    pub awaited: Option<Vec<NodeId>>,
    /// That list was written for another epoch, or for other parameters.
    pub is_outdated: bool,
    /// The flushed offset of each streaming replica.
    pub replicas: BTreeMap<NodeId, u64>,
    /// Since the previous status, commits may have been acknowledged without the replicas.
    pub was_overridden: bool,
    /// A move must wait, now or if it began.
    pub delays_move: bool,
}

/// The role for which the server is maintained.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Duty {
    /// All members have flushed the log up to `durable_offset`.
    Primary {
        durable_offset: Option<u64>,
    },
    Standby(StandbyDuty),
}

/// The state of a standby that is maintained.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StandbyDuty {
    pub upstream: Option<Upstream>,
    pub is_streaming: bool,
    /// It has caught up with a primary since its start.
    pub is_verified: bool,
    pub replayed: Option<u64>,
}

/// The results of an upkeep. Texts are clauses.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    /// The disk is too full for a promotion.
    pub lack_of_space: Option<String>,
    /// The first part of the upkeep that has failed.
    pub problem: Option<String>,
    /// A problem that does no harm before a failover or a rejoin.
    pub risk: Option<String>,
    /// A standby would not admit the same clients as its primary.
    pub has_other_access_rules: bool,
    /// A standby runs with higher limits than its primary needs by now.
    pub has_needless_limits: bool,
    /// The state of the outside servers, if the standby does not stream from one.
    pub source: Option<SourceSighting>,
    pub logical_slots: Vec<String>,
    pub restart: Option<PendingRestart>,
}

/// A restart that all instances need.
#[derive(Debug, Clone)]
pub struct PendingRestart {
    /// A noun phrase.
    pub subject: String,
    /// The peers that need it no longer, and could take over.
    pub finished: BTreeSet<NodeId>,
}
