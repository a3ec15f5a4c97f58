//! The status and the alarms of the files of groups.

use crate::member::LocalMember;
use api::{Alarm, CertificateExpiry, FileStatus, NodeFileStatus};
use execution::drill::ledger::is_possible_owner;
use execution::files::{FileAlarm, find_alarms, published_files};
use model::GroupName;
use model::desired::GroupSpec;
use model::stored::ClusterState;
use node_data::clock;

/// The alarms, each with its group. One that concerns no node names this one.
pub(crate) fn file_alarms<'s>(node: &LocalMember, state: &'s ClusterState) -> Vec<(&'s GroupName, Alarm)> {
    let to_alarm = |(group, alarm): (&'s GroupName, FileAlarm)| {
        let (entry, about, text) = match alarm {
            FileAlarm::Drift(about, paths) => (
                events::FilesDrifted::ENTRY,
                about,
                format!(
                    "files of group {group} have unpublished changes: {paths}; see `steadfast files diff {group}`"
                ),
            ),
            FileAlarm::NotInstalled(about, why) => (
                events::FilesNotInstalled::ENTRY,
                about,
                format!("the published files of group {group} are not in effect: {why}"),
            ),
            FileAlarm::Unpublished(paths) => (
                events::FilesUnpublished::ENTRY,
                node.name().clone(),
                format!(
                    "group {group} lists files that are not published: {paths}; run `steadfast files publish {group}` on the node that has them"
                ),
            ),
            FileAlarm::Expiry(clause) => (
                events::PublishedCertificateExpiring::ENTRY,
                node.name().clone(),
                format!("in group {group}, {clause}; renew it, and run `steadfast files publish {group}`"),
            ),
        };
        (group, Alarm { event: entry.id, node: about.into(), text })
    };
    find_alarms(state, clock::wall()).into_iter().map(to_alarm).collect()
}

/// The status of each group that lists files.
pub fn file_statuses(node: &LocalMember, state: &ClusterState) -> Vec<FileStatus> {
    let groups = state.spec.groups.iter().filter(|group| !group.policy.files.is_empty());
    groups.map(|group| file_status(node, state, group)).collect()
}

fn file_status(node: &LocalMember, state: &ClusterState, group: &GroupSpec) -> FileStatus {
    let record = state.files.get(&group.name).filter(|_| published_files(state, group).is_some());
    let current = record.and_then(|record| record.current());
    let nodes =
        state.nodes.iter().filter(|(id, _)| is_possible_owner(state, group, **id)).map(|(id, member)| {
            let report = record.and_then(|record| record.nodes.get(id)).cloned().unwrap_or_default();
            let (up, version) = (node.is_up(*id), Some(report.version).filter(|number| *number > 0));
            NodeFileStatus {
                node: member.name.to_string(),
                up,
                version,
                drift: report.drift,
                problem: report.problem,
            }
        });
    let certificates = current.into_iter().flat_map(|version| &version.contents.certificates);
    FileStatus {
        group: group.name.to_string(),
        paths: group.policy.files.iter().map(ToString::to_string).collect(),
        version: current.map(|version| version.number),
        stale: !node.quorum().has,
        nodes: nodes.collect(),
        certificates: certificates
            .map(|it| CertificateExpiry { path: it.path.to_string(), expires: it.not_after.to_string() })
            .collect(),
    }
}
