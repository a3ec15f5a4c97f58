//! The states of an instance's server, and the transitions between them.

/// The state of the server, as the supervisor knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// A replica without a server. A former primary may still be shutting down.
    Stopped,
    /// A replica whose server has not accepted a connection yet. An exit is a failed start, which is retried.
    Starting,
    /// A replica whose server has accepted a connection. An exit is a failure of the resource.
    Standby,
    /// A primary whose server has accepted a connection. An exit is a failure of the resource.
    Primary,
    /// A primary that was stopped for its settings.
    PrimaryStopped,
    /// The same, after its start. An exit is a failed start.
    PrimaryStarting,
    /// A primary that this supervisor has neither started nor promoted, and has not reached yet.
    PrimaryInherited,
}

impl State {
    pub(crate) fn is_primary(self) -> bool {
        !matches!(self, Self::Stopped | Self::Starting | Self::Standby)
    }

    pub(crate) fn is_ready(self) -> bool {
        matches!(self, Self::Standby | Self::Primary)
    }

    pub(crate) fn is_stopped(self) -> bool {
        matches!(self, Self::Stopped | Self::PrimaryStopped)
    }

    /// Whether `next` may follow. No state leads from a stopped replica to a primary without a start as a standby
    /// (rule 5), and none from a primary to a standby without a stop.
    pub(crate) fn allows_transition(self, next: Self) -> bool {
        let allowed: &[Self] = match self {
            Self::Stopped => &[Self::Stopped, Self::Starting],
            Self::Starting => &[Self::Stopped, Self::Standby, Self::Primary, Self::PrimaryInherited],
            Self::Standby => &[Self::Stopped, Self::Primary, Self::PrimaryInherited],
            Self::Primary => &[Self::Stopped, Self::PrimaryStopped],
            Self::PrimaryStopped => &[Self::Stopped, Self::PrimaryStopped, Self::PrimaryStarting],
            Self::PrimaryStarting => &[Self::Stopped, Self::PrimaryStopped, Self::Primary],
            Self::PrimaryInherited => &[Self::Stopped, Self::Primary],
        };
        allowed.contains(&next)
    }
}
