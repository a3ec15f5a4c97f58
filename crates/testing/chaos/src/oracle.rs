//! The oracles: pure functions and state machines that decide from observations whether a guarantee was violated.
//!
//! Times are durations since the start of the run.

pub(crate) mod alarms;
pub(crate) mod forecast;
pub(crate) mod history;
pub(crate) mod interruption;
pub(crate) mod owners;
pub(crate) mod primaries;
pub(crate) mod recovery;
pub(crate) mod slots;
pub(crate) mod without_quorum;
pub(crate) mod writes;

/// A violated guarantee, with the evidence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Violation {
    #[error("two owners: {0}")]
    TwoOwners(String),
    #[error("lost acknowledged write: {0}")]
    LostWrite(String),
    #[error("damaged file system: {0}")]
    DamagedFileSystem(String),
    #[error("wrong forecast: {0}")]
    WrongForecast(String),
    #[error("missing alarm: {0}")]
    MissingAlarm(String),
    #[error("hidden outage: {0}")]
    HiddenOutage(String),
    #[error("needless interruption: {0}")]
    NeedlessInterruption(String),
    #[error("forbidden login: {0}")]
    ForbiddenLogin(String),
    #[error("wrong reaction: {0}")]
    WrongReaction(String),
    #[error("not recovered: {0}")]
    NotRecovered(String),
}
