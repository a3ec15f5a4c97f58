//! The persistent reservation of a disk for the node that has it mounted.
//!
//! The reservation is taken before the file system is checked and mounted, and released after the unmount. While it is
//! held, the disk rejects writes from all other nodes, including a partitioned node that still acts as the owner.
//!
//! A key consists of the cluster ID and the node number, so it is the same after a restart. A node preempts only the
//! keys of other nodes of its own cluster, and never touches a disk that another cluster has reserved.
//!
//! A marker file in the monitor's runtime directory records that the mounted disk was reserved. It distinguishes a lost
//! reservation, after which another node may have written, from a disk mounted before the cluster used reservations.

use super::device::Device;
use crate::kind::MonitorContext;
use model::ClusterId;
use model::desired::Value;
use reservations::{Key, Registrations, ReservationError, SharedDisk};
use resource_api::{Cluster, Failure, Instance, Outcome};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

/// The reservation of one resource's disk.
pub(super) struct Reservation {
    /// The parameter `reservation` is `auto`.
    is_requested: bool,
    /// Exists while the mounted disk is reserved for this node.
    record: PathBuf,
    /// The error with which the disk rejected the reservation. It is not attempted again before the next start.
    refusal: Mutex<Option<String>>,
    context: Arc<MonitorContext>,
}

/// Whether a disk is reserved for this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ReservationState {
    Reserved,
    /// Not reserved, for the given reason.
    Unreserved(String),
    /// The reservation cannot be read, for the given reason.
    Unknown(String),
    /// The node is not in a cluster that uses reservations, so there is nothing to report.
    NotApplicable,
}

impl ReservationState {
    /// Returns the text for the resource's status.
    pub(super) fn status_text(&self) -> String {
        match self {
            Self::Reserved => "reserved for this node".to_owned(),
            Self::Unreserved(why) => format!("not reserved: {why}"),
            Self::Unknown(why) => format!("cannot read the reservation: {why}"),
            Self::NotApplicable => String::new(),
        }
    }
}

impl Reservation {
    pub(super) fn new(instance: &Instance, context: &Arc<MonitorContext>) -> Result<Self, Outcome> {
        let is_requested = match instance.parameters.get("reservation") {
            None => true,
            Some(Value::Text(text)) if text == "auto" => true,
            Some(Value::Text(text)) if text == "off" => false,
            Some(_) => {
                return Err(super::params::invalid_parameter("reservation", "must be \"auto\" or \"off\""));
            }
        };
        let record = context.place.run_dir.join("reserved-disk").join(instance.id.file_name());
        Ok(Self { is_requested, record, refusal: Mutex::default(), context: context.clone() })
    }

    /// Reserves a device that is about to be mounted. After an error, the device must not be mounted.
    pub(super) fn acquire(&self, device: &Device) -> Result<ReservationState, Outcome> {
        let Some(member) = self.member() else { return Ok(ReservationState::NotApplicable) };
        self.remove_record().map_err(|why| Outcome::failed(Failure::Generic, why))?;
        let disk = match open_shared_disk(device) {
            Ok(disk) => disk,
            Err(why) => {
                let disk = open_partitioned_disk(device);
                let is_abandoned =
                    |disk: &SharedDisk| disk.registrations().is_ok_and(|found| member.is_abandoned(&found));
                if let Some(disk) = disk.filter(is_abandoned) {
                    member.remove_reservation(&disk)?;
                }
                return Ok(ReservationState::Unreserved(why));
            }
        };
        if !self.is_requested {
            return member
                .remove_reservation(&disk)
                .map(|()| ReservationState::Unreserved(DISABLED_REASON.to_owned()));
        }
        match disk.reserve(member.own_key, |key| member.is_peer_key(key)) {
            Ok(()) => {
                self.write_record()?;
                Ok(ReservationState::Reserved)
            }
            Err(ReservationError::Unsupported { why, .. }) => Ok(ReservationState::Unreserved(why)),
            // Some disks can list registrations but reject new ones.
            Err(error @ ReservationError::Refused { .. }) if member.is_alone_on(&disk) => {
                *self.refusal.lock().unwrap_or_else(PoisonError::into_inner) = Some(error.to_string());
                Ok(ReservationState::Unreserved(error.to_string()))
            }
            Err(error) => Err(reservation_failure(&error)),
        }
    }

    /// Checks whether a mounted device is still reserved for this node. After an error, it must no longer be used.
    pub(super) fn check_state(&self, device: &Device) -> Result<ReservationState, String> {
        let Some(member) = self.member() else { return Ok(ReservationState::NotApplicable) };
        if !self.is_requested {
            return Ok(ReservationState::Unreserved(DISABLED_REASON.to_owned()));
        }
        let disk = match open_shared_disk(device) {
            Ok(disk) => disk,
            Err(why) => return Ok(ReservationState::Unreserved(why)),
        };
        let found = match disk.registrations() {
            Ok(found) => found,
            Err(ReservationError::Unsupported { why, .. }) => return Ok(ReservationState::Unreserved(why)),
            // A failed disk is detected by the read check, not here.
            Err(error) => return Ok(ReservationState::Unknown(error.to_string())),
        };
        let is_recorded = self.record.exists();
        match member.evaluate_registrations(&found, is_recorded) {
            RegistrationStatus::Ours => Ok(ReservationState::Reserved),
            RegistrationStatus::Foreign(key) => {
                Ok(ReservationState::Unreserved(format!("another cluster's key {key} holds the reservation")))
            }
            RegistrationStatus::Lost(why) => Err(format!("{} {why}", device.path().display())),
            RegistrationStatus::Free => {
                let refusal = self.refusal.lock().unwrap_or_else(PoisonError::into_inner).clone();
                // The disk was mounted before the cluster used reservations, so failing to reserve it is not an error.
                let taken =
                    refusal.map_or_else(|| self.acquire(device), |why| Ok(ReservationState::Unreserved(why)));
                Ok(taken.unwrap_or_else(|outcome| ReservationState::Unreserved(outcome.text)))
            }
        }
    }

    /// Releases the reservation after the device was unmounted. After an error the reservation remains, and the next
    /// node to mount the disk removes it.
    pub(super) fn release(&self, device: &Device) -> Result<(), String> {
        self.remove_record()?;
        let disk = open_shared_disk(device).ok().or_else(|| open_partitioned_disk(device));
        let Some((member, disk)) = self.member().zip(disk) else { return Ok(()) };
        match disk.release(member.own_key) {
            Ok(()) | Err(ReservationError::Unsupported { .. }) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn write_record(&self) -> Result<(), Outcome> {
        let created = self.record.parent().map_or(Ok(()), fs::create_dir_all);
        let written = created.and_then(|()| fs::write(&self.record, ""));
        written.map_err(|error| super::failed(format!("write {}", self.record.display()), error))
    }

    fn remove_record(&self) -> Result<(), String> {
        match fs::remove_file(&self.record) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(format!("cannot remove {}: {error}", self.record.display()))
            }
            _ => Ok(()),
        }
    }

    /// Returns this node's reservation identity, if its cluster uses reservations.
    fn member(&self) -> Option<Member> {
        Member::new(&self.context.cluster_facts().cluster, &self.context.place.node)
    }
}

const DISABLED_REASON: &str = "`reservation` is \"off\"";

/// Opens the disk of a device for reservation commands. The error explains why it cannot be reserved.
fn open_shared_disk(device: &Device) -> Result<SharedDisk, String> {
    match device {
        Device::Image(_) => Err("the device is an image file".to_owned()),
        Device::Block(path) => SharedDisk::open(path).map_err(|error| match error {
            ReservationError::Unsupported { why, .. } => why,
            other => other.to_string(),
        }),
    }
}

/// The disk of a device that is one of several partitions, for removing an earlier reservation.
fn open_partitioned_disk(device: &Device) -> Option<SharedDisk> {
    match device {
        Device::Image(_) => None,
        Device::Block(path) => SharedDisk::open_partitioned(path),
    }
}

fn reservation_failure(error: &ReservationError) -> Outcome {
    let next = match error {
        ReservationError::Foreign { device, .. } => format!(
            ", which does not belong to this cluster; another cluster or program uses the disk (see \
             `sg_persist --in --read-full-status {}`); if that is intended, set `reservation = \"off\"`",
            device.display()
        ),
        _ => String::new(),
    };
    Outcome::failed(Failure::Generic, format!("{error}{next}"))
}

/// This node's reservation key, and the data needed to map other keys to nodes.
struct Member {
    own_key: Key,
    cluster_mark: u32,
    names: BTreeMap<u32, String>,
    /// The numbers of the nodes that are online.
    online: Vec<u32>,
}

/// The meaning of a mounted disk's registrations.
#[derive(Debug, PartialEq, Eq)]
enum RegistrationStatus {
    Ours,
    /// The disk is not reserved, and this node had no reservation.
    Free,
    /// Another cluster holds the reservation, and this node had none.
    Foreign(Key),
    /// Another node may have written to the disk. Contains a phrase that follows the device name.
    Lost(String),
}

impl Member {
    fn new(cluster: &Cluster, node: &str) -> Option<Self> {
        let cluster_mark = cluster_key_prefix(cluster.reserves_disks?);
        let number = |number: u64| u32::try_from(number).ok().filter(|number| *number > 0);
        let members =
            cluster.nodes.iter().filter_map(|member| Some((number(member.number)?, member.name.clone())));
        let names: BTreeMap<u32, String> = members.collect();
        let own = names.iter().find(|(_, name)| *name == node).map(|(number, _)| *number)?;
        let online = cluster
            .nodes
            .iter()
            .filter(|member| member.online)
            .filter_map(|member| number(member.number))
            .collect();
        Some(Self { own_key: Key::new(cluster_mark, own), cluster_mark, names, online })
    }

    /// Whether a node of this cluster that is down or evicted holds the reservation. An online node is not preempted
    /// for a partition, because that would abort its writes to the other partitions.
    fn is_abandoned(&self, found: &Registrations) -> bool {
        let holder = found.holder.and_then(|holder| holder.key.node_number(self.cluster_mark));
        holder.is_some_and(|number| !self.online.contains(&number))
    }

    /// Whether `key` belongs to another current or former node of this cluster.
    fn is_peer_key(&self, key: Key) -> bool {
        key != self.own_key && key.node_number(self.cluster_mark).is_some()
    }

    /// Describes the owner of a key.
    fn describe_owner(&self, key: Key) -> String {
        match key.node_number(self.cluster_mark) {
            Some(number) => match self.names.get(&number) {
                Some(name) => name.clone(),
                None => format!("node {number}, which has left the cluster,"),
            },
            None => format!("key {key}, which does not belong to this cluster,"),
        }
    }

    fn evaluate_registrations(&self, found: &Registrations, is_recorded: bool) -> RegistrationStatus {
        match found.holder {
            Some(holder) if holder.key == self.own_key => RegistrationStatus::Ours,
            Some(holder) if is_recorded || self.is_peer_key(holder.key) => RegistrationStatus::Lost(format!(
                "is now reserved by another node: {} has taken it",
                self.describe_owner(holder.key)
            )),
            Some(holder) => RegistrationStatus::Foreign(holder.key),
            None if is_recorded => RegistrationStatus::Lost(
                "is no longer reserved for this node, because another node held it in the meantime or the \
                 reservation was removed; restart the resource to mount it again"
                    .to_owned(),
            ),
            None => RegistrationStatus::Free,
        }
    }

    /// Whether the disk is unreserved and no other node of this cluster is registered.
    fn is_alone_on(&self, disk: &SharedDisk) -> bool {
        let found = disk.registrations();
        found
            .is_ok_and(|found| found.holder.is_none() && !found.keys.iter().any(|key| self.is_peer_key(*key)))
    }

    /// Removes a leftover reservation of this cluster when reservations are off, because it would lock this node out.
    fn remove_reservation(&self, disk: &SharedDisk) -> Result<(), Outcome> {
        let Ok(found) = disk.registrations() else { return Ok(()) };
        if !found.holder.is_some_and(|holder| holder.key == self.own_key || self.is_peer_key(holder.key)) {
            return Ok(());
        }
        let taken = disk.reserve(self.own_key, |key| self.is_peer_key(key));
        taken.and_then(|()| disk.release(self.own_key)).map_err(|error| reservation_failure(&error))
    }
}

/// Returns the first 32 bits of the cluster ID, which are part of every key.
fn cluster_key_prefix(cluster: ClusterId) -> u32 {
    let [a, b, c, d, ..] = cluster.0;
    u32::from_be_bytes([a, b, c, d])
}

#[cfg(test)]
mod tests {
    use super::*;
    use reservations::ReservationHolder;
    use resource_api::cluster::ClusterNode;

    fn member(node: &str) -> Option<Member> {
        let node_of = |number, name: &str| ClusterNode { name: name.to_owned(), online: true, number };
        let cluster = Cluster {
            nodes: vec![node_of(1, "n1"), node_of(3, "n2"), node_of(0, "untold")],
            reserves_disks: Some(ClusterId([7; 16])),
            ..Cluster::single_node("n1")
        };
        Member::new(&cluster, node)
    }

    #[test]
    fn each_node_has_unique_key_that_identifies_it() {
        let (n1, n2) = (member("n1").unwrap(), member("n2").unwrap());
        assert_eq!(n1.own_key, Key(0x0707_0707_0000_0001));
        assert_eq!(n1.describe_owner(n2.own_key), "n2");
        assert!(n1.is_peer_key(n2.own_key) && n2.is_peer_key(n1.own_key) && !n1.is_peer_key(n1.own_key));
        let (former, foreign) = (Key::new(0x0707_0707, 2), Key(9));
        assert!(n1.is_peer_key(former) && !n1.is_peer_key(foreign));
        assert!(
            n1.describe_owner(former).contains("node 2, which has left"),
            "{}",
            n1.describe_owner(former)
        );
    }

    #[test]
    fn partitioned_disk_is_preempted_only_from_lost_node() {
        let mut n1 = member("n1").unwrap();
        let held =
            |key| Registrations { keys: [key].into(), holder: Some(ReservationHolder { key, kind: 5 }) };
        let (n2, evicted) = (member("n2").unwrap().own_key, Key::new(0x0707_0707, 2));
        assert!(n1.is_abandoned(&held(evicted)));
        for registrations in [held(n2), held(Key(9)), Registrations::default()] {
            assert!(!n1.is_abandoned(&registrations), "{registrations:?}");
        }
        n1.online = vec![1];
        assert!(n1.is_abandoned(&held(n2)));
    }

    #[test]
    fn key_requires_cluster_and_node_number() {
        assert!(member("untold").is_none());
        assert!(member("n9").is_none());
        assert!(Member::new(&Cluster::single_node("n1"), "n1").is_none());
    }

    #[test]
    fn lost_reservation_is_distinguished_from_never_taken() {
        let n1 = member("n1").unwrap();
        let held =
            |key| Registrations { keys: [key].into(), holder: Some(ReservationHolder { key, kind: 5 }) };
        let (n2, foreign, free) = (member("n2").unwrap().own_key, Key(9), Registrations::default());
        assert_eq!(n1.evaluate_registrations(&held(n1.own_key), true), RegistrationStatus::Ours);
        assert_eq!(n1.evaluate_registrations(&free, false), RegistrationStatus::Free);
        assert_eq!(n1.evaluate_registrations(&held(foreign), false), RegistrationStatus::Foreign(foreign));
        for (found, is_recorded, expected) in [
            (held(n2), true, "n2 has taken it"),
            (held(n2), false, "n2 has taken it"),
            (held(foreign), true, "key 0x9"),
            (free, true, "another node held it in the meantime"),
        ] {
            let RegistrationStatus::Lost(why) = n1.evaluate_registrations(&found, is_recorded) else {
                panic!("{found:?}")
            };
            assert!(why.contains(expected), "{why}");
        }
    }
}
