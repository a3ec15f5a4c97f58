//! Reads and stores archives for the API: differences, uploads, backups and the requests of other nodes.

use super::requests::{Step, request_steps};
use super::source::find_version;
use super::{GroupFiles, conflict, group_with_files};
use api::{FileDiff, FileDiffQuery, Problem, ProblemKind, PublishedKey};
use bytes::Bytes;
use execution::drill::ledger::is_possible_owner;
use execution::files::published_files;
use group_files::Archive;
use model::stored::{ClusterState, FileVersion};
use model::{ContentHash, GroupName, Timestamp};
use std::sync::Arc;

/// Compares two versions, or the files of each node with the current version.
pub async fn compare(
    files: &Arc<GroupFiles>,
    group: &GroupName,
    query: FileDiffQuery,
) -> Result<FileDiff, Problem> {
    let state = files.node.state()?;
    let found = match (query.from, query.to) {
        (from, Some(to)) => {
            FileDiff { diff: compare_versions(files, &state, group, from, to).await?, missing: Vec::new() }
        }
        (None, None) => compare_nodes(files, &state, group).await?,
        (Some(_), None) => return Err(Problem::new(ProblemKind::BadRequest, "`from` requires `to`")),
    };
    Ok(FileDiff { diff: files.node.secret_mask().apply(&found.diff), ..found })
}

/// The published files with a private key that the group had at the time `since`, or may have had. If a version cannot
/// be read, the result has more paths, so that a rotation that has succeeded is not reported as a failure.
pub async fn unchanged_private_keys(
    files: &GroupFiles,
    state: &model::stored::ClusterState,
    since: Timestamp,
) -> Vec<PublishedKey> {
    let load = async |version: &FileVersion| files.local.load_archive(version.contents.files.archive).await;
    let mut found = Vec::new();
    for (group, record) in &state.files {
        // The version of that time may no longer be retained. Without any earlier version, all keys are new.
        let oldest = record.versions.first().filter(|version| version.number > 1);
        let then = record.versions.iter().rfind(|version| version.at < since).or(oldest);
        let Some((current, then)) = record.current().zip(then) else { continue };
        let paths: Vec<String> = match load(current).await {
            Ok(archive) => {
                let earlier = if then.number == current.number { None } else { load(then).await.ok() };
                let paths = archive.private_keys_also_in(earlier.as_ref().unwrap_or(&archive));
                paths.iter().map(ToString::to_string).collect()
            }
            Err(_) => current.contents.files.scope.roots().iter().map(ToString::to_string).collect(),
        };
        found.extend(paths.into_iter().map(|path| PublishedKey { group: group.to_string(), path }));
    }
    found
}

async fn compare_versions(
    files: &GroupFiles,
    state: &ClusterState,
    group: &GroupName,
    from: Option<u64>,
    to: u64,
) -> Result<String, Problem> {
    let load = async |number| {
        files
            .local
            .load_archive(find_version(state, group, number)?.contents.files.archive)
            .await
            .map_err(conflict)
    };
    let (new, from) = (load(to).await?, from.unwrap_or(to.saturating_sub(1)));
    let old = if from == 0 { Archive::default() } else { load(from).await? };
    let render = move |_: &_| {
        let scope = [old.scope().roots(), new.scope().roots()].concat().into();
        Ok(group_files::render_diff(
            &old,
            &new,
            &scope,
            [&format!("version {from}"), &format!("version {to}")],
        ))
    };
    files.local.with_store(render).await.map_err(conflict)
}

async fn compare_nodes(
    files: &Arc<GroupFiles>,
    state: &ClusterState,
    name: &GroupName,
) -> Result<FileDiff, Problem> {
    let group = group_with_files(state, name)?;
    if published_files(state, group).is_none() {
        return Err(conflict(format!("group {name} has no published files"))
            .next(format!("steadfast files publish {name} --dry-run")));
    }
    let nodes: Vec<_> =
        state.nodes.keys().copied().filter(|id| is_possible_owner(state, group, *id)).collect();
    let mut found = FileDiff::default();
    for (id, result) in
        request_steps(files, &nodes, state.runtime_names.runtime_group(name), &Step::Diff).await
    {
        match result {
            Ok(result) => found.diff.push_str(&result.diff),
            Err(problem) => found.missing.push(format!("{}: {problem}", files.node.members.name(id))),
        }
    }
    Ok(found)
}

/// Verifies and stores an archive that was uploaded, or is part of a backup.
pub async fn store_archive(files: &GroupFiles, encoded: Bytes) -> Result<ContentHash, Problem> {
    let verify = move |_: &_| Archive::decode(&encoded).map(|_| encoded);
    let encoded =
        files.local.with_store(verify).await.map_err(|why| Problem::new(ProblemKind::InvalidFile, why))?;
    files.local.with_store(move |store| group_files::store_archive(store, &encoded)).await.map_err(conflict)
}

/// The archives of the current versions in `state`. With `allow_missing`, those that no node can provide are omitted.
pub async fn read_current_archives(
    files: &GroupFiles,
    state: &ClusterState,
    allow_missing: bool,
) -> Result<Vec<Vec<u8>>, Problem> {
    let mut archives = Vec::new();
    for (group, version) in state.files.iter().filter_map(|(group, record)| Some((group, record.current()?)))
    {
        match files.local.read_archive(version.contents.files.archive).await {
            Ok(archive) => archives.push(archive),
            Err(_) if allow_missing || group_with_files(state, group).is_err() => {}
            Err(why) => {
                let next = format!(
                    "steadfast files publish {group}; or, to omit them: steadfast backup FILE --allow-stale"
                );
                return Err(conflict(format!("cannot back up the files of group {group}: {why}")).next(next));
            }
        }
    }
    Ok(archives)
}

/// Reads a chunk of an archive for another node.
pub async fn read_chunk(files: &GroupFiles, archive: ContentHash, offset: u64) -> Result<Vec<u8>, Problem> {
    files
        .local
        .read_chunk(archive, offset)
        .await
        .map_err(|_| Problem::new(ProblemKind::NotFound, "it has no copy"))
}
