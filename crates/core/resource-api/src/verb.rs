//! The verbs that a resource can be called with.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// An entry point of a resource type.
///
/// The verbs up to `Control` come from Windows resource DLLs, and the others from OCF. A call to a verb that the type
/// does not implement fails with [`Failure::Unimplemented`](crate::Failure).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verb {
    /// Checks the parameters and the dependencies on this node. Has no side effects.
    Validate,
    /// Checks whether the resource runs on this node, regardless of who started it. Has no side effects. Both "running"
    /// and "not running" are valid results.
    Probe,
    /// Starts the resource. Completes when it can serve clients.
    Online,
    /// Stops the resource gracefully. Completes when it has stopped entirely, or immediately if it is not running.
    Offline,
    /// Stops the resource forcibly. This is the last resort before the node itself is given up.
    Terminate,
    /// The quick, frequent health check.
    LooksAlive,
    /// The thorough, infrequent health check.
    IsAlive,
    /// Acquires exclusive access, such as a disk reservation.
    Reserve,
    /// Releases the exclusive access.
    Release,
    /// A type-specific request, passed in the call's arguments.
    Control,
    /// Promotes a replica to primary.
    Promote,
    /// Demotes a primary to replica.
    Demote,
    /// Notifies the resource before or after an action on other instances, described in the call's arguments.
    Notify,
    /// The first half of a live migration, on the source node.
    MigrateTo,
    /// The second half of a live migration, on the target node.
    MigrateFrom,
    /// Applies changed parameters without a restart.
    Reload,
}

impl Verb {
    /// The argument of [`Self::Validate`] for new parameters of a resource that is still running with the old ones.
    /// The call is made on a temporary resource, so the type must not reject what the running one occupies.
    pub const CANDIDATE_ARGUMENT: &str = "candidate";

    /// The argument with which [`Self::Reload`] makes a service read its own files again. Its value is the keyword of
    /// the resource's `on_publish`. A health check then waits for its next success.
    pub const FILES_ARGUMENT: &str = "files";

    /// All verbs.
    pub const ALL: [Self; 16] = [
        Self::Validate,
        Self::Probe,
        Self::Online,
        Self::Offline,
        Self::Terminate,
        Self::LooksAlive,
        Self::IsAlive,
        Self::Reserve,
        Self::Release,
        Self::Control,
        Self::Promote,
        Self::Demote,
        Self::Notify,
        Self::MigrateTo,
        Self::MigrateFrom,
        Self::Reload,
    ];

    /// The keyword in files and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Validate => "validate",
            Self::Probe => "probe",
            Self::Online => "online",
            Self::Offline => "offline",
            Self::Terminate => "terminate",
            Self::LooksAlive => "looks-alive",
            Self::IsAlive => "is-alive",
            Self::Reserve => "reserve",
            Self::Release => "release",
            Self::Control => "control",
            Self::Promote => "promote",
            Self::Demote => "demote",
            Self::Notify => "notify",
            Self::MigrateTo => "migrate-to",
            Self::MigrateFrom => "migrate-from",
            Self::Reload => "reload",
        }
    }

    /// Whether the verb has no side effects, so that it can be cancelled silently at any time.
    pub fn is_read_only(self) -> bool {
        matches!(self, Self::Validate | Self::Probe | Self::LooksAlive | Self::IsAlive)
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A string that is not a verb.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not an operation of a resource type")]
pub struct ParseVerbError(pub String);

impl FromStr for Verb {
    type Err = ParseVerbError;
    fn from_str(text: &str) -> Result<Self, ParseVerbError> {
        Self::ALL
            .into_iter()
            .find(|verb| verb.as_str() == text)
            .ok_or_else(|| ParseVerbError(text.to_owned()))
    }
}

#[cfg(test)]
crate::golden::formats!("verb": Verb);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verbs_round_trip_as_text_and_json() {
        for verb in Verb::ALL {
            assert_eq!(verb.as_str().parse(), Ok(verb));
            assert_eq!(serde_json::to_value(verb).unwrap(), verb.as_str());
        }
        assert!("start".parse::<Verb>().is_err());
    }
}
