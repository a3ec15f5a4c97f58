//! Changes the files of a group on this node: installs a version, restores saved copies, and reloads systemd.
//!
//! A download or a slow start may delay an installation for minutes. Its caller therefore first obtains [`NoStarts`], and
//! only then checks that the reason for it still holds.

use super::{Installed, LocalFiles, OpenGroup};
use execution::files::{Trial, current_version, list_paths, lists_systemd_units, published_files};
use group_files::{Restoration, SavedEdits};
use model::stored::FileSet;
use model::{GroupName, NodeId};
use node_data::clock;
use process::{Job, Termination};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::RwLockWriteGuard;

/// A reload of systemd runs all generators.
const SYSTEMD_RELOAD_TIMEOUT: Duration = Duration::from_secs(90);

/// Shows that no resource of the group is starting.
pub(crate) struct NoStarts<'a> {
    _guard: RwLockWriteGuard<'a, ()>,
}

/// The unpublished files that a trial has replaced. They are restored if it is not committed.
pub(crate) struct Displaced {
    base_version: u64,
    directory: PathBuf,
}

impl LocalFiles {
    /// The directory that has the copies of replaced files.
    pub(crate) fn edits_dir(&self) -> PathBuf {
        self.node.dir.group_files().join("edits")
    }

    fn configured_name(&self, group: &GroupName) -> GroupName {
        self.node.runtime_names().configured_group(group).clone()
    }

    /// Names the copies, and the command that restores them.
    pub(crate) fn describe_copies(&self, group: &GroupName, saved: &SavedEdits) -> String {
        if !saved.directory.starts_with(self.edits_dir()) {
            return format!("{}; to restore them, move them back with `mv`", saved.directory.display());
        }
        format!(
            "{}; to restore them, run `steadfast files restore {} {} --node {}`",
            saved.directory.display(),
            self.configured_name(group),
            saved.directory.file_name().unwrap_or_default().to_string_lossy(),
            self.node.name()
        )
    }

    pub(crate) fn describe_saved(&self, group: &GroupName, saved: &SavedEdits) -> String {
        let (paths, copies) = (list_paths(&saved.paths), self.describe_copies(group, saved));
        format!("unpublished contents of {paths} were replaced; their copies are in {copies}")
    }
}

impl<'a> OpenGroup<'a> {
    /// Obtains the archive, and waits until the starts in progress have ended.
    pub(crate) async fn prepare_installation(&self, files: &FileSet) -> Result<NoStarts<'a>, String> {
        self.files.fetch_archive(files.archive).await?;
        self.files.check_scope(&files.scope)?;
        Ok(self.exclude_starts().await)
    }

    pub(crate) async fn exclude_starts(&self) -> NoStarts<'a> {
        NoStarts { _guard: self.local.starts.write().await }
    }

    /// Installs the result of [`Self::wanted_files`]. Returns `false`, and changes nothing, if that has changed meanwhile.
    pub(crate) async fn install_if_still_wanted(
        &mut self,
        files: &FileSet,
        is_in_use: impl Fn() -> bool,
    ) -> Result<bool, String> {
        let no_starts = self.prepare_installation(files).await?;
        if self.wanted_files().await?.as_ref() != Some(files) {
            return Ok(false);
        }
        self.write_files(&no_starts, files).await?;
        self.state.unreported = Some(Installed { saved: self.state.last_saved.clone() });
        let state = self.files.node.last_known_runtime_state()?;
        let version = current_version(&state, &self.spec.name);
        if self.state.trial.is_none()
            && let Some(displaced) = self.state.displaced.take().filter(|it| it.base_version == version)
        {
            self.restore_copies(&no_starts, displaced.directory.clone()).await?;
            // The published version follows a fallback, and replaces the files again.
            if published_files(&state, self.spec).is_some_and(|published| published != *files) {
                self.state.displaced = Some(displaced);
            }
        }
        self.complete_change(&no_starts, is_in_use).await.map(|()| true)
    }

    /// Whether this node is the `source` of a publication, and has installed no files since their capture. An equal capture
    /// for an earlier publication does not count, because the edits since then were not made during this one.
    pub(crate) fn is_source_of(&self, files: &FileSet, source: Option<NodeId>) -> bool {
        source.is_some() && source == self.files.node.id() && self.state.captured == Some(files.archive)
    }

    /// Begins a trial. Its source has the files already, and keeps whatever has changed since they were captured.
    pub(crate) async fn begin_trial(
        &mut self,
        no_starts: NoStarts<'_>,
        trial: Trial,
        source: Option<NodeId>,
        is_in_use: impl Fn() -> bool,
    ) -> Result<(), String> {
        let (files, base_version) = (trial.files.clone(), trial.base_version);
        (self.state.trial, self.state.displaced) = (Some(trial), None);
        if self.is_source_of(&files, source) {
            self.note_change();
            self.with_installation(move |installation, _| installation.adopt_files(&files)).await?;
        } else {
            let written = self.write_files(&no_starts, &files).await;
            let mut directories = self.state.last_saved.iter().map(|saved| &saved.directory);
            let directory = directories.rfind(|it| it.starts_with(self.files.edits_dir())).cloned();
            self.state.displaced = directory.map(|directory| Displaced { base_version, directory });
            written?;
        }
        self.complete_change(&no_starts, is_in_use).await
    }

    /// Applies the saved changes in a directory to the node's files.
    pub(crate) async fn restore_copies(
        &mut self,
        _: &NoStarts<'_>,
        directory: PathBuf,
    ) -> Result<Restoration, String> {
        let (scope, copies, source) = (self.spec.file_scope(), self.copies_prefix(), directory.clone());
        self.files.check_scope(&scope)?;
        let published = published_files(&*self.files.node.last_known_runtime_state()?, self.spec);
        self.note_change();
        let restore = self.with_installation(move |installation, store| {
            // Without the archive, its files are merely copied too.
            let published = published.and_then(|it| group_files::load_archive(store, &it.archive).ok());
            installation.restore_saved(&source, &scope, published.unwrap_or_default(), &copies)
        });
        let (restored, group) = (restore.await?, self.files.configured_name(&self.spec.name));
        restored.saved.iter().for_each(|saved| self.files.node.log.raise(saved_event(&group, saved)));
        if !restored.paths.is_empty() {
            let (paths, directory) = (list_paths(&restored.paths), directory.display().to_string());
            self.files.node.log.raise(events::LocalEditsRestored { group, paths, directory });
        }
        Ok(restored)
    }

    /// Makes the next start use the changed files.
    pub(crate) async fn complete_change(
        &mut self,
        _: &NoStarts<'_>,
        is_in_use: impl Fn() -> bool,
    ) -> Result<(), String> {
        if !is_in_use() {
            self.mark_reloaded(None).await?;
        }
        self.reload_systemd_if_due().await
    }

    /// Reloads systemd if the group lists units or drop-ins, unless that was done since the last change.
    pub(crate) async fn reload_systemd_if_due(&mut self) -> Result<(), String> {
        if self.state.is_systemd_reloaded || !lists_systemd_units(&self.spec.file_scope()) {
            return Ok(());
        }
        if self.files.node.config.platform.owns_machine() && Path::new("/run/systemd/system").is_dir() {
            let mut job = Job::new("/bin/systemctl");
            job.args.push("daemon-reload".into());
            let failed = |why: String| format!("`systemctl daemon-reload` failed: {why}");
            let ended =
                process::run(&job, SYSTEMD_RELOAD_TIMEOUT).await.map_err(|it| failed(it.to_string()))?;
            match ended.termination {
                Termination::Exited(0) => {}
                Termination::TimedOut => return Err(failed("it timed out".to_owned())),
                _ => return Err(failed(ended.output.trim().to_owned())),
            }
        }
        self.state.is_systemd_reloaded = true;
        Ok(())
    }

    fn note_change(&mut self) {
        let state = &mut *self.state;
        state.installations += 1;
        (state.drift_since, state.captured, state.last_saved) = (None, None, Vec::new());
        (state.is_systemd_reloaded, state.managed) = (false, None);
    }

    fn copies_prefix(&self) -> PathBuf {
        let date = clock::wall().to_string().chars().take_while(|c| *c != 'T').collect::<String>();
        self.files.edits_dir().join(format!("{}-{date}", self.files.configured_name(&self.spec.name)))
    }

    /// Sets `last_saved` even if it fails.
    async fn write_files(&mut self, _: &NoStarts<'_>, files: &FileSet) -> Result<(), String> {
        let published = self.files.retained_archives(&self.spec.name);
        let (files, copies) = (files.clone(), self.copies_prefix());
        let (group, log) = (self.files.configured_name(&self.spec.name), self.files.node.log.clone());
        self.note_change();
        let install = self.with_installation(move |installation, store| {
            let mut saved = Vec::new();
            let result = installation.install(store, &files, &published, &copies, |edits| {
                log.raise(saved_event(&group, &edits));
                saved.push(edits);
            });
            Ok((saved, result))
        });
        let (saved, result) = install.await?;
        self.state.last_saved = saved;
        result.map_err(|error| error.to_string())
    }
}

fn saved_event(group: &GroupName, saved: &SavedEdits) -> events::LocalEditsSaved {
    let (paths, directory) = (list_paths(&saved.paths), saved.directory.display().to_string());
    events::LocalEditsSaved { group: group.clone(), paths, directory }
}
