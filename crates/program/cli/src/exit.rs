//! Exit codes. They are a stable interface for scripts.

use std::process::ExitCode;

/// The exit code of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    /// The command succeeded.
    Done = 0,
    /// The request was rejected, or the command failed.
    Failed = 1,
    /// The arguments are invalid; nothing was attempted.
    Usage = 2,
    /// A dry run found changes, `check` found a failure that would leave a group down, a drill failed, or `doctor` found a
    /// matching article.
    WouldChange = 3,
    /// No node responded.
    NoResponse = 4,
}

impl Exit {
    /// Each exit code with its description, for the reference and the help.
    pub(crate) const MEANINGS: [(Self, &'static str); 5] = [
        (Self::Done, "success"),
        (Self::Failed, "the request was rejected or failed"),
        (Self::Usage, "invalid arguments"),
        (
            Self::WouldChange,
            "a dry run found changes, `check` found a group that would be down, a drill failed, or `doctor` found a known problem",
        ),
        (Self::NoResponse, "no node responded"),
    ];

    /// The numeric exit code.
    pub(crate) fn code(self) -> u8 {
        self as u8
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}
