//! Keeps the [`UnitNote`] of a service current, from which the daemon learns whether the lease gate covers it.

use super::bus::{BusError, SERVICE, UNIT};
use super::permission::is_socket_activated;
use super::watch::UnitWatch;
use nonpoison::Mutex;
use resource_api::ResourceId;
use resource_api::unit_note::{Escape, UnitNote};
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
    /// When a note on which other nodes may rely was last withdrawn. Locked while the file changes.
    withdrawn_at: Mutex<Option<Instant>>,
}

/// The properties of a service that decide its note.
struct Placement {
    has_socket: bool,
    /// `None` if the service has no processes.
    cgroup: Option<String>,
    /// The slice of its next start. Empty if the unit is not a service.
    next_slice: String,
}

impl Placement {
    async fn read(watch: &UnitWatch) -> Result<Self, BusError> {
        let triggers: Vec<String> = watch.optional_property(UNIT, "TriggeredBy").await?;
        let cgroup: String = watch.optional_property(SERVICE, "ControlGroup").await?;
        Ok(Self {
            has_socket: is_socket_activated(&triggers),
            cgroup: Some(cgroup).filter(|cgroup| !cgroup.is_empty()),
            next_slice: watch.optional_property(SERVICE, "Slice").await?,
        })
    }

    /// Returns the note that follows `previous`, for a service that is gated in `slice`.
    fn to_note(&self, slice: &str, previous: Option<&UnitNote>) -> Option<UnitNote> {
        // A running service keeps the socket that it has inherited, even after the socket unit was removed.
        let may_hold_socket =
            self.cgroup.is_some() && previous.and_then(UnitNote::escape) == Some(Escape::Socket);
        let outside = self.cgroup.clone().filter(|cgroup| !cgroup.contains(slice));
        let cause = match () {
            () if self.next_slice.is_empty() => return None,
            () if self.has_socket || may_hold_socket => Escape::Socket,
            () if self.next_slice != slice => Escape::OtherSlice,
            () => return Some(outside.map_or(UnitNote::ConfinedUnit, UnitNote::Adopted)),
        };
        let adopted = outside.filter(|cgroup| previous.and_then(UnitNote::adopted_cgroup) == Some(cgroup));
        Some(UnitNote::Unconfined { cause, adopted })
    }
}

/// Whether other nodes may rely on the gate of a service with this note.
fn confirms_gate(note: Option<&UnitNote>) -> bool {
    note.is_some_and(|note| note.escape().is_none())
}

impl NoteFile {
    pub(super) fn new(id: &ResourceId, run_dir: &Path) -> Self {
        Self { path: UnitNote::path(run_dir, id), slice: id.slice_name(), withdrawn_at: Mutex::default() }
    }

    /// Records where the service is and where it would start. An administrator can override the slice or add a socket at
    /// any time.
    pub(super) async fn update(&self, watch: &UnitWatch) -> Result<(), BusError> {
        let placement = Placement::read(watch).await?;
        self.replace(|previous| placement.to_note(&self.slice, previous));
        Ok(())
    }

    /// Updates the note before a start. After a withdrawal, waits until other nodes no longer rely on the gate.
    pub(super) async fn prepare_start(&self, watch: &UnitWatch) -> Result<(), BusError> {
        self.update(watch).await?;
        let withdrawn_at = *self.withdrawn_at.lock();
        if let Some(withdrawn_at) = withdrawn_at {
            sleep_until(withdrawn_at + WITHDRAWAL_DELAY).await;
        }
        Ok(())
    }

    /// Whether the service was outside the gate when it was last examined.
    pub(super) fn has_escape(&self) -> bool {
        self.read().is_ok_and(|note| note.as_ref().and_then(UnitNote::escape).is_some())
    }

    pub(super) fn remove(&self) {
        self.replace(|_| None);
    }

    fn read(&self) -> io::Result<Option<UnitNote>> {
        Ok(optional_fs::read_text(&self.path)?.as_deref().and_then(UnitNote::parse))
    }

    fn replace(&self, next: impl FnOnce(Option<&UnitNote>) -> Option<UnitNote>) {
        let mut withdrawn_at = self.withdrawn_at.lock();
        let previous = self.read();
        let note = next(previous.as_ref().ok().and_then(Option::as_ref));
        if previous.as_ref().is_ok_and(|previous| *previous == note) {
            return;
        }
        // An unreadable note may have been a confirmation.
        let was_unconfirmed = previous.is_ok_and(|previous| !confirms_gate(previous.as_ref()));
        if !was_unconfirmed && !confirms_gate(note.as_ref()) {
            *withdrawn_at = Some(Instant::now());
        }
        if let Err(error) = self.write(note.as_ref()) {
            let path = self.path.display();
            tracing::warn!(%path, %error, "cannot record whether the lease gate covers a service");
        }
    }

    fn write(&self, note: Option<&UnitNote>) -> io::Result<()> {
        let Some(note) = note else { return optional_fs::remove_if_present(&self.path) };
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let text = note.to_text();
        // On a full file system, only the block of the existing file is available.
        file_store::write_unsynced(&self.path, &text).or_else(|_| fs::write(&self.path, &text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn note_confirms_the_gate_only_if_it_covers_the_running_service_and_its_next_start() {
        let (inside, outside) = ("/own.slice/a.service", "/system.slice/a.service");
        let (overridden, with_socket) =
            (format!("other-slice\n{outside}"), format!("socket-activated\n{outside}"));
        for (previous, has_socket, cgroup, next_slice, expected) in [
            ("", false, None, "own.slice", "confined-unit"),
            ("", false, Some(inside), "own.slice", "confined-unit"),
            ("", false, Some(outside), "own.slice", outside),
            ("", false, Some(outside), "system.slice", "other-slice"),
            ("", true, Some(outside), "system.slice", "socket-activated"),
            ("", false, None, "", ""),
            ("confined-unit", false, Some(inside), "system.slice", "other-slice"),
            ("confined-unit", true, Some(inside), "own.slice", "socket-activated"),
            ("socket-activated", false, Some(inside), "own.slice", "socket-activated"),
            ("socket-activated", false, None, "own.slice", "confined-unit"),
            (outside, false, Some(outside), "system.slice", &overridden),
            (outside, true, Some(outside), "own.slice", &with_socket),
            (&overridden, false, Some(outside), "system.slice", &overridden),
            (&overridden, false, Some(outside), "own.slice", outside),
            (&overridden, false, None, "system.slice", "other-slice"),
        ] {
            let placement = Placement {
                has_socket,
                cgroup: cgroup.map(str::to_owned),
                next_slice: next_slice.to_owned(),
            };
            let note = placement.to_note("own.slice", UnitNote::parse(previous).as_ref());
            let text = note.as_ref().map(UnitNote::to_text).unwrap_or_default();
            assert_eq!(text, expected, "{previous}, {has_socket}, {cgroup:?}, {next_slice}");
            assert_eq!(UnitNote::parse(&text), note);
        }
    }
}
