//! Ensures that only the cluster can start a unit that it manages, including at boot.
//!
//! A drop-in makes the unit conditional on a file below `/run`, which exists only while the unit should run on this
//! node and does not survive a reboot. A unit that is enabled or wanted by another unit therefore does not start on a
//! standby node. systemd is reloaded when the drop-in is added or removed, not when the resource starts or stops.

use super::note::NoteFile;
use nonpoison::Mutex;
use resource_api::{ResourceId, Verb};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directory of the condition files.
const PERMISSION_DIR: &str = "/run/steadfast/permitted-units";

/// The name of the drop-in. It sorts late and only adds settings.
pub(super) const DROP_IN: &str = "90-steadfast.conf";

/// The directory for an administrator's unit files. Used if it is in systemd's search path.
const DEFAULT_UNIT_DIR: &str = "/etc/systemd/system";

/// The slice in the drop-in that this monitor last wrote for a unit. While a unit moves to another group, two resources
/// with different slices manage it.
pub(super) type InstalledSlice = Arc<tokio::sync::Mutex<Option<String>>>;

/// The start permission of one unit.
#[derive(Debug)]
pub(super) struct StartPermission {
    unit: String,
    /// The slice in which the lease gate covers it.
    pub(super) slice: String,
    pub(super) installed_slice: InstalledSlice,
    pub(super) note: NoteFile,
    /// The path and the text of the drop-in, once it has been written.
    drop_in: Mutex<Option<(PathBuf, String)>>,
}

impl StartPermission {
    pub(super) fn new(unit: &str, id: &ResourceId, run_dir: &Path, installed_slice: InstalledSlice) -> Self {
        Self {
            unit: unit.to_owned(),
            slice: id.slice_name(),
            installed_slice,
            note: NoteFile::new(id, run_dir),
            drop_in: Mutex::default(),
        }
    }

    fn condition_file(&self) -> PathBuf {
        Path::new(PERMISSION_DIR).join(&self.unit)
    }

    /// Allows the unit to start.
    pub(super) fn grant(&self) -> io::Result<()> {
        fs::create_dir_all(PERMISSION_DIR)?;
        fs::write(self.condition_file(), "")
    }

    /// Prevents the unit from starting.
    pub(super) fn revoke(&self) -> io::Result<()> {
        optional_fs::remove_if_present(self.condition_file())
    }

    fn drop_in_path(&self, dirs: &[String]) -> PathBuf {
        let usual = dirs.iter().find(|dir| *dir == DEFAULT_UNIT_DIR);
        let dir = usual.or(dirs.first()).map_or(DEFAULT_UNIT_DIR, String::as_str);
        Path::new(dir).join(format!("{}.d", self.unit)).join(DROP_IN)
    }

    /// Writes the drop-in that requires the permission and puts the unit into its slice. `dirs` is systemd's unit
    /// search path, `triggers` are the units that activate this one, and `after` those that it is ordered after.
    /// Returns whether systemd must be reloaded.
    pub(super) fn install_drop_in(
        &self,
        dirs: &[String],
        triggers: &[String],
        after: &[String],
    ) -> io::Result<bool> {
        let path = self.drop_in_path(dirs);
        // A socket that systemd opened belongs to systemd's cgroup, so a gate on the unit would not cover it.
        let has_gate = self.unit.ends_with(".service") && !is_socket_activated(triggers);
        let slice = if has_gate { format!("[Service]\nSlice={}\n", self.slice) } else { String::new() };
        let order = super::shutdown_order::drop_in_line(after);
        let text = format!(
            "# Steadfast runs this unit on one node of its cluster, and lets nobody else start it: see `steadfast status`.\n\
             # This file goes when the cluster's file does not name the unit any more.\n\
             [Unit]\nConditionPathExists={}\n{order}{slice}",
            self.condition_file().display()
        );
        let is_changed = !has_text(&path, &text);
        if is_changed {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(&path, &text)?;
        }
        *self.drop_in.lock() = Some((path, text));
        Ok(is_changed)
    }

    /// Whether the drop-in, which was last written with `slice`, must be written again before `verb`.
    pub(super) fn needs_drop_in(&self, slice: &str, verb: Verb) -> bool {
        let is_own = slice == self.slice;
        // `systemctl revert` removes it, and an administrator may edit it.
        let is_damaged = self.drop_in.lock().as_ref().is_some_and(|(path, text)| !has_text(path, text));
        match verb {
            // It lacks the slice if the service had a socket unit.
            Verb::Online => !is_own || is_damaged || self.note.has_escape(),
            _ => is_own && is_damaged,
        }
    }

    /// Removes the permission and the drop-in. Returns whether systemd must be reloaded.
    pub(super) fn remove_drop_in(&self, dirs: &[String]) -> bool {
        // Without the drop-in, a permission that remains has no effect.
        let _ = self.revoke();
        self.note.remove();
        let path = self.drop_in_path(dirs);
        let removed = fs::remove_file(&path).is_ok();
        if let Some(dir) = path.parent() {
            // This fails if the directory contains other drop-ins.
            let _ = fs::remove_dir(dir);
        }
        removed
    }
}

fn has_text(path: &Path, text: &str) -> bool {
    fs::read_to_string(path).is_ok_and(|found| found == text)
}

pub(super) fn is_socket_activated(triggers: &[String]) -> bool {
    triggers.iter().any(|trigger| trigger.ends_with(".socket"))
}
