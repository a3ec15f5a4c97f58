//! Samples of the reservation records and their commands.

use super::Samples;
use model::stored::{Command, FormerDiskOwner, ReservationChange, ReservationRecord, Reservations};
use model::{Generation, GroupName, NodeId, ResourceName, Revision};
use std::collections::BTreeSet;

fn group() -> GroupName {
    "shop".parse().unwrap()
}

fn resource() -> ResourceName {
    "disk".parse().unwrap()
}

fn disks() -> BTreeSet<String> {
    ["naa.600140512345678".to_owned()].into()
}

impl Samples for Reservations {
    fn samples() -> Vec<Self> {
        let records = [(group(), [(resource(), ReservationRecord::samples().remove(1))].into())].into();
        vec![
            Self::default(),
            Self { version: Revision(9), records, former_owners: FormerDiskOwner::samples() },
        ]
    }
}

impl Samples for ReservationRecord {
    fn samples() -> Vec<Self> {
        let full = Self { version: Revision(9), token: 7, finished_in: Some(Generation(4)), disks: disks() };
        vec![Self::default(), full]
    }
}

impl Samples for FormerDiskOwner {
    fn samples() -> Vec<Self> {
        let (node, generation) = (NodeId(1), Generation(3));
        vec![Self { node, group: group(), generation, resource: resource(), disks: disks() }]
    }
}

impl Samples for ReservationChange {
    fn samples() -> Vec<Self> {
        vec![Self::Withdraw { token: 7 }, Self::Finish { if_version: Revision(8), disks: disks() }]
    }
}

pub(crate) fn commands() -> Vec<Command> {
    let (node, generation, change) = (NodeId(1), Generation(3), ReservationChange::samples().remove(0));
    vec![
        Command::ChangeReservation { group: group(), resource: resource(), node, generation, change },
        Command::ConfirmStopped { node, ownerships: vec![(group(), generation)] },
    ]
}
