//! Keeps the [`UnitNote`] of a service current, from which the daemon learns whether the lease gate covers it.

use super::bus::{BusError, SERVICE, UNIT};
use super::permission::is_socket_activated;
use super::watch::UnitWatch;
use nonpoison::Mutex;
use resource_api::ResourceId;
use resource_api::unit_note::UnitNote;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use tokio::time::{Instant, sleep_until};

/// The time for the daemon to read a withdrawn note and to record that in the cluster database.
const WITHDRAWAL_DELAY: Duration = UnitNote::SCAN_INTERVAL.saturating_mul(3);

/// The note of one service.
#[derive(Debug)]
pub(super) struct NoteFile {
    path: PathBuf,
    /// The slice in which the lease gate covers the service.
    slice: String,
    /// When [`UnitNote::ConfinedUnit`] was last removed. Locked while the file changes.
    withdrawn_at: Mutex<Option<Instant>>,
}

impl NoteFile {
    pub(super) fn new(id: &ResourceId, run_dir: &Path) -> Self {
        Self { path: UnitNote::path(run_dir, id), slice: id.slice_name(), withdrawn_at: Mutex::default() }
    }

    /// Records where the service is and where it would start.
    ///
    /// Call this only once systemd has loaded the drop-in: a gate on the current cgroup is sufficient only if the next
    /// start puts the service into its slice.
    pub(super) async fn write(&self, watch: &UnitWatch) -> Result<(), BusError> {
        self.replace(self.observe(watch).await?.as_ref());
        Ok(())
    }

    /// Adds or withdraws [`UnitNote::ConfinedUnit`]. An administrator can override the slice or enable a socket at any
    /// time.
    pub(super) async fn verify_confinement(&self, watch: &UnitWatch) -> Result<(), BusError> {
        let is_confined = self.observe(watch).await? == Some(UnitNote::ConfinedUnit);
        if !self.says_confined().is_ok_and(|recorded| recorded == is_confined) {
            self.replace(is_confined.then_some(&UnitNote::ConfinedUnit));
        }
        Ok(())
    }

    /// Verifies the note before a start. After a withdrawal, waits until other nodes no longer rely on the gate.
    pub(super) async fn prepare_start(&self, watch: &UnitWatch) -> Result<(), BusError> {
        self.verify_confinement(watch).await?;
        let withdrawn_at = *self.withdrawn_at.lock();
        if let Some(withdrawn_at) = withdrawn_at {
            sleep_until(withdrawn_at + WITHDRAWAL_DELAY).await;
        }
        Ok(())
    }

    pub(super) fn remove(&self) {
        self.replace(None);
    }

    async fn observe(&self, watch: &UnitWatch) -> Result<Option<UnitNote>, BusError> {
        let triggers: Vec<String> = watch.optional_property(UNIT, "TriggeredBy").await?;
        // Empty if the service does not run.
        let cgroup: String = watch.optional_property(SERVICE, "ControlGroup").await?;
        let slice: String = watch.optional_property(SERVICE, "Slice").await?;
        Ok(match () {
            () if is_socket_activated(&triggers) => Some(UnitNote::SocketActivated),
            () if !cgroup.is_empty() && !cgroup.contains(&self.slice) => Some(UnitNote::Adopted(cgroup)),
            () => (slice == self.slice).then_some(UnitNote::ConfinedUnit),
        })
    }

    fn says_confined(&self) -> io::Result<bool> {
        Ok(optional_fs::read_text(&self.path)?.as_deref() == Some(UnitNote::ConfinedUnit.as_str()))
    }

    fn replace(&self, note: Option<&UnitNote>) {
        if let Err(error) = self.try_replace(note) {
            let path = self.path.display();
            tracing::warn!(%path, %error, "cannot record whether the lease gate covers a service");
        }
    }

    fn try_replace(&self, note: Option<&UnitNote>) -> io::Result<()> {
        let mut withdrawn_at = self.withdrawn_at.lock();
        // A removal also succeeds on a full file system. An unreadable note may have been a confirmation.
        if note != Some(&UnitNote::ConfinedUnit) && !matches!(self.says_confined(), Ok(false)) {
            *withdrawn_at = Some(Instant::now());
            optional_fs::remove_if_present(&self.path)?;
        }
        let Some(note) = note else { return optional_fs::remove_if_present(&self.path) };
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        file_store::write_unsynced(&self.path, note.as_str())
    }
}
