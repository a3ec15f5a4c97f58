//! This node's store of archives. Every node keeps every retained version, and fetches those that it lacks.

use super::LocalFiles;
use crate::tasks::off_thread;
use api::endpoint::caller::Peer;
use api::endpoint::{PeerEndpoint, RawBody};
use file_store::{Store, StoreError};
use group_files::{ARCHIVE_BYTES_MAX, Archive, FilesError, Installation};
use model::desired::FileScope;
use model::{ContentHash, NodeId};
use node_data::clock;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Returns the chunk of an archive that begins at an offset. Since protocol 4.
pub const ARCHIVE_CHUNK: PeerEndpoint<Peer, (ContentHash, u64), RawBody> =
    PeerEndpoint::new("/peer/v1/file-archive");

/// A message that is queued behind one chunk is delayed by a few milliseconds.
const CHUNK_BYTES: usize = 1 << 20;

const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// The interval at which earlier versions are fetched, and unused archives removed.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(60);

/// How long an archive is kept that no version uses. It covers a publication, and a database that is catching up.
const UNUSED_AGE_MAX: Duration = Duration::from_secs(3_600);

impl LocalFiles {
    pub(crate) async fn store(&self) -> Result<Store, String> {
        let dir = self.node.dir.group_files().join("archives");
        let open = || {
            off_thread(move || {
                let store = Store::open(&dir).map_err(|error| error.to_string())?;
                let synced = dir.ancestors().skip(1).take(2).try_for_each(file_store::sync_dir);
                synced.map(|()| store).map_err(|error| format!("cannot sync {}: {error}", dir.display()))
            })
        };
        self.store.get_or_try_init(open).await.cloned()
    }

    /// Runs work on the store.
    pub(crate) async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, FilesError> + Send + 'static,
    ) -> Result<T, String> {
        let store = self.store().await?;
        off_thread(move || work(&store)).await.map_err(|error| error.to_string())
    }

    /// Refuses paths that overlap this node's data directory, which the cluster configuration does not know.
    pub(crate) fn check_scope(&self, scope: &FileScope) -> Result<(), String> {
        let own = self.node.dir.path();
        match scope
            .roots()
            .iter()
            .find(|root| own.starts_with(root.as_path()) || root.as_path().starts_with(own))
        {
            Some(root) => Err(format!("{root} overlaps the node's `data_dir`; remove it from `files`")),
            None => Ok(()),
        }
    }

    pub(crate) async fn read_chunk(&self, archive: ContentHash, offset: u64) -> Result<Vec<u8>, String> {
        self.with_store(move |store| Ok(store.read_chunk(&archive, offset, CHUNK_BYTES)?)).await
    }

    /// Copies an archive from another node, unless this one has it.
    pub(crate) async fn fetch_archive(&self, archive: ContentHash) -> Result<(), String> {
        if self.with_store(move |store| Ok(store.has(&archive))).await? {
            return Ok(());
        }
        let mut errors = Vec::new();
        for other in self.node.other_nodes() {
            match self.download(other.id, archive).await {
                Ok(bytes) => {
                    return self
                        .with_store(move |store| Ok(store.put(&archive, &mut &bytes[..]).map(drop)?))
                        .await;
                }
                Err(why) => errors.push(format!("{}: {why}", other.name)),
            }
        }
        Err(format!("no node that is up has the version ({})", execution::files::list_paths(errors)))
    }

    async fn download(&self, from: NodeId, archive: ContentHash) -> Result<Vec<u8>, String> {
        if !self.node.is_up(from) {
            return Err("down".to_owned());
        }
        let mut bytes = Vec::new();
        while bytes.len() <= ARCHIVE_BYTES_MAX {
            let request = (archive, bytes.len() as u64);
            let chunk = self
                .node
                .call(from, ARCHIVE_CHUNK, &request, CHUNK_TIMEOUT)
                .await
                .map_err(|error| error.to_string())?;
            bytes.extend_from_slice(&chunk);
            if chunk.len() < CHUNK_BYTES {
                break;
            }
        }
        let verify = move || (group_files::hash_bytes(&bytes) == archive).then_some(bytes);
        off_thread(verify).await.ok_or_else(|| "its copy is corrupt".to_owned())
    }

    /// Reads a verified archive. A corrupt copy is replaced with that of another node.
    pub(crate) async fn read_archive(&self, archive: ContentHash) -> Result<Vec<u8>, String> {
        let read = move |store: &Store| {
            let mut bytes = Vec::new();
            match store.read(&archive, &mut bytes) {
                Err(StoreError::Absent(_) | StoreError::Corrupt(_)) => Ok(None),
                result => Ok(result.map(|_| Some(bytes))?),
            }
        };
        if let Some(bytes) = self.with_store(read).await? {
            return Ok(bytes);
        }
        self.fetch_archive(archive).await?;
        self.with_store(read)
            .await?
            .ok_or_else(|| "the disk does not return the archive that was written".to_owned())
    }

    /// Reads an archive with the owners as they were published.
    pub(crate) async fn load_archive(&self, archive: ContentHash) -> Result<Archive, String> {
        let encoded = self.read_archive(archive).await?;
        self.with_store(move |_| Archive::decode(&encoded)).await
    }
}

/// Fetches the retained versions, and removes the others. Never returns.
pub(crate) async fn maintain_archives(files: Arc<LocalFiles>) {
    let (node, began) = (&files.node, clock::moment());
    loop {
        clock::next_tick(MAINTENANCE_INTERVAL).await;
        let Ok(state) = node.state() else { continue };
        let versions = state.files.values().flat_map(|record| &record.versions);
        let mut used: BTreeSet<_> = versions.map(|version| version.contents.files.archive).collect();
        for archive in &used {
            // The installation reports a missing current version.
            drop(files.fetch_archive(*archive).await);
        }
        if !files.store.initialized() || !node.quorum().has || clock::moment().since(began) < UNUSED_AGE_MAX {
            continue;
        }
        let dir = node.dir.group_files();
        let removed = files.with_store(move |store| {
            used.extend(Installation::read_fallback_archives(&dir)?);
            Ok(store.retain_only(&used, UNUSED_AGE_MAX)?)
        });
        if let Err(error) = removed.await {
            tracing::warn!(%error, "could not remove unused versions of published files");
        }
    }
}
