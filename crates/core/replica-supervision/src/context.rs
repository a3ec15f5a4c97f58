//! The inputs that a driver supplies without being asked.

use model::{Moment, NodeId};
use resource_api::replication::ReplicationView;
use std::collections::BTreeMap;
use std::time::Duration;

/// A server that starts or recovers may make no progress for this many times the `service_timeout`.
const PROGRESS_TIMEOUT_FACTOR: u32 = 20;

/// The inputs of one decision.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    pub now: Moment,
    /// It must not change within a step.
    pub view: &'a ReplicationView,
    pub settings: &'a Settings,
    pub vitals: &'a Vitals,
}

/// Identifies a connection to a primary. It changes with the epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upstream(pub String);

/// The effect of the parameter `source`, which names a primary outside the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum OutsideSource {
    #[default]
    Unset,
    /// The group follows that primary, because it has had none of its own yet.
    Followed,
    /// The group has had its own primary.
    Ignored,
}

/// The parameters of the resource, and the names for messages.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    pub group: String,
    pub node: String,
    pub data_dir: String,
    pub synchronous_replicas: usize,
    /// Commits block while no replica is in sync.
    pub is_strict: bool,
    /// How long a primary may fail to serve clients before a replica takes over.
    pub service_timeout: Duration,
    pub outside_source: OutsideSource,
    /// The connection to the primary that a standby can follow now.
    pub upstream: Option<Upstream>,
}

/// The result of new connections to all databases.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Probe {
    /// A database has no result yet. Overload is no result.
    #[default]
    Pending,
    Passed,
    /// A database does not accept clients, for this reason.
    Failed(String),
    /// A connection has neither succeeded nor failed. Overload may be the cause.
    Blocked(String),
}

/// The announcement of an instance about its ability to serve clients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Serving {
    #[default]
    Unknown,
    Yes,
    No,
}

/// The observations that are made beside the loop. Texts are clauses.
#[derive(Debug, Clone, Default)]
pub struct Vitals {
    pub probe: Probe,
    pub peers: BTreeMap<NodeId, Serving>,
    /// The disk hangs, or files of the running server are missing.
    pub disk_failure: Option<String>,
    /// The server refuses the cluster's new connections.
    pub refusal: Option<String>,
    /// The server does not accept the current parameters, and runs with earlier ones.
    pub rejection: Option<String>,
    /// The upkeep has not seen the current parameters yet.
    pub has_new_parameters: bool,
    /// The upkeep would wait for the disk or for a connection.
    pub is_sluggish: bool,
}

impl Context<'_> {
    pub(crate) fn is_member(&self) -> bool {
        self.view.record.in_sync.contains(&self.view.me)
    }

    pub(crate) fn follows_outside_source(&self) -> bool {
        self.settings.outside_source == OutsideSource::Followed
    }

    /// Whether a new clone has a primary to copy, inside or outside the cluster.
    pub(crate) fn has_clone_source(&self) -> bool {
        self.view.source().is_some() || self.follows_outside_source()
    }

    /// Data is replaced only from a running primary, and only outside the in-sync set (rules 6 and 8).
    pub(crate) fn may_replace_data(&self) -> bool {
        self.view.source().is_some() && !self.is_member() && !self.view.is_frozen
    }

    pub(crate) fn peer_serving(&self, peer: NodeId) -> Serving {
        self.vitals.peers.get(&peer).copied().unwrap_or_default()
    }

    /// How long a recovery, a clone or a rewind may make no progress.
    pub fn progress_timeout(&self) -> Duration {
        self.settings.service_timeout * PROGRESS_TIMEOUT_FACTOR
    }

    /// Adds the remedy for damaged data to a problem, if there is a primary to clone.
    pub(crate) fn with_clone_remedy(&self, problem: String) -> String {
        let Settings { group, node, .. } = self.settings;
        match self.has_clone_source() {
            true => {
                format!(
                    "{problem}; if its data is damaged, run `steadfast group reclone {group} --on {node}`"
                )
            }
            false => problem,
        }
    }
}
