//! A reservable shared disk. Executes the steps that `protocol` decides.

use crate::block_device::{disk_extent, whole_disk};
use crate::error::ReservationError;
use crate::kernel::{self, ScsiResponse, Status};
use crate::key::Key;
use crate::protocol::{Registrations, ResponseError, Sense, Step, next_step, parse_holder, parse_keys};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// PERSISTENT RESERVE IN, and its service actions.
const PERSISTENT_RESERVE_IN: u8 = 0x5e;
const READ_KEYS: (u8, &str) = (0, "READ KEYS");
const READ_RESERVATION: (u8, &str) = (1, "READ RESERVATION");

/// Initial allocation length, enough for 63 keys. If the disk reports a longer response, the command is repeated.
const INITIAL_RESPONSE_BYTES: u16 = 512;

/// Maximum number of attempts per command. Each attempt may be rejected with a pending unit attention.
const ATTEMPTS_MAX: usize = 5;

/// Maximum number of steps in a takeover: one per rival, plus a few. A disk is never shared by that many nodes.
const STEPS_MAX: usize = 256;

/// A shared disk, open for reservation commands.
#[derive(Debug)]
pub struct SharedDisk {
    file: File,
    path: PathBuf,
}

impl SharedDisk {
    /// Opens the whole disk of a block device. Sends no command.
    ///
    /// # Errors
    /// [`ReservationError::Unsupported`] if a reservation would affect other devices, or would not protect this one.
    pub fn open(device: &Path) -> Result<Self, ReservationError> {
        let path = whole_disk(device)
            .map_err(|why| ReservationError::Unsupported { device: device.to_owned(), why })?;
        Self::open_whole(path)
    }

    /// Opens the disk of a device that is one of several partitions; `None` for any other device. Such a disk must not
    /// be reserved, but it may still have a reservation that predates the second partition and must be removed.
    #[must_use]
    pub fn open_partitioned(device: &Path) -> Option<Self> {
        let (path, _) = disk_extent(device).ok().filter(|(_, extent)| extent.has_siblings)?;
        Self::open_whole(path).ok()
    }

    fn open_whole(path: PathBuf) -> Result<Self, ReservationError> {
        // Read-only, because udev probes a disk again each time a writable descriptor of it is closed.
        let file = File::open(&path).map_err(|source| ReservationError::System {
            device: path.clone(),
            command: "a reservation command",
            source,
        })?;
        Ok(Self { file, path })
    }

    /// Reads the registered keys and the holder of the reservation.
    ///
    /// # Errors
    /// [`ReservationError::Unsupported`] if the disk does not support the command, or the error of a failed command.
    pub fn registrations(&self) -> Result<Registrations, ReservationError> {
        let keys = self.persistent_reserve_in(READ_KEYS, parse_keys)?;
        let holder = self.persistent_reserve_in(READ_RESERVATION, parse_holder)?;
        Ok(Registrations { keys, holder })
    }

    /// Reserves the disk for the node with the key `own`. Registers the key, preempts the keys of rivals (which removes
    /// their reservation and aborts their outstanding commands), and returns after reading back that no rival remains.
    ///
    /// # Errors
    /// [`ReservationError::Foreign`] if the reservation holder is not a rival; the reservation is left unchanged.
    /// [`ReservationError::Preempted`] if a rival won a concurrent takeover.
    pub fn reserve(&self, own: Key, is_rival: impl Fn(Key) -> bool) -> Result<(), ReservationError> {
        let foreign = |holder| ReservationError::Foreign { device: self.path.clone(), holder };
        let before = self.registrations()?;
        if let Some(holder) = before.holder.filter(|holder| holder.key != own && !is_rival(holder.key)) {
            return Err(foreign(holder.key));
        }
        self.send_expecting_good("REGISTER AND IGNORE EXISTING KEY", |disk| kernel::register(disk, own))?;
        for _ in 0..STEPS_MAX {
            // A conflict means that another node was faster. The next read of the registrations shows that.
            match next_step(&self.registrations()?, own, &is_rival) {
                Step::Preempt(rival) => {
                    self.send_command("PREEMPT AND ABORT", |disk| {
                        kernel::preempt_and_abort(disk, own, rival)
                    })?;
                }
                Step::Reserve => {
                    self.send_command("RESERVE", |disk| kernel::reserve(disk, own))?;
                }
                Step::Release(held) => {
                    self.send_command("RELEASE", |disk| kernel::release(disk, own, held.kind))?;
                }
                Step::Finished => return Ok(()),
                Step::Foreign(holder) => {
                    let _ = self.release(own);
                    return Err(foreign(holder));
                }
                Step::Preempted => break,
            }
        }
        Err(ReservationError::Preempted { device: self.path.clone() })
    }

    /// Releases the reservation and unregisters the key `own`. Does nothing if the key is not registered.
    ///
    /// # Errors
    /// The error of a failed command. The next node that reserves the disk removes what is left.
    pub fn release(&self, own: Key) -> Result<(), ReservationError> {
        let found = self.registrations()?;
        if !found.keys.contains(&own) {
            return Ok(());
        }
        if let Some(held) = found.holder.filter(|holder| holder.key == own) {
            self.send_command("RELEASE", |disk| kernel::release(disk, own, held.kind))?;
        }
        // A reservation conflict is not an error here: another node has already removed the key.
        self.send_command("REGISTER", |disk| kernel::unregister(disk, own)).map(|_| ())
    }

    /// Sends a command for which a reservation conflict is an error, because no other node can cause one.
    fn send_expecting_good(
        &self,
        command: &'static str,
        send: impl Fn(&File) -> io::Result<Status>,
    ) -> Result<(), ReservationError> {
        match self.send_command(command, send)? {
            Status::GOOD => Ok(()),
            _ => Err(self.rejected_error(command, "reservation conflict".to_owned())),
        }
    }

    /// Sends a command, and returns either `GOOD` or `RESERVATION_CONFLICT`. Any other status is an error.
    fn send_command(
        &self,
        command: &'static str,
        send: impl Fn(&File) -> io::Result<Status>,
    ) -> Result<Status, ReservationError> {
        let mut status = Status::CHECK_CONDITION;
        for _ in 0..ATTEMPTS_MAX {
            status = send(&self.file).map_err(|source| self.ioctl_error(command, source))?;
            if status != Status::CHECK_CONDITION {
                break;
            }
        }
        match status {
            Status::GOOD | Status::RESERVATION_CONFLICT => Ok(status),
            Status::CHECK_CONDITION => {
                Err(self.rejected_error(command, "check condition; see `dmesg` for details".to_owned()))
            }
            Status(other) => Err(self.rejected_error(command, format!("status {other:#x}"))),
        }
    }

    /// Sends a PERSISTENT RESERVE IN service action. Retries with a larger buffer if the response was truncated.
    fn persistent_reserve_in<T>(
        &self,
        (action, command): (u8, &'static str),
        parse: impl Fn(&[u8]) -> Result<T, ResponseError>,
    ) -> Result<T, ReservationError> {
        let mut allocation_length = INITIAL_RESPONSE_BYTES;
        for _ in 0..ATTEMPTS_MAX {
            let [high, low] = allocation_length.to_be_bytes();
            let sent = kernel::send_read_command(
                &self.file,
                &[PERSISTENT_RESERVE_IN, action, 0, 0, 0, 0, 0, high, low, 0],
                allocation_length.into(),
            );
            let response = sent.map_err(|source| self.ioctl_error(command, source))?;
            if let Some(error) = self.check_response(command, &response)? {
                if error.key == Sense::UNIT_ATTENTION {
                    continue;
                }
                return Err(self.rejected_error(
                    command,
                    format!("sense key {:#x}, code {:02x?}", error.key, error.code),
                ));
            }
            match parse(&response.data) {
                Ok(read) => return Ok(read),
                Err(ResponseError::NeedsBytes(bytes)) if bytes > usize::from(allocation_length) => {
                    allocation_length = u16::try_from(bytes).unwrap_or(u16::MAX);
                }
                Err(_) => break,
            }
        }
        Err(self.rejected_error(command, "no valid response".to_owned()))
    }

    /// Returns the sense data of a CHECK CONDITION response, or `None` for GOOD. ILLEGAL REQUEST and any other status
    /// are errors.
    fn check_response(
        &self,
        command: &'static str,
        response: &ScsiResponse,
    ) -> Result<Option<Sense>, ReservationError> {
        match (response.status, Sense::parse(&response.sense)) {
            (Status::GOOD, _) => Ok(None),
            (Status::CHECK_CONDITION, Some(sense)) if sense.key == Sense::ILLEGAL_REQUEST => {
                Err(self.unsupported_error(format!("the disk does not support the SCSI command {command}")))
            }
            (Status::CHECK_CONDITION, Some(sense)) => Ok(Some(sense)),
            (Status(status), _) => Err(self.rejected_error(command, format!("status {status:#x}"))),
        }
    }

    fn unsupported_error(&self, why: String) -> ReservationError {
        ReservationError::Unsupported { device: self.path.clone(), why }
    }

    fn rejected_error(&self, command: &'static str, response: String) -> ReservationError {
        ReservationError::Refused { device: self.path.clone(), command, response }
    }

    /// Converts an ioctl error: either the driver does not support the command, or the command failed.
    fn ioctl_error(&self, command: &'static str, source: io::Error) -> ReservationError {
        if kernel::is_unsupported(&source) {
            return self.unsupported_error("the device driver does not support SCSI commands".to_owned());
        }
        ReservationError::System { device: self.path.clone(), command, source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_block_device_is_unsupported() {
        let error = SharedDisk::open(Path::new("/dev/null")).unwrap_err();
        assert!(matches!(error, ReservationError::Unsupported { .. }), "{error}");
        assert_eq!(
            error.to_string(),
            "/dev/null does not support persistent reservations: the path is not a block device"
        );
    }
}
