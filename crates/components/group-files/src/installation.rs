//! What a node has installed of a group's files.
//!
//! The journal says "nothing" from before the first change until after the last sync. After a power failure in between,
//! the node therefore installs a whole version again before it starts the group.

pub(crate) mod local_changes;

use crate::accounts::Accounts;
use crate::error::{Context as _, FilesError};
use crate::format::{load_archive, store_archive};
use crate::install::{BeforeStep, Installer, Step};
use crate::saved_edits::{SavedEdits, save_edits};
use crate::scan::{Scan, capture_node, read_stamp};
use confined::if_found;
use file_store::{Store, StoreError};
use model::desired::FileScope;
use model::stored::FileSet;
use model::{AbsolutePath, ContentHash};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The number of archives whose files the node may still have, after installations that were interrupted.
const RECENT_MAX: usize = 3;

/// A journal has two lists of at most 32 paths, and one error message.
const JOURNAL_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Journal {
    /// `None` while an installation is incomplete.
    #[serde(skip_serializing_if = "Option::is_none")]
    installed: Option<FileSet>,
    /// The archives of the latest installations, newest first.
    recent: Vec<ContentHash>,
    /// The files from before the trial of paths that had no version.
    #[serde(skip_serializing_if = "Option::is_none")]
    fallback: Option<FileSet>,
    /// Services that were running during the installation have not been reloaded.
    needs_reload: bool,
    /// The error of that reload, until the services have been restarted.
    #[serde(skip_serializing_if = "Option::is_none")]
    reload_problem: Option<String>,
    /// The group has run on this node, and has not been seen on another since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_last_owner: bool,
}

/// The files of one group on this node. All methods that take a store access the disk.
#[derive(Debug)]
pub struct Installation {
    journal_path: PathBuf,
    journal: Journal,
    /// The result of the last comparison, with the stamp of the files before it.
    drift: Option<(FileSet, u64, Vec<AbsolutePath>)>,
}

impl Installation {
    /// Reads the journal. If there is none, nothing counts as installed.
    pub fn open(journal_path: PathBuf) -> Result<Self, FilesError> {
        let bytes =
            if_found(confined::read_file(&journal_path, JOURNAL_BYTES_MAX)).context("read", &journal_path)?;
        let journal = bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        let journal =
            journal.map_err(|source| FilesError::DamagedJournal { path: journal_path.clone(), source })?;
        Ok(Self { journal_path, journal: journal.unwrap_or_default(), drift: None })
    }

    /// The archives that the journals in `dir` need for their fallbacks. Fails if any journal cannot be read.
    pub fn read_fallback_archives(dir: &Path) -> Result<Vec<ContentHash>, FilesError> {
        let Some(open) = if_found(confined::Dir::open(dir)).context("open", dir)? else {
            return Ok(Vec::new());
        };
        let mut archives = Vec::new();
        for name in open.list_names().context("list", dir)? {
            let path = dir.join(name.context("list", dir)?.0);
            if path.extension().is_some_and(|extension| extension == "json") {
                archives.extend(Self::open(path)?.fallback().map(|files| files.archive));
            }
        }
        Ok(archives)
    }

    fn write_journal(&mut self, journal: Journal) -> Result<(), FilesError> {
        let bytes = serde_json::to_vec(&journal).context("encode", &self.journal_path)?;
        file_store::write_atomic(&self.journal_path, &bytes).context("write", &self.journal_path)?;
        self.journal = journal;
        Ok(())
    }

    /// Whether these files were installed completely. They may have been edited since.
    pub fn has(&self, files: &FileSet) -> bool {
        let covers = |installed: &FileSet| {
            installed.archive == files.archive && files.scope.roots_outside(&installed.scope).next().is_none()
        };
        self.journal.installed.as_ref().is_some_and(covers)
    }

    /// The files to return to after a trial, if no published version covers their paths.
    pub fn fallback(&self) -> Option<&FileSet> {
        self.journal.fallback.as_ref()
    }

    /// Stores the `published` archive and the node's files in the rest of `scope` as the fallback, unless there is one.
    pub fn keep_fallback(
        &mut self,
        store: &Store,
        scope: &FileScope,
        published: Option<ContentHash>,
    ) -> Result<(), FilesError> {
        if self.journal.fallback.is_some() {
            return Ok(());
        }
        let mut previous = match published.map(|hash| load_archive(store, &hash)) {
            None | Some(Err(FilesError::Store(StoreError::Absent(_)))) => Default::default(),
            Some(archive) => archive?,
        };
        previous.extend_from(capture_node(scope)?);
        let fallback =
            Some(FileSet { archive: store_archive(store, &previous.encode()?)?, scope: scope.clone() });
        self.write_journal(Journal { fallback, ..self.journal.clone() })
    }

    /// Whether services may still use earlier files.
    pub fn needs_reload(&self) -> bool {
        self.journal.needs_reload
    }

    /// The reason why services may use earlier files although they were reloaded.
    pub fn reload_problem(&self) -> Option<&String> {
        self.journal.reload_problem.as_ref()
    }

    /// Records that the services were reloaded or have stopped, with the error of the reload.
    pub fn mark_reloaded(&mut self, problem: Option<String>) {
        let journal = Journal { needs_reload: false, reload_problem: problem, ..self.journal.clone() };
        if std::mem::replace(&mut self.journal, journal.clone()) != journal {
            // A full disk must not prevent a start. At worst, the next daemon reloads the services again.
            drop(self.write_journal(journal));
        }
    }

    /// Forgets the fallback, because it or a published version is installed.
    pub fn drop_fallback(&mut self) -> Result<(), FilesError> {
        self.write_journal(Journal { fallback: None, ..self.journal.clone() })
    }

    /// Installs `files`. Local contents that are not in one of the `published` archives are first copied to a directory
    /// whose name begins with `copies`, or linked into `.steadfast-kept` if they are too large. Each directory is
    /// reported to `on_saved`.
    pub fn install(
        &mut self,
        store: &Store,
        files: &FileSet,
        published: &[ContentHash],
        copies: &Path,
        on_saved: impl FnMut(SavedEdits),
    ) -> Result<(), FilesError> {
        self.install_in_steps(store, files, published, copies, on_saved, &mut |_| Ok(()))
    }

    pub(crate) fn install_in_steps(
        &mut self,
        store: &Store,
        files: &FileSet,
        published: &[ContentHash],
        copies: &Path,
        mut on_saved: impl FnMut(SavedEdits),
        before_step: BeforeStep<'_>,
    ) -> Result<(), FilesError> {
        let (accounts, scope) = (Accounts::read()?, &files.scope);
        let mut recent = self.journal.recent.clone();
        recent.retain(|hash| *hash != files.archive && published.contains(hash));
        let mut known = vec![load_archive(store, &files.archive)?];
        // Without an earlier archive, its files are merely copied.
        known.extend(recent.iter().filter_map(|hash| load_archive(store, hash).ok()));
        let local = Scan::run(Path::new("/"), scope, &accounts)?;
        save_edits(&local.archive, &known, copies, &mut on_saved)?;
        recent.insert(0, files.archive);
        recent.truncate(RECENT_MAX);
        self.write_journal(Journal {
            installed: None,
            recent,
            needs_reload: true,
            reload_problem: None,
            ..self.journal.clone()
        })?;
        let mut before_step = |step| {
            before_step(step)?;
            // The syncs may have taken seconds, in which someone may have saved a file.
            if step == Step::Commit {
                let latest = Scan::run(Path::new("/"), scope, &accounts)?.archive;
                let is_file = |path| latest.entry(path).is_some_and(|entry| !entry.is_directory());
                if latest.differences(&local.archive, scope).iter().any(is_file) {
                    save_edits(&latest, &known, copies, &mut on_saved)?;
                }
            }
            Ok(())
        };
        Installer { local: &local, target: &known[0], scope, accounts: &accounts, is_durable: true }
            .run(&mut before_step)?;
        self.write_journal(Journal { installed: Some(files.clone()), ..self.journal.clone() })
    }

    /// The paths that differ from `files`. Contents are read only if some metadata has changed since the last call.
    pub fn find_drift(&mut self, store: &Store, files: &FileSet) -> Result<Vec<AbsolutePath>, FilesError> {
        let stamp = read_stamp(&files.scope);
        if let Some((_, _, paths)) =
            self.drift.as_ref().filter(|(known, at, _)| known == files && Some(*at) == stamp)
        {
            return Ok(paths.clone());
        }
        let accounts = Accounts::read()?;
        let local = Scan::run(Path::new("/"), &files.scope, &accounts)?;
        let published = load_archive(store, &files.archive)?;
        let mut paths = local.find_differences(&published, &files.scope);
        // An installation cannot remove a directory that has such entries.
        paths.retain(|path| {
            published.has(path) || !local.ignored.iter().any(|it| it.starts_with(path.as_path()))
        });
        // Edits come first, because an installation can end them.
        if let Some(point) = local.find_covering_mount(&published).filter(|_| paths.is_empty()) {
            return Err(FilesError::CoveredByMount(point.to_owned()));
        }
        self.drift = stamp.map(|stamp| (files.clone(), stamp, paths.clone()));
        Ok(paths)
    }
}

#[cfg(test)]
crate::golden::formats!("journal": Journal);
