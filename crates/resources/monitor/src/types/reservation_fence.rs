//! Tells the cluster when a resource's disk reservation is a fence. `docs/design/reservations.md` gives the reasons.
//!
//! A disk accepts REGISTER from any node at any time, so preemption excludes only a node that will not register again.
//! A resource therefore withdraws the fence before each registration, waits for the commit, and restores the fence
//! afterwards. All methods may block, and are meant for the blocking pool.
//!
//! Two files per resource in the runtime directory outlast the monitor. A lock is held during registrations, so that
//! the next monitor waits for a command that a killed one has left in the kernel. The other file has the view at the
//! latest withdrawal, because a restarted daemon can send an older one.

use crate::kind::MonitorContext;
use model::stored::ReservationChange;
use nonpoison::Mutex;
use resource_api::replication::ReplicationMessage;
use resource_api::reservation::{ReservationView, disk_identities};
use resource_api::{FromMonitor, ResourceId};
use rustix::fs::{FlockOperation, flock};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};
use tokio::task::AbortHandle;

/// How long a withdrawal may take. It covers the election of a leader.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before a request that has not changed the record is sent again.
const REQUEST_RETRY_DELAY: Duration = Duration::from_millis(250);
/// The interval at which a waiting thread checks the view and the lock.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The connection of one resource to its reservation record.
pub(super) struct ReservationFence(Arc<Shared>);

struct Shared {
    id: ResourceId,
    context: Arc<MonitorContext>,
    /// Held while a request is derived from the view and queued, so that no `Finish` names a version after the
    /// withdrawal for a registration in progress.
    phase: Mutex<Phase>,
}

enum Phase {
    /// Nothing is known to be reserved.
    Idle,
    /// A registration is in progress, or has ended without a result.
    Withdrawn,
    /// These disks are reserved, and the task keeps the record in line with that.
    Finished(BTreeSet<String>, AbortHandle),
}

/// Permission to register. The fence stays withdrawn if it is dropped.
pub(super) struct Registration<'f> {
    fence: &'f ReservationFence,
    _lock: Option<RegistrationLock>,
}

struct RegistrationLock(File);

impl Drop for RegistrationLock {
    fn drop(&mut self) {
        // Closing is not sufficient: a child process shares the lock until it executes its program.
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

impl ReservationFence {
    pub(super) fn new(id: &ResourceId, context: &Arc<MonitorContext>) -> Self {
        Self(Arc::new(Shared { id: id.clone(), context: context.clone(), phase: Mutex::new(Phase::Idle) }))
    }

    /// Withdraws the fence, and waits until that is committed. After an error, nothing may be registered or mounted.
    pub(super) fn begin_registration(&self) -> Result<Registration<'_>, String> {
        self.begin_within(WITHDRAWAL_TIMEOUT)
    }

    fn begin_within(&self, timeout: Duration) -> Result<Registration<'_>, String> {
        let (shared, deadline) = (&self.0, Instant::now() + timeout);
        let lock = shared.lock(deadline)?;
        let disks = stop_task(std::mem::replace(&mut *shared.phase(), Phase::Withdrawn));
        let result = shared.withdraw_if_tracked(deadline);
        if result.is_err() {
            // Nothing was registered, so the earlier statement still holds.
            self.set_reserved(disks.unwrap_or_default());
        }
        result.map(|()| Registration { fence: self, _lock: lock })
    }

    /// Reports that a check found the disks reserved for this node, without a registration.
    pub(super) fn confirm(&self, disks: &[PathBuf]) {
        let is_idle = matches!(*self.0.phase(), Phase::Idle);
        if is_idle && let Ok(Some(_lock)) = self.0.try_lock() {
            self.set_reserved(identities(disks));
        }
    }

    /// Reports that the resource has stopped or has lost its reservation. The record may remain: it promises only that
    /// this node does not register.
    pub(super) fn clear(&self) {
        self.set_reserved(BTreeSet::new());
    }

    /// The lost nodes that only the reservation keeps from writing to this resource's disks. While there is one, the
    /// disks must be preempted before they are mounted, and must never be unreserved.
    pub(super) fn former_owners(&self, disks: &[PathBuf]) -> Result<Vec<String>, String> {
        let views = self.0.saved_view()?.into_iter().chain(self.0.view());
        let newest = views.max_by_key(|view| view.version).unwrap_or_default();
        Ok(newest.former_owners_of(&self.0.id, &identities(disks)))
    }

    fn set_reserved(&self, disks: BTreeSet<String>) {
        let mut phase = self.0.phase();
        stop_task(std::mem::replace(&mut *phase, Phase::Idle));
        if !disks.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            *phase = Phase::Finished(disks, runtime.spawn(self.0.clone().maintain_record()).abort_handle());
        }
    }
}

impl Drop for ReservationFence {
    fn drop(&mut self) {
        self.clear();
    }
}

impl Registration<'_> {
    /// Reports that every registration has returned, and that this node alone can write to the disks.
    pub(super) fn finish(self, disks: &[PathBuf]) {
        self.fence.set_reserved(identities(disks));
    }
}

impl Shared {
    fn phase(&self) -> MutexGuard<'_, Phase> {
        self.phase.lock()
    }

    fn view(&self) -> Option<ReservationView> {
        self.context.cluster_facts().cluster.reservations.clone()
    }

    /// The path of one of this resource's files; `None` outside a cluster that uses reservations.
    fn path(&self, suffix: &str) -> Option<PathBuf> {
        let cluster = self.context.cluster_facts().cluster.reserves_disks?;
        let dir = self.context.place.run_dir.join("reservation-fence").join(cluster.to_string());
        Some(dir.join(format!("{}.{suffix}", self.id.file_name())))
    }

    fn saved_view(&self) -> Result<Option<ReservationView>, String> {
        let Some(path) = self.path("view") else { return Ok(None) };
        let text = optional_fs::read_text(path).map_err(|error| error.to_string())?;
        Ok(text.and_then(|text| ReservationView::from_json(&text)))
    }

    fn save_view(&self, view: &ReservationView) -> Result<(), String> {
        let Some(path) = self.path("view") else { return Ok(()) };
        let written = file_store::write_unsynced(&path, view.to_json());
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    /// Takes the lock without waiting; `None` if no lock is needed.
    fn try_lock(&self) -> io::Result<Option<RegistrationLock>> {
        let Some(path) = self.path("lock") else { return Ok(None) };
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let file = File::create(path)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(Some(RegistrationLock(file)))
    }

    fn lock(&self, deadline: Instant) -> Result<Option<RegistrationLock>, String> {
        loop {
            match self.try_lock() {
                Ok(lock) => return Ok(lock),
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                    return Err(format!(
                        "cannot lock a file in {}: {error}",
                        self.context.place.run_dir.display()
                    ));
                }
                Err(_) if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
                Err(_) => return Err("an earlier registration with the disk has not completed".to_owned()),
            }
        }
    }

    fn withdraw_if_tracked(&self, deadline: Instant) -> Result<(), String> {
        let is_tracked = match self.view() {
            Some(view) => !view.untracked.contains(&self.id.group),
            None => self.saved_view()?.is_some(),
        };
        if is_tracked {
            self.save_view(&self.withdraw(deadline)?)?;
        }
        Ok(())
    }

    /// Returns the first view in which the withdrawal is committed.
    fn withdraw(&self, deadline: Instant) -> Result<ReservationView, String> {
        let (token, mut next_request) = (new_token(), Instant::now());
        loop {
            let is_committed =
                |view: &ReservationView| view.record(&self.id).is_some_and(|own| own.token == token);
            if let Some(view) = self.view().filter(is_committed) {
                return Ok(view);
            }
            let now = Instant::now();
            if now >= deadline {
                return Err(format!(
                    "the cluster has not allowed this node to register with the disk, because the node has no quorum \
                     or no longer owns group {}; see `steadfast status`",
                    self.context.configured_group(&self.id.group)
                ));
            }
            if now >= next_request {
                self.send(ReservationChange::Withdraw { token });
                next_request = now + REQUEST_RETRY_DELAY;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Restores the fence whenever the record lacks it: after a registration, a protocol upgrade or a forced quorum.
    async fn maintain_record(self: Arc<Self>) {
        let mut views = self.context.cluster_changed.subscribe();
        loop {
            views.mark_unchanged();
            if self.request_next_change() {
                drop(tokio::time::timeout(REQUEST_RETRY_DELAY, views.changed()).await);
            } else if views.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns whether a request was sent.
    fn request_next_change(&self) -> bool {
        let phase = self.phase();
        let Phase::Finished(disks, _) = &*phase else { return false };
        let change = self.view().and_then(|view| view.next_change(&self.id, disks, new_token()));
        change.map(|change| self.send(change)).is_some()
    }

    fn send(&self, change: ReservationChange) {
        let message = ReplicationMessage::Reservation(change);
        self.context.send(FromMonitor::Replication { id: self.id.clone(), message });
    }
}

/// Ends the task of a phase, and returns the disks that were reserved in it.
fn stop_task(phase: Phase) -> Option<BTreeSet<String>> {
    let Phase::Finished(disks, task) = phase else { return None };
    task.abort();
    Some(disks)
}

fn identities(devices: &[PathBuf]) -> BTreeSet<String> {
    devices.iter().flat_map(|device| disk_identities(Path::new("/"), device)).collect()
}

fn new_token() -> u64 {
    RandomState::new().hash_one(0u8).max(1)
}

#[cfg(test)]
mod tests;
