//! Monitors on lab hosts: how they manage real interfaces, disks and units, and detect changes to them.

#![allow(clippy::unwrap_used, reason = "test helpers are test code")]

#[path = "hosted/client.rs"]
mod client;
#[path = "hosted/disk_faults.rs"]
mod disk_faults;
#[path = "hosted/file_share.rs"]
mod file_share;
#[path = "hosted/ip_address.rs"]
mod ip_address;
#[path = "hosted/nvme_target.rs"]
mod nvme_target;
#[path = "hosted/physical_disk.rs"]
mod physical_disk;
#[path = "hosted/reservations.rs"]
mod reservations;
#[path = "hosted/scsi_target.rs"]
mod scsi_target;
#[path = "hosted/systemd.rs"]
mod systemd;
