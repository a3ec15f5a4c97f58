//! Saves the start parameters of resources, one file per resource, in a directory that does not survive a reboot.
//!
//! A failed write is harmless while this daemon runs. The next daemon then probes the resource with the parameters of
//! the current cluster configuration, as if it had been started with those.

use crate::member::LocalMember;
use execution::runner::{Intent, StartNote};
use model::desired::ResourceSpec;
use resource_api::ResourceId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fs, io};

/// The saved parameters of one start.
#[derive(Debug, Serialize, Deserialize)]
struct NoteFile {
    id: ResourceId,
    started_as: ResourceSpec,
    #[serde(default, skip_serializing_if = "Intent::is_run")]
    intent: Intent,
}

fn notes_dir(node: &LocalMember) -> PathBuf {
    node.run_dir().join("started")
}

/// The resources that earlier incarnations have started and not stopped since the machine booted.
pub(super) fn read(node: &LocalMember) -> BTreeMap<ResourceId, StartNote> {
    let warn = |error: &io::Error| tracing::warn!(%error, "could not read the start parameters of resources");
    let files = optional_fs::list_dir(notes_dir(node)).inspect_err(warn).unwrap_or_default().into_iter();
    let finished = files.filter(|file| !file.to_string_lossy().ends_with(file_store::TEMP_SUFFIX));
    let notes = finished.filter_map(|file| {
        let content = optional_fs::read_bytes(&file).inspect_err(warn).ok()??;
        let note = serde_json::from_slice::<NoteFile>(&content);
        let note =
            note.inspect_err(|error| tracing::warn!(file = %file.display(), %error, "invalid start note"));
        note.ok().map(|note| (note.id, StartNote { spec: note.started_as, intent: note.intent }))
    });
    notes.collect()
}

/// Saves the note of a resource. Called before the resource is started or stopped.
pub(super) fn write(node: &LocalMember, id: &ResourceId, note: StartNote) {
    let path = notes_dir(node).join(id.file_name());
    let written = || -> io::Result<()> {
        fs::create_dir_all(notes_dir(node))?;
        file_store::write_unsynced(
            &path,
            serde_json::to_vec(&NoteFile { id: id.clone(), started_as: note.spec, intent: note.intent })?,
        )
    };
    if let Err(error) = written() {
        tracing::warn!(%id, %error, "could not save the start parameters of a resource");
    }
}

/// Removes the file of a resource that is known to be stopped.
pub(super) fn remove(node: &LocalMember, id: &ResourceId) {
    // The file may not exist.
    let _ = fs::remove_file(notes_dir(node).join(id.file_name()));
}

#[cfg(test)]
crate::golden::formats!("start-notes": NoteFile as "StartNote");
