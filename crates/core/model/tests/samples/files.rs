//! Samples of the published files of groups.

use super::Samples;
use model::stored::{
    CertificateValidity, ClusterState, Command, FileContents, FileRecord, FileSet, FileVersion, NodeFiles,
    Rejection,
};
use model::{ContentHash, GroupName, NodeId, Timestamp};

fn group() -> GroupName {
    "web".parse().unwrap()
}

fn first<T: Samples>() -> T {
    T::samples().remove(0)
}

impl Samples for FileSet {
    fn samples() -> Vec<Self> {
        vec![Self { archive: ContentHash([7; 32]), scope: vec!["/etc/haproxy".parse().unwrap()].into() }]
    }
}

impl Samples for CertificateValidity {
    fn samples() -> Vec<Self> {
        let [not_before, not_after] = [1, 2].map(Timestamp::from_unix_ms);
        vec![Self { path: "/etc/haproxy/site.pem".parse().unwrap(), not_before, not_after }]
    }
}

impl Samples for FileContents {
    fn samples() -> Vec<Self> {
        vec![Self {
            files: first(),
            bytes: 900,
            summary: "added /etc/haproxy".to_owned(),
            certificates: vec![first()],
        }]
    }
}

impl Samples for FileVersion {
    fn samples() -> Vec<Self> {
        vec![Self {
            number: 1,
            at: Timestamp::from_unix_ms(3),
            by: "root on n1".to_owned(),
            contents: first(),
        }]
    }
}

impl Samples for NodeFiles {
    fn samples() -> Vec<Self> {
        let (drift, problem) = (Some("/etc/haproxy/a".to_owned()), Some("the disk is full".to_owned()));
        vec![Self { version: 1, drift, problem }, Self::default()]
    }
}

impl Samples for FileRecord {
    fn samples() -> Vec<Self> {
        vec![Self { versions: vec![first()], nodes: [(NodeId(1), first())].into() }]
    }
}

pub(crate) fn commands() -> Vec<Command> {
    vec![
        Command::PublishFiles { group: group(), contents: first(), if_version: 0 },
        Command::ReportFiles { group: group(), node: NodeId(1), report: first() },
    ]
}

pub(crate) fn rejections() -> Vec<Rejection> {
    vec![Rejection::FilesChanged { group: group() }, Rejection::FilesTooLarge { mib: 64 }]
}

pub(crate) fn cluster_state() -> ClusterState {
    ClusterState { files: [(group(), first::<FileRecord>().into())].into(), ..ClusterState::default() }
}
