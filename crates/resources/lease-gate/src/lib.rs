//! The lease gate: the kernel passes packets until a deadline, and drops them afterwards without help from user space.
//!
//! A node may serve a virtual IP, or run the processes of a resource, only while its lease grant is valid: for one
//! lease duration, counted from just before the node sent the request. The daemon can be frozen, starved of CPU or
//! killed while its services keep running. It therefore passes the deadline to the kernel, which compares it with
//! `CLOCK_BOOTTIME` for every packet. A node that takes over waits for the same deadline, and needs neither a fence
//! device nor a watchdog.
//!
//! ```text
//! let (mut gate, coverage) = Gate::open_or_adopt("n1", BackendChoice::Best, None)?;
//! assert!(coverage.uncovered.is_empty());
//! let address = "10.99.0.100".parse()?;
//! gate.close(address)?;                                       // before any resource of the group starts
//! destroy_sockets(address)?;                                  // connections of an earlier generation
//! let requested_at = boot_now_ns();                           // before the lease request is sent
//! gate.set_deadline(address, requested_at + 1_400_000_000)?;  // after the grant, and after every renewal
//! ```
//!
//! | File | Contents |
//! |---|---|
//! | `gate.rs` | The public interface, and the limitations of each backend |
//! | `bpf.rs`, `bpf/` | eBPF backend: programs (`program.rs`) on interfaces (`attachment.rs`) and cgroups |
//! | `nft.rs`, `nft/` | nftables backend, a weaker fallback where eBPF is not permitted |
//! | `keeper.rs` | A process that owns the nftables table while no daemon runs |
//! | `probe.rs` | Detection of the permitted backends, with reasons |
//! | `interfaces.rs` | Notifications about changes of interfaces and addresses |
//! | `scan.rs` | Detection of interfaces without the gate, without blocking renewals |
//! | `sockets.rs` | Listing and destruction of the connections of an address |
//! | `tickle.rs` | Tickle ACKs, which reset the clients of connections that no longer exist |
//! | `lifetime.rs` | Address lifetimes, a backstop for traffic that no gate filters |
//! | `guest.rs` | Detection of hypervisors, which can pause the clocks |
//! | `watchdog.rs` | The watchdog, which resets the machine after the deadline, for effects other than packets |
//!
//! **Each direction checks one address.** After the deadline, outgoing packets *from* a gated address and incoming
//! packets *to* it are dropped. A node that does not own the address remains an ordinary client of it: its requests and
//! the owner's responses pass. Other addresses, and the filters and rules of other programs, are not affected.
//!
//! **Preconditions for opening a gate for a new generation:** the processes of the old generation are confirmed
//! stopped, and its connections are destroyed ([`destroy_sockets`]). Otherwise they would resume.
//!
//! The crate uses no eBPF compiler or library: the programs consist of about a hundred instructions of a dozen kinds,
//! assembled by `bpf/assembler.rs` and verified by the kernel. It pins nothing in bpffs: a restarted daemon finds the
//! programs where they are attached. It contains no policy: the daemon decides when a gate may open.

mod bpf;
mod clock;
mod error;
mod gate;
mod guest;
mod interfaces;
mod keeper;
mod lifetime;
mod nft;
mod probe;
mod scan;
mod sockets;
mod tickle;
mod watchdog;

pub use clock::{boot_now_ns, time_until};
pub use error::GateError;
pub use gate::{BackendChoice, BackendKind, Coverage, Gate, GateEntry, UncoveredInterface};
pub use guest::is_guest;
pub use interfaces::NetlinkWatch;
pub use keeper::{KEEPER_IDLE_TIMEOUT, Keeper, run_keeper};
pub use lifetime::{list_addresses, set_lifetime};
pub use probe::{Probe, ProbeError, ProbeResult, probe};
pub use scan::{InterfaceScan, InterfaceScanner};
pub use sockets::{DestroyedSockets, TcpConnection, destroy_sockets, list_tcp_connections};
pub use tickle::send_tickles;
pub use watchdog::{Watchdog, WatchdogError, run_holder_if_requested};
