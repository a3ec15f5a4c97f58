//! Keeps or restores the unpublished changes of a node.

use super::{Installation, Journal, RECENT_MAX};
use crate::accounts::Accounts;
use crate::archive::Archive;
use crate::error::FilesError;
use crate::install::Installer;
use crate::saved_edits::{SavedEdits, save_edits};
use crate::saved_index::apply_saved;
use crate::scan::Scan;
use model::AbsolutePath;
use model::desired::FileScope;
use model::stored::FileSet;
use std::path::Path;

/// Reads this node's files for a comparison. Unlike those of a publication, they may exceed its limits.
pub fn read_local_files(scope: &FileScope) -> Result<Archive, FilesError> {
    Ok(Scan::run(Path::new("/"), scope, &Accounts::read()?)?.archive)
}

/// The result of a restoration.
#[derive(Debug, PartialEq, Eq)]
pub struct Restoration {
    /// The paths that were changed.
    pub paths: Vec<AbsolutePath>,
    /// The copies of the unpublished contents that it has replaced.
    pub saved: Vec<SavedEdits>,
}

impl Installation {
    /// Whether the group has run on this node, and has not been seen on another since.
    pub fn is_last_owner(&self) -> bool {
        self.journal.is_last_owner
    }

    /// Sets [`Self::is_last_owner`]. The journal is written only if that changes it.
    pub fn set_last_owner(&mut self, is_last_owner: bool) {
        if std::mem::replace(&mut self.journal.is_last_owner, is_last_owner) != is_last_owner {
            // A full disk must not prevent a start. At worst, the next daemon saves and replaces an edit.
            drop(self.write_journal(self.journal.clone()));
        }
    }

    /// Records `files`, which were captured on this node, as installed. No file is written, so later changes remain.
    pub fn adopt_files(&mut self, files: &FileSet) -> Result<(), FilesError> {
        let earlier = self.journal.recent.iter().copied().filter(|hash| *hash != files.archive);
        self.write_journal(Journal {
            installed: Some(files.clone()),
            recent: [files.archive].into_iter().chain(earlier).take(RECENT_MAX).collect(),
            needs_reload: true,
            reload_problem: None,
            ..self.journal.clone()
        })
    }

    /// Applies the changes that an installation has saved in `directory` to the files within `scope`. The contents that this
    /// replaces are first copied to a directory whose name begins with `copies`, unless `published` has them.
    pub fn restore_saved(
        &mut self,
        directory: &Path,
        scope: &FileScope,
        published: Archive,
        copies: &Path,
    ) -> Result<Restoration, FilesError> {
        let accounts = Accounts::read()?;
        let local = Scan::run(Path::new("/"), scope, &accounts)?;
        let known = [apply_saved(&local.archive, directory)?, published];
        let paths = local.find_differences(&known[0], scope);
        if paths.is_empty() {
            return Ok(Restoration { paths, saved: Vec::new() });
        }
        let (mut saved, installed) = (Vec::new(), self.journal.installed.clone());
        save_edits(&local.archive, &known, copies, &mut |edits| saved.push(edits))?;
        let journal = Journal { needs_reload: true, reload_problem: None, ..self.journal.clone() };
        self.write_journal(Journal { installed: None, ..journal.clone() })?;
        Installer { local: &local, target: &known[0], scope, accounts: &accounts, is_durable: true }
            .run(&mut |_| Ok(()))?;
        self.write_journal(Journal { installed, ..journal })?;
        Ok(Restoration { paths, saved })
    }
}
