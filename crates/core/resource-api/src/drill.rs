//! The input and the result of a drill, which pass between the daemon and its processes, and the requirements that the
//! static checks of a standby examine.

use crate::Instance;
use crate::listener::Listener;
use model::stored::RuntimeNames;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

/// The steps of a drill, and their environment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillPlan {
    /// The steps, in order.
    pub steps: Vec<DrillStep>,
    /// The virtual IPs that the node has when it runs the group.
    pub addresses: BTreeSet<IpAddr>,
    /// The mount points of the cluster's disks, which the copy must not keep busy.
    pub cluster_mounts: BTreeSet<PathBuf>,
    /// The node's container images, if a step needs them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_store: Option<ImageStore>,
    /// The configured names of a renamed group and its resources, under which its containers reach each other.
    #[serde(default, skip_serializing_if = "RuntimeNames::is_empty")]
    pub names: RuntimeNames,
    /// The files that the copy has instead of the node's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<DrillFiles>,
    /// The node runs the group, so its ports are expected to be in use.
    pub is_owner: bool,
    /// The result needs [`DrillResult::digests`] even if every step passes.
    pub is_control: bool,
}

/// A version of a group's files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillFiles {
    /// The path of the archive on the node.
    pub archive: PathBuf,
    /// The paths to replace.
    pub scope: model::desired::FileScope,
}

/// The storage of Podman.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageStore {
    /// The name of the storage driver.
    pub driver: String,
    /// The directory, which Podman calls the graph root.
    pub root: PathBuf,
}

impl ImageStore {
    /// The file that Podman replaces whenever an image or a tag changes.
    pub fn image_index(&self) -> PathBuf {
        self.root.join(format!("{}-images/images.json", self.driver))
    }

    /// The file that Podman replaces whenever a container is created or removed.
    pub fn container_index(&self) -> PathBuf {
        self.root.join(format!("{}-containers/containers.json", self.driver))
    }
}

/// Something that a node needs for a start, and that can be checked without one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requirement {
    /// An executable file.
    Program(PathBuf),
    /// A file or directory.
    Path(PathBuf),
    /// A user.
    User(String),
    /// A network interface that has a carrier.
    Interface(String),
    /// An interface with an address in the network of this address and prefix length.
    Subnet(IpAddr, u8),
    /// A listener that conflicts with that of no other program.
    Port(Listener),
}

/// One step of a drill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrillStep {
    /// The resource starts, keeps running, and passes its thorough health check.
    Resource {
        /// The resource.
        instance: Instance,
        /// Its start timeout.
        timeout_ms: u64,
    },
    /// The command exits with code 0.
    Command(Vec<String>),
    /// The services open the ports of these listeners, which they have on their owner.
    Listeners(BTreeSet<Listener>),
}

/// The outcome of a drill that ran to its end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillResult {
    /// Why a step failed; `None` if all passed.
    pub failure: Option<DrillFailure>,
    /// An obstacle to a real start that the copy hides: a port in use, or a full or read-only file system.
    pub hidden_obstacle: Option<String>,
    /// Whether the isolation refused a connection.
    pub has_refusals: bool,
    /// The last lines that the services logged.
    pub output: String,
    /// The parts of the node that the result depends on.
    pub footprint: Footprint,
    /// The hashes of the files that were read. Empty unless a step failed or the drill is a control.
    pub digests: BTreeMap<PathBuf, String>,
}

/// A step that failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillFailure {
    /// The index of the step, which is also the number of steps that passed.
    pub step: usize,
    /// A one-line reason.
    pub reason: String,
    /// Whether the step exceeded its timeout.
    pub is_timeout: bool,
}

/// The parts of the node that a drill used.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Footprint {
    /// The files and directories whose content matters.
    pub read: Vec<PathBuf>,
    /// The files and directories of which only the existence, owner and mode matter.
    pub traversed: Vec<PathBuf>,
    /// The directories in which files were written.
    pub written: Vec<PathBuf>,
    /// The TCP listeners of the services, without those of the units that they depend on.
    pub listeners: Vec<Listener>,
    /// A hash of the state of all these during the drill.
    pub stamp: u64,
    /// The directories with the layers of the containers' images.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_layers: Vec<PathBuf>,
    /// A hash of the state of all files in those layers; `None` if there are no layers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_stamp: Option<u64>,
}

#[cfg(test)]
crate::golden::formats!("drill": DrillPlan, DrillFiles, ImageStore, DrillStep, DrillResult, DrillFailure, Footprint);
