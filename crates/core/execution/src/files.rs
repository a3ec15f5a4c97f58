//! The decisions about the published files of groups: which files a node must have, whether it counts as a successor,
//! and the alarms (docs/design/files.md).

pub mod risks;

use crate::drill::ledger::is_possible_owner;
use model::desired::{FileScope, GroupSpec};
use model::stored::{ClusterState, FileRecord, FileSet, NodeFiles};
use model::{GroupName, Moment, NodeId, NodeName, RequestId, Timestamp};
use planner::{Degree, NotReady};
use std::fmt::Display;
use std::path::Path;

/// A message names at most this many paths.
const PATHS_NAMED_MAX: usize = 5;

/// Lists the first paths, and counts the others.
pub fn list_paths(paths: impl IntoIterator<Item = impl Display>) -> String {
    let mut paths = paths.into_iter();
    let named: Vec<String> = paths.by_ref().take(PATHS_NAMED_MAX).map(|path| path.to_string()).collect();
    match paths.count() {
        0 => named.join(", "),
        others => format!("{} and {others} more", named.join(", ")),
    }
}

/// The number of the current version of a group's files; 0 if there is none.
pub fn current_version(state: &ClusterState, group: &GroupName) -> u64 {
    state.files.get(group).map_or(0, |record| record.current_number())
}

/// The part of the current version that the group still lists.
pub fn published_files(state: &ClusterState, group: &GroupSpec) -> Option<FileSet> {
    let files = &state.files.get(&group.name)?.current()?.contents.files;
    let scope = files.scope.intersection(&group.file_scope());
    (!scope.roots().is_empty()).then_some(FileSet { archive: files.archive, scope })
}

/// The directories whose files systemd reads only when it is reloaded.
const UNIT_DIRS: [&str; 5] =
    ["/etc/containers/systemd", "/etc/systemd", "/lib/systemd", "/usr/lib/systemd", "/usr/local/lib/systemd"];

/// Whether the paths may have units or drop-ins.
pub fn lists_systemd_units(scope: &FileScope) -> bool {
    let overlaps =
        |dir: &Path| scope.contains(dir) || scope.roots().iter().any(|it| it.as_path().starts_with(dir));
    UNIT_DIRS.iter().map(Path::new).any(overlaps)
}

/// Files that an owner runs before they are published. A trial exists only in that node's memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trial {
    /// Identifies the publication.
    pub id: RequestId,
    /// The new files.
    pub files: FileSet,
    /// The version that they are to replace.
    pub base_version: u64,
    /// The node that will commit them.
    pub coordinator: NodeId,
    /// The time by which it will have done so.
    pub deadline: Moment,
}

impl Trial {
    /// Whether the files may still be committed.
    pub fn is_open(&self, now: Moment, current_version: u64, is_coordinator_up: bool) -> bool {
        self.base_version == current_version && now < self.deadline && is_coordinator_up
    }
}

/// The configured groups that have a published version.
fn published_groups(state: &ClusterState) -> impl Iterator<Item = (&GroupSpec, &FileRecord)> {
    state.files.iter().filter_map(|(name, record)| {
        let group = state.spec.group(name)?;
        published_files(state, group).map(|_| (group, &**record))
    })
}

/// Excludes a node from the groups whose current version it has not installed. An owner installs it before any start.
pub(crate) fn outdated_groups(state: &ClusterState, node: NodeId) -> impl Iterator<Item = NotReady> + '_ {
    published_groups(state).filter_map(move |(group, record)| {
        let (report, number) = (record.nodes.get(&node), record.current_number());
        let is_owner = state.groups.get(&group.name).is_some_and(|it| it.ownerships.contains_key(&node));
        let problem = report.and_then(|report| report.problem.as_ref());
        if report.is_some_and(|report| report.version == number) || is_owner && problem.is_none() {
            return None;
        }
        let resource = group.resources.iter().find(|it| !it.policy.optional && !it.policy.unmanaged)?;
        let cause = problem.map_or_else(|| " yet".to_owned(), |problem| format!(": {problem}"));
        Some(NotReady {
            kind: resource.kind.clone(),
            resource: Some(format!("{}/{}", group.name, resource.name)),
            reason: format!("version {number} of the group's files is not installed{cause}"),
            degree: Degree::Unable,
        })
    })
}

/// A condition of a group's files that needs an administrator.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileAlarm {
    /// These paths on the node differ from the published version.
    Drift(NodeName, String),
    /// The node cannot install or reload the current version, for this reason.
    NotInstalled(NodeName, String),
    /// No version covers these paths.
    Unpublished(String),
    /// A clause that names a certificate and its expiry.
    Expiry(String),
}

/// The alarms of all groups.
pub fn find_alarms(state: &ClusterState, now: Timestamp) -> Vec<(&GroupName, FileAlarm)> {
    let groups = state.spec.groups.iter().filter(|group| !group.policy.files.is_empty());
    groups
        .flat_map(|group| group_alarms(state, group, now).into_iter().map(|alarm| (&group.name, alarm)))
        .collect()
}

fn group_alarms(state: &ClusterState, group: &GroupSpec, now: Timestamp) -> Vec<FileAlarm> {
    let covered = published_files(state, group).map(|files| files.scope).unwrap_or_default();
    let unpublished = list_paths(group.file_scope().roots_outside(&covered));
    let mut alarms = Vec::from_iter((!unpublished.is_empty()).then_some(FileAlarm::Unpublished(unpublished)));
    let Some(record) = state.files.get(&group.name).filter(|_| !covered.roots().is_empty()) else {
        return alarms;
    };
    for (id, NodeFiles { drift, problem, .. }) in &record.nodes {
        let Some(member) = state.nodes.get(id).filter(|_| is_possible_owner(state, group, *id)) else {
            continue;
        };
        alarms.extend(problem.clone().map(|problem| FileAlarm::NotInstalled(member.name.clone(), problem)));
        alarms.extend(drift.clone().map(|paths| FileAlarm::Drift(member.name.clone(), paths)));
    }
    let certificates = record.current().into_iter().flat_map(|version| &version.contents.certificates);
    for certificate in certificates.filter(|it| it.alarm_from() <= now && covered.contains(it.path.as_path()))
    {
        let verb = if certificate.not_after <= now { "expired" } else { "expires" };
        alarms.push(FileAlarm::Expiry(format!(
            "the certificate {} {verb} at {}",
            certificate.path, certificate.not_after
        )));
    }
    alarms
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const DAY_MS: u64 = 86_400_000;

    /// Node 1 owns the group. Version 2 has a certificate for `days`.
    fn state(listed: &[&str], days: u64) -> ClusterState {
        let at = |days| Timestamp::from_unix_ms(days * DAY_MS);
        let contents = json!({
            "files": {"archive": "00".repeat(32), "scope": ["/etc/a"]}, "bytes": 1, "summary": "",
            "certificates": [{"path": "/etc/a/site.pem", "not_before": at(0), "not_after": at(days)}],
        });
        serde_json::from_value(json!({
            "spec": {"groups": [{
                "name": "web", "policy": {"files": listed}, "resources": [{"name": "r", "type": "dummy", "exclusive": "none"}],
            }]},
            "groups": {"web": {"copies": {"1": {"generation": 1, "stage": "held", "since": at(0)}}}},
            "files": {"web": {
                "versions": [{"number": 2, "at": at(0), "by": "", "contents": contents}],
                "nodes": {"1": {"version": 1}, "2": {"version": 2, "drift": "/etc/a/x"}, "3": {"version": 1}},
            }},
        }))
        .unwrap()
    }

    #[test]
    fn only_a_node_with_the_current_version_is_a_successor() {
        let excluded =
            |state: &ClusterState| [1, 2, 3, 4].map(|id| outdated_groups(state, NodeId(id)).count());
        assert_eq!(excluded(&state(&["/etc/a"], 90)), [0, 0, 1, 1]);
        assert_eq!(excluded(&state(&["/etc/b"], 90)), [0; 4], "the version covers nothing that is listed");
    }

    #[test]
    fn expiry_is_an_alarm_in_proportion_to_the_lifetime() {
        for (lifetime, first_day) in [(6, 5), (90, 75), (3_650, 3_590)] {
            let state = state(&["/etc/a"], lifetime);
            let count = |ms| find_alarms(&state, Timestamp::from_unix_ms(ms)).len();
            assert_eq!([count(first_day * DAY_MS - 1), count(first_day * DAY_MS)], [0, 1], "{lifetime} days");
        }
    }

    #[test]
    fn added_path_is_unpublished_and_removed_path_is_not_managed() {
        let state = state(&["/etc/a/conf.d", "/etc/b"], 90);
        let alarms = find_alarms(&state, Timestamp::from_unix_ms(100 * DAY_MS));
        assert_eq!(
            alarms.into_iter().map(|(_, alarm)| alarm).collect::<Vec<_>>(),
            [FileAlarm::Unpublished("/etc/b".into())]
        );
        assert_eq!(
            list_paths(published_files(&state, &state.spec.groups[0]).unwrap().scope.roots()),
            "/etc/a/conf.d"
        );
    }
}
