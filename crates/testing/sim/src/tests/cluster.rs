//! A simulation of the whole cluster: the production planner, executor, runners, leases, membership and database
//! (openraft, the state machine and redb) under faults. Daemons freeze and are killed; machines stall and lose power;
//! clocks drift and jump; disks are slow, fail and fill up; the network loses and delays messages and is partitioned;
//! resources fail, hang, crash and cannot be stopped. Meanwhile, an administrator moves and stops groups, drains nodes,
//! and edits the cluster configuration (`Fault::Edit`).
//!
//! Each run is determined by its seed. The environment of the production code is simulated as simply as possible while
//! keeping its failure modes: two networks (`net`), disks (`crate::disk`), lease gates, watchdogs and resource monitors
//! (`machine`, `watchdog`, `monitor`), and the daemon's I/O. `daemon` and `leading` drive the state machines of
//! `execution`, and `database` opens and closes the engine as the daemon does. A node's tasks run in a
//! [`crate::runtime::Process`], which can be frozen or killed between any two steps. `faults` injects the faults. The
//! `oracle` is independent of the code under test.
//!
//! A quarter of the seeds use nftables gates (`nftables`). In an eighth, the cluster configuration sets no options, and
//! nodes report differing gates, watchdogs and shared storage (`equipment`). `writers` checks which nodes write to that
//! storage, and `losses` checks a group's downtime after the loss of its node. `link_faults` checks liveness and alarms
//! under permanent faults of one direction or one protocol. `forecast` compares the forecast with the actual outcome.
//! `fencing` adds fence devices, and a group that can be taken over only after fencing. `migration` adds a
//! live-migrated guest.
//! `keepalives` carries leases in datagrams, except in the seeds with nftables gates, which mostly use protocol 2.
//! `reservations` adds a disk whose reservation is a fence. `without_quorum` arbitrates one group.
//! `adoption` configures resources that are already running.
//!
//! `cases` runs the seeds. `mutations` injects known bugs, one at a time, and expects the oracle to detect each.
//!
//! These runs have a fixed set of groups, and a monitor that crashes only while nothing else delays its replacement.
//! `swarm` runs the same daemons with random configurations and edits, changes of membership, clones with primaries,
//! application data, and monitors that fail independently.

mod adoption;
mod cases;
mod clock;
mod daemon;
mod database;
mod dedicated;
mod equipment;
mod faults;
mod fencing;
mod forecast;
mod keepalives;
mod leading;
mod link_faults;
mod losses;
mod machine;
mod migration;
mod monitor;
mod mutations;
mod net;
mod nftables;
mod oracle;
mod reservations;
mod specification;
mod swarm;
mod watchdog;
mod without_quorum;
mod world;
mod writers;
