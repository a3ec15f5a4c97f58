//! Keeps this node's copy of the incidents on disk, so that an all-clear follows even if all daemons restart.
//!
//! The file is not flushed. If it is lost or damaged, the other nodes provide their copies.

use super::Ledgers;
use std::path::{Path, PathBuf};
use tokio::task::JoinHandle;

/// The name of the file in the data directory. The number is the version of its format.
const FILE_NAME: &str = "notifications-v1.json";

pub(super) struct LedgerFile {
    path: PathBuf,
    /// The content of the latest write.
    pub(super) saved: Ledgers,
    writing: Option<JoinHandle<()>>,
}

impl LedgerFile {
    pub(super) async fn load_from(data_dir: &Path) -> Self {
        let (path, source) = (data_dir.join(FILE_NAME), data_dir.join(FILE_NAME));
        let read = scheduling::spawn_blocking(move || {
            serde_json::from_slice::<Ledgers>(&std::fs::read(source).ok()?).ok()
        });
        Self { path, saved: read.await.ok().flatten().unwrap_or_default(), writing: None }
    }

    /// Starts a write unless one is in progress. A stalled disk must not delay a notification.
    pub(super) fn save_if_changed(&mut self, ledgers: &Ledgers) {
        if self.saved == *ledgers || self.writing.as_ref().is_some_and(|write| !write.is_finished()) {
            return;
        }
        self.saved.clone_from(ledgers);
        let (path, ledgers) = (self.path.clone(), ledgers.clone());
        self.writing = Some(scheduling::spawn_blocking(move || {
            if let Err(error) = replace_file(&path, &ledgers) {
                tracing::warn!("cannot write {}: {error}", path.display());
            }
        }));
    }
}

fn replace_file(path: &Path, ledgers: &Ledgers) -> std::io::Result<()> {
    file_store::write_unsynced(path, serde_json::to_vec(ledgers)?)
}
