//! The record as numbered files in a directory, which may lie on NFS or SMB.
//!
//! Each state is a file of its own, `vote-` and a number of 20 digits. The highest number is the newest state. A change
//! of state 7 writes a file under a random name, syncs it, and links it to the name of number 8. The file server lets
//! one of several writers do that, so one change to each state succeeds, also if clients cache. A file system without
//! hard links is refused.
//!
//! # Reading
//!
//! Clients of NFS cache names, also of files that do not exist. So a read opens the folder, which makes the client ask
//! the server whether the folder has changed (unless it is mounted with `nocto`), and then looks up the next numbers by
//! name. A client of SMB may still miss a file that is younger than a second. The change that follows is then refused,
//! because the name is taken.
//!
//! # Size
//!
//! The newest 1000 files stay, and all that are younger than a day by the file server's clock. That is 4 MiB where blocks
//! have 4 KiB. With more than 1000 changes a day the folder holds those of one day: one change each second makes 340 MiB.
//!
//! Files are removed in the order of their numbers. So the number after an existing file is free only if nobody ever took
//! it. Each change checks, after it took its number, that the file before it is still the one that was read. This refuses
//! a change that was delayed until its number had been taken and removed, and a folder that was emptied or restored.

mod files;
mod numbered;
mod problem;

#[cfg(test)]
mod tests;

use crate::StorageError;
use crate::record::{hex, random_tag};
use crate::turns::Turn;
use crate::worker::FileWorker;
pub(crate) use numbered::FileVersion;
use numbered::{NumberedFiles, RECORD, TRIAL};
use problem::FolderProblem;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::time::Instant;

/// A record in a directory.
#[derive(Debug)]
pub(crate) struct Directory {
    /// The place, for errors.
    place: String,
    path: PathBuf,
    worker: Arc<FileWorker>,
    files: Arc<Mutex<NumberedFiles>>,
}

impl Directory {
    pub(crate) fn new(place: String, path: &Path) -> std::io::Result<Self> {
        let files = NumberedFiles::new(path.to_owned(), RECORD);
        let worker = Arc::new(FileWorker::start()?);
        Ok(Self { place, path: path.to_owned(), worker, files: Arc::new(Mutex::new(files)) })
    }

    /// Another record in the same directory, which the same thread reads and writes.
    pub(crate) fn scratch(&self) -> std::io::Result<Self> {
        let prefix = format!("{TRIAL}{}-", hex(&random_tag()?));
        let files = Arc::new(Mutex::new(NumberedFiles::new(self.path.clone(), prefix)));
        Ok(Self { place: self.place.clone(), path: self.path.clone(), worker: self.worker.clone(), files })
    }

    /// Version and content of the newest state. `None` if there is none.
    pub(crate) async fn read(&self, turn: Turn) -> Result<Option<(FileVersion, Vec<u8>)>, StorageError> {
        self.run(turn, NumberedFiles::read).await
    }

    /// Adds the state after `current`, and returns its version; `None` if `current` is not the newest.
    pub(crate) async fn replace(
        &self,
        turn: Turn,
        current: Option<FileVersion>,
        content: Vec<u8>,
        deadline: Instant,
    ) -> Result<Option<FileVersion>, StorageError> {
        let deadline = deadline.into_std();
        let version = self.run(turn, move |files| files.replace(current, &content, deadline)).await?;
        if version.is_some() {
            let files = self.files.clone();
            // Nobody waits for it. It tries again after the next change to remove a file that it could not remove.
            drop(self.worker.run(move || lock(&files).remove_outdated()));
        }
        Ok(version)
    }

    /// Reads the newest state and takes the steps of a change, without adding a state.
    pub(crate) async fn probe(&self, turn: Turn) -> Result<(), StorageError> {
        self.run(turn, NumberedFiles::probe).await
    }

    /// Removes all states of a scratch record.
    pub(crate) async fn remove(&self, turn: Turn) -> Result<(), StorageError> {
        self.run(turn, NumberedFiles::remove_all).await
    }

    /// Carries out a task on the directory's thread. The turn ends with the task, also if nobody waits any more.
    async fn run<T: Send + 'static>(
        &self,
        turn: Turn,
        task: impl FnOnce(&mut NumberedFiles) -> Result<T, FolderProblem> + Send + 'static,
    ) -> Result<T, StorageError> {
        let files = self.files.clone();
        let done = self.worker.run(move || {
            let done = task(&mut lock(&files));
            drop(turn);
            done
        });
        let (problem, remedy) = match done.await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(problem)) => problem.in_words(&self.path),
            Err(_) => ("the thread for its files has ended".to_owned(), "restart steadfast".to_owned()),
        };
        Err(StorageError::Failed { place: self.place.clone(), problem, remedy })
    }
}

fn lock(files: &Mutex<NumberedFiles>) -> std::sync::MutexGuard<'_, NumberedFiles> {
    files.lock().unwrap_or_else(PoisonError::into_inner)
}
