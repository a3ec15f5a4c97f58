//! Obtains the files of a publication: from a node, from an uploaded source tree, or from an earlier version.

use super::requests::{Step, request_step};
use super::{GroupFiles, conflict};
use crate::problems::rejected;
use api::{Problem, ProblemKind, PublishRequest};
use execution::drill::ledger::is_possible_owner;
use execution::files::{current_version, list_paths, published_files};
use group_files::Archive;
use model::desired::GroupSpec;
use model::stored::{ClusterState, FileContents, FileSet, FileVersion, Rejection};
use model::{AbsolutePath, ContentHash, GroupName, NodeId};
use std::sync::Arc;

/// The files that a request has named. They are read once, however often the publication is attempted.
pub(super) struct Draft {
    archive: ContentHash,
    /// The version from which they were derived.
    base_version: u64,
    /// The node on which they were captured.
    node: Option<NodeId>,
    /// The edits that the last installation has replaced on that node. The caller may have meant to publish those.
    pub(super) replaced_edits: Vec<String>,
}

/// Files that are stored on this node, and may become the next version.
pub(super) struct Candidate {
    pub(super) contents: FileContents,
    pub(super) is_changed: bool,
    /// The node on which exactly these files were captured.
    pub(super) source: Option<NodeId>,
    /// Only in a dry run.
    pub(super) diff: Option<String>,
}

pub(super) fn find_node(state: &ClusterState, name: &str) -> Result<NodeId, Problem> {
    let found = name.parse().ok().and_then(|name| Some(state.node_named(&name)?.0));
    found.ok_or_else(|| rejected(&Rejection::UnknownNode { name: name.to_owned() }))
}

pub(super) fn find_version<'s>(
    state: &'s ClusterState,
    group: &GroupName,
    number: u64,
) -> Result<&'s FileVersion, Problem> {
    let found =
        state.files.get(group).and_then(|record| record.versions.iter().find(|it| it.number == number));
    let text = || format!("the files of group {group} have no version {number}, or it is no longer retained");
    found.ok_or_else(|| {
        Problem::new(ProblemKind::NotFound, text()).next(format!("steadfast files history {group}"))
    })
}

/// The part of an archive that is in effect. If no node has it any more, a new version is the remedy.
async fn load_files(files: &GroupFiles, set: Option<FileSet>) -> Option<Archive> {
    let set = set?;
    Some(files.local.load_archive(set.archive).await.ok()?.restricted_to(&set.scope))
}

pub(super) async fn load_draft(
    files: &Arc<GroupFiles>,
    state: &ClusterState,
    group: &GroupSpec,
    request: &PublishRequest,
) -> Result<Draft, Problem> {
    let current = load_files(files, published_files(state, group)).await;
    let source = Source { files, state, group, current: current.as_ref() };
    let archive = match (&request.node, &request.upload, request.version) {
        (node, None, None) => return source.capture_node(node.as_deref()).await,
        (None, Some(upload), None) => source.complete_upload(upload).await?,
        (None, None, Some(number)) => find_version(state, &group.name, number)?.contents.files.archive,
        _ => {
            return Err(Problem::new(
                ProblemKind::BadRequest,
                "at most one of `node`, `upload` and `version` may be set",
            ));
        }
    };
    Ok(Draft {
        archive,
        base_version: current_version(state, &group.name),
        node: None,
        replaced_edits: Vec::new(),
    })
}

/// Describes the draft as a change of the version that is current in `state`.
pub(super) async fn load_candidate(
    files: &Arc<GroupFiles>,
    state: &ClusterState,
    group: &GroupSpec,
    (draft, request): (&Draft, &PublishRequest),
) -> Result<Candidate, Problem> {
    let current = load_files(files, published_files(state, group)).await;
    let source = Source { files, state, group, current: current.as_ref() };
    let hash = source.rebase_draft(draft).await?;
    let bytes = files.local.read_archive(hash).await.map_err(conflict)?.len() as u64;
    let new = files.local.load_archive(hash).await.map_err(conflict)?.restricted_to(&group.file_scope());
    source.check_roots(&new, request.version.is_some())?;
    let (prefix, is_dry_run) =
        (request.version.map(|number| format!("restores version {number}: ")), request.dry_run);
    let source = draft.node.filter(|_| hash == draft.archive);
    let describe = move |_: &_| {
        let (old, scope) = (current.unwrap_or_default(), new.scope());
        let changed = old.differences(&new, scope);
        let summary = prefix.unwrap_or_default() + &summarize(&changed, &old, &new);
        let (files, certificates) =
            (FileSet { archive: hash, scope: scope.clone() }, group_files::find_certificates(&new));
        Ok(Candidate {
            is_changed: !changed.is_empty() || scope.roots_outside(old.scope()).next().is_some(),
            source,
            diff: is_dry_run.then(|| group_files::render_diff(&old, &new, scope, ["published", "new"])),
            contents: FileContents { files, bytes, summary, certificates },
        })
    };
    files.local.with_store(describe).await.map_err(conflict)
}

fn summarize(changed: &[AbsolutePath], old: &Archive, new: &Archive) -> String {
    let part = |(verb, sides): (&str, (bool, bool))| {
        let paths = list_paths(changed.iter().filter(|path| (old.has(path), new.has(path)) == sides));
        (!paths.is_empty()).then(|| format!("{verb} {paths}"))
    };
    let parts = [("changed", (true, true)), ("added", (false, true)), ("removed", (true, false))];
    parts.into_iter().filter_map(part).collect::<Vec<_>>().join("; ").chars().take(1_000).collect()
}

struct Source<'a> {
    files: &'a Arc<GroupFiles>,
    state: &'a ClusterState,
    group: &'a GroupSpec,
    current: Option<&'a Archive>,
}

impl Source<'_> {
    async fn capture(&self, id: NodeId) -> Result<Draft, Problem> {
        let name = self.files.node.members.name(id);
        let result = request_step(
            self.files,
            id,
            self.state.runtime_names.runtime_group(&self.group.name),
            Step::Capture,
        )
        .await;
        let result = result.map_err(|problem| Problem {
            message: format!("cannot read the files on {name}: {problem}"),
            ..problem
        })?;
        Ok(Draft {
            archive: result.captured.ok_or_else(|| conflict(format!("{name} has returned no files")))?,
            base_version: current_version(self.state, &self.group.name),
            node: Some(id),
            replaced_edits: result.warnings.iter().map(|warning| format!("on {name}, {warning}")).collect(),
        })
    }

    async fn capture_node(&self, name: Option<&str>) -> Result<Draft, Problem> {
        let (state, group) = (self.state, &self.group.name);
        let id = name.map_or_else(|| Ok(self.files.node.member_id()?), |name| find_node(state, name))?;
        let report =
            state.files.get(group).and_then(|record| record.nodes.get(&id)).cloned().unwrap_or_default();
        if self.current.is_none() || report.version == current_version(state, group) {
            return self.capture(id).await;
        }
        if report.problem.is_some() || !is_possible_owner(state, self.group, id) {
            let name = self.files.node.members.name(id);
            let text = format!(
                "{name} has not installed the current version, so its files could undo the changes in it"
            );
            return Err(conflict(text).next(format!("steadfast files status {group}")));
        }
        // The node is about to install a version that was published a moment ago.
        Ok(Draft { base_version: report.version, ..self.capture(id).await? })
    }

    /// Adds the changes of the versions that were published after the draft's base. Only the edits on a node are merged:
    /// a source tree or an earlier version describes all files, and is not lost if it is refused.
    async fn rebase_draft(&self, draft: &Draft) -> Result<ContentHash, Problem> {
        let (name, version) = (&self.group.name, current_version(self.state, &self.group.name));
        let Some(current) = self.current.filter(|_| draft.base_version != version).cloned() else {
            return Ok(draft.archive);
        };
        let base = draft.node.and_then(|_| find_version(self.state, name, draft.base_version).ok());
        let base = load_files(self.files, base.map(|it| it.contents.files.clone())).await.unwrap_or_default();
        let own = self.files.local.load_archive(draft.archive).await.map_err(conflict)?;
        let scope = self.group.file_scope();
        let rebase = move |store: &_| match own
            .restricted_to(&scope)
            .rebase_onto(&base.restricted_to(&scope), &current)
        {
            Ok(merged) => group_files::store_archive(store, &merged.encode()?).map(Ok),
            Err(paths) => Ok(Err(list_paths(paths))),
        };
        self.files.local.with_store(rebase).await.map_err(conflict)?.map_err(|paths| {
            let repeat = match draft.node.map(|id| self.files.node.members.name(id)) {
                Some(node) => format!(
                    "that version replaces the edit on {node}; to publish it regardless, run `steadfast files restore {name} --node {node}` and `steadfast files publish {name} --node {node}`"
                ),
                None => "to replace that version, repeat the command".to_owned(),
            };
            conflict(format!("version {version} was published in the meantime, with other contents in {paths}"))
                .next(format!("steadfast files diff {name} {version}; {repeat}"))
        })
    }

    /// Before the first version, the owners, the modes and the files that the tree lacks come from the group's owner.
    async fn complete_upload(&self, upload: &str) -> Result<ContentHash, Problem> {
        let unknown = || Problem::new(ProblemKind::NotFound, "the upload is unknown or has expired");
        let tree = self
            .files
            .local
            .load_archive(upload.parse().map_err(|_| unknown())?)
            .await
            .map_err(|_| unknown())?;
        if *tree.scope() != self.group.file_scope() {
            return Err(rejected(&Rejection::FilesChanged { group: self.group.name.clone() }));
        }
        let mut base = self.current.cloned().unwrap_or_default();
        if tree.scope().roots_outside(base.scope()).next().is_some() {
            let mut owners = self
                .state
                .groups
                .get(&self.group.name)
                .into_iter()
                .flat_map(|it| it.ownerships.keys().copied());
            let id = owners
                .find(|id| self.files.node.is_up(*id))
                .map_or_else(|| self.files.node.member_id(), Ok)?;
            base.extend_from(
                self.files.local.load_archive(self.capture(id).await?.archive).await.map_err(conflict)?,
            );
        }
        let listed = self.group.policy.files.clone();
        let complete = move |store: &_| {
            group_files::store_archive(store, &group_files::complete_tree(tree, &base, &listed).encode()?)
        };
        self.files.local.with_store(complete).await.map_err(conflict)
    }

    /// A path that has never been published and is missing is more likely a typo, or the wrong node, than a deletion.
    fn check_roots(&self, new: &Archive, is_rollback: bool) -> Result<(), Problem> {
        let (name, listed) = (&self.group.name, self.group.file_scope());
        if listed.intersection(new.scope()).roots().is_empty() {
            return Err(conflict(format!("the version has none of the paths that group {name} lists")));
        }
        let is_new = |root: &&AbsolutePath| {
            self.current.is_none_or(|current| !current.scope().contains(root.as_path()))
        };
        match listed.roots().iter().filter(is_new).find(|root| !is_rollback && !new.has(root)) {
            Some(root) => Err(conflict(format!("{root} is in `files` of group {name}, but does not exist"))
                .next(format!("correct the path, or publish from the node that has it: steadfast files publish {name} --node NODE"))),
            None => Ok(()),
        }
    }
}
