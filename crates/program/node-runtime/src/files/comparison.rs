//! Compares a publication with the files that the owners have now. `execution::files::risks` names the results.

use super::GroupFiles;
use super::open_files::find_written;
use super::requests::{IN_PROGRESS, Step, StepResult, request_step};
use crate::local_files::OpenGroup;
use crate::member::DatabaseClosed;
use execution::drill::ledger::is_possible_owner;
use execution::files::risks::{FileAuthority, Risk, find_expired_replacements, holding_nodes, is_protected};
use execution::files::{list_paths, published_files};
use file_store::Store;
use group_files::{Archive, FilesError, find_certificates, load_archive};
use model::desired::GroupSpec;
use model::stored::FileSet;
use model::{AbsolutePath, ContentHash, NodeId};
use node_data::clock;
use std::path::PathBuf;

/// The archives with which a node's files are compared.
struct Comparison {
    new: FileSet,
    current: Option<FileSet>,
    /// The retained versions, oldest first.
    retained: Vec<ContentHash>,
    /// The name of the node, if a diff is wanted.
    diff_label: Option<String>,
}

impl Comparison {
    fn new(
        files: &GroupFiles,
        spec: &GroupSpec,
        new: &FileSet,
        diff_label: Option<String>,
    ) -> Result<Self, DatabaseClosed> {
        let current = published_files(&*files.node.runtime_state()?, spec);
        Ok(Self {
            new: new.clone(),
            current,
            retained: files.local.retained_archives(&spec.name),
            diff_label,
        })
    }

    /// `written` are the files of `own` that are open for writing.
    fn compare_with(
        &self,
        store: &Store,
        own: &Archive,
        written: &[AbsolutePath],
    ) -> Result<StepResult, FilesError> {
        let scope = &self.new.scope;
        let new = load_archive(store, &self.new.archive)?.restricted_to(scope);
        // A version that cannot be read holds nothing.
        let retained = self.retained.iter().rev().filter_map(|hash| load_archive(store, hash).ok());
        let risks = find_risks(own, &new, retained, written).iter().map(ToString::to_string).collect();
        let diff = self.diff_label.as_ref().map(|label| {
            let load =
                |set: &FileSet| Some(load_archive(store, &set.archive).ok()?.restricted_to(&set.scope));
            let unpublished =
                own.differences(&self.current.as_ref().and_then(load).unwrap_or_default(), scope);
            group_files::render_diff(own, &new, &unpublished.into(), [label, "new"])
        });
        Ok(StepResult { risks, diff: diff.unwrap_or_default(), ..StepResult::default() })
    }
}

fn find_risks(
    own: &Archive,
    new: &Archive,
    mut retained: impl Iterator<Item = Archive>,
    written: &[AbsolutePath],
) -> Vec<Risk> {
    let mut lost: Vec<_> = own.file_paths().filter(|path| !own.has_content_of(new, path)).cloned().collect();
    while !lost.is_empty()
        && let Some(version) = retained.next()
    {
        lost.retain(|path| !own.has_content_of(&version, path));
    }
    let mut in_use = own.differences(new, new.scope());
    in_use.retain(|path| written.contains(path));
    let has_files = |archive: &Archive, root: &AbsolutePath| {
        archive.file_paths().any(|path| path.as_path().starts_with(root.as_path()))
    };
    let emptied = new.scope().roots().iter().filter(|root| has_files(own, root) && !has_files(new, root));
    let mut risks = Vec::from_iter((!lost.is_empty()).then_some(Risk::Unpublished(lost)));
    risks.extend((!in_use.is_empty()).then_some(Risk::OpenForWriting(in_use)));
    risks.extend(emptied.cloned().map(Risk::Emptied));
    risks.extend(find_expired_replacements(&find_certificates(own), &find_certificates(new), clock::wall()));
    risks
}

/// Compares this node's files with `new`, whose archive it must have. A trial leaves the files of its source alone.
pub(super) async fn compare_local(
    files: &GroupFiles,
    group: &OpenGroup<'_>,
    spec: &GroupSpec,
    new: &FileSet,
    source: Option<NodeId>,
    with_diff: bool,
) -> Result<StepResult, String> {
    let comparison = Comparison::new(files, spec, new, with_diff.then(|| files.node.name().to_string()))?;
    let is_source = group.is_source_of(new, source);
    let compare = group.with_installation(move |installation, store| {
        let own = group_files::read_local_files(&comparison.new.scope)?;
        let written = find_written(own.file_paths()).map_err(|source| FilesError::Io {
            action: "list",
            path: PathBuf::from("/proc"),
            source,
        })?;
        let mut result = match is_source {
            true => StepResult::default(),
            false => comparison.compare_with(store, &own, &written)?,
        };
        result.warnings.extend((!written.is_empty()).then(|| {
            let paths = list_paths(&written);
            format!("a process is writing to {paths}; move live data out of the paths in `files`")
        }));
        Ok(StepResult { is_last_owner: installation.is_last_owner(), ..result })
    });
    compare.await
}

/// Runs [`Step::Compare`].
pub(super) async fn run_comparison(
    files: &GroupFiles,
    spec: &GroupSpec,
    new: &FileSet,
    source: Option<NodeId>,
    with_diff: bool,
) -> Result<StepResult, String> {
    files.local.fetch_archive(new.archive).await?;
    files.local.check_scope(&new.scope)?;
    let local = files.local.group(&spec.name);
    let _activity = local.activity.lock().await;
    let mut group = files.local.open(&local, spec).await;
    if group.has_open_trial() {
        return Err(IN_PROGRESS.to_owned());
    }
    compare_local(files, &group, spec, new, source, with_diff).await
}

/// A comparison that a coordinator asks of the nodes.
pub(super) struct OwnerComparison<'a> {
    pub(super) files: &'a std::sync::Arc<GroupFiles>,
    /// The group, with its runtime names.
    pub(super) spec: &'a GroupSpec,
    pub(super) new: &'a FileSet,
    /// The node on which exactly these files were captured.
    pub(super) source: Option<NodeId>,
    pub(super) with_diff: bool,
}

impl OwnerComparison<'_> {
    /// Returns the results of the nodes whose files are protected. A node that cannot be compared has that as its risk.
    pub(super) async fn compare_owners(&self) -> Result<Vec<(NodeId, StepResult)>, DatabaseClosed> {
        let state = self.files.node.runtime_state()?;
        let mut nodes: Vec<_> = holding_nodes(&state, self.spec).collect();
        let is_running = !nodes.is_empty();
        if !is_running {
            nodes.extend(state.nodes.keys().filter(|id| is_possible_owner(&state, self.spec, **id)));
        }
        let compare = async |id: &NodeId| {
            let result = self.compare_node(*id).await.unwrap_or_else(|why| StepResult {
                risks: vec![format!("the files cannot be compared: {why}")],
                ..StepResult::default()
            });
            let authority = match (is_running, result.is_last_owner) {
                (true, _) => FileAuthority::Owner,
                (false, true) => FileAuthority::LastOwner,
                (false, false) => FileAuthority::Standby,
            };
            (*id, result, authority)
        };
        let results = futures::future::join_all(nodes.iter().map(compare).collect::<Vec<_>>()).await;
        let highest =
            results.iter().map(|(.., authority)| *authority).max().unwrap_or(FileAuthority::Standby);
        let is_published = published_files(&state, self.spec).is_some_and(|it| it.scope == self.new.scope);
        let protected = results.into_iter().filter(|(.., own)| is_protected(*own, highest, is_published));
        Ok(protected.map(|(id, result, _)| (id, result)).collect())
    }

    async fn compare_node(&self, id: NodeId) -> Result<StepResult, String> {
        let (files, node) = (self.files, &self.files.node);
        let request =
            async |step| request_step(files, id, &self.spec.name, step).await.map_err(|it| it.message);
        if node.supports_protocol(5) {
            let (with_diff, source) = (self.with_diff, self.source);
            return request(Step::Compare { files: self.new.clone(), with_diff, source }).await;
        }
        // A node of protocol 4 can only capture its files, within the limits of a version.
        if self.source == Some(id) {
            return Ok(StepResult::default());
        }
        let captured = request(Step::Capture).await?.captured.ok_or("the node has returned no files")?;
        files.local.fetch_archive(captured).await?;
        let label = self.with_diff.then(|| node.members.name(id));
        let comparison = Comparison::new(files, self.spec, self.new, label)?;
        let compare = move |store: &Store| {
            let own = load_archive(store, &captured)?.restricted_to(&comparison.new.scope);
            comparison.compare_with(store, &own, &[])
        };
        files.local.with_store(compare).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_are_at_risk_unless_a_version_has_them() {
        let dir = tempfile::tempdir().unwrap();
        let absolute = |name: &str| dir.path().join(name).to_str().unwrap().parse::<AbsolutePath>().unwrap();
        let (root, file) = (absolute("app"), absolute("app/data"));
        std::fs::create_dir(root.as_path()).unwrap();
        let read = || group_files::read_local_files(&vec![root.clone()].into()).unwrap();
        let empty = read();
        let [old, own] = ["old", "own"].map(|text| {
            std::fs::write(file.as_path(), text).unwrap();
            read()
        });
        let risks = |new, retained: &[&Archive], written: &[AbsolutePath]| {
            find_risks(&own, new, retained.iter().copied().cloned(), written)
        };
        let files = vec![file];
        assert_eq!(risks(&old, &[&old], &[]), [Risk::Unpublished(files.clone())]);
        assert_eq!(risks(&old, &[&old, &own], &[]), []);
        assert_eq!(risks(&old, &[&own], &files), [Risk::OpenForWriting(files.clone())]);
        assert_eq!(risks(&own, &[], &files), []);
        assert_eq!(risks(&empty, &[&own], &[]), [Risk::Emptied(root.clone())]);
    }
}
