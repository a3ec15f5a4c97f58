//! Installs the published files of groups on this node, and keeps resources from starting with any others.
//!
//! An installation excludes the starts of the group's resources, and each start first completes the installation that is
//! due. Groups have their runtime names here.
//!
//! * `archives`: this node's store of archives, and their transfer from other nodes.
//! * `installing`: changes the files.

pub(crate) mod archives;
mod installing;

use crate::member::LocalMember;
use crate::tasks::off_thread;
use execution::files::{Trial, current_version, published_files};
use file_store::Store;
use group_files::{FilesError, Installation, SavedEdits};
use model::desired::{FileScope, GroupSpec};
use model::stored::{ClusterState, FileSet};
use model::{AbsolutePath, ContentHash, Generation, GroupName, Moment};
use node_data::clock;
use resource_api::ResourceId;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Mutex, MutexGuard, OwnedRwLockReadGuard, RwLock};

/// The files of all groups on this node.
pub(crate) struct LocalFiles {
    node: Arc<LocalMember>,
    groups: nonpoison::Mutex<BTreeMap<GroupName, Arc<LocalGroup>>>,
    /// Opened on first use, because most clusters have no files.
    store: tokio::sync::OnceCell<Store>,
}

/// The files of one group. Its locks are taken in the order of the fields.
#[derive(Default)]
pub(crate) struct LocalGroup {
    /// Held while this node coordinates a publication.
    pub(crate) publishing: Mutex<()>,
    /// Held from an installation until the services have been reloaded and checked.
    pub(crate) activity: Arc<Mutex<()>>,
    state: Mutex<GroupState>,
    /// Starts read, and an installation writes.
    starts: Arc<RwLock<()>>,
    /// Only threads of normal priority lock it, so work on the disk stays exclusive if its caller is cancelled.
    installation: Arc<nonpoison::Mutex<Option<Installation>>>,
}

#[derive(Default)]
pub(crate) struct GroupState {
    pub(crate) trial: Option<Trial>,
    pub(crate) displaced: Option<installing::Displaced>,
    /// The archive that was last captured on this node, until the next installation.
    pub(crate) captured: Option<ContentHash>,
    /// The copies that the last installation has made.
    pub(crate) last_saved: Vec<SavedEdits>,
    /// The paths that had a version at the last scan since the last installation.
    pub(crate) managed: Option<FileScope>,
    /// Initially `false`, because the previous daemon may have exited before the reload.
    is_systemd_reloaded: bool,
    /// Increases with each installation, so that a reload can tell whether it was one of the files that are there now.
    pub(crate) installations: u64,
    /// Since when every comparison has found unpublished changes.
    pub(crate) drift_since: Option<Moment>,
    /// Until then, a publication of this node's files may be under way, and their changes raise no new alarm.
    pub(crate) publishing_until: Moment,
    /// The last installation outside a trial that no response to a publication has named yet.
    pub(crate) unreported: Option<Installed>,
}

/// A completed installation.
pub(crate) struct Installed {
    pub(crate) saved: Vec<SavedEdits>,
}

/// Exclusive access to the files of a group.
pub(crate) struct OpenGroup<'a> {
    files: &'a LocalFiles,
    local: &'a LocalGroup,
    spec: &'a GroupSpec,
    pub(crate) state: MutexGuard<'a, GroupState>,
}

impl LocalFiles {
    pub(crate) fn new(node: &Arc<LocalMember>) -> Arc<Self> {
        Arc::new(Self { node: node.clone(), groups: Default::default(), store: Default::default() })
    }

    pub(crate) fn group(&self, name: &GroupName) -> Arc<LocalGroup> {
        self.groups.lock().entry(name.clone()).or_default().clone()
    }

    pub(crate) async fn open<'a>(&'a self, local: &'a LocalGroup, spec: &'a GroupSpec) -> OpenGroup<'a> {
        OpenGroup { files: self, local, spec, state: local.state.lock().await }
    }

    /// The archives of the retained versions, oldest first.
    pub(crate) fn retained_archives(&self, group: &GroupName) -> Vec<ContentHash> {
        // Without the state, no contents count as held by a version, so all of them are protected.
        let Ok(state) = self.node.last_known_runtime_state() else { return Vec::new() };
        let versions = state.files.get(group).into_iter().flat_map(|record| &record.versions);
        versions.map(|version| version.contents.files.archive).collect()
    }

    /// Makes sure that a resource starts with one whole version. No other is installed until the result is dropped.
    /// `is_in_use` tells whether a resource of the group may be running with its files.
    pub(crate) async fn prepare_start(
        &self,
        id: &ResourceId,
        is_in_use: impl Fn(&GroupSpec) -> bool,
    ) -> Result<Option<OwnedRwLockReadGuard<()>>, String> {
        let state = self.node.last_known_runtime_state()?;
        let reads_files = |spec: &&GroupSpec| {
            !spec.policy.files.is_empty()
                && spec.resources.iter().any(|it| it.name == id.resource && it.may_read_files())
        };
        let Some(spec) = state.spec.group(&id.group).filter(reads_files) else { return Ok(None) };
        let local = self.group(&id.group);
        let mut group = self.open(&local, spec).await;
        let failed = |why| format!("cannot install the group's files: {why}");
        while let Some(wanted) = group.wanted_files().await.map_err(failed)? {
            // Unpublished edits survive any start on the last owner, but do not take part in a takeover.
            let is_takeover = !group.is_last_owner().await.map_err(failed)? && !is_in_use(spec);
            let is_due = !group.has(&wanted).await.map_err(failed)?
                || is_takeover && group.find_drift(&wanted).await.is_ok_and(|paths| !paths.is_empty());
            if !is_due || group.install_if_still_wanted(&wanted, || is_in_use(spec)).await.map_err(failed)? {
                break;
            }
        }
        if !is_in_use(spec) {
            group.mark_reloaded(None).await.map_err(failed)?;
        }
        group.set_last_owner(true).await.map_err(failed)?;
        Ok(Some(local.starts.clone().read_owned().await))
    }
}

/// The generation in which this node owns the group.
pub(crate) fn own_generation(
    node: &LocalMember,
    state: &ClusterState,
    group: &GroupName,
) -> Option<Generation> {
    Some(state.groups.get(group)?.ownerships.get(&node.id()?)?.generation)
}

impl OpenGroup<'_> {
    /// Runs work on the disk.
    pub(crate) async fn with_installation<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Installation, &Store) -> Result<T, FilesError> + Send + 'static,
    ) -> Result<T, String> {
        let (store, installation) = (self.files.store().await?, self.local.installation.clone());
        let journal = self.files.node.dir.group_files().join(format!("{}.json", self.spec.name));
        let run = move || match &mut *installation.lock() {
            Some(open) => work(open, &store),
            closed => work(closed.insert(Installation::open(journal)?), &store),
        };
        off_thread(run).await.map_err(|error| error.to_string())
    }

    /// Ends a trial that can no longer be committed. Returns whether one remains.
    pub(crate) fn has_open_trial(&mut self) -> bool {
        let node = &self.files.node;
        let Ok(state) = node.last_known_runtime_state() else { return self.state.trial.is_some() };
        let version = current_version(&state, &self.spec.name);
        self.state
            .trial
            .take_if(|trial| !trial.is_open(clock::moment(), version, node.is_up(trial.coordinator)));
        self.state.trial.is_some()
    }

    /// The files of a trial, or else those from before a failed trial of new paths, or else the published ones.
    pub(crate) async fn wanted_files(&mut self) -> Result<Option<FileSet>, String> {
        // `self.spec` may be minutes old.
        let state = self.files.node.last_known_runtime_state()?;
        let Some(spec) = state.spec.group(&self.spec.name) else { return Ok(None) };
        let (published, scope) = (published_files(&state, spec), spec.file_scope());
        let listed = |files: FileSet| FileSet { scope: files.scope.intersection(&scope), ..files };
        if self.has_open_trial() {
            return Ok(self.state.trial.as_ref().map(|trial| listed(trial.files.clone())));
        }
        if published.as_ref().is_some_and(|published| published.scope == scope) {
            return Ok(published);
        }
        let fallback = self.with_installation(|installation, _| Ok(installation.fallback().cloned())).await?;
        let fallback = fallback.map(listed);
        let has_more = |files: &FileSet| {
            published.as_ref().is_none_or(|it| files.scope.roots_outside(&it.scope).next().is_some())
        };
        Ok(fallback.filter(has_more).or(published))
    }

    pub(crate) async fn has(&self, files: &FileSet) -> Result<bool, String> {
        let files = files.clone();
        self.with_installation(move |installation, _| Ok(installation.has(&files))).await
    }

    pub(crate) async fn find_drift(&self, files: &FileSet) -> Result<Vec<AbsolutePath>, String> {
        self.files.fetch_archive(files.archive).await?;
        let files = files.clone();
        self.with_installation(move |installation, store| installation.find_drift(store, &files)).await
    }

    pub(crate) async fn mark_reloaded(&self, problem: Option<String>) -> Result<(), String> {
        let mark = |installation: &mut Installation, _: &_| {
            installation.mark_reloaded(problem);
            Ok(())
        };
        self.with_installation(mark).await
    }

    pub(crate) async fn is_last_owner(&self) -> Result<bool, String> {
        self.with_installation(|installation, _| Ok(installation.is_last_owner())).await
    }

    pub(crate) async fn set_last_owner(&self, is_last_owner: bool) -> Result<(), String> {
        let set = move |installation: &mut Installation, _: &_| {
            installation.set_last_owner(is_last_owner);
            Ok(())
        };
        self.with_installation(set).await
    }
}
