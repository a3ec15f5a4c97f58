//! The supervision loop of one instance of a replicated database, as a state machine without I/O.
//!
//! A *driver* runs the loop in steps. In each step it asks the [`Supervisor`] for the next [`Instruction`], answers a
//! [`Query`] or performs an [`Action`], and records the result, until the step ends with a report. The drivers are the
//! resource type `postgresql` and the cluster simulation.
//!
//! A step may be cancelled at any point, and a new monitor starts with a new supervisor. Everything that matters for
//! safety is therefore in the replica record, in the data directory or in the server's configuration. The exception is
//! the end of the received log, against which a promotion checks replay: only a running server can report it again.
//!
//! * `supervisor`, `state`: the stages of a step, and the states of the server.
//! * `context`, `query`, `action`: the inputs and the outputs.
//! * `launch`: starts and their retries. `data`: clones, rewinds and replaced data.
//! * `standby`, `recovery`: a replica that accepts connections, and one that does not.
//! * `promotion`, `primary`: a new epoch, and the in-sync set.
//! * `service`: whether clients are served. `upkeep`: the findings that are not urgent, and rolling restarts.
//!
//! `docs/design/replication.md` numbers the rules, and lists the deadline of every state.

mod action;
mod context;
mod data;
mod decision;
mod launch;
mod primary;
mod progress;
mod promotion;
mod query;
mod recovery;
mod service;
mod source;
mod standby;
mod state;
mod supervisor;
#[cfg(test)]
mod tests;
mod upkeep;

pub use action::{Action, Effect, Ending, Instruction, StartMode, StartOptions, Urgency};
pub use context::{Context, OutsideSource, Probe, Serving, Settings, Upstream, Vitals};
pub use progress::Progress;
pub use query::{
    Activity, Contents, Control, Database, Duty, Findings, Gap, Markers, Observation, PendingRestart,
    PrimaryStatus, Process, Query, ReplayBlocker, Restore, ServerState, SourceFacts, StandbyDuty,
    StandbyStatus, Startup, Stream,
};
pub use source::SourceSighting;
pub use supervisor::Supervisor;
