//! A reservable shared disk. Executes the steps that `protocol` decides, on all paths of the disk.

use crate::error::ReservationError;
use crate::key::Key;
use crate::nvme::NvmePath;
use crate::path::{Command, DiskPath, Reply, first_response};
use crate::protocol::{Registrations, Step, next_step};
use crate::scsi::ScsiPath;
use crate::unit::{LogicalUnit, is_nvme};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum number of steps in a takeover: one per rival, plus a few. A disk is never shared by that many nodes.
const STEPS_MAX: usize = 256;

/// A shared disk, with the paths that were up when it was opened.
#[derive(Debug)]
pub struct SharedDisk {
    device: PathBuf,
    paths: Vec<Arc<dyn DiskPath>>,
    is_multipath: bool,
}

/// The paths of one disk on which this node has tried to register.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownPaths {
    registered: BTreeSet<PathBuf>,
    /// The paths that failed during a registration, which the disk may still execute.
    unanswered: BTreeSet<PathBuf>,
}

impl KnownPaths {
    /// Whether the disk has responded to every registration.
    pub fn are_settled(&self) -> bool {
        self.unanswered.is_empty()
    }

    fn note_registered(&mut self, path: &dyn DiskPath) {
        self.unanswered.remove(path.id());
        self.registered.insert(path.id().to_owned());
    }
}

impl SharedDisk {
    /// Opens the whole disk of a block device. Sends no command.
    ///
    /// # Errors
    /// [`ReservationError::Unsupported`] if no single disk is behind the device.
    pub fn open(device: &Path) -> Result<Self, ReservationError> {
        let unsupported = |why| ReservationError::Unsupported { device: device.to_owned(), why };
        Ok(Self::new(&LogicalUnit::of(device).map_err(|error| unsupported(error.to_string()))?))
    }

    /// Finds the current paths of a disk. Sends no command.
    pub fn new(unit: &LogicalUnit) -> Self {
        let paths = unit.paths().into_iter().map(|path| -> Arc<dyn DiskPath> {
            if is_nvme(&path.device) { Arc::new(NvmePath(path)) } else { Arc::new(ScsiPath(path)) }
        });
        Self { device: unit.device().to_owned(), paths: paths.collect(), is_multipath: unit.is_multipath() }
    }

    /// Reads the registered keys and the holder of the reservation.
    ///
    /// # Errors
    /// [`ReservationError::Unsupported`] if the disk does not support the command, or the error of a failed command.
    pub fn registrations(&self) -> Result<Registrations, ReservationError> {
        self.read().map(|(_, found)| found)
    }

    /// Returns the registrations, and the path that delivered them.
    fn read(&self) -> Result<(&dyn DiskPath, Registrations), ReservationError> {
        let ids: Vec<&Path> = self.paths.iter().map(|path| path.id()).collect();
        let paths = self.paths.clone();
        let response = first_response(&ids, move |index| paths[index].registrations());
        let (index, found) =
            response.ok_or_else(|| ReservationError::NoPath { device: self.device.clone() })??;
        Ok((self.paths[index].as_ref(), found))
    }

    /// Reserves the disk for the node with the key `own`. Registers the key on all paths, preempts the keys of rivals
    /// (which takes over their reservation and aborts their outstanding commands), and returns after reading back that no
    /// rival remains. One working path is sufficient.
    ///
    /// # Errors
    /// [`ReservationError::Foreign`] if the reservation holder is not a rival; the reservation is left unchanged.
    /// [`ReservationError::Preempted`] if a rival won a concurrent takeover.
    pub fn reserve(&self, own: Key, is_rival: impl Fn(Key) -> bool) -> Result<KnownPaths, ReservationError> {
        let foreign = |holder| ReservationError::Foreign { device: self.device.clone(), holder };
        let (path, before) = self.read()?;
        if let Some(holder) = before.holder.filter(|holder| holder.key != own && !is_rival(holder.key)) {
            return Err(foreign(holder.key));
        }
        // All paths are registered before the reservation exists, because the disk may already be mounted.
        let mut known = KnownPaths::default();
        if let Err(error) = self.register(path, own, &mut known) {
            // LIO keeps a registration that it has rejected because it cannot save it. Other nodes would take the key
            // for a takeover in progress.
            let is_holder = before.holder.is_some_and(|holder| holder.key == own);
            if matches!(error, ReservationError::Refused { .. }) && !is_holder {
                let _ = path.send(Command::Unregister(own));
            }
            return Err(error);
        }
        self.register_remaining_paths(own, &mut known);
        for _ in 0..STEPS_MAX {
            let command = match next_step(&path.registrations()?, own, &is_rival) {
                Step::Preempt(other) => Command::Preempt { own, other },
                Step::Reserve => Command::Reserve(own),
                Step::Release(held) => Command::Release(held),
                Step::Finished => return Ok(known),
                Step::Foreign(holder) => {
                    let _ = self.release(own);
                    return Err(foreign(holder));
                }
                Step::Preempted => break,
            };
            // A conflict means that another node was faster. The next read of the registrations shows that.
            path.send(command)?;
        }
        Err(ReservationError::Preempted { device: self.device.clone() })
    }

    /// Changes this host's registration to `own` if it has a former key, and returns whether it had. Unlike SCSI, NVMe
    /// rejects a registration from a host that is registered with another key.
    ///
    /// # Errors
    /// The error of a failed command.
    pub fn replace_former_key(
        &self,
        own: Key,
        is_former: impl Fn(Key) -> bool,
    ) -> Result<bool, ReservationError> {
        let (path, found) = self.read()?;
        // The disk accepts the command only if `old` is the key of this host.
        for old in found.keys.into_iter().filter(|key| is_former(*key)) {
            if path.send(Command::Replace { old, new: own })? == Reply::Good {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a working path lacks the key `own`. Tests the paths that are new or have returned since `known` was
    /// updated, with a command that cannot create a registration.
    pub fn has_unregistered_path(&self, own: Key, known: &mut KnownPaths) -> bool {
        known.registered.retain(|id| self.paths.iter().any(|path| path.id() == id));
        let mut is_missing = false;
        for path in self.paths.iter().filter(|_| self.is_multipath) {
            if !known.registered.contains(path.id()) {
                match path.send(Command::Replace { old: own, new: own }) {
                    Ok(Reply::Good) => known.note_registered(path.as_ref()),
                    Ok(Reply::Conflict) => is_missing = true,
                    Err(_) => {}
                }
            }
        }
        is_missing
    }

    /// Registers the remaining paths of a disk that is reserved with the key `own`. Never preempts.
    ///
    /// # Errors
    /// [`ReservationError::Preempted`] if `own` does not hold the reservation. A registration that was made in the
    /// meantime is removed.
    pub fn register_new_paths(&self, own: Key, known: &mut KnownPaths) -> Result<(), ReservationError> {
        let is_held =
            || self.registrations().map(|found| found.holder.is_some_and(|holder| holder.key == own));
        if is_held()? {
            self.register_remaining_paths(own, known);
            if is_held()? {
                return Ok(());
            }
            self.release(own)?;
        }
        Err(ReservationError::Preempted { device: self.device.clone() })
    }

    /// A path that fails is left out: multipathd does not use it either, and it is tested again when it returns.
    fn register_remaining_paths(&self, own: Key, known: &mut KnownPaths) {
        for path in &self.paths {
            if !known.registered.contains(path.id()) {
                let _ = self.register(path.as_ref(), own, known);
            }
        }
    }

    fn register(
        &self,
        path: &dyn DiskPath,
        own: Key,
        known: &mut KnownPaths,
    ) -> Result<(), ReservationError> {
        let command = Command::Register(own);
        match path.send(command) {
            Ok(Reply::Good) => {
                known.note_registered(path);
                Ok(())
            }
            Ok(Reply::Conflict) => Err(ReservationError::Refused {
                device: self.device.clone(),
                command: command.name(),
                response:
                    "reservation conflict; on NVMe, this host is registered with another key: check that the \
                           nodes differ in /etc/nvme/hostid, and list the keys with `nvme resv-report`"
                        .to_owned(),
            }),
            Err(error) => {
                if matches!(error, ReservationError::System { .. }) {
                    known.unanswered.insert(path.id().to_owned());
                }
                Err(error)
            }
        }
    }

    /// Removes all registrations of the key `own`, and with them its reservation. Does nothing if there are none.
    ///
    /// # Errors
    /// The error of a failed command. The next node that reserves the disk removes what is left.
    pub fn release(&self, own: Key) -> Result<(), ReservationError> {
        let (first, found) = self.read()?;
        if !found.keys.contains(&own) {
            return Ok(());
        }
        // A reservation conflict is not an error here: another node has already removed the key.
        if !self.is_multipath {
            return first.send(Command::Unregister(own)).map(drop);
        }
        // A path that is down cannot unregister itself, so one path changes its key and preempts all others.
        let departing = own.departing();
        let others = self.paths.iter().map(|path| &**path).filter(|path| path.id() != first.id());
        for path in std::iter::once(first).chain(others) {
            if path.send(Command::Replace { old: own, new: departing })? == Reply::Good {
                if path.registrations()?.keys.contains(&own) {
                    path.send(Command::Preempt { own: departing, other: own })?;
                }
                return path.send(Command::Unregister(departing)).map(drop);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
