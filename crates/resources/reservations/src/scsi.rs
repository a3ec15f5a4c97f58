//! Reservation commands on one path to a SCSI disk: `IOC_PR_*` for changes, and `SG_IO` for reading.

use crate::error::ReservationError;
use crate::kernel::{self, ScsiResponse, Status};
use crate::path::{Command, DiskPath, Reply};
use crate::protocol::{Registrations, ResponseError, Sense, parse_holder, parse_keys};
use crate::unit::PathDevice;
use std::fs::File;
use std::io;
use std::path::Path;

/// PERSISTENT RESERVE IN, and its service actions.
const PERSISTENT_RESERVE_IN: u8 = 0x5e;
const READ_KEYS: (u8, &str) = (0, "READ KEYS");
const READ_RESERVATION: (u8, &str) = (1, "READ RESERVATION");

/// Initial allocation length, enough for 63 keys. If the disk reports a longer response, the command is repeated.
const INITIAL_RESPONSE_BYTES: u16 = 512;

/// Maximum number of attempts per command. Each attempt may be rejected with a pending unit attention.
const ATTEMPTS_MAX: usize = 5;

impl PathDevice {
    /// Opens the device for `command`. Read-only, because udev probes a disk again each time a writable descriptor of it
    /// is closed.
    pub(crate) fn open(&self, command: &'static str) -> Result<File, ReservationError> {
        File::open(&self.device).map_err(|source| self.system_error(command, source))
    }

    pub(crate) fn system_error(&self, command: &'static str, source: io::Error) -> ReservationError {
        ReservationError::System { device: self.device.clone(), command, source }
    }

    /// Converts the error of an ioctl that sent `command`. A rejection never means "unsupported" here, because the disk
    /// may have a reservation that must be preempted.
    pub(crate) fn command_error(&self, command: &'static str, source: io::Error) -> ReservationError {
        if kernel::is_unsupported(&source) {
            return ReservationError::Refused {
                device: self.device.clone(),
                command,
                response: source.to_string(),
            };
        }
        self.system_error(command, source)
    }
}

/// A path to a SCSI disk.
#[derive(Debug)]
pub(crate) struct ScsiPath(pub(crate) PathDevice);

impl DiskPath for ScsiPath {
    fn id(&self) -> &Path {
        &self.0.entry
    }

    fn registrations(&self) -> Result<Registrations, ReservationError> {
        let keys = self.persistent_reserve_in(READ_KEYS, parse_keys)?;
        let holder = self.persistent_reserve_in(READ_RESERVATION, parse_holder)?;
        Ok(Registrations { keys, holder })
    }

    fn send(&self, command: Command) -> Result<Reply, ReservationError> {
        let name = command.name();
        let file = self.0.open(name)?;
        for _ in 0..ATTEMPTS_MAX {
            let result = kernel::send_reservation_command(&file, command);
            let status = result.and_then(kernel::scsi_status);
            match status.map_err(|source| self.0.command_error(name, source))? {
                Status::GOOD => return Ok(Reply::Good),
                Status::RESERVATION_CONFLICT => return Ok(Reply::Conflict),
                Status::CHECK_CONDITION => {}
                Status(other) => return Err(self.rejected_error(name, format!("status {other:#x}"))),
            }
        }
        let response = "check condition; see `dmesg`, and on a Linux target (LIO) run `mkdir -p $(cat \
                        /sys/kernel/config/target/dbroot)/pr`";
        Err(self.rejected_error(name, response.to_owned()))
    }
}

impl ScsiPath {
    /// Sends a PERSISTENT RESERVE IN service action. Retries with a larger buffer if the response was truncated.
    fn persistent_reserve_in<T>(
        &self,
        (action, command): (u8, &'static str),
        parse: impl Fn(&[u8]) -> Result<T, ResponseError>,
    ) -> Result<T, ReservationError> {
        let file = self.0.open(command)?;
        let mut allocation_length = INITIAL_RESPONSE_BYTES;
        for _ in 0..ATTEMPTS_MAX {
            let [high, low] = allocation_length.to_be_bytes();
            let sent = kernel::send_read_command(
                &file,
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
        ReservationError::Unsupported { device: self.0.device.clone(), why }
    }

    fn rejected_error(&self, command: &'static str, response: String) -> ReservationError {
        ReservationError::Refused { device: self.0.device.clone(), command, response }
    }

    /// Converts the error of a read: either the driver does not support the command, or the command failed.
    fn ioctl_error(&self, command: &'static str, source: io::Error) -> ReservationError {
        if kernel::is_unsupported(&source) {
            return self.unsupported_error("the device driver does not support SCSI commands".to_owned());
        }
        self.0.system_error(command, source)
    }
}
