//! Saves the start parameters of resources, one file per resource, and the established resources of each open group. The
//! directory does not survive a reboot.
//!
//! A failed write is harmless while this daemon runs. The next daemon then probes the resource with the parameters of
//! the current cluster configuration, as if it had been started with those.

use crate::member::LocalMember;
use execution::runner::{Intent, StartNote};
use model::desired::ResourceSpec;
use model::{GroupName, ResourceName};
use resource_api::ResourceId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The saved parameters of one start.
#[derive(Debug, Serialize, Deserialize)]
struct NoteFile {
    id: ResourceId,
    started_as: ResourceSpec,
    #[serde(default, skip_serializing_if = "Intent::is_run")]
    intent: Intent,
}

/// The resources of an open group that are no newcomers.
#[derive(Debug, Serialize, Deserialize)]
struct EstablishedFile {
    group: GroupName,
    resources: BTreeSet<ResourceName>,
}

fn notes_dir(node: &LocalMember) -> PathBuf {
    node.run_dir().join("started")
}

fn established_dir(node: &LocalMember) -> PathBuf {
    node.run_dir().join("established")
}

/// The resources that earlier incarnations have started and not stopped since the machine booted.
pub(super) fn read(node: &LocalMember) -> BTreeMap<ResourceId, StartNote> {
    let notes = read_files::<NoteFile>(&notes_dir(node));
    notes.map(|note| (note.id, StartNote { spec: note.started_as, intent: note.intent })).collect()
}

/// The established resources of the groups that earlier incarnations have opened and not closed.
pub(super) fn read_established(node: &LocalMember) -> BTreeMap<GroupName, BTreeSet<ResourceName>> {
    read_files::<EstablishedFile>(&established_dir(node)).map(|file| (file.group, file.resources)).collect()
}

fn read_files<T: DeserializeOwned>(dir: &Path) -> impl Iterator<Item = T> + use<T> {
    let warn = |error: &io::Error| tracing::warn!(%error, "could not read the start parameters of resources");
    let files = optional_fs::list_dir(dir).inspect_err(warn).unwrap_or_default().into_iter();
    let finished = files.filter(|file| !file.to_string_lossy().ends_with(file_store::TEMP_SUFFIX));
    finished.filter_map(move |file| {
        let content = optional_fs::read_bytes(&file).inspect_err(warn).ok()??;
        let note = serde_json::from_slice(&content);
        note.inspect_err(|error| tracing::warn!(file = %file.display(), %error, "invalid start note")).ok()
    })
}

/// Saves the note of a resource. Called before the resource is started or stopped.
pub(super) fn write(node: &LocalMember, id: &ResourceId, note: StartNote) {
    let file = NoteFile { id: id.clone(), started_as: note.spec, intent: note.intent };
    if let Err(error) = write_file(&notes_dir(node), &id.file_name(), &file) {
        tracing::warn!(%id, %error, "could not save the start parameters of a resource");
    }
}

/// Saves the established resources of a group, or removes the file if there are none.
pub(super) fn write_established(node: &LocalMember, group: GroupName, resources: BTreeSet<ResourceName>) {
    let (dir, file) = (established_dir(node), EstablishedFile { group, resources });
    // The extension keeps a group's name from looking like that of a temporary file.
    let name = format!("{}.json", file.group);
    if file.resources.is_empty() {
        // The file may not exist.
        let _ = fs::remove_file(dir.join(name));
    } else if let Err(error) = write_file(&dir, &name, &file) {
        tracing::warn!(group = %file.group, %error, "could not save the established resources of a group");
    }
}

fn write_file(dir: &Path, name: &str, content: &impl Serialize) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    file_store::write_unsynced(&dir.join(name), serde_json::to_vec(content)?)
}

/// Removes the file of a resource that is known to be stopped.
pub(super) fn remove(node: &LocalMember, id: &ResourceId) {
    // The file may not exist.
    let _ = fs::remove_file(notes_dir(node).join(id.file_name()));
}

#[cfg(test)]
crate::golden::formats!("start-notes": NoteFile as "StartNote", EstablishedFile);
