//! The files that belong to a group, and what its resources do when new ones are published. Since protocol 4.

use super::{GroupSpec, ResourceSpec};
use crate::AbsolutePath;
use crate::catalogue::DrillSupport;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::Path;

/// Files and directory trees. No root is below another, and the roots are sorted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<AbsolutePath>")]
pub struct FileScope(Vec<AbsolutePath>);

impl From<Vec<AbsolutePath>> for FileScope {
    fn from(mut paths: Vec<AbsolutePath>) -> Self {
        paths.sort_by(|left, right| left.as_path().cmp(right.as_path()));
        paths.dedup_by(|path, root| path.as_path().starts_with(root.as_path()));
        Self(paths)
    }
}

impl FileScope {
    /// The outermost paths.
    pub fn roots(&self) -> &[AbsolutePath] {
        &self.0
    }

    /// The root that is equal to `path` or above it.
    pub fn root_of(&self, path: &Path) -> Option<&AbsolutePath> {
        self.0.iter().find(|root| path.starts_with(root.as_path()))
    }

    /// Whether `path` is a root or below one.
    pub fn contains(&self, path: &Path) -> bool {
        self.root_of(path).is_some()
    }

    /// The paths that are in both.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let is_in_both =
            |root: &&AbsolutePath| self.contains(root.as_path()) && other.contains(root.as_path());
        Self::from(self.0.iter().chain(&other.0).filter(is_in_both).cloned().collect::<Vec<_>>())
    }

    /// The roots that `other` does not contain entirely.
    pub fn roots_outside<'s>(&'s self, other: &'s Self) -> impl Iterator<Item = &'s AbsolutePath> {
        self.0.iter().filter(|root| !other.contains(root.as_path()))
    }
}

impl GroupSpec {
    /// The paths in `files`.
    pub fn file_scope(&self) -> FileScope {
        self.policy.files.clone().into()
    }
}

/// The action of a running resource when a version of its group's files is installed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnPublish {
    /// [`Self::Reload`] for a service, and [`Self::Ignore`] for any other resource.
    #[default]
    Auto,
    /// Reloads, or restarts if its type cannot.
    Reload,
    /// Restarts.
    Restart,
    /// Does nothing.
    Ignore,
    /// Its main process receives SIGHUP.
    Sighup,
    /// Its main process receives SIGUSR1.
    Sigusr1,
    /// Its main process receives SIGUSR2.
    Sigusr2,
}

impl OnPublish {
    /// All variants, for messages.
    pub const ALL: [Self; 7] =
        [Self::Auto, Self::Reload, Self::Restart, Self::Ignore, Self::Sighup, Self::Sigusr1, Self::Sigusr2];

    /// The keyword in the cluster configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Reload => "reload",
            Self::Restart => "restart",
            Self::Ignore => "ignore",
            Self::Sighup => "SIGHUP",
            Self::Sigusr1 => "SIGUSR1",
            Self::Sigusr2 => "SIGUSR2",
        }
    }

    /// Whether the action is a signal.
    pub fn is_signal(self) -> bool {
        matches!(self, Self::Sighup | Self::Sigusr1 | Self::Sigusr2)
    }
}

impl fmt::Display for OnPublish {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl ResourceSpec {
    /// The action after a publication; never [`OnPublish::Auto`].
    pub fn publish_action(&self) -> OnPublish {
        let is_service =
            matches!(self.kind.facts().drill, DrillSupport::Started | DrillSupport::StartedIfConfined)
                && self.may_read_files()
                && self.storage_access().is_none()
                && self.replica_tracking().is_none();
        match self.policy.on_publish {
            _ if self.policy.unmanaged => OnPublish::Ignore,
            OnPublish::Auto if is_service => OnPublish::Reload,
            OnPublish::Auto => OnPublish::Ignore,
            action => action,
        }
    }

    /// Whether a start of the resource must wait for the group's files.
    pub fn may_read_files(&self) -> bool {
        !self.is_address() && !self.is_load_balancer_probe() && !self.kind.facts().checks_services
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(paths: &[&str]) -> FileScope {
        paths.iter().map(|path| path.parse().unwrap()).collect::<Vec<_>>().into()
    }

    #[test]
    fn scope_keeps_the_outermost_paths_and_compares_whole_names() {
        let all = scope(&["/etc/a/b", "/etc/a-b", "/etc/a", "/etc/a"]);
        assert_eq!(all.roots().iter().map(ToString::to_string).collect::<Vec<_>>(), ["/etc/a", "/etc/a-b"]);
        assert!(all.contains(Path::new("/etc/a/x")) && !all.contains(Path::new("/etc/ab")));
        let other = scope(&["/etc/a/x", "/srv"]);
        assert_eq!(all.intersection(&other), scope(&["/etc/a/x"]));
        assert_eq!(other.roots_outside(&all).count(), 1);
    }
}
