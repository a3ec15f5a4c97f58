//! Samples of the group records.

use super::{Samples, at, node_name};
use model::desired::{Exclusive, Profile};
use model::stored::{
    Command, FailureRecord, FormerResource, GateKind, GroupChange, GroupRecord, ImageRecord, NeedRecord,
    NewOwner, NodeCapabilities, NodeIntent, OwnershipRecord, OwnershipStage, Rejection, RestartGrace,
    StartedImage, StorageReach, WatchdogRecord, Withdrawal,
};
use model::{Generation, GroupName, Incarnation, NodeId, ResourceName, Revision};
use std::collections::BTreeMap;

fn group() -> GroupName {
    "web".parse().unwrap()
}

fn resource() -> ResourceName {
    "ip".parse().unwrap()
}

impl Samples for GroupRecord {
    fn samples() -> Vec<Self> {
        let ownerships = (1..).map(NodeId).zip(OwnershipRecord::samples()).collect();
        let full = Self {
            generation: Generation(8),
            ownerships,
            last: Some((at(), at())),
            wanted_offline: true,
            maintenance: true,
            move_target: Some(NodeId(2)),
            failures: FailureRecord::samples(),
            failovers: vec![at()],
            former: vec![FormerResource::samples().remove(0)],
            data_node: Some(NodeId(1)),
            ..Self::default()
        };
        let restart_grace = [(NodeId(2), RestartGrace::samples().remove(0))].into();
        let (migration, failed_migration) = (
            model::stored::MigrationRecord::samples().pop(),
            model::stored::FailedMigration::samples().pop(),
        );
        let migrating = Self { migration, failed_migration, ..Self::default() };
        vec![Self::default(), full, Self { restart_grace, ..Self::default() }, migrating]
    }
}

impl Samples for RestartGrace {
    fn samples() -> Vec<Self> {
        vec![Self { generation: Generation(8), incarnation: Incarnation([7; 8]), since: at() }]
    }
}

impl Samples for FormerResource {
    fn samples() -> Vec<Self> {
        let spec = super::spec().groups[0].resources[0].clone();
        let running = Self { spec, as_of: Revision(7), stopped_on: [].into() };
        vec![running.clone(), Self { stopped_on: [NodeId(2)].into(), ..running }]
    }
}

impl Samples for Withdrawal {
    fn samples() -> Vec<Self> {
        let resources = vec![super::spec().groups[0].resources[0].clone()];
        vec![Self { as_of: Revision(7), nodes: [NodeId(2)].into(), resources }]
    }
}

impl Samples for OwnershipRecord {
    fn samples() -> Vec<Self> {
        let lost = Self {
            generation: Generation(7),
            stage: OwnershipStage::Revoked,
            primary: false,
            needs: Vec::new(),
            since: at(),
            follows: false,
        };
        let (needs, generation) = (NeedRecord::samples(), Generation(8));
        let held = Self {
            generation,
            stage: OwnershipStage::Held,
            primary: true,
            needs,
            since: at(),
            follows: true,
        };
        vec![lost, held]
    }
}

impl Samples for NewOwner {
    fn samples() -> Vec<Self> {
        vec![Self { group: group(), node: NodeId(1), if_generation: Generation(7), failover: true }]
    }
}

impl Samples for NeedRecord {
    fn samples() -> Vec<Self> {
        let all = [Exclusive::Gate, Exclusive::Process, Exclusive::None];
        all.map(|exclusive| Self { resource: resource(), exclusive }).into()
    }
}

impl Samples for FailureRecord {
    fn samples() -> Vec<Self> {
        let ran = Self {
            resource: resource(),
            node: NodeId(1),
            at: at(),
            at_start: false,
            reason: "it does not run any more".to_owned(),
        };
        vec![ran.clone(), Self { at_start: true, ..ran }]
    }
}

impl Samples for NodeCapabilities {
    fn samples() -> Vec<Self> {
        let full = Self {
            sbd: false,
            gate: Some(GateKind::Bpf),
            cgroup_gate: true,
            watchdog: Some(WatchdogRecord { timeout_ms: 10_000, granularity_ms: 1_000 }),
            guest: true,
            storage: None,
            units: None,
            socket_units: [].into(),
            gate_holes: [].into(),
            images: [].into(),
            started_images: [].into(),
            interfaces: [].into(),
        };
        let storage = StorageReach::samples().remove(1);
        let nftables = Self { gate: Some(GateKind::Nftables), ..Self::default() };
        vec![
            Self::default(),
            full,
            nftables,
            Self { storage: Some(storage), units: Some(["web/app".to_owned()].into()), ..Self::default() },
            Self { socket_units: ["web/app".to_owned()].into(), ..Self::default() },
            Self {
                images: [("localhost/shop:1".to_owned(), ImageRecord::Missing)].into(),
                ..Self::default()
            },
            Self { interfaces: [([10, 0, 0, 1].into(), "eth0".to_owned())].into(), ..Self::default() },
            Self {
                started_images: [("steadfast-web-app".to_owned(), StartedImage::samples().remove(0))].into(),
                ..Self::default()
            },
            Self {
                gate_holes: [("web/app".to_owned(), model::stored::GateHole::PacketSocket)].into(),
                ..Self::default()
            },
        ]
    }
}

impl Samples for StartedImage {
    fn samples() -> Vec<Self> {
        vec![Self { name: "localhost/shop:1".to_owned(), id: "0f".repeat(32) }]
    }
}

impl Samples for ImageRecord {
    fn samples() -> Vec<Self> {
        vec![Self::Id("0f".repeat(32)), Self::Missing, Self::Unreadable("Podman did not respond".to_owned())]
    }
}

impl Samples for StorageReach {
    fn samples() -> Vec<Self> {
        let full = Self {
            used: ["eui.0025385b71b0a0c1".to_owned()].into(),
            unused: ["naa.600140512345678".to_owned()].into(),
            shared: ["/srv (nfs4)".to_owned()].into(),
        };
        vec![Self::default(), full]
    }
}

impl Samples for OwnershipStage {
    fn samples() -> Vec<Self> {
        vec![Self::Held, Self::Revoked]
    }
}

impl Samples for NodeIntent {
    fn samples() -> Vec<Self> {
        vec![Self::Active, Self::Paused, Self::Draining]
    }
}

impl Samples for model::stored::GateHole {
    fn samples() -> Vec<Self> {
        vec![Self::PacketSocket, Self::Adopted, Self::ServerOutside]
    }
}

impl Samples for GateKind {
    fn samples() -> Vec<Self> {
        vec![Self::Bpf, Self::Nftables]
    }
}

impl Samples for WatchdogRecord {
    fn samples() -> Vec<Self> {
        vec![Self { timeout_ms: 10_000, granularity_ms: 1_000 }]
    }
}

impl Samples for GroupChange {
    fn samples() -> Vec<Self> {
        let there = Self::Move(Some(node_name()));
        vec![Self::Online, Self::Offline, Self::Maintenance(true), Self::Move(None), there]
    }
}

pub(super) fn commands() -> Vec<Command> {
    let ownerships = || vec![(group(), Generation(7))];
    let node = NodeId(1);
    let set = |change| Command::SetGroup { group: group(), change };
    let intend = |intent| Command::SetNodeIntent { node: node_name(), intent };
    vec![
        Command::Own { group: group(), node, if_generation: Generation(7), failover: true },
        Command::OwnAll { owners: NewOwner::samples() },
        Command::Release { node, ownerships: ownerships() },
        Command::Revoke { node, ownerships: ownerships() },
        Command::ConfirmConfiguration { node, ownerships: ownerships(), as_of: Revision(7) },
        Command::BeginRestartGrace { node, incarnation: Incarnation([7; 8]), ownerships: ownerships() },
        Command::EndRestartGrace { node, groups: vec![(group(), Incarnation([7; 8]))] },
        Command::BeginMigration {
            group: group(),
            source: node,
            target: NodeId(2),
            if_generation: Generation(7),
        },
        Command::AdvanceMigration {
            group: group(),
            node,
            generation: Generation(8),
            result: model::stored::MigrationResult::Sent,
        },
        Command::SetPrimary { group: group(), node, generation: Generation(7), primary: true },
        Command::RecordFailure {
            group: group(),
            resource: resource(),
            node,
            at_start: true,
            reason: "it does not run any more".to_owned(),
        },
        Command::SetAttribute { node: None, name: "a".to_owned(), value: Some("1".to_owned()) },
        Command::SetAttribute { node: Some(node), name: "a".to_owned(), value: None },
        Command::ClearFailures { group: group(), resource: None, node: None },
        Command::ClearFailures { group: group(), resource: Some(resource()), node: Some(node) },
        intend(NodeIntent::Active),
        intend(NodeIntent::Paused),
        intend(NodeIntent::Draining),
        set(GroupChange::Online),
        set(GroupChange::Move(Some(node_name()))),
        Command::SetMaintenance { on: true },
        Command::ReportCapabilities { node, capabilities: NodeCapabilities::samples().remove(1) },
        Command::ConfirmDown { node: node_name(), incarnation: None },
        Command::ConfirmDown { node: node_name(), incarnation: Some(Incarnation([7; 8])) },
        Command::SettleProfile { profile: Profile::Fast },
    ]
}

pub(super) fn rejections() -> Vec<Rejection> {
    let why = || "node number 2 owns it".to_owned();
    vec![
        Rejection::UnknownGroup { name: group() },
        Rejection::NotOwnable { group: group(), why: why() },
        Rejection::NotPrimary { group: group(), why: why() },
    ]
}

/// The records of a cluster with one group.
pub(super) fn group_records() -> BTreeMap<GroupName, GroupRecord> {
    BTreeMap::from([(group(), GroupRecord::samples().remove(1))])
}
