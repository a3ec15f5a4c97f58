//! Monitors the files that resources depend on on this node, and compares them with the baseline.
//!
//! ```text
//!   cluster state --> follow_state: WatchJob --> observer thread: reads files, receives kernel events, compares
//!                                                        |
//!                report: events, cluster database <-- Observation
//! ```
//!
//! The observer has its own thread because a read from a failed disk can block indefinitely; `report` detects a stalled
//! observer. A difference never stops a running resource. It is logged, recorded in the cluster database, and taken
//! into account by the planner.
//!
//! This module combines four crates: `file-dependencies` finds the files of a resource, `inventory` hashes them,
//! `packages` finds their packages, and `baselines` compares them with the baseline.

mod baseline_changes;
mod closures;
mod extensions;
mod facts;
mod inventories;
mod last_ready;
mod observer;
mod report;
mod reread;
mod spare;
mod subjects;
mod uses;
mod verified;

pub(crate) use baseline_changes::check_signed_with;
pub use baseline_changes::{
    Draft, changed_components, check_signed, draft, install, next_signing_key, signed_baseline, signed_text,
    valid_signers,
};
pub(crate) use inventories::cluster_inventories_within;
pub use inventories::{InventoryRequest, cluster_inventories, own_inventory};
pub use last_ready::check_components;
pub use report::{follow_state, report_changes};
pub use spare::{GroupWithoutSpare, groups_without_spare};
pub use uses::{add_used_files, remove_obsolete_uses};
pub(crate) use verified::{VerifiedBaseline, verified_baseline};

use baselines::evaluation::{Evaluation, EvaluationInput, FileRepair};
use baselines::inventory::{Inventory, PathContent};
use file_dependencies::Closure;
use inventory::StaleMapping;
use model::stored::{Baseline, NodeInventory, NodeSubject};
use model::{AbsolutePath, NodeName, Revision};
use node_data::clock;
use nonpoison::Mutex;
use rustix::event::{EventfdFlags, eventfd};
use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::timeout;

/// The resources and files that the observer monitors.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct WatchJob {
    /// The name of this node.
    pub(crate) node: Option<NodeName>,
    /// The baseline that applies to this node; `None` until the first baseline is captured.
    pub(crate) baseline: Option<Arc<VerifiedBaseline>>,
    /// Maps each resource that can run here (`GROUP/RESOURCE`) to its subject, which names the set of files it needs.
    pub(crate) resources: BTreeMap<String, String>,
    /// The roots of the dependency search for each subject.
    pub(crate) subjects: BTreeMap<String, Vec<file_dependencies::Root>>,
    /// The cgroup of each resource.
    pub(crate) cgroups: BTreeMap<String, PathBuf>,
    /// The number of full rescans requested so far.
    pub(crate) scans: u64,
}

impl WatchJob {
    /// Whether both jobs cover the same resources and subjects.
    fn has_same_resources(&self, other: &Self) -> bool {
        (&self.resources, &self.subjects) == (&other.resources, &other.subjects)
    }
}

/// The result of the observer's latest scan.
#[derive(Debug, Clone)]
pub(crate) struct Observation {
    /// The job that the scan was made for.
    pub(crate) job: Arc<WatchJob>,
    /// The files and their packages.
    pub(crate) inventory: Inventory,
    /// The files that resources need, by subject.
    pub(crate) closures: BTreeMap<String, Arc<Closure>>,
    /// The differences from the baseline; `None` without a baseline.
    pub(crate) judgement: Option<Evaluation>,
    /// Whether a package manager was running, so that files and their package versions may not agree.
    pub(crate) installing: bool,
    /// The processes that changed files, by path.
    pub(crate) changed_by: BTreeMap<String, String>,
    /// Processes that still use files that were replaced, by resource.
    pub(crate) stale: BTreeMap<String, BTreeSet<StaleMapping>>,
    /// Files that processes have loaded and that are in no closure, by subject.
    pub(crate) used: BTreeMap<String, BTreeSet<AbsolutePath>>,
    /// Error messages for package databases that cannot be read.
    pub(crate) package_errors: Vec<String>,
    /// The reason why kernel change notification is unavailable, if it is.
    pub(crate) watch_error: Option<String>,
}

/// The state shared with the observer thread: its job and its latest observation.
pub(crate) struct ComponentState {
    job: Mutex<Arc<WatchJob>>,
    wake: Arc<OwnedFd>,
    observation: watch::Sender<Option<Arc<Observation>>>,
    /// The revision of the cluster database that the job was derived from.
    job_revision: watch::Sender<Revision>,
    /// The time of the observer's latest scan.
    last_scan: Arc<Mutex<Instant>>,
}

impl ComponentState {
    /// Creates the state with an empty job.
    pub(crate) fn new() -> std::io::Result<Self> {
        let wake = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Self {
            job: Mutex::default(),
            wake: Arc::new(wake),
            observation: watch::Sender::new(None),
            job_revision: watch::Sender::default(),
            last_scan: Arc::new(Mutex::new(Instant::now())),
        })
    }

    fn job(&self) -> Arc<WatchJob> {
        self.job.lock().clone()
    }

    /// Modifies the job, and wakes the observer if the job has changed.
    fn set_job(&self, change: impl FnOnce(&mut WatchJob)) -> Arc<WatchJob> {
        let mut job = self.job.lock();
        let mut next = (**job).clone();
        change(&mut next);
        if **job != next {
            *job = Arc::new(next);
            // The write fails only if the counter is full, and then the observer wakes anyway.
            let _ = rustix::io::write(&*self.wake, &1_u64.to_ne_bytes());
        }
        job.clone()
    }

    /// The latest observation.
    pub(crate) fn observation(&self) -> Option<Arc<Observation>> {
        self.observation.borrow().clone()
    }

    /// Waits up to `limit` for an observation that covers the resources configured at `revision`. Clients query new
    /// resources immediately after applying a cluster configuration.
    pub(crate) async fn wait_for_revision(&self, revision: Revision, limit: Duration) {
        let (mut followed, mut observation) = (self.job_revision.subscribe(), self.observation.subscribe());
        let matches_job = |observation: &Option<Arc<Observation>>| {
            let job = self.job();
            job.subjects.is_empty()
                || observation.as_ref().is_some_and(|observation| observation.job.has_same_resources(&job))
        };
        let done = async {
            let _ = followed.wait_for(|followed| *followed >= revision).await;
            let _ = observation.wait_for(matches_job).await;
        };
        let _ = timeout(limit, done).await;
    }

    /// The exceptions of the baseline that have expired.
    pub(crate) fn expired_exceptions(&self) -> Vec<String> {
        let job = self.job();
        let expired =
            |verified: &Arc<VerifiedBaseline>| report::expired_exceptions(&verified.baseline, clock::wall());
        job.baseline.as_ref().map(expired).unwrap_or_default()
    }

    /// The generation of the baseline that applies to this node.
    pub(crate) fn baseline_generation(&self) -> Option<u64> {
        self.job().baseline.as_ref().map(|verified| verified.baseline.generation.0)
    }

    /// Requests a full rescan and waits for its result. Returns `None` if no files are monitored.
    pub(crate) async fn rescan(&self) -> Option<Arc<Observation>> {
        let mut observation = self.observation.subscribe();
        let job = self.set_job(|job| job.scans += 1);
        // Without subjects nothing is scanned, so there is nothing to wait for.
        if job.subjects.is_empty() {
            return None;
        }
        let is_new = |observation: &Option<Arc<Observation>>| {
            observation.as_ref().is_some_and(|latest| latest.job.scans >= job.scans)
        };
        observation.wait_for(is_new).await.ok()?.clone()
    }
}

impl Observation {
    /// Returns the repairs that make this node match `baseline`. `everything` also includes newer files, and files that
    /// differ only in owner or permissions. The latter are always included if their access has changed since `before`.
    pub(crate) fn plan_repairs(
        &self,
        baseline: &Baseline,
        before: Option<&Baseline>,
        node: &NodeName,
        everything: bool,
    ) -> BTreeMap<AbsolutePath, FileRepair> {
        // The caller holds the locks of the package managers.
        let (inventory, resources) = (&self.inventory, &self.job.resources);
        let now = clock::wall();
        let question = EvaluationInput { baseline, inventory, resources, node, now, installing: false };
        let mut repairs = baselines::evaluation::plan_repairs(&question, everything);
        if let Some(before) = before {
            repairs.extend(baselines::evaluation::plan_access_changes(&question, before));
        }
        repairs
    }

    /// Converts the observation to the format that is sent to other nodes.
    pub(crate) fn node_inventory(&self) -> NodeInventory {
        let files =
            |all: &BTreeSet<StaleMapping>| all.iter().map(|stale| stale.path.display().to_string()).collect();
        let mut inventory = NodeInventory {
            troubles: self.package_errors.clone(),
            stale: self.stale.iter().map(|(resource, all)| (resource.clone(), files(all))).collect(),
            ..NodeInventory::default()
        };
        for (path, found) in &self.inventory.files {
            match found {
                PathContent::Present(found_file) => {
                    drop(inventory.components.insert(path.clone(), found_file.component.clone()));
                }
                PathContent::Missing => {
                    drop(inventory.absent.insert(path.clone(), "file not found".to_owned()));
                }
                PathContent::Unreadable(why) => drop(inventory.absent.insert(path.clone(), why.clone())),
            }
        }
        for (name, closure) in &self.closures {
            let resources = self.job.resources.iter().filter(|(_, subject)| *subject == name);
            let file = |(path, reason): (&PathBuf, &file_dependencies::Reason)| {
                Some((path.to_str()?.parse::<AbsolutePath>().ok()?, reason.to_string()))
            };
            let subject = NodeSubject {
                resources: resources.map(|(resource, _)| resource.clone()).collect(),
                files: closure.files.iter().filter_map(file).collect(),
                problems: closure.problems.clone(),
            };
            inventory.subjects.insert(name.clone(), subject);
        }
        inventory
    }
}
