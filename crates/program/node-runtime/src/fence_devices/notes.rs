//! The state of fencing that outlasts a restart of the daemon, but not a reboot.
//!
//! Each file in the runtime directory has one line that identifies the boot and the membership, followed by JSON. The
//! files are not synced, because they are meaningless after a crash of the machine.

use crate::member::LocalMember;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::ErrorKind;

fn header(node: &LocalMember) -> String {
    let membership = node.membership().map(|(cluster, id)| format!("{cluster} {id}"));
    format!("{} {}\n", node_data::boot::read_boot_id().unwrap_or_default(), membership.unwrap_or_default())
}

/// Reads the file `name`. Returns the default if it was not written in this boot and membership, or is unreadable.
pub(crate) fn load<T: DeserializeOwned + Default>(node: &LocalMember, name: &str) -> T {
    let read = std::fs::read_to_string(node.run_dir().join(name)).and_then(|text| {
        text.strip_prefix(&header(node))
            .map_or_else(|| Ok(T::default()), |json| Ok(serde_json::from_str(json)?))
    });
    read.unwrap_or_else(|error| {
        if error.kind() != ErrorKind::NotFound {
            tracing::warn!(%error, name, "could not read the fencing state of the previous daemon");
        }
        T::default()
    })
}

/// Replaces the file `name`. A failure must not prevent a fence, so it is only logged.
pub(crate) fn save(node: &LocalMember, name: &str, value: &impl Serialize) {
    let path = node.run_dir().join(name);
    let write = || {
        let temporary = path.with_extension("new");
        std::fs::write(&temporary, header(node) + &serde_json::to_string(value)?)?;
        std::fs::rename(temporary, &path)
    };
    if let Err(error) = write() {
        tracing::warn!(%error, name, "could not save the fencing state for the next daemon");
    }
}
