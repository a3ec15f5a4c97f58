//! The versions of the files of groups, and the nodes' reports about them.

use super::{Accepted, CommandContext, CommandResult};
use events::{Draft, FilesDrifted, FilesNotInstalled, FilesPublished};
use model::desired::{ClusterSpec, GroupSpec, OnFail};
use model::stored::{ClusterState, FileContents, FileRecord, FileVersion, GroupRecord, NodeFiles, Rejection};
use model::{GroupName, NodeId};
use std::sync::Arc;

/// Checks that the cluster has room for an archive of `bytes` as the current version of `group`. The files of groups
/// that no longer list any do not count, because they make way.
pub fn check_room_for_files(state: &ClusterState, group: &GroupName, bytes: u64) -> Result<(), Rejection> {
    let others = state.files.iter().filter(|(name, _)| *name != group && lists_files(state, name));
    let used: u64 = others.filter_map(|(_, record)| Some(record.current()?.contents.bytes)).sum();
    match used.saturating_add(bytes) <= FileRecord::CLUSTER_BYTES_MAX {
        true => Ok(()),
        false => Err(Rejection::FilesTooLarge { mib: FileRecord::CLUSTER_BYTES_MAX >> 20 }),
    }
}

fn lists_files(state: &ClusterState, group: &GroupName) -> bool {
    state.spec.group(group).is_some_and(|spec| !spec.policy.files.is_empty())
}

pub(super) fn publish(
    state: &mut ClusterState,
    ctx: &CommandContext,
    group: &GroupName,
    contents: &FileContents,
    if_version: u64,
) -> CommandResult {
    let cluster = state.spec.clone();
    let spec = cluster.group(group).ok_or_else(|| Rejection::UnknownGroup { name: group.clone() })?;
    if state.files.get(group).map_or(0, |record| record.current_number()) != if_version
        || spec.policy.files.is_empty()
    {
        return Err(Rejection::FilesChanged { group: group.clone() });
    }
    check_room_for_files(state, group, contents.bytes)?;
    let (number, by) = (if_version.saturating_add(1), ctx.actor_name());
    let record = Arc::make_mut(state.files.entry(group.clone()).or_default());
    record.versions.push(FileVersion { number, at: ctx.at, by: by.clone(), contents: contents.clone() });
    drop_old_versions(&mut record.versions);
    release_unlisted_paths(state, &cluster);
    if state.current_archives().map(|contents| contents.bytes).sum::<u64>() > FileRecord::CLUSTER_BYTES_MAX {
        let unused: Vec<_> = state.files.keys().filter(|name| !lists_files(state, name)).cloned().collect();
        state.files.retain(|name, _| !unused.contains(name));
    }
    state.groups.get_mut(group).into_iter().for_each(|record| clear_failed_starts(spec, record));
    let summary = contents.summary.clone();
    Ok(Accepted::changed(FilesPublished { group: group.clone(), version: number, summary, by }))
}

/// Limits each current version to the paths that its group listed in `before` and still lists. The files in the others
/// may change unnoticed, so listing them again must not install the version. Since protocol 5.
pub(super) fn release_unlisted_paths(state: &mut ClusterState, before: &ClusterSpec) {
    if !state.supports_protocol(5) {
        return;
    }
    for (name, record) in &mut state.files {
        let listed = |spec: &ClusterSpec| spec.group(name).map(GroupSpec::file_scope).unwrap_or_default();
        let Some(scope) = record.current().map(|version| &version.contents.files.scope) else { continue };
        let kept = scope.intersection(&listed(before)).intersection(&listed(&state.spec));
        if kept != *scope
            && let Some(current) = Arc::make_mut(record).versions.last_mut()
        {
            current.contents.files.scope = kept;
        }
    }
}

fn drop_old_versions(versions: &mut Vec<FileVersion>) {
    let total = |versions: &[FileVersion]| versions.iter().map(|version| version.contents.bytes).sum::<u64>();
    while versions.len() > FileRecord::VERSIONS_MAX
        || versions.len() > 2 && total(versions) > FileRecord::HISTORY_BYTES_MAX
    {
        versions.remove(0);
    }
}

/// The new files may be the repair. A failure that waits for an administrator remains, because hooks publish too.
fn clear_failed_starts(spec: &GroupSpec, record: &mut GroupRecord) {
    let waits = |name| {
        spec.resources
            .iter()
            .any(|it| it.name == name && matches!(it.policy.on_fail, OnFail::Stop | OnFail::Block))
    };
    let count = record.failures.len();
    record.failures.retain(|failure| !failure.at_start || waits(failure.resource.clone()));
    if record.failures.len() < count {
        record.failovers.clear();
    }
}

pub(super) fn record_report(
    state: &mut ClusterState,
    group: &GroupName,
    node: NodeId,
    report: &NodeFiles,
) -> Accepted {
    let Some((member, record)) = state.nodes.get(&node).zip(state.files.get_mut(group)) else {
        return Accepted::unchanged();
    };
    if record.nodes.get(&node) == Some(report) {
        return Accepted::unchanged();
    }
    let previous = Arc::make_mut(record).nodes.insert(node, report.clone()).unwrap_or_default();
    let (group, node) = (|| group.clone(), || member.name.clone());
    let drift = report.drift.clone().filter(|_| previous.drift.is_none());
    let problem = report.problem.clone().filter(|_| previous.problem.is_none());
    let notices: [Option<Draft>; 2] = [
        drift.map(|paths| FilesDrifted { group: group(), node: node(), paths }.into()),
        problem.map(|reason| FilesNotInstalled { group: group(), node: node(), reason }.into()),
    ];
    Accepted { notices: notices.into_iter().flatten().collect(), ..Accepted::without_event() }
}

pub(super) fn remove_node(state: &mut ClusterState, node: NodeId) {
    for record in state.files.values_mut().filter(|record| record.nodes.contains_key(&node)) {
        Arc::make_mut(record).nodes.remove(&node);
    }
}

/// A backup has only the archives of the current versions.
pub(super) fn drop_history(state: &mut ClusterState) {
    for record in state.files.values_mut().map(Arc::make_mut) {
        record.versions.drain(..record.versions.len().saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::ContentHash;
    use model::stored::{Actor, FileSet};

    fn state_with(groups: &[&str]) -> ClusterState {
        let group = |name| serde_json::json!({"name": name, "policy": {"files": [format!("/etc/{name}")]}});
        let spec = serde_json::json!({"groups": groups.iter().map(group).collect::<Vec<_>>()});
        ClusterState { spec: serde_json::from_value(spec).unwrap(), ..ClusterState::default() }
    }

    fn publish_mib(state: &mut ClusterState, group: &str, mib: u64, if_version: u64) -> Result<(), String> {
        let ctx = CommandContext { at: Default::default(), actor: &Actor::Node("n1".parse().unwrap()) };
        let scope = vec![format!("/etc/{group}").parse().unwrap()].into();
        let files = FileSet { archive: ContentHash([0; 32]), scope };
        let contents =
            FileContents { files, bytes: mib << 20, summary: String::new(), certificates: Vec::new() };
        publish(state, &ctx, &group.parse().unwrap(), &contents, if_version)
            .map(drop)
            .map_err(|it| it.to_string())
    }

    #[test]
    fn publication_based_on_an_earlier_version_is_rejected() {
        let mut state = state_with(&["web"]);
        assert_eq!(publish_mib(&mut state, "web", 0, 0), Ok(()));
        assert!(publish_mib(&mut state, "web", 0, 0).unwrap_err().contains("in the meantime"));
    }

    #[test]
    fn path_that_is_listed_again_has_no_version_since_protocol_5() {
        for (protocol, roots) in [(4, 1), (5, 0)] {
            let mut state = state_with(&["web"]);
            let (listed, member) = (
                state.spec.clone(),
                serde_json::json!({
                    "name": "n1", "endpoints": [], "certificate": "", "protocol": {"min": protocol, "max": 5},
                    "software": "1", "joined": model::Timestamp::default(), "confirmed": true,
                }),
            );
            state.nodes.insert(NodeId(1), serde_json::from_value(member).unwrap());
            publish_mib(&mut state, "web", 0, 0).unwrap();
            let mut apply = |spec: &Arc<ClusterSpec>| {
                let before = std::mem::replace(&mut state.spec, spec.clone());
                release_unlisted_paths(&mut state, &before);
                state.current_archives().next().unwrap().files.scope.roots().len()
            };
            assert_eq!([apply(&listed), apply(&Arc::default()), apply(&listed)], [1, roots, roots]);
        }
    }

    #[test]
    fn history_is_limited_by_count_and_by_size() {
        for (mib, kept) in [(0, FileRecord::VERSIONS_MAX), (20, 3)] {
            let mut state = state_with(&["web"]);
            (0..60).for_each(|number| publish_mib(&mut state, "web", mib, number).unwrap());
            let record = state.files.values().next().unwrap();
            assert_eq!((record.versions.len(), record.current_number()), (kept, 60));
        }
    }

    #[test]
    fn current_versions_fit_into_a_backup_and_removed_groups_make_way() {
        let mut state = state_with(&["a", "b", "c", "d"]);
        ["a", "b", "c"].iter().for_each(|group| publish_mib(&mut state, group, 20, 0).unwrap());
        assert!(publish_mib(&mut state, "d", 5, 0).unwrap_err().contains("64"));
        state.spec = state_with(&["b", "c", "d"]).spec;
        publish_mib(&mut state, "d", 4, 0).unwrap();
        assert_eq!(state.files.len(), 4);
        publish_mib(&mut state, "d", 5, 1).unwrap();
        assert_eq!(state.files.len(), 3);
    }
}
