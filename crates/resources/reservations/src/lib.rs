//! SCSI-3 persistent reservations on shared disks, and atomic updates of one disk block.
//!
//! A node registers its key on a disk and reserves the disk. The disk then rejects writes from every node whose key is
//! not registered, regardless of that node's view of the cluster. A partitioned or paused node therefore cannot write
//! once its successor has removed its key.
//!
//! * [`SharedDisk::open`] resolves a device to its whole disk, because a reservation never covers just a partition.
//! * [`SharedDisk::reserve`] registers, preempts the keys of other nodes, reserves, and verifies the result.
//! * `protocol` parses the disk's responses and decides the next step, without I/O. `kernel` makes the system calls.
//!
//! [`SharedBlock`] is one block of a disk, updated with COMPARE AND WRITE only if it is unchanged since it was read.
//!
//! All reservations have the type "Write Exclusive, Registrants Only". Other nodes can still read, which their checks
//! before a takeover require, as do `udev`, `blkid` and `lsblk`. "Exclusive Access, Registrants Only" would make all of
//! these fail on the standby node without protecting the data any better.
//!
//! Not supported: NVMe, whose registrations cannot be read with SCSI commands, and multipath devices, where a path
//! added later would not be registered and writes through it would fail.

mod block;
mod block_device;
mod disk;
mod error;
mod kernel;
mod key;
mod protocol;

pub use block::{BlockError, SharedBlock};
pub use disk::SharedDisk;
pub use error::ReservationError;
pub use key::Key;
pub use protocol::{Registrations, ReservationHolder};
