//! The instructions of the supervisor to its driver, and the results of its actions.

use crate::context::Upstream;
use crate::query::{Control, Query};
use model::NodeId;
use model::stored::{LogPosition, ReplicaChange, ReplicationReport};
use resource_api::Outcome;
use std::time::Duration;

/// The next thing that a driver must do.
#[derive(Debug, Clone)]
pub enum Instruction {
    Observe(Query),
    Act(Action),
    Finish(Ending),
}

/// The end of a step.
#[derive(Debug, Clone)]
pub enum Ending {
    /// The next step follows after `interval`, or when the view changes.
    Pause {
        report: Option<Box<ReplicationReport>>,
        interval: Duration,
    },
    Promoted,
    /// The promotion has failed, or else the resource.
    Failed(Outcome),
}

/// How a server is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    Orderly,
    /// Its main process has exited, and others may remain.
    Kill,
}

/// The role in which a server is started. It acknowledges no commit in any of them (rule 5).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StartMode {
    /// It follows no primary.
    #[default]
    Standby,
    /// It was the primary until its restart.
    Primary,
    /// It recovers a backup up to its target.
    Restore,
}

/// How a server is started.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StartOptions {
    pub mode: StartMode,
    /// The data has diverged from the latest timeline that it knows of.
    pub stays_on_timeline: bool,
    /// Settings that are raised to the primary's values.
    pub raised_limits: Vec<(&'static str, u64)>,
    /// The server does not read the archive.
    pub bypasses_archive: bool,
}

/// A change of the server, its data or the replica record. Unless stated otherwise, its effect is [`Effect::Done`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    Start(StartOptions),
    /// Makes durable that the data is consistent. Other programs can no longer start a primary.
    MarkReady,
    Stop(Urgency),
    /// Stops a standby, with the effect [`Effect::Measured`].
    MeasureEnd,
    /// Waits for a server that shuts down. It may archive its log, unless it is to be promoted again.
    FinishShutdown {
        is_promoted_again: bool,
    },
    /// Completes the shutdown that another program has begun, until the replicas have the whole log.
    HandOverLog,
    /// Stops a writable server that is not the primary, and marks its timeline unless the record has that.
    StopWritable {
        is_claimed: bool,
    },
    /// Keeps other programs from starting the server.
    PreventStart,
    Follow(Option<Upstream>),
    /// Creates the first database.
    Initialize,
    /// Fills the empty data directory, with the effect [`Effect::Cloned`].
    Clone {
        may_use_backup: bool,
    },
    /// Stops the server, and undoes its log from `fork` to `end`. It may also be postponed or impossible.
    Rewind {
        fork: u64,
        end: LogPosition,
    },
    /// Stops the server, and keeps its data under another name, for this reason.
    SetAside(String),
    /// Proposes a change of the record that the view has, with the effect [`Effect::Requested`].
    Request(ReplicaChange),
    /// Tells a standby on `timeline` to replay its log, and to continue on the timeline `epoch`.
    Promote {
        timeline: u64,
        epoch: u64,
    },
    /// Ends the sessions that may delay a promotion.
    EndConflicts,
    /// Ends a pause of replay that an administrator has requested.
    ResumeReplay,
    /// Repairs the files of the log, as far as that needs no other node.
    RepairLog,
    /// Makes [`crate::Gap::DamagedLog`] durable. The promotion then fails.
    MarkDamagedLog,
    /// Records the role, and then does the same as [`Self::MarkReady`].
    BecomePrimary,
    /// Makes commits wait for these replicas.
    Await(Vec<NodeId>),
    /// Tests that they do, with the effect [`Effect::Confirmed`] if so.
    Confirm,
}

/// The result of an action.
#[derive(Debug, Clone)]
pub enum Effect {
    Done,
    Measured(Control),
    Cloned {
        is_from_backup: bool,
    },
    /// The primary has changed, and the data has not.
    RewindPostponed,
    /// For this reason. The data has not changed.
    RewindImpossible(String),
    /// The token of the request.
    Requested(u64),
    Confirmed,
}
