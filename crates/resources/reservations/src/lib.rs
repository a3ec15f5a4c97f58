//! Persistent reservations on shared SCSI and NVMe disks, and atomic updates of one disk block.
//!
//! A node registers its key on a disk and reserves the disk. The disk then rejects writes from every node whose key is
//! not registered, regardless of that node's view of the cluster. A partitioned or paused node therefore cannot write
//! once its successor has removed its key.
//!
//! * [`LogicalUnit::of`] resolves a device to its whole disk, because a reservation never covers just a partition.
//! * [`SharedDisk::reserve`] registers on every path, preempts the keys of other nodes, reserves, and verifies the result.
//! * `protocol` decides the next step, without I/O. `scsi` and `nvme` send the commands, through `kernel`.
//!
//! Commands for a multipath device are sent to its paths, not to the map. The map's `IOC_PR_REGISTER` fails if any path
//! is down, and then unregisters the working ones; and `SG_IO` on the map does not fail over to another path.
//!
//! [`SharedBlock`] is one block of a disk, updated with COMPARE AND WRITE only if it is unchanged since it was read.
//!
//! All reservations have the type "Write Exclusive, Registrants Only". Other nodes can still read, which their checks
//! before a takeover require, as do `udev`, `blkid` and `lsblk`. "Exclusive Access, Registrants Only" would make all of
//! these fail on the standby node without protecting the data any better.

mod block;
mod disk;
mod error;
mod kernel;
mod key;
mod multipath_conf;
mod nvme;
mod path;
mod protocol;
mod scsi;
mod unit;

pub use block::{BlockError, SharedBlock};
pub use disk::{KnownPaths, SharedDisk};
pub use error::ReservationError;
pub use key::Key;
pub use protocol::{Registrations, ReservationHolder};
pub use unit::{LogicalUnit, LogicalUnitError, mapped_physical_volumes};
