//! Permission to start a unit: systemd gives it to nobody but the cluster, at boot neither.
//!
//! A drop-in adds a condition to a unit that the cluster runs: a file below `/run`, which is there while the unit is to run
//! on this node, and which no boot keeps. So a unit that is enabled, or wanted by another one, does not start on a standby.
//! Systemd reads its units anew when the drop-in comes or goes, and not when a resource starts or stops.

use resource_api::ResourceId;
use resource_api::unit_note::UnitNote;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The files that are conditions.
const PERMITTED: &str = "/run/steadfast/permitted-units";

/// The name of the drop-in. Late in the order of names, and it only adds.
pub(super) const DROP_IN: &str = "90-steadfast.conf";

/// Where an administrator's unit files are, if systemd reads that folder.
const USUAL_FOLDER: &str = "/etc/systemd/system";

/// The permission of one unit.
#[derive(Debug, Clone)]
pub(super) struct Permission {
    unit: String,
    /// The slice in which the lease gate covers it.
    slice: String,
    /// The file of its [`UnitNote`].
    note: PathBuf,
}

impl Permission {
    pub(super) fn new(unit: &str, id: &ResourceId, run_dir: &Path) -> Self {
        Self { unit: unit.to_owned(), slice: id.slice_name(), note: UnitNote::path(run_dir, id) }
    }

    /// Records for the daemon why a service is not in its slice, if so. `cgroup` is empty if it does not run.
    ///
    /// Call this only once systemd has loaded the drop-in: a gate on the current cgroup is sufficient only if the next
    /// start puts the service into its slice.
    pub(super) fn write_note(&self, triggers: &[String], cgroup: &str) -> io::Result<()> {
        let note = match () {
            () if is_socket_activated(triggers) => UnitNote::SocketActivated,
            () if !cgroup.is_empty() && !cgroup.contains(&self.slice) => UnitNote::Adopted(cgroup.into()),
            () => {
                self.remove_note();
                return Ok(());
            }
        };
        let mut unfinished = self.note.clone().into_os_string();
        unfinished.push("~");
        self.note.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(&unfinished, note.as_str())?;
        fs::rename(unfinished, &self.note)
    }

    pub(super) fn remove_note(&self) {
        // There may be none.
        let _ = fs::remove_file(&self.note);
    }

    fn file(&self) -> PathBuf {
        Path::new(PERMITTED).join(&self.unit)
    }

    /// The unit may be started from now on.
    pub(super) fn give(&self) -> io::Result<()> {
        fs::create_dir_all(PERMITTED)?;
        fs::write(self.file(), "")
    }

    /// Nobody may start the unit any more.
    pub(super) fn take_back(&self) {
        // It may have had none.
        let _ = fs::remove_file(self.file());
    }

    fn drop_in(&self, folders: &[String]) -> PathBuf {
        let usual = folders.iter().find(|folder| *folder == USUAL_FOLDER);
        let folder = usual.or(folders.first()).map_or(USUAL_FOLDER, String::as_str);
        Path::new(folder).join(format!("{}.d", self.unit)).join(DROP_IN)
    }

    /// Has systemd ask for the permission, and run the unit in its slice. `folders` are those in which it looks for units;
    /// `triggers` are the units that start it. Whether it has to read its units anew.
    pub(super) fn require(&self, folders: &[String], triggers: &[String]) -> io::Result<bool> {
        let path = self.drop_in(folders);
        // A socket that systemd has opened belongs to systemd's cgroup: a gate would promise more than it does.
        let has_gate = self.unit.ends_with(".service") && !is_socket_activated(triggers);
        let slice = if has_gate { format!("[Service]\nSlice={}\n", self.slice) } else { String::new() };
        let text = format!(
            "# Steadfast runs this unit on one node of its cluster, and lets nobody else start it: see `steadfast status`.\n\
             # This file goes when the cluster's file does not name the unit any more.\n\
             [Unit]\nConditionPathExists={}\n{slice}",
            self.file().display()
        );
        if fs::read_to_string(&path).is_ok_and(|known| known == text) {
            return Ok(false);
        }
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
        }
        fs::write(&path, text)?;
        Ok(true)
    }

    /// Systemd asks for no permission any more. Whether it has to read its units anew.
    pub(super) fn waive(&self, folders: &[String]) -> bool {
        self.take_back();
        self.remove_note();
        let path = self.drop_in(folders);
        let removed = fs::remove_file(&path).is_ok();
        if let Some(folder) = path.parent() {
            // Others may have drop-ins there.
            let _ = fs::remove_dir(folder);
        }
        removed
    }
}

fn is_socket_activated(triggers: &[String]) -> bool {
    triggers.iter().any(|trigger| trigger.ends_with(".socket"))
}
