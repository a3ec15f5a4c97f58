//! The persistent reservation of a resource's disks for the node that has them mounted.
//!
//! The reservation is taken before the file system is checked and mounted, and released after the unmount. While it is
//! held, the disk rejects writes from all other nodes, including a partitioned node that still acts as the owner.
//!
//! The cluster may rely on the reservation as a fence (`reservation_fence.rs`). Therefore:
//!
//! * Every registration happens between `begin_registration` and `finish`.
//! * A mounted disk whose reservation was lost is never reserved again, because its cached pages are outdated.
//! * While a former owner may still run, the disk is either reserved or not mounted, and it is never released.
//!
//! Callers hold the lock of the resource's group, because its resources may share a disk.

use super::layout::{Hindrance, Layout};
use super::member::{Member, RegistrationStatus};
use super::record::Record;
use crate::kind::MonitorContext;
use crate::types::reservation_fence::ReservationFence;
use nonpoison::Mutex;
use reservations::{KnownPaths, LogicalUnit, ReservationError, SharedDisk};
use resource_api::cluster::RESERVATION_PREVENTED;
use resource_api::{Instance, Outcome};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, MutexGuard};

/// The reservation of one resource's disks.
pub(super) struct Reservation {
    /// The parameter `reservation` is `auto`.
    is_requested: bool,
    pub(super) record: Record,
    fence: ReservationFence,
    memory: Mutex<Memory>,
    context: Arc<MonitorContext>,
}

/// The state that this monitor has collected since the resource was started.
#[derive(Default)]
struct Memory {
    /// The error with which a disk rejected the reservation. It is not attempted again before the next start.
    refusal: Option<String>,
    /// The fence was withdrawn because a mounted disk no longer qualifies for a reservation.
    is_fence_withdrawn: bool,
    /// The paths of each reserved disk.
    paths: BTreeMap<PathBuf, KnownPaths>,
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

const DISABLED_REASON: &str = "`reservation` is \"off\"";

impl Reservation {
    pub(super) fn new(instance: &Instance, context: &Arc<MonitorContext>) -> Result<Self, Outcome> {
        let is_requested = match super::params::string_or_default(instance, "reservation") {
            Ok("auto") => true,
            Ok("off") => false,
            _ => {
                return Err(super::params::invalid_parameter("reservation", "must be \"auto\" or \"off\""));
            }
        };
        Ok(Self {
            is_requested,
            record: Record::new(&context.place.run_dir, instance.id.file_name()),
            fence: ReservationFence::new(&instance.id, context),
            memory: Mutex::default(),
            context: context.clone(),
        })
    }

    /// Reserves the disks of a resource that is about to be mounted. After an error, it must not be mounted.
    pub(super) fn acquire(&self, layout: &Layout) -> Result<ReservationState, String> {
        let registration = self.fence.begin_registration()?;
        self.forget()?;
        let Some(member) = self.member() else { return Ok(ReservationState::NotApplicable) };
        let devices = layout.devices();
        let (why, may_be_held) = match self.find_hindrance(&member, layout)? {
            Some(why) => (why, true),
            None => match self.reserve_all(&member, layout, false)? {
                ReservationState::Unreserved(why) => (why, false),
                reserved => {
                    if self.are_paths_settled() {
                        registration.finish(&devices);
                    } else {
                        self.fence.clear();
                    }
                    return Ok(reserved);
                }
            },
        };
        if let Some(former) = self.fence.former_owners(&devices)?.first() {
            return Err(format!(
                "{former} may still write to the disk, which cannot be reserved: {why}; power {former} off and run \
                 `steadfast node confirm-down {former}`"
            ));
        }
        let in_use = self.record.others()?.disks;
        for unit in layout.units.iter().filter(|unit| may_be_held && !in_use.contains(unit.device())) {
            self.remove_reservation(&member, unit, &why)?;
        }
        Ok(ReservationState::Unreserved(why))
    }

    /// Returns the reason for mounting without a reservation, if there is one.
    fn find_hindrance(&self, member: &Member, layout: &Layout) -> Result<Option<String>, String> {
        if !self.is_requested {
            return Ok(Some(DISABLED_REASON.to_owned()));
        }
        for unit in &layout.units {
            match SharedDisk::new(unit).registrations() {
                Err(ReservationError::Unsupported { why, .. }) => return Ok(Some(why)),
                Err(error) if layout.hindrance.is_none() => return Err(error.to_string()),
                Ok(found) if layout.tolerates_foreign_holder && layout.hindrance.is_none() => {
                    if let RegistrationStatus::Foreign(key) = member.evaluate_registrations(&found, false) {
                        return Ok(Some(describe_foreign_holder(key)));
                    }
                }
                _ => {}
            }
        }
        Ok(layout.hindrance.as_ref().map(Hindrance::to_string))
    }

    fn reserve_all(
        &self,
        member: &Member,
        layout: &Layout,
        is_mounted: bool,
    ) -> Result<ReservationState, String> {
        let others = self.record.others()?.disks;
        for unit in &layout.units {
            let (disk, device) = (SharedDisk::new(unit), unit.device());
            let is_recorded = others.contains(device) || self.record.has_disk(device)?;
            if is_mounted || is_recorded {
                let found = disk.registrations().map_err(|error| error.to_string())?;
                if let RegistrationStatus::Lost(why) = member.evaluate_registrations(&found, is_recorded) {
                    return Err(format!("{} {why}", device.display()));
                }
            }
            let is_alone =
                || disk.registrations().is_ok_and(|found| found.holder.is_none() && !member.has_peer(&found));
            match reserve_disk(&disk, member) {
                Ok(paths) => {
                    self.memory().paths.insert(device.to_owned(), paths);
                    self.record.update(|held| held.disks.extend([device.to_owned()]))?;
                }
                // Some disks can list registrations but reject new ones.
                Err(error @ ReservationError::Refused { .. }) if is_alone() => {
                    self.memory().refusal = Some(error.to_string());
                    return Ok(ReservationState::Unreserved(error.to_string()));
                }
                Err(error) => return Err(describe_failure(&error)),
            }
        }
        Ok(ReservationState::Reserved)
    }

    /// Removes a leftover reservation of this cluster from a disk that is mounted unreserved for the reason `why`,
    /// because it would lock out this node or the next one.
    fn remove_reservation(&self, member: &Member, unit: &LogicalUnit, why: &str) -> Result<(), String> {
        let disk = SharedDisk::new(unit);
        let Ok(found) = disk.registrations() else { return Ok(()) };
        let Some(holder) = found.holder.map(|holder| holder.key) else { return Ok(()) };
        if holder != member.own_key && !member.is_peer_key(holder) {
            return Ok(());
        }
        if holder != member.own_key && self.is_requested && !member.is_abandoned(&found) {
            let (name, owner) = (unit.device().display(), member.describe_owner(holder));
            return Err(format!(
                "{name} is reserved for {owner}, and cannot be reserved for this node: {why}"
            ));
        }
        let taken = reserve_disk(&disk, member);
        taken.and_then(|_| disk.release(member.own_key)).map_err(|error| describe_failure(&error))
    }

    /// Checks whether mounted disks are still reserved for this node, and registers their new paths. After an error,
    /// they must no longer be used.
    pub(super) fn check_state(&self, layout: &Layout) -> Result<ReservationState, String> {
        let Some(member) = self.member() else { return Ok(ReservationState::NotApplicable) };
        if !self.is_requested {
            return Ok(ReservationState::Unreserved(DISABLED_REASON.to_owned()));
        }
        let checked = self.check_disks(&member, layout);
        match &checked {
            Ok(ReservationState::Unreserved(_)) => self.withdraw_fence(),
            Ok(_) => {}
            Err(_) => self.fence.clear(),
        }
        checked
    }

    /// Makes a takeover wait for the watchdog or a fence device again, because the successor would not reserve the disks.
    fn withdraw_fence(&self) {
        let has_no_disks = self.record.read().is_ok_and(|held| held.disks.is_empty());
        let was_fence = !has_no_disks && !self.memory().is_fence_withdrawn;
        if was_fence && self.with_fence_withdrawn(|| ()).is_ok() {
            self.memory().is_fence_withdrawn = true;
        }
    }

    /// Runs `register` once the withdrawal is committed. The fence stays withdrawn until a check confirms it.
    fn with_fence_withdrawn<T>(&self, register: impl FnOnce() -> T) -> Result<T, String> {
        let _registration = self.fence.begin_registration()?;
        let result = register();
        self.fence.clear();
        Ok(result)
    }

    fn check_disks(&self, member: &Member, layout: &Layout) -> Result<ReservationState, String> {
        let (mut unreserved, mut is_free, mut is_contested) = (None, false, false);
        for unit in &layout.units {
            let (device, is_recorded) = match self.record.has_disk(unit.device()) {
                Ok(is_recorded) => (unit.device(), is_recorded),
                Err(why) => return Ok(ReservationState::Unknown(why)),
            };
            let found = match SharedDisk::new(unit).registrations() {
                Ok(found) => found,
                Err(ReservationError::Unsupported { why, .. }) => {
                    return Ok(ReservationState::Unreserved(why));
                }
                // A failed disk is detected by the read check, not here.
                Err(error) => return Ok(ReservationState::Unknown(error.to_string())),
            };
            is_contested |= member.has_peer(&found);
            match member.evaluate_registrations(&found, is_recorded) {
                RegistrationStatus::Ours if layout.hindrance.is_some() => {}
                RegistrationStatus::Ours => {
                    self.record.update(|held| held.disks.extend([device.to_owned()]))?;
                }
                RegistrationStatus::Foreign(key) => unreserved = Some(describe_foreign_holder(key)),
                RegistrationStatus::Lost(why) => return Err(format!("{} {why}", device.display())),
                RegistrationStatus::Free => is_free = true,
            }
        }
        let are_paths_complete = self.register_new_paths(member, layout)?;
        let refusal = self.memory().refusal.clone().filter(|_| is_free);
        if let Some(why) = layout.hindrance.as_ref().map(Hindrance::to_string).or(unreserved).or(refusal) {
            return Ok(ReservationState::Unreserved(why));
        }
        if is_free {
            // The disk was mounted before it could be reserved, so failing to reserve it is not an error. The next check
            // confirms the fence.
            let reserved = self.with_fence_withdrawn(|| self.reserve_all(member, layout, true));
            return Ok(reserved.and_then(|reserved| reserved).unwrap_or_else(ReservationState::Unreserved));
        }
        if are_paths_complete && !is_contested {
            self.memory().is_fence_withdrawn = false;
            self.fence.confirm(&layout.devices());
        }
        Ok(ReservationState::Reserved)
    }

    /// Whether a disk that this resource has reserved has a new or returning path that is not registered.
    pub(super) fn has_unregistered_path(&self, layout: &Layout) -> bool {
        self.member().is_some_and(|member| layout.units.iter().any(|unit| self.lacks_path(&member, unit)))
    }

    fn lacks_path(&self, member: &Member, unit: &LogicalUnit) -> bool {
        let mut memory = self.memory();
        let paths = memory.paths.entry(unit.device().to_owned()).or_default();
        self.record.has_disk(unit.device()) == Ok(true)
            && SharedDisk::new(unit).has_unregistered_path(member.own_key, paths)
    }

    /// Returns whether all registrations are finished. The error means that the reservation was lost.
    fn register_new_paths(&self, member: &Member, layout: &Layout) -> Result<bool, String> {
        let mut is_complete = true;
        for unit in layout.units.iter().filter(|unit| self.lacks_path(member, unit)) {
            let registered = self.with_fence_withdrawn(|| {
                let mut memory = self.memory();
                let paths = memory.paths.entry(unit.device().to_owned()).or_default();
                SharedDisk::new(unit).register_new_paths(member.own_key, paths)
            });
            match registered {
                Ok(Ok(())) => {}
                Ok(Err(error @ ReservationError::Preempted { .. })) => return Err(error.to_string()),
                // For example without quorum. The path stays unregistered until a later check.
                Ok(Err(_)) | Err(_) => is_complete = false,
            }
        }
        Ok(is_complete && self.are_paths_settled())
    }

    /// Checks that this node can reach the disks, and could take them over.
    pub(super) fn check_readiness(&self, layout: &Layout) -> Result<(), String> {
        let member = self.member().filter(|_| self.is_requested);
        for unit in &layout.units {
            let holder = match SharedDisk::new(unit).registrations() {
                Ok(found) => found.holder.map(|holder| holder.key),
                Err(ReservationError::Unsupported { .. }) => None,
                Err(error) => return Err(error.to_string()),
            };
            let Some((member, holder)) = member.as_ref().zip(holder) else { continue };
            let device = unit.device().to_owned();
            match &layout.hindrance {
                Some(hindrance @ Hindrance::Multipathd(_)) if member.is_peer_key(holder) => {
                    return Err(format!(
                        "cannot take over the reservation of {}: {hindrance}",
                        device.display()
                    ));
                }
                None if layout.tolerates_foreign_holder => {}
                None if holder != member.own_key && !member.is_peer_key(holder) => {
                    return Err(describe_failure(&ReservationError::Foreign { device, holder }));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Releases the disks that no other resource needs, after the unmount. After an error a reservation remains, and the
    /// next node to mount the disk removes it.
    pub(super) fn release(&self, layout: &Layout) -> Result<(), String> {
        self.forget()?;
        let Some(member) = self.member() else { return Ok(()) };
        if let Some(former) = self.fence.former_owners(&layout.devices())?.first() {
            return Err(format!("{former} is not known to have stopped"));
        }
        let (in_use, mut result) = (self.record.others()?.disks, Ok(()));
        for unit in layout.units.iter().filter(|unit| !in_use.contains(unit.device())) {
            match SharedDisk::new(unit).release(member.own_key) {
                Ok(()) | Err(ReservationError::Unsupported { .. }) => {}
                Err(error) => result = Err(error.to_string()),
            }
        }
        result
    }

    /// Tells the cluster that the resource has stopped.
    pub(super) fn clear_fence(&self) {
        self.fence.clear();
    }

    fn forget(&self) -> Result<(), String> {
        *self.memory() = Memory::default();
        self.record.remove()
    }

    fn are_paths_settled(&self) -> bool {
        self.memory().paths.values().all(KnownPaths::are_settled)
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock()
    }

    /// Returns this node's reservation identity, if its cluster uses reservations.
    fn member(&self) -> Option<Member> {
        Member::new(&self.context.cluster_facts().cluster, &self.context.place.node)
    }
}

fn reserve_disk(disk: &SharedDisk, member: &Member) -> Result<KnownPaths, ReservationError> {
    let reserve = || disk.reserve(member.own_key, |key| member.is_peer_key(key));
    let replace = || disk.replace_former_key(member.own_key, |key| member.is_former_key(key));
    match reserve() {
        Err(ReservationError::Refused { .. }) if matches!(replace(), Ok(true)) => reserve(),
        result => result,
    }
}

fn describe_foreign_holder(key: impl std::fmt::Display) -> String {
    format!("{RESERVATION_PREVENTED}the key {key} of another cluster or program holds the reservation")
}

fn describe_failure(error: &ReservationError) -> String {
    let next = match error {
        ReservationError::Foreign { device, .. } => format!(
            ", which does not belong to this cluster; another cluster or program uses the disk (see \
             `sg_persist --in --read-full-status {}`); if that is intended, set `reservation = \"off\"`",
            device.display()
        ),
        _ => String::new(),
    };
    format!("{error}{next}")
}
