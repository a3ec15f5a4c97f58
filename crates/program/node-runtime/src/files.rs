//! Publishes the files of groups (docs/design/files.md). `execution::files` makes the decisions.
//!
//! * `publish`: the node that receives the command coordinates the publication. `source`: the files to publish.
//! * `requests`: the steps that it asks of each node. `trial`: the owner's step.
//! * `comparison`: the effects on the files that the owners have now. `open_files`: those that are being written.
//! * `restore`: restores replaced files.
//! * `services`: reloads and checks the running services.
//! * `sync`: keeps this node at the current version, and reports its drift.
//! * `queries`: differences, and the archives of a backup.

mod comparison;
mod open_files;
pub mod publish;
pub mod queries;
pub mod requests;
mod restore;
mod services;
mod source;
pub(crate) mod sync;
mod trial;

pub use crate::local_files::archives::ARCHIVE_CHUNK;

use crate::drills::Drills;
use crate::local_files::LocalFiles;
use crate::member::LocalMember;
use crate::running::LocalResources;
use crate::status::StatusSources;
use api::{Problem, ProblemKind};
use execution::maintenance::Maintenance;
use model::GroupName;
use model::desired::GroupSpec;
use model::stored::ClusterState;
use monitor_supervisor::Monitors;
use std::sync::Arc;

/// The publications of this node.
pub struct GroupFiles {
    node: Arc<LocalMember>,
    monitors: Arc<Monitors>,
    local: Arc<LocalFiles>,
    running: Arc<LocalResources>,
    drills: Arc<Drills>,
    overview: Arc<StatusSources>,
}

impl GroupFiles {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        monitors: &Arc<Monitors>,
        local: &Arc<LocalFiles>,
        running: &Arc<LocalResources>,
        drills: &Arc<Drills>,
        overview: &Arc<StatusSources>,
    ) -> Arc<Self> {
        let (node, monitors, local) = (node.clone(), monitors.clone(), local.clone());
        Arc::new(Self {
            node,
            monitors,
            local,
            running: running.clone(),
            drills: drills.clone(),
            overview: overview.clone(),
        })
    }
}

fn conflict(text: impl Into<String>) -> Problem {
    Problem::new(ProblemKind::Conflict, text.into())
}

/// Looks up a group that lists files.
pub fn group_with_files<'s>(state: &'s ClusterState, name: &GroupName) -> Result<&'s GroupSpec, Problem> {
    let unknown = || {
        Problem::new(ProblemKind::NotFound, format!("no group named `{name}`")).next("steadfast group list")
    };
    let group = state.spec.group(name).ok_or_else(unknown)?;
    match group.policy.files.is_empty() {
        true => Err(conflict(format!("group {name} lists no files"))
            .next("add a line such as files = [\"/etc/haproxy\"] to the group, and apply the configuration")),
        false => Ok(group),
    }
}

/// Whether the cluster takes no action on the group's resources.
fn is_frozen(state: &ClusterState, group: &GroupSpec) -> bool {
    Maintenance::of_group(state, group).is_some()
}
