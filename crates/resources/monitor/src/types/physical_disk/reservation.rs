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
    is_wanted: bool,
    /// Exists while the mounted disk is reserved for this node.
    record: PathBuf,
    /// The error with which the disk rejected the reservation. It is not attempted again before the next start.
    refusal: Mutex<Option<String>>,
    context: Arc<MonitorContext>,
}

/// Whether a disk is reserved for this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Standing {
    Reserved,
    /// Not reserved, for the given reason.
    Unreserved(String),
    /// The reservation cannot be read, for the given reason.
    Unknown(String),
    /// The node is not in a cluster that uses reservations, so there is nothing to report.
    Untold,
}

impl Standing {
    /// Returns the text for the resource's status.
    pub(super) fn text(&self) -> String {
        match self {
            Self::Reserved => "reserved for this node".to_owned(),
            Self::Unreserved(why) => format!("not reserved: {why}"),
            Self::Unknown(why) => format!("cannot read the reservation: {why}"),
            Self::Untold => String::new(),
        }
    }
}

impl Reservation {
    pub(super) fn new(instance: &Instance, context: &Arc<MonitorContext>) -> Result<Self, Outcome> {
        let is_wanted = match instance.parameters.get("reservation") {
            None => true,
            Some(Value::Text(text)) if text == "auto" => true,
            Some(Value::Text(text)) if text == "off" => false,
            Some(_) => return Err(super::given::wrong("reservation", "must be \"auto\" or \"off\"")),
        };
        let record = context.place.run_dir.join("reserved-disk").join(instance.id.file_name());
        Ok(Self { is_wanted, record, refusal: Mutex::default(), context: context.clone() })
    }

    /// Reserves a device that is about to be mounted. After an error, the device must not be mounted.
    pub(super) fn take(&self, device: &Device) -> Result<Standing, Outcome> {
        let Some(member) = self.member() else { return Ok(Standing::Untold) };
        self.remove_record().map_err(|why| Outcome::failed(Failure::Generic, why))?;
        let disk = match shared_disk(device) {
            Ok(disk) => disk,
            Err(why) => {
                let disk = partitioned_disk(device);
                let is_abandoned =
                    |disk: &SharedDisk| disk.registrations().is_ok_and(|found| member.is_abandoned(&found));
                if let Some(disk) = disk.filter(is_abandoned) {
                    member.remove_reservation(&disk)?;
                }
                return Ok(Standing::Unreserved(why));
            }
        };
        if !self.is_wanted {
            return member.remove_reservation(&disk).map(|()| Standing::Unreserved(OFF.to_owned()));
        }
        match disk.take(member.own, |key| member.is_rival(key)) {
            Ok(()) => {
                self.write_record()?;
                Ok(Standing::Reserved)
            }
            Err(ReservationError::Unsupported { why, .. }) => Ok(Standing::Unreserved(why)),
            // Some disks can list registrations but reject new ones.
            Err(error @ ReservationError::Refused { .. }) if member.is_alone_on(&disk) => {
                *self.refusal.lock().unwrap_or_else(PoisonError::into_inner) = Some(error.to_string());
                Ok(Standing::Unreserved(error.to_string()))
            }
            Err(error) => Err(refused(&error)),
        }
    }

    /// Checks whether a mounted device is still reserved for this node. After an error, it must no longer be used.
    pub(super) fn standing(&self, device: &Device) -> Result<Standing, String> {
        let Some(member) = self.member() else { return Ok(Standing::Untold) };
        if !self.is_wanted {
            return Ok(Standing::Unreserved(OFF.to_owned()));
        }
        let disk = match shared_disk(device) {
            Ok(disk) => disk,
            Err(why) => return Ok(Standing::Unreserved(why)),
        };
        let found = match disk.registrations() {
            Ok(found) => found,
            Err(ReservationError::Unsupported { why, .. }) => return Ok(Standing::Unreserved(why)),
            // A failed disk is detected by the read check, not here.
            Err(error) => return Ok(Standing::Unknown(error.to_string())),
        };
        let is_recorded = self.record.exists();
        match member.judge(&found, is_recorded) {
            Judgement::Ours => Ok(Standing::Reserved),
            Judgement::Foreign(key) => {
                Ok(Standing::Unreserved(format!("another cluster's key {key} holds the reservation")))
            }
            Judgement::Lost(why) => Err(format!("{} {why}", device.path().display())),
            Judgement::Free => {
                let refusal = self.refusal.lock().unwrap_or_else(PoisonError::into_inner).clone();
                // The disk was mounted before the cluster used reservations, so failing to reserve it is not an error.
                let taken = refusal.map_or_else(|| self.take(device), |why| Ok(Standing::Unreserved(why)));
                Ok(taken.unwrap_or_else(|outcome| Standing::Unreserved(outcome.text)))
            }
        }
    }

    /// Releases the reservation after the device was unmounted. After an error the reservation remains, and the next
    /// node to mount the disk removes it.
    pub(super) fn release(&self, device: &Device) -> Result<(), String> {
        self.remove_record()?;
        let disk = shared_disk(device).ok().or_else(|| partitioned_disk(device));
        let Some((member, disk)) = self.member().zip(disk) else { return Ok(()) };
        match disk.release(member.own) {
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

const OFF: &str = "`reservation` is \"off\"";

/// Opens the disk of a device for reservation commands. The error explains why it cannot be reserved.
fn shared_disk(device: &Device) -> Result<SharedDisk, String> {
    match device {
        Device::Image(_) => Err("the device is an image file".to_owned()),
        Device::Block(path) => SharedDisk::open(path).map_err(|error| match error {
            ReservationError::Unsupported { why, .. } => why,
            other => other.to_string(),
        }),
    }
}

/// The disk of a device that is one of several partitions, for removing an earlier reservation.
fn partitioned_disk(device: &Device) -> Option<SharedDisk> {
    match device {
        Device::Image(_) => None,
        Device::Block(path) => SharedDisk::open_partitioned(path),
    }
}

fn refused(error: &ReservationError) -> Outcome {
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
    own: Key,
    cluster_mark: u32,
    names: BTreeMap<u32, String>,
    /// The numbers of the nodes that are online.
    online: Vec<u32>,
}

/// The meaning of a mounted disk's registrations.
#[derive(Debug, PartialEq, Eq)]
enum Judgement {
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
        let cluster_mark = mark(cluster.reserves_disks?);
        let number = |number: u64| u32::try_from(number).ok().filter(|number| *number > 0);
        let members = cluster.nodes.iter().filter_map(|member| Some((number(member.number)?, member.name.clone())));
        let names: BTreeMap<u32, String> = members.collect();
        let own = names.iter().find(|(_, name)| *name == node).map(|(number, _)| *number)?;
        let online =
            cluster.nodes.iter().filter(|member| member.online).filter_map(|member| number(member.number)).collect();
        Some(Self { own: Key::new(cluster_mark, own), cluster_mark, names, online })
    }

    /// Whether a node of this cluster that is down or evicted holds the reservation. An online node is not preempted
    /// for a partition, because that would abort its writes to the other partitions.
    fn is_abandoned(&self, found: &Registrations) -> bool {
        let holder = found.holder.and_then(|holder| holder.key.node_number(self.cluster_mark));
        holder.is_some_and(|number| !self.online.contains(&number))
    }

    /// Whether `key` belongs to another current or former node of this cluster.
    fn is_rival(&self, key: Key) -> bool {
        key != self.own && key.node_number(self.cluster_mark).is_some()
    }

    /// Describes the owner of a key.
    fn owner(&self, key: Key) -> String {
        match key.node_number(self.cluster_mark) {
            Some(number) => match self.names.get(&number) {
                Some(name) => name.clone(),
                None => format!("node {number}, which has left the cluster,"),
            },
            None => format!("key {key}, which does not belong to this cluster,"),
        }
    }

    fn judge(&self, found: &Registrations, is_recorded: bool) -> Judgement {
        match found.holder {
            Some(holder) if holder.key == self.own => Judgement::Ours,
            Some(holder) if is_recorded || self.is_rival(holder.key) => {
                Judgement::Lost(format!("is now reserved by another node: {} has taken it", self.owner(holder.key)))
            }
            Some(holder) => Judgement::Foreign(holder.key),
            None if is_recorded => Judgement::Lost(
                "is no longer reserved for this node, because another node held it in the meantime or the \
                 reservation was removed; restart the resource to mount it again"
                    .to_owned(),
            ),
            None => Judgement::Free,
        }
    }

    /// Whether the disk is unreserved and no other node of this cluster is registered.
    fn is_alone_on(&self, disk: &SharedDisk) -> bool {
        let found = disk.registrations();
        found.is_ok_and(|found| found.holder.is_none() && !found.keys.iter().any(|key| self.is_rival(*key)))
    }

    /// Removes a leftover reservation of this cluster when reservations are off, because it would lock this node out.
    fn remove_reservation(&self, disk: &SharedDisk) -> Result<(), Outcome> {
        let Ok(found) = disk.registrations() else { return Ok(()) };
        if !found.holder.is_some_and(|holder| holder.key == self.own || self.is_rival(holder.key)) {
            return Ok(());
        }
        let taken = disk.take(self.own, |key| self.is_rival(key));
        taken.and_then(|()| disk.release(self.own)).map_err(|error| refused(&error))
    }
}

/// Returns the first 32 bits of the cluster ID, which are part of every key.
fn mark(cluster: ClusterId) -> u32 {
    let [a, b, c, d, ..] = cluster.0;
    u32::from_be_bytes([a, b, c, d])
}

#[cfg(test)]
mod tests {
    use super::*;
    use reservations::Holder;
    use resource_api::cluster::ClusterNode;

    fn member(node: &str) -> Option<Member> {
        let node_of = |number, name: &str| ClusterNode { name: name.to_owned(), online: true, number };
        let cluster = Cluster {
            nodes: vec![node_of(1, "n1"), node_of(3, "n2"), node_of(0, "untold")],
            reserves_disks: Some(ClusterId([7; 16])),
            ..Cluster::alone("n1")
        };
        Member::new(&cluster, node)
    }

    #[test]
    fn each_node_has_a_key_of_its_own_which_names_it() {
        let (n1, n2) = (member("n1").unwrap(), member("n2").unwrap());
        assert_eq!(n1.own, Key(0x0707_0707_0000_0001));
        assert_eq!(n1.owner(n2.own), "n2");
        assert!(n1.is_rival(n2.own) && n2.is_rival(n1.own) && !n1.is_rival(n1.own));
        let (former, foreign) = (Key::new(0x0707_0707, 2), Key(9));
        assert!(n1.is_rival(former) && !n1.is_rival(foreign));
        assert!(n1.owner(former).contains("node 2, which has left"), "{}", n1.owner(former));
    }

    #[test]
    fn only_the_reservation_of_a_lost_node_is_removed_from_a_partitioned_disk() {
        let mut n1 = member("n1").unwrap();
        let held = |key| Registrations { keys: [key].into(), holder: Some(Holder { key, kind: 5 }) };
        let (n2, evicted) = (member("n2").unwrap().own, Key::new(0x0707_0707, 2));
        assert!(n1.is_abandoned(&held(evicted)));
        for kept in [held(n2), held(Key(9)), Registrations::default()] {
            assert!(!n1.is_abandoned(&kept), "{kept:?}");
        }
        n1.online = vec![1];
        assert!(n1.is_abandoned(&held(n2)));
    }

    #[test]
    fn without_a_cluster_or_a_number_there_is_no_key() {
        assert!(member("untold").is_none());
        assert!(member("n9").is_none());
        assert!(Member::new(&Cluster::alone("n1"), "n1").is_none());
    }

    #[test]
    fn a_reservation_that_was_lost_is_told_from_one_that_was_never_taken() {
        let n1 = member("n1").unwrap();
        let held = |key| Registrations { keys: [key].into(), holder: Some(Holder { key, kind: 5 }) };
        let (n2, foreign, free) = (member("n2").unwrap().own, Key(9), Registrations::default());
        assert_eq!(n1.judge(&held(n1.own), true), Judgement::Ours);
        assert_eq!(n1.judge(&free, false), Judgement::Free);
        assert_eq!(n1.judge(&held(foreign), false), Judgement::Foreign(foreign));
        for (found, is_recorded, expected) in [
            (held(n2), true, "n2 has taken it"),
            (held(n2), false, "n2 has taken it"),
            (held(foreign), true, "key 0x9"),
            (free, true, "another node held it in the meantime"),
        ] {
            let Judgement::Lost(why) = n1.judge(&found, is_recorded) else { panic!("{found:?}") };
            assert!(why.contains(expected), "{why}");
        }
    }
}
