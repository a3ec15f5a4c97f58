//! Samples of backups and restores.

use super::Samples;
use model::stored::{Backup, ClusterRecord, ClusterState, Command, NewNode, RestoreRecord, SoftwareVersion};
use model::{ClusterId, NodeId};

impl Samples for RestoreRecord {
    fn samples() -> Vec<Self> {
        let waiting = Self { predecessors: [ClusterId([2; 16])].into(), unconfirmed: [NodeId(1)].into() };
        vec![Self::default(), waiting]
    }
}

impl Samples for Backup {
    fn samples() -> Vec<Self> {
        vec![Self {
            cluster: ClusterId([3; 16]),
            name: "shop".parse().unwrap(),
            created: super::at(),
            by: "root on n1".to_owned(),
            software: SoftwareVersion("0.3.0".to_owned()),
            protocol: 3,
            state: ClusterState { restore: RestoreRecord::samples().pop(), ..ClusterState::default() },
        }]
    }
}

pub(crate) fn commands() -> Vec<Command> {
    let (cluster, node) = (ClusterRecord::samples().remove(0), NewNode::samples().remove(0));
    vec![
        Command::Restore { cluster, node, backup: Backup::samples().remove(0).into() },
        Command::ConfirmOldNodeDown { node: NodeId(1) },
    ]
}
