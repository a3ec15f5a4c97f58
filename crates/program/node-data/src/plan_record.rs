//! The plan record: every plan that this node has made, with its time, cause and inputs.
//!
//! Recording a plan never blocks. Plans are queued, and one thread writes each batch in one transaction. A slow or full
//! disk must not delay a failover, so plans that do not fit into the queue are dropped and counted (event 20008).
//!
//! The record is limited by count and by size, and the oldest plans are removed first. Each cluster configuration is
//! stored once for all plans that were made from it.

mod disk;

use crate::EventLog;
use crate::auxiliary_database::DamagedFile;
use api::{PlanInputs, PlanSummary};
use disk::Disk;
use model::stored::{ClusterState, SoftwareVersion};
use model::{NodeName, Revision, Timestamp};
use nonpoison::Mutex;
use planner::{Plan, View};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// The number of plans that can be queued. In a large cluster, each can take several megabytes.
const PENDING_PLANS_MAX: usize = 16;

/// No plan is queued while those that are not written yet have this many groups in total.
const PENDING_GROUPS_MAX: usize = 8_000;

/// The retention limits of the record.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// The maximum number of plans.
    pub plans: u64,
    /// The maximum stored size of all plans, in bytes.
    pub bytes: u64,
}

impl Default for Bounds {
    /// The observed state of 4,000 uniform resources takes 9 KiB, and the steps for a lost node take a few KiB more.
    /// Even in a cluster that is ten times as varied, the last 500 plans are retained.
    fn default() -> Self {
        Self { plans: 10_000, bytes: 64 << 20 }
    }
}

/// A plan together with its inputs.
#[derive(Debug)]
pub struct MadePlan {
    /// The time at which the plan was made.
    pub time: Timestamp,
    /// The event that triggered the planning.
    pub cause: String,
    /// The cluster database's revision.
    pub revision: Revision,
    /// The software version that made the plan.
    pub version: SoftwareVersion,
    /// The cluster database, which contains the cluster configuration.
    pub state: Arc<ClusterState>,
    /// The rest of the planner's input.
    pub view: View,
    /// The result.
    pub plan: Plan,
}

enum Message {
    Plan(Box<MadePlan>),
    #[cfg(test)]
    Flush(std::sync::mpsc::Sender<()>),
}

/// A handle to the plan record. Clones share the same record.
#[derive(Clone)]
pub struct PlanRecord {
    queue: SyncSender<Message>,
    pending_groups: Arc<AtomicUsize>,
    lost: Arc<AtomicU64>,
    disk: Arc<Mutex<Result<Disk, String>>>,
}

impl std::fmt::Debug for PlanRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PlanRecord")
    }
}

impl PlanRecord {
    /// Opens or creates the record. If the file is unusable, no plans are recorded, and an event reports this when the
    /// first plan is added.
    pub fn open(path: &Path, node: NodeName, bounds: Bounds, log: EventLog) -> Result<Self, std::io::Error> {
        let opened = disk::open(path, bounds);
        if let Ok((_, Some(DamagedFile { path, aside, problem }))) = &opened {
            let (path, aside, problem) = (path.clone(), aside.clone(), problem.clone());
            log.raise(events::PlanRecordDamaged { path, aside, problem });
        }
        let disk = opened.map(|(disk, _)| disk).map_err(|problem| problem.to_string());
        let disk = Arc::new(Mutex::new(disk));
        let (queue, messages) = sync_channel(PENDING_PLANS_MAX);
        let record = Self { queue, pending_groups: Arc::default(), lost: Arc::default(), disk };
        let writer = Writer {
            node,
            log,
            pending_groups: record.pending_groups.clone(),
            lost: record.lost.clone(),
            disk: record.disk.clone(),
        };
        std::thread::Builder::new().name("plan-record".to_owned()).spawn(move || writer.run(&messages))?;
        Ok(record)
    }

    /// Queues a plan for recording.
    pub fn add(&self, plan: MadePlan) {
        let groups = plan.state.spec.groups.len();
        let has_room = self.pending_groups.fetch_add(groups, Ordering::Relaxed) < PENDING_GROUPS_MAX;
        if !has_room || self.queue.try_send(Message::Plan(Box::new(plan))).is_err() {
            self.pending_groups.fetch_sub(groups, Ordering::Relaxed);
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The latest plans, oldest first.
    pub fn latest(&self, limit: usize) -> Result<Vec<PlanSummary>, ReadPlanError> {
        self.reader()?.latest(limit).map_err(ReadPlanError::Database)
    }

    /// Returns the inputs of the plan with this sequence number; `None` if the plan is not retained.
    pub fn inputs(&self, seq: u64) -> Result<Option<PlanInputs>, ReadPlanError> {
        self.reader()?.inputs(seq).map_err(ReadPlanError::Database)
    }

    fn reader(&self) -> Result<disk::Reader, ReadPlanError> {
        let disk = self.disk.lock();
        disk.as_ref().map(Disk::reader).map_err(|why| ReadPlanError::Unavailable(why.clone()))
    }

    #[cfg(test)]
    fn flush(&self) {
        let (done, wait) = std::sync::mpsc::channel();
        self.queue.send(Message::Flush(done)).unwrap();
        wait.recv().unwrap();
    }
}

/// The reason why the plan record cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadPlanError {
    /// The file could not be opened, or has been closed.
    #[error("{0}")]
    Unavailable(String),
    #[error(transparent)]
    Database(redb::Error),
}

struct Writer {
    node: NodeName,
    log: EventLog,
    pending_groups: Arc<AtomicUsize>,
    lost: Arc<AtomicU64>,
    disk: Arc<Mutex<Result<Disk, String>>>,
}

impl Writer {
    /// Runs until the last handle is dropped.
    fn run(&self, messages: &Receiver<Message>) {
        // Raise one event per outage, not one per plan.
        let mut has_failed = false;
        while let Ok(first) = messages.recv() {
            let mut plans = Vec::new();
            #[cfg(test)]
            let mut flushes = Vec::new();
            for message in std::iter::once(first).chain(messages.try_iter().take(PENDING_PLANS_MAX)) {
                match message {
                    Message::Plan(made) => plans.push(*made),
                    #[cfg(test)]
                    Message::Flush(done) => flushes.push(done),
                }
            }
            let written = self.write(&plans);
            let groups = plans.iter().map(|made| made.state.spec.groups.len()).sum();
            self.pending_groups.fetch_sub(groups, Ordering::Relaxed);
            let dropped = self.lost.swap(0, Ordering::Relaxed);
            let count = dropped + if written.is_err() { plans.len() as u64 } else { 0 };
            let problem = written.err();
            if count > 0 && !has_failed {
                let problem =
                    problem.clone().unwrap_or_else(|| "the disk could not keep up with the plans".to_owned());
                self.log.raise(events::PlansNotRecorded { count, problem });
            }
            has_failed = problem.is_some();
            #[cfg(test)]
            flushes.drain(..).for_each(|done| done.send(()).unwrap());
        }
    }

    fn write(&self, plans: &[MadePlan]) -> Result<(), String> {
        // Serialization and compression are slow, so they run before the lock is taken.
        let packed: Vec<_> = plans.iter().map(|made| disk::pack(&self.node, made)).collect();
        let mut disk = self.disk.lock();
        let disk = disk.as_mut().map_err(|problem| problem.clone())?;
        disk.append(packed).map_err(|error| error.to_string())
    }
}

impl MadePlan {
    /// Returns the names of the groups that the plan affects.
    fn affected_groups(&self) -> Vec<String> {
        /// More would not fit on a line.
        const LISTED_MAX: usize = 8;
        let names: std::collections::BTreeSet<_> = self.plan.steps.iter().map(|step| &step.group).collect();
        names.into_iter().take(LISTED_MAX).map(ToString::to_string).collect()
    }
}

#[cfg(test)]
mod tests;
