//! Errors of persistent reservation commands.

use crate::key::Key;
use std::io;
use std::path::PathBuf;

/// A reservation could not be acquired, released or read.
#[derive(Debug, thiserror::Error)]
pub enum ReservationError {
    /// The device does not support reservations, or not in a form that this crate can read.
    #[error("{} does not support persistent reservations: {why}", device.display())]
    Unsupported {
        device: PathBuf,
        /// The reason.
        why: String,
    },
    /// The reservation is held by a key that does not belong to a rival. The reservation is left unchanged.
    #[error("{} is reserved with the key {holder}", device.display())]
    Foreign {
        device: PathBuf,
        /// The key that holds the reservation.
        holder: Key,
    },
    /// Another node won a concurrent takeover of the reservation.
    #[error("another node reserved {} at the same time", device.display())]
    Preempted { device: PathBuf },
    /// All paths of a multipath device are down.
    #[error("{} has no working path; see `multipath -ll`", device.display())]
    NoPath { device: PathBuf },
    /// The disk responded to a command with an error.
    #[error("{} rejected the command {command}: {response}", device.display())]
    Refused {
        device: PathBuf,
        /// The command, as the SCSI or NVMe standard names it.
        command: &'static str,
        /// The status, and the sense data if available.
        response: String,
    },
    /// The kernel could not send a command, or the disk did not respond.
    #[error("cannot send {command} to {}: {source}", device.display())]
    System {
        device: PathBuf,
        /// The command, as the SCSI or NVMe standard names it.
        command: &'static str,
        /// The kernel's error.
        source: io::Error,
    },
}
