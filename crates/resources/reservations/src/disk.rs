//! A disk that can be reserved: carries out the steps that `protocol` decides.

use crate::block_device::{disk_extent, whole_disk};
use crate::error::ReservationError;
use crate::kernel::{self, Answer, Status};
use crate::key::Key;
use crate::protocol::{Registrations, Sense, Step, Unreadable, next_step, parse_holder, parse_keys};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// PERSISTENT RESERVE IN, and its service actions.
const RESERVE_IN: u8 = 0x5e;
const READ_KEYS: (u8, &str) = (0, "READ KEYS");
const READ_RESERVATION: (u8, &str) = (1, "READ RESERVATION");

/// Room for 63 keys. A disk with more says so, and is asked again.
const ANSWER_BYTES: u16 = 512;

/// A command is repeated as often: each time, the disk may first report something that happened to it.
const TRIES: usize = 5;

/// Steps of a takeover: one for each rival, and some more. More nodes than that never share a disk.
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
    /// [`ReservationError::Unsupported`] if a reservation of it would affect other devices, or not protect it.
    pub fn open(device: &Path) -> Result<Self, ReservationError> {
        let path = whole_disk(device)
            .map_err(|why| ReservationError::Unsupported { device: device.to_owned(), why })?;
        Self::open_whole(path)
    }

    /// Opens the disk of a device that is one of several partitions; `None` for any other device. Such a disk must not be
    /// reserved, but it can still have a reservation from before the second partition was made, which has to be removed.
    #[must_use]
    pub fn open_partitioned(device: &Path) -> Option<Self> {
        let (path, _) = disk_extent(device).ok().filter(|(_, extent)| extent.has_siblings)?;
        Self::open_whole(path).ok()
    }

    fn open_whole(path: PathBuf) -> Result<Self, ReservationError> {
        // Opened for writing, `udev` would look at the disk anew each time that it is closed.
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
    /// [`ReservationError::Unsupported`] if the disk does not know the command; else why it failed.
    pub fn registrations(&self) -> Result<Registrations, ReservationError> {
        let keys = self.read(READ_KEYS, parse_keys)?;
        let holder = self.read(READ_RESERVATION, parse_holder)?;
        Ok(Registrations { keys, holder })
    }

    /// Reserves the disk for the node with the key `own`: registers it, removes the keys of rivals with their
    /// reservation and their running commands, and returns after it has read that nobody else is left.
    ///
    /// # Errors
    /// [`ReservationError::Foreign`] if a key that `is_rival` denies holds the reservation, which stays as it is;
    /// [`ReservationError::Overtaken`] if a rival did the same at the same time and has the disk now.
    pub fn take(&self, own: Key, is_rival: impl Fn(Key) -> bool) -> Result<(), ReservationError> {
        let foreign = |holder| ReservationError::Foreign { device: self.path.clone(), holder };
        let before = self.registrations()?;
        if let Some(holder) = before.holder.filter(|holder| holder.key != own && !is_rival(holder.key)) {
            return Err(foreign(holder.key));
        }
        self.accepted("REGISTER AND IGNORE EXISTING KEY", |disk| kernel::register(disk, own))?;
        for _ in 0..STEPS_MAX {
            // Another node may have come first. The next look says so.
            match next_step(&self.registrations()?, own, &is_rival) {
                Step::Preempt(rival) => {
                    self.sent("PREEMPT AND ABORT", |disk| kernel::preempt_and_abort(disk, own, rival))?;
                }
                Step::Reserve => {
                    self.sent("RESERVE", |disk| kernel::reserve(disk, own))?;
                }
                Step::Release(held) => {
                    self.sent("RELEASE", |disk| kernel::release(disk, own, held.kind))?;
                }
                Step::Finished => return Ok(()),
                Step::Foreign(holder) => {
                    let _ = self.release(own);
                    return Err(foreign(holder));
                }
                Step::Overtaken => break,
            }
        }
        Err(ReservationError::Overtaken { device: self.path.clone() })
    }

    /// Gives up the reservation and the registration of the node with the key `own`. Does nothing without them.
    ///
    /// # Errors
    /// Why a command failed. The next node to take the disk removes what is left.
    pub fn release(&self, own: Key) -> Result<(), ReservationError> {
        let found = self.registrations()?;
        if !found.keys.contains(&own) {
            return Ok(());
        }
        if let Some(held) = found.holder.filter(|holder| holder.key == own) {
            self.sent("RELEASE", |disk| kernel::release(disk, own, held.kind))?;
        }
        // A conflict: another node has removed the key meanwhile.
        self.sent("REGISTER", |disk| kernel::unregister(disk, own)).map(|_| ())
    }

    /// Sends a command that no other node can make fail.
    fn accepted(
        &self,
        command: &'static str,
        send: impl Fn(&File) -> io::Result<Status>,
    ) -> Result<(), ReservationError> {
        match self.sent(command, send)? {
            Status::GOOD => Ok(()),
            _ => Err(self.refused(command, "reservation conflict".to_owned())),
        }
    }

    /// Sends a command: done, or in conflict with the reservation or registrations of another node.
    fn sent(
        &self,
        command: &'static str,
        send: impl Fn(&File) -> io::Result<Status>,
    ) -> Result<Status, ReservationError> {
        let mut answer = Status::CHECK_CONDITION;
        for _ in 0..TRIES {
            answer = send(&self.file).map_err(|source| self.unsent(command, source))?;
            if answer != Status::CHECK_CONDITION {
                break;
            }
        }
        match answer {
            Status::GOOD | Status::RESERVATION_CONFLICT => Ok(answer),
            Status::CHECK_CONDITION => {
                Err(self
                    .refused(command, "check condition; the kernel's log (`dmesg`) says which".to_owned()))
            }
            Status(other) => Err(self.refused(command, format!("status {other:#x}"))),
        }
    }

    /// Reads with a service action of PERSISTENT RESERVE IN, again with more room where the answer is longer.
    fn read<T>(
        &self,
        (action, command): (u8, &'static str),
        parse: impl Fn(&[u8]) -> Result<T, Unreadable>,
    ) -> Result<T, ReservationError> {
        let mut room = ANSWER_BYTES;
        for _ in 0..TRIES {
            let [high, low] = room.to_be_bytes();
            let sent = kernel::read_with(
                &self.file,
                &[RESERVE_IN, action, 0, 0, 0, 0, 0, high, low, 0],
                room.into(),
            );
            let answer = sent.map_err(|source| self.unsent(command, source))?;
            if let Some(error) = self.error_in(command, &answer)? {
                if error.key == Sense::UNIT_ATTENTION {
                    continue;
                }
                return Err(
                    self.refused(command, format!("sense key {:#x}, code {:02x?}", error.key, error.code))
                );
            }
            match parse(&answer.data) {
                Ok(read) => return Ok(read),
                Err(Unreadable::NeedsBytes(bytes)) if bytes > usize::from(room) => {
                    room = u16::try_from(bytes).unwrap_or(u16::MAX);
                }
                Err(_) => break,
            }
        }
        Err(self.refused(command, "an answer that cannot be read".to_owned()))
    }

    /// The error that an answer describes, if it describes one.
    fn error_in(&self, command: &'static str, answer: &Answer) -> Result<Option<Sense>, ReservationError> {
        match (answer.status, Sense::parse(&answer.sense)) {
            (Status::GOOD, _) => Ok(None),
            (Status::CHECK_CONDITION, Some(sense)) if sense.key == Sense::ILLEGAL_REQUEST => {
                Err(self.unsupported(format!("it does not know the command {command}")))
            }
            (Status::CHECK_CONDITION, Some(sense)) => Ok(Some(sense)),
            (Status(status), _) => Err(self.refused(command, format!("status {status:#x}"))),
        }
    }

    fn unsupported(&self, why: String) -> ReservationError {
        ReservationError::Unsupported { device: self.path.clone(), why }
    }

    fn refused(&self, command: &'static str, answer: String) -> ReservationError {
        ReservationError::Refused { device: self.path.clone(), command, answer }
    }

    /// The kernel did not send a command: its driver has no such command, or it failed.
    fn unsent(&self, command: &'static str, source: io::Error) -> ReservationError {
        if kernel::is_unsupported(&source) {
            return self.unsupported("its driver sends no SCSI commands".to_owned());
        }
        ReservationError::System { device: self.path.clone(), command, source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_that_is_no_disk_is_unsupported() {
        let refused = SharedDisk::open(Path::new("/dev/null")).unwrap_err();
        assert!(matches!(refused, ReservationError::Unsupported { .. }), "{refused}");
        assert_eq!(refused.to_string(), "/dev/null takes no persistent reservations: it is no block device");
    }
}
