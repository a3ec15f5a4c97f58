//! Watches the files that resources need on this node, and judges them by the validated baseline.
//!
//! ```text
//!   state (file, baseline) --> follow_state: a WatchJob --> observer (a thread: reads, is notified by the kernel, judges)
//!                                                           |
//!                     report: events, the database <-- Observation
//! ```
//!
//! The observer has a thread of its own, because reading a file on a dead disk does not return; `report` notices that
//! nothing was observed for a while. A difference never stops anything that runs: it is reported, written into the
//! database, and heeded by the planner.
//!
//! The crate `file-dependencies` finds the files of a resource, `inventory` their contents, `packages` their packages;
//! `baselines` judges them. This module combines these.

mod baseline_changes;
mod facts;
mod inventories;
mod observer;
mod report;
mod reread;
mod spare;
mod subjects;
mod uses;
mod verified;

pub(crate) use baseline_changes::check_signed_with;
pub use baseline_changes::{
    Draft, changed_components, check_signed, draft, install, signed_baseline, signed_text, valid_signers,
};
pub use inventories::{InventoryRequest, cluster_inventories, own_inventory};
pub use report::{follow_state, report_changes};
pub use spare::{GroupWithoutSpare, groups_without_spare};
pub use uses::{add_used_files, forget_missing};
pub(crate) use verified::{VerifiedBaseline, verified_baseline};

use baselines::inventory::{Inventory, PathContent};
use baselines::judge::{Judgement, Mend, Question};
use file_dependencies::Closure;
use inventory::Stale;
use model::stored::{Baseline, NodeInventory, NodeSubject};
use model::{AbsolutePath, NodeName, Revision};
use node_data::clock;
use rustix::event::{EventfdFlags, eventfd};
use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::timeout;

/// The resources and files that are to be watched.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct WatchJob {
    /// This node.
    pub(crate) node: Option<NodeName>,
    /// The baseline that applies here; none before the first was validated.
    pub(crate) baseline: Option<Arc<VerifiedBaseline>>,
    /// The resources that might run here, as `GROUP/RESOURCE`, each with its subject: the name of the files it needs.
    pub(crate) resources: BTreeMap<String, String>,
    /// For each subject, where the search for its files begins.
    pub(crate) subjects: BTreeMap<String, Vec<file_dependencies::Root>>,
    /// The cgroup of each resource.
    pub(crate) cgroups: BTreeMap<String, PathBuf>,
    /// Counts the requests to read everything anew.
    pub(crate) scans: u64,
}

impl WatchJob {
    /// Whether both are about the same resources and files.
    fn has_same_resources(&self, other: &Self) -> bool {
        (&self.resources, &self.subjects) == (&other.resources, &other.subjects)
    }
}

/// The files as the observer saw them last.
#[derive(Debug, Clone)]
pub(crate) struct Observation {
    /// The job of the observer at that time.
    pub(crate) job: Arc<WatchJob>,
    /// The files and their packages.
    pub(crate) inventory: Inventory,
    /// The files that resources need, by subject.
    pub(crate) closures: BTreeMap<String, Arc<Closure>>,
    /// How they differ from the baseline.
    pub(crate) judgement: Option<Judgement>,
    /// The processes that changed files, by path.
    pub(crate) changers: BTreeMap<String, String>,
    /// Processes that still use files that were replaced, by resource.
    pub(crate) stale: BTreeMap<String, BTreeSet<Stale>>,
    /// Files that processes have loaded and that are in no closure, by subject.
    pub(crate) used: BTreeMap<String, BTreeSet<AbsolutePath>>,
    /// Package databases that cannot be read, in sentences.
    pub(crate) troubles: Vec<String>,
    /// Why the kernel does not report changes, if it does not.
    pub(crate) unwatched: Option<String>,
}

/// The components of this node: what is watched, and what was observed.
pub(crate) struct ComponentState {
    job: Mutex<Arc<WatchJob>>,
    wake: Arc<OwnedFd>,
    observation: watch::Sender<Option<Arc<Observation>>>,
    /// The revision of the database from which the job was made.
    followed: watch::Sender<Revision>,
    /// When the observer looked last.
    looked: Arc<Mutex<Instant>>,
}

impl ComponentState {
    /// Nothing is watched yet.
    ///
    /// # Errors
    /// This process may not open more files.
    pub(crate) fn new() -> std::io::Result<Self> {
        let wake = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Self {
            job: Mutex::default(),
            wake: Arc::new(wake),
            observation: watch::Sender::new(None),
            followed: watch::Sender::default(),
            looked: Arc::new(Mutex::new(Instant::now())),
        })
    }

    fn job(&self) -> Arc<WatchJob> {
        self.job.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Changes what is watched, and wakes the observer if that is something else than before.
    fn set_job(&self, change: impl FnOnce(&mut WatchJob)) -> Arc<WatchJob> {
        let mut job = self.job.lock().unwrap_or_else(PoisonError::into_inner);
        let mut next = (**job).clone();
        change(&mut next);
        if **job != next {
            *job = Arc::new(next);
            // A full counter wakes as well.
            let _ = rustix::io::write(&*self.wake, &1_u64.to_ne_bytes());
        }
        job.clone()
    }

    /// The latest observation.
    pub(crate) fn observation(&self) -> Option<Arc<Observation>> {
        self.observation.borrow().clone()
    }

    /// Waits until the files are observed that are needed as of that revision of the database, but not longer than
    /// `limit`: after a file was applied, its resources are asked about.
    pub(crate) async fn wait_for_revision(&self, revision: Revision, limit: Duration) {
        let (mut followed, mut observation) = (self.followed.subscribe(), self.observation.subscribe());
        let is_of_job = |seen: &Option<Arc<Observation>>| {
            let job = self.job();
            job.subjects.is_empty() || seen.as_ref().is_some_and(|seen| seen.job.has_same_resources(&job))
        };
        let done = async {
            let _ = followed.wait_for(|followed| *followed >= revision).await;
            let _ = observation.wait_for(is_of_job).await;
        };
        let _ = timeout(limit, done).await;
    }

    /// The exceptions of the baseline that have expired.
    pub(crate) fn expired_exceptions(&self) -> Vec<String> {
        let job = self.job();
        let expired = |it: &Arc<VerifiedBaseline>| report::expired_exceptions(&it.baseline, clock::wall());
        job.baseline.as_ref().map(expired).unwrap_or_default()
    }

    /// The generation of the baseline that applies to this node.
    pub(crate) fn baseline_generation(&self) -> Option<u64> {
        self.job().baseline.as_ref().map(|verified| verified.baseline.generation.0)
    }

    /// Has everything read anew, and waits until it is.
    pub(crate) async fn rescan(&self) -> Option<Arc<Observation>> {
        let mut observation = self.observation.subscribe();
        let job = self.set_job(|job| job.scans += 1);
        // Where nothing is watched, nothing is read either, and there is nothing to wait for.
        if job.subjects.is_empty() {
            return None;
        }
        let is_new =
            |seen: &Option<Arc<Observation>>| seen.as_ref().is_some_and(|it| it.job.scans >= job.scans);
        observation.wait_for(is_new).await.ok()?.clone()
    }
}

impl Observation {
    /// The repairs after which this node has the files of a baseline.
    pub(crate) fn mends(
        &self,
        baseline: &Baseline,
        node: &NodeName,
        everything: bool,
    ) -> BTreeMap<AbsolutePath, Mend> {
        // The caller holds the locks of the package managers.
        let (inventory, resources) = (&self.inventory, &self.job.resources);
        let now = clock::wall();
        let question = Question { baseline, inventory, resources, node, now, installing: false };
        baselines::judge::mends(&question, everything)
    }

    /// The same, as it is sent to other nodes.
    pub(crate) fn node_inventory(&self) -> NodeInventory {
        let files = |all: &BTreeSet<Stale>| all.iter().map(|it| it.path.display().to_string()).collect();
        let mut told = NodeInventory {
            troubles: self.troubles.clone(),
            stale: self.stale.iter().map(|(resource, all)| (resource.clone(), files(all))).collect(),
            ..NodeInventory::default()
        };
        for (path, found) in &self.inventory.files {
            match found {
                PathContent::There(seen) => {
                    drop(told.components.insert(path.clone(), seen.component.clone()));
                }
                PathContent::Missing => drop(told.absent.insert(path.clone(), "it is not there".to_owned())),
                PathContent::Unreadable(why) => drop(told.absent.insert(path.clone(), why.clone())),
            }
        }
        for (name, closure) in &self.closures {
            let of_it = self.job.resources.iter().filter(|(_, subject)| *subject == name);
            let file = |(path, reason): (&PathBuf, &file_dependencies::Reason)| {
                Some((path.to_str()?.parse::<AbsolutePath>().ok()?, reason.to_string()))
            };
            let subject = NodeSubject {
                resources: of_it.map(|(resource, _)| resource.clone()).collect(),
                files: closure.files.iter().filter_map(file).collect(),
                problems: closure.problems.clone(),
            };
            told.subjects.insert(name.clone(), subject);
        }
        told
    }
}
