//! Samples of the replica record, its changes and the instances' reports.

use super::Samples;
use model::stored::{
    ClusterState, Command, DataIdentity, Lineage, LogPosition, ReplicaChange, ReplicaRecord, ReplicaRequest,
    ReplicationReport, ReplicationState, SourceState,
};
use model::{Generation, NodeId, Revision};

fn identity() -> DataIdentity {
    DataIdentity { id: "7301234567890123456".to_owned(), format: 15 }
}

fn position() -> LogPosition {
    LogPosition { timeline: 2, offset: 0x300_0060 }
}

fn lineage() -> Lineage {
    Lineage { timeline: 3, forks: vec![position()] }
}

impl Samples for DataIdentity {
    fn samples() -> Vec<Self> {
        vec![identity()]
    }
}

impl Samples for LogPosition {
    fn samples() -> Vec<Self> {
        vec![position()]
    }
}

impl Samples for Lineage {
    fn samples() -> Vec<Self> {
        vec![Self::default(), lineage()]
    }
}

impl Samples for ReplicaRecord {
    fn samples() -> Vec<Self> {
        let full = Self {
            identity: Some(identity()),
            version: 9,
            token: 77,
            epoch: 3,
            primary: Some(NodeId(1)),
            in_sync: [NodeId(1), NodeId(2)].into(),
            position: Some(position()),
            lineage: Some(lineage()),
            lossy_epoch: 2,
            consent: Some(NodeId(3)),
            is_distrusted: true,
            restart_requested: None,
        };
        vec![Self::default(), full, Self { restart_requested: Some(Revision(12)), ..Self::default() }]
    }
}

impl Samples for ReplicaChange {
    fn samples() -> Vec<Self> {
        vec![
            Self::Promote { identity: identity(), position: None },
            Self::Promote { identity: identity(), position: Some(position()) },
            Self::Update { replicas: [].into(), position: None, lineage: Lineage::default() },
            Self::Update { replicas: [NodeId(2)].into(), position: Some(position()), lineage: lineage() },
            Self::SetMembers { members: [NodeId(2)].into() },
        ]
    }
}

impl Samples for ReplicaRequest {
    fn samples() -> Vec<Self> {
        vec![Self { if_version: 9, token: 78, change: ReplicaChange::samples().remove(1) }]
    }
}

impl Samples for ReplicationReport {
    fn samples() -> Vec<Self> {
        let full = Self {
            state: ReplicationState::Primary,
            identity: Some(identity()),
            position: Some(position()),
            is_verified: true,
            replicas: vec![(NodeId(2), 512)],
            unreplayed_bytes: Some(4_096),
            logical_slots: vec!["orders".to_owned()],
            delays_move: true,
            demotion_obstacle: Some("the device is open".to_owned()),
            source: Some(SourceState::Stopped),
            percent_done: Some(42),
            problem: Some("the disk is full".to_owned()),
            rejects_parameters: true,
            cannot_serve: false,
        };
        vec![Self::default(), full, Self { cannot_serve: true, ..Self::default() }]
    }
}

impl Samples for SourceState {
    fn samples() -> Vec<Self> {
        vec![Self::Running, Self::Stopped, Self::Unknown]
    }
}

impl Samples for ReplicationState {
    fn samples() -> Vec<Self> {
        vec![
            Self::Empty,
            Self::Idle,
            Self::Recovering,
            Self::Disconnected,
            Self::Streaming,
            Self::Cloning,
            Self::Rewinding,
            Self::Primary,
            Self::Blocked,
        ]
    }
}

pub(crate) fn commands() -> Vec<Command> {
    let (group, request) = (|| "db".parse().unwrap(), ReplicaRequest::samples().remove(0));
    vec![
        Command::ChangeReplicas { group: group(), node: NodeId(1), generation: Generation(4), request },
        Command::AllowPromotion { group: group(), node: "n2".parse().unwrap() },
        Command::DistrustReplicas {},
    ]
}

/// A state with a replica record, and a group with `promote_stale`.
pub(crate) fn cluster_state() -> ClusterState {
    let policy = serde_json::json!({"clones": {"primaries": 1, "promote_stale": true}});
    let spec = serde_json::json!({"groups": [{"name": "db", "policy": policy, "resources": []}]});
    ClusterState {
        spec: serde_json::from_value::<model::desired::ClusterSpec>(spec).unwrap().into(),
        replicas: [("db".parse().unwrap(), ReplicaRecord::samples().remove(1))].into(),
        ..ClusterState::default()
    }
}
