//! The file share witness: the record is stored as numbered files in a directory, typically on NFS or SMB.
//!
//! Each version is a separate file named `vote-` plus a 20-digit number. The highest number is the newest version. To
//! replace version 7, a writer creates a file under a random name, syncs it, and hard-links it to the name of version
//! 8. The file server lets only one writer create that link, so at most one update of each version succeeds, even with
//! client-side caching. A file system without hard links is rejected.
//!
//! # Reading
//!
//! NFS clients cache name lookups, including negative ones. A read therefore opens the directory, which makes the
//! client revalidate it with the server (unless it is mounted with `nocto`), and then looks up the next numbers by
//! name. An SMB client may still miss a file that is less than a second old. The subsequent update is then rejected,
//! because the name already exists.
//!
//! # Size
//!
//! The newest 1000 files are retained, as are all files less than a day old by the file server's clock. That is 4 MiB
//! with 4 KiB blocks. With more than 1000 updates a day, the directory holds one day's files: 340 MiB at one update per
//! second.
//!
//! Files are removed in ascending order, so the number after an existing file is free only if it was never used. After
//! claiming its number, each update verifies that the preceding file is still the one that was read. This rejects an
//! update that was delayed until its number had been used and removed, and detects an emptied or restored directory.

mod files;
mod numbered;
mod problem;

#[cfg(test)]
mod tests;

use crate::limiter::AccessPermit;
use crate::worker::FileWorker;
use crate::{Server, StorageError};
use nonpoison::Mutex;
pub(crate) use numbered::FileVersion;
use numbered::{NumberedFiles, RECORD_PREFIX, TRIAL_PREFIX};
use problem::DirectoryError;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::time::Instant;

/// A record in a directory.
#[derive(Debug)]
pub(crate) struct Directory {
    /// The location, for error messages.
    location: String,
    path: PathBuf,
    worker: Arc<FileWorker>,
    files: Arc<Mutex<NumberedFiles>>,
}

impl Directory {
    pub(crate) fn new(location: String, path: &Path) -> std::io::Result<Self> {
        let files = NumberedFiles::new(path.to_owned(), RECORD_PREFIX);
        let worker = Arc::new(FileWorker::start()?);
        Ok(Self { location, path: path.to_owned(), worker, files: Arc::new(Mutex::new(files)) })
    }

    /// The scratch record `id` in the same directory, served by the same worker thread.
    pub(crate) fn scratch(&self, id: u64) -> Self {
        let prefix = format!("{TRIAL_PREFIX}{id:016x}-");
        let files = Arc::new(Mutex::new(NumberedFiles::new(self.path.clone(), prefix)));
        Self { location: self.location.clone(), path: self.path.clone(), worker: self.worker.clone(), files }
    }

    /// Identifies the server from the mount that contains the directory.
    pub(crate) async fn server(&self, permit: AccessPermit) -> Result<Server, StorageError> {
        let path = self.path.clone();
        self.run(permit, move |_| Ok(Server::of_mount(&files::OpenDir::open(&path)?.mount_entry()?))).await
    }

    /// Returns the newest version and its content, or `None` if there is no record.
    pub(crate) async fn read(
        &self,
        permit: AccessPermit,
    ) -> Result<Option<(FileVersion, Vec<u8>)>, StorageError> {
        self.run(permit, NumberedFiles::read).await
    }

    /// Writes the successor of `current` and returns its version, or `None` if `current` is not the newest version.
    pub(crate) async fn replace(
        &self,
        permit: AccessPermit,
        current: Option<FileVersion>,
        content: Vec<u8>,
        deadline: Instant,
    ) -> Result<Option<FileVersion>, StorageError> {
        let deadline = deadline.into_std();
        let version = self.run(permit, move |files| files.replace(current, &content, deadline)).await?;
        if version.is_some() {
            let files = self.files.clone();
            // Cleanup runs in the background. A file that cannot be removed is retried after the next update.
            drop(self.worker.run(move || lock(&files).remove_outdated()));
        }
        Ok(version)
    }

    /// Reads the newest version and performs the steps of an update without adding a version.
    pub(crate) async fn probe(&self, permit: AccessPermit) -> Result<(), StorageError> {
        self.run(permit, NumberedFiles::probe).await
    }

    /// Removes all versions.
    pub(crate) async fn remove(&self, permit: AccessPermit) -> Result<(), StorageError> {
        self.run(permit, NumberedFiles::remove_all).await
    }

    /// Runs a task on the worker thread. The permit is held until the task completes, even if the caller gives up.
    async fn run<T: Send + 'static>(
        &self,
        permit: AccessPermit,
        task: impl FnOnce(&mut NumberedFiles) -> Result<T, DirectoryError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let files = self.files.clone();
        let done = self.worker.run(move || {
            let done = task(&mut lock(&files));
            drop(permit);
            done
        });
        let (problem, remedy) = match done.await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(problem)) => problem.describe(&self.path),
            Err(_) => ("the I/O worker thread has exited".to_owned(), "restart steadfast".to_owned()),
        };
        Err(StorageError::Failed { location: self.location.clone(), problem, remedy })
    }
}

fn lock(files: &Mutex<NumberedFiles>) -> std::sync::MutexGuard<'_, NumberedFiles> {
    files.lock()
}
