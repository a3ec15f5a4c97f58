//! The outcome of a call.

use crate::cluster::RESERVATION_PREVENTED;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The result of a call: a verdict, a message and the captured output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The verdict.
    pub verdict: CallVerdict,
    /// A one-line explanation of what failed. Empty if the verdict is sufficient.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub text: String,
    /// The tail of the output, at most [`Outcome::OUTPUT_MAX_BYTES`]. Invalid UTF-8 is replaced.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub output: String,
}

impl Outcome {
    /// One screen of an agent's output is enough to diagnose a failure; more would flood the logs.
    pub const OUTPUT_MAX_BYTES: usize = 4 << 10;

    /// The start of the message of a degraded resource. Other nodes parse it, so it must not change.
    const DEGRADED_PREFIX: &str = "degraded: ";

    /// Masks the text and the output. The phrases that the daemon searches for are kept, even if a password occurs in
    /// one of them.
    pub fn mask_secrets(&mut self, mask: &model::SecretMask) {
        let prefix = if self.text.starts_with(Self::DEGRADED_PREFIX) { Self::DEGRADED_PREFIX } else { "" };
        let parts = self.text[prefix.len()..].split(RESERVATION_PREVENTED).map(|part| mask.apply(part));
        self.text = format!("{prefix}{}", parts.collect::<Vec<_>>().join(RESERVATION_PREVENTED));
        self.output = mask.apply(&self.output);
    }

    /// Creates an outcome without a message or output.
    pub fn new(verdict: CallVerdict) -> Self {
        Self { verdict, text: String::new(), output: String::new() }
    }

    /// The operation succeeded.
    pub fn done() -> Self {
        Self::new(CallVerdict::Done)
    }

    /// The resource is running, without a role.
    pub fn running() -> Self {
        Self::new(CallVerdict::Running { role: Role::Started })
    }

    /// The resource is not running.
    pub fn not_running() -> Self {
        Self::new(CallVerdict::NotRunning)
    }

    /// The operation failed, with this message.
    pub fn failed(failure: Failure, text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::new(CallVerdict::Failed { failure }) }
    }

    /// Attaches the tail of `output`.
    #[must_use]
    pub fn with_output(self, output: &str) -> Self {
        let mut from = output.len().saturating_sub(Self::OUTPUT_MAX_BYTES);
        while !output.is_char_boundary(from) {
            from += 1;
        }
        Self { output: output[from..].to_owned(), ..self }
    }

    /// Marks a running resource as degraded. That raises an alarm, but causes no restart.
    #[must_use]
    pub fn with_degradation(self, reason: &str) -> Self {
        Self { text: format!("{}{reason}", Self::DEGRADED_PREFIX), ..self }
    }

    /// The reason why a running resource is degraded, if the message of its latest outcome says so.
    pub fn parse_degradation(text: &str) -> Option<&str> {
        text.strip_prefix(Self::DEGRADED_PREFIX)
    }

    /// Whether the call succeeded or, for a health check, found the resource running.
    pub fn is_success(&self) -> bool {
        matches!(self.verdict, CallVerdict::Done | CallVerdict::Running { .. })
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.verdict, self.text.as_str()) {
            (verdict, "") => verdict.fmt(f),
            (CallVerdict::Failed { failure: Failure::Generic }, text) => f.write_str(text),
            (verdict, text) => write!(f, "{verdict}: {text}"),
        }
    }
}

/// The result of a call, without its message and output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub enum CallVerdict {
    /// The operation succeeded.
    Done,
    /// The resource is running.
    Running {
        /// The role in which it runs.
        role: Role,
    },
    /// The resource is completely stopped.
    NotRunning,
    /// The call failed, and the state of the resource is unknown.
    Failed {
        /// The kind of failure.
        failure: Failure,
    },
}

impl fmt::Display for CallVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("done"),
            Self::Running { role: Role::Started } => f.write_str("running"),
            Self::Running { role } => write!(f, "running as {role}"),
            Self::NotRunning => f.write_str("not running"),
            Self::Failed { failure } => failure.fmt(f),
        }
    }
}

/// The role of a running instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Running, for a type without roles.
    Started,
    /// A replica that follows a primary.
    Replica,
    /// The instance that accepts writes.
    Primary,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Started => "started",
            Self::Replica => "replica",
            Self::Primary => "primary",
        })
    }
}

/// The kind of failure. The first seven correspond to OCF exit codes 1 to 6 and 9; the others are detected outside the
/// agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Failure {
    /// A generic failure. A retry on this or another node may succeed.
    Generic,
    /// A parameter is invalid on this node, but may be valid on another.
    Arguments,
    /// The type does not implement the verb.
    Unimplemented,
    /// Insufficient privileges on this node.
    Permission,
    /// A dependency is not installed on this node.
    NotInstalled,
    /// A parameter is invalid on every node.
    NotConfigured,
    /// The resource is running as a primary, but has failed.
    FailedPrimary,
    /// The call missed its deadline and was killed.
    TimedOut,
    /// The code of the type was killed by a signal.
    Crashed,
    /// The type returned an undefined status.
    Undefined,
    /// The type cannot be loaded on this node.
    NotLoadable,
    /// The caller cancelled the call.
    Cancelled,
    /// Something that the resource needs, such as its address, is in use outside the cluster and was not acquired.
    Conflict,
    /// The data is corrupt. It was left unchanged, because a repair needs an administrator's decision.
    Corrupt,
}

impl Failure {
    /// Whether a retry on the same node is pointless until an administrator fixes the cause.
    pub fn is_permanent_here(self) -> bool {
        matches!(
            self,
            Self::Arguments
                | Self::Unimplemented
                | Self::Permission
                | Self::NotInstalled
                | Self::NotConfigured
                | Self::NotLoadable
                | Self::Corrupt
        )
    }

    /// Whether the call would fail on every node.
    pub fn is_permanent_everywhere(self) -> bool {
        self == Self::NotConfigured
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Generic => "failed",
            Self::Arguments => "a parameter is invalid on this node",
            Self::Unimplemented => "the resource type does not support the operation",
            Self::Permission => "insufficient privileges",
            Self::NotInstalled => "a dependency is not installed on this node",
            Self::NotConfigured => "a parameter is invalid",
            Self::FailedPrimary => "the primary has failed",
            // An article matches "longer than its deadline" in stored events.
            Self::TimedOut => "the operation took longer than its deadline",
            Self::Crashed => "the operation crashed",
            Self::Undefined => "the operation returned an undefined status",
            Self::NotLoadable => "the resource type cannot be loaded on this node",
            Self::Cancelled => "the operation was cancelled",
            Self::Conflict => "a required address or device is already in use",
            // This text is matched against stored failure reasons and must not change.
            Self::Corrupt => "its data is damaged",
        })
    }
}

#[cfg(test)]
crate::golden::formats!("outcome": Outcome, CallVerdict as "Verdict", Role, Failure);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_keeps_tail_and_is_cut_at_char_boundary() {
        let long = "ä".repeat(Outcome::OUTPUT_MAX_BYTES) + "z";
        let cut = Outcome::done().with_output(&long).output;
        assert!(cut.len() <= Outcome::OUTPUT_MAX_BYTES && cut.ends_with('z'));
    }

    #[test]
    fn outcome_displays_verdict_and_message() {
        let message = Outcome::failed(Failure::TimedOut, "monitor, 20 s").to_string();
        assert_eq!(message, "the operation took longer than its deadline: monitor, 20 s");
        assert_eq!(
            Outcome::new(CallVerdict::Running { role: Role::Primary }).to_string(),
            "running as primary"
        );
    }
}
