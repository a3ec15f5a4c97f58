//! Samples of the state of fence devices.

use super::Samples;
use model::stored::{BootRecord, Command, FenceDeviceCheck, FenceDeviceRecord, FencingChange, FencingRecord};
use model::{AbsolutePath, Incarnation, NodeId};

fn device() -> AbsolutePath {
    "/etc/steadfast/fence-n1".parse().unwrap()
}

fn boot() -> BootRecord {
    BootRecord { incarnation: Incarnation([9; 8]), boot_id: Some("5f5f5f5f/12".to_owned()) }
}

impl Samples for BootRecord {
    fn samples() -> Vec<Self> {
        vec![boot(), Self { boot_id: None, ..boot() }]
    }
}

impl Samples for FenceDeviceCheck {
    fn samples() -> Vec<Self> {
        let failed =
            Self { timeout_ms: Some(150_000), problem: Some("no route".to_owned()), ..Self::default() };
        let described =
            Self { shares_power: Some(true), outlets: ["net:5f5f".to_owned()].into(), ..Self::default() };
        vec![Self::default(), failed, described]
    }
}

impl Samples for FenceDeviceRecord {
    fn samples() -> Vec<Self> {
        let full = Self {
            checks: (2..).map(NodeId).zip(FenceDeviceCheck::samples()).take(2).collect(),
            last_duration_ms: Some(3_000),
            unverified: Some(boot()),
            distrusted: Some("the node kept running".to_owned()),
            power_on_problem: Some("no route".to_owned()),
        };
        vec![Self::default(), full]
    }
}

impl Samples for FencingRecord {
    fn samples() -> Vec<Self> {
        let devices = [(device(), FenceDeviceRecord::samples().remove(1))].into();
        let pending = Self { pending_offs: [NodeId(2)].into(), ..Self::default() };
        vec![
            Self::default(),
            Self { boot: Some(boot()), unfencing: true, devices, ..Self::default() },
            pending,
        ]
    }
}

impl Samples for FencingChange {
    fn samples() -> Vec<Self> {
        vec![
            Self::Running { boot: boot() },
            Self::Unfencing { in_progress: true },
            Self::Checked { device: device(), by: NodeId(2), check: FenceDeviceCheck::default() },
            Self::PoweredOff { device: device(), boot: boot(), duration_ms: 3_000 },
            Self::PowerOnFailed { device: device(), problem: "no route".to_owned() },
            Self::StillRunning { device: device() },
            Self::PendingOff { by: NodeId(2), is_pending: true },
        ]
    }
}

pub(super) fn commands() -> Vec<Command> {
    vec![Command::UpdateFencing { node: NodeId(1), change: FencingChange::Running { boot: boot() } }]
}
