//! Simulates complete hosts on one machine, for the end-to-end tests and the demo.
//!
//! A [`Lab`] is a set of hosts `n1`, `n2`, … that appear to programs as separate machines. Each has its own
//! network, mount, PID, UTS, IPC and cgroup namespaces, and its own disk, a writable overlay of this machine's
//! root or of another [`Distribution`]. Two networks connect the hosts through bridges in a separate namespace, so
//! the machine's own network is never modified.
//!
//! ```text
//! let lab = lab::Lab::new(3)?;
//! let [n1, n2, _n3] = lab.hosts() else { unreachable!("the lab has three hosts") };
//! n1.command("hostname").output()?;
//! lab.cut(lab::Traffic::between(n1, n2))?; //     drops both directions on both networks
//! lab.heal()?;
//! n1.kill()?; //                                  power loss; the disk is preserved
//! n1.start()?;
//! ```
//!
//! PID 1 of a host is idle unless [`Host::set_init`] selects systemd, or a kernel of its own ([`Init::OwnKernel`]).
//!
//! The following faults can be injected:
//!
//! | Fault | Call |
//! |---|---|
//! | frame loss: total or partial, by direction, network or protocol | [`Lab::cut`], [`Lab::lose`], [`Lab::isolate`], [`Lab::split`], [`Lab::restore`], [`Lab::heal`] |
//! | link failure (the host sees carrier loss) | [`Lab::link_down`], [`Lab::link_up`] |
//! | delay or loss between the routers of two [`Subnet`]s | [`SiteLink`] |
//! | power loss and reboot from the same disk | [`Host::kill`], [`Host::start`] |
//! | a stalled host or daemon | [`Host::freeze`], [`Daemon::freeze`] |
//! | a killed daemon | [`Daemon::kill`], [`Daemon::terminate`] |
//! | the kernel's RTNL lock held by another process | [`NetworkLock::hold`] |
//! | a full disk | [`Host::small_disk`] |
//! | a clock offset | [`Host::set_clock_offset`] |
//! | a watchdog reset | [`Host::watchdog`] |
//!
//! A lab is removed when it is dropped or its process is killed: a shell that waits on a pipe cleans up in
//! both cases (`reaper.rs`). Any number of labs can run on a machine at the same time.
//!
//! Deliberately not provided: users (everything runs as root), and torn writes (the simulator covers them).
//!
//! | Variable | Meaning |
//! |---|---|
//! | `STEADFAST_REQUIRE_LAB=1` | [`or_skip`] panics instead of skipping |
//! | `STEADFAST_SKIPPED_LOG=FILE` | skipped tests are appended to FILE; without it, a skip fails the test |
//! | `STEADFAST_LAB_DIR=DIR` | the directory for disks; default `/var/lib/steadfast-lab` |
//! | `STEADFAST_LAB_ROOT=DIR` | hosts run the root file system in DIR; by default this machine's |
//! | `STEADFAST_LAB_LOGS=DIR` | daemon logs are kept in DIR; by default they are removed with the lab |
//!
//! Read next: `host.rs` (host lifecycle), `kernel.rs` (most of the unsafe code), `faults.rs`.

// needs-packages: iproute2, nftables

mod access;
mod agent;
mod cgroup;
mod clock;
mod command;
mod cpu_time;
mod daemon;
mod distribution;
mod error;
mod faults;
mod fuse;
mod host;
mod init;
mod kernel;
mod local_storage;
mod network;
mod network_lock;
mod own_kernel;
mod place;
mod reachability;
mod reaper;
mod referee;
mod root;
mod routing;
mod san;
mod site_link;
mod skip;
mod slot;
mod small_disk;
mod switch;
mod tool;
mod wait;
mod watchdog;
mod whole;

pub use access::Connection;
pub use agent::agent_main;
pub use command::HostCommand;
pub use daemon::Daemon;
pub use distribution::Distribution;
pub use error::LabError;
pub use faults::{Protocol, Traffic};
pub use host::Host;
pub use init::Init;
pub use local_storage::hide_shared_storage;
pub use network::Network;
pub use network_lock::NetworkLock;
pub use own_kernel::{LOCAL_DISK, SECOND_LOCAL_DISK, SHARED_DISK};
pub use reachability::OutageMeter;
pub use referee::{Outage, Referee, RefereeReport};
pub use routing::{RoutingDaemon, Subnet};
pub use san::San;
pub use site_link::SiteLink;
pub use skip::{exclusive_or_skip, kernel_lacks, machine_lacks, or_skip, own_kernels_or_skip, skip};
pub use slot::Slot;
pub use small_disk::SmallDisk;
pub use wait::{eventually, wait_for};
pub use watchdog::{Watchdog, WatchdogModel};
pub use whole::Lab;
