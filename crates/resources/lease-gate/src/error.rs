//! Errors of the gate: the action that failed, the reason, and the next step.

use rustix::io::Errno;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

/// A gate could not be installed, opened or closed.
#[derive(Debug, thiserror::Error)]
pub enum GateError {
    /// No gate backend is permitted on this machine. Groups fall back to their process bound.
    #[error("no lease gate is available on this machine: {0}")]
    NotPermitted(String),
    /// A system call failed.
    #[error("cannot {what}: {source}{}", remedy_suffix(source))]
    System {
        /// The failed action and its object, phrased to follow "cannot".
        what: String,
        /// The system error.
        #[source]
        source: io::Error,
    },
    /// An nftables update arrived after the address had closed or its lease grant had expired. The gate stays closed.
    #[error(
        "the gate of {address} closed, or its lease grant expired, before the update was applied; the gate stays \
         closed and must be opened with a new grant"
    )]
    Expired {
        /// The gated address.
        address: IpAddr,
    },
    /// The lease grant expired while nftables was opening a port. The gate stays closed.
    #[error("the lease grant expired before the gate of port {port} was opened; the gate stays closed")]
    PortExpired {
        /// The gated TCP port.
        port: u16,
    },
    /// The address map is full.
    #[error(
        "cannot gate {address}: the lease gate has reached its limit of {room} addresses; remove addresses that this \
         node is not allowed to own"
    )]
    Full {
        /// The address that could not be added.
        address: IpAddr,
        /// The capacity of the map.
        room: u32,
    },
    /// The process may not open the raw socket that sends tickle ACKs.
    #[error(
        "cannot send tickle ACKs from {address}: permission denied; run the daemon as root, or with CAP_NET_RAW"
    )]
    NoRawSocket {
        /// The source address of the packets.
        address: IpAddr,
    },
    /// The path is not a cgroup v2 directory.
    #[error("{} is not a cgroup v2 directory: {source}; see `grep cgroup2 /proc/mounts`", path.display())]
    NoCgroup {
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// Cgroups can be gated only with eBPF. Contains the path of the cgroup.
    #[error("cannot gate the cgroup {0}: gating processes requires eBPF, but the lease gate uses nftables")]
    NoCgroupGate(String),
}

/// Returns a function that wraps an `io::Error` in [`GateError::System`].
pub(crate) fn system_error(what: impl Into<String>) -> impl FnOnce(io::Error) -> GateError {
    let what = what.into();
    |source| GateError::System { what, source }
}

/// Whether `error` has this error number.
pub(crate) fn is_errno(error: &io::Error, errno: Errno) -> bool {
    Errno::from_io_error(error) == Some(errno)
}

/// The remedy to append to the message of a system error, or an empty string.
fn remedy_suffix(error: &io::Error) -> &'static str {
    match Errno::from_io_error(error) {
        Some(Errno::PERM | Errno::ACCESS) => {
            "; run the daemon as root, or with CAP_NET_ADMIN, CAP_BPF and CAP_SYS_ADMIN"
        }
        Some(Errno::NOMEM | Errno::NOBUFS) => "; free some memory and try again",
        Some(Errno::OPNOTSUPP | Errno::AFNOSUPPORT | Errno::PROTONOSUPPORT | Errno::NOSYS) => {
            "; the kernel lacks this feature, so install a newer kernel or one that was built with it"
        }
        Some(Errno::EXIST) => {
            "; another program's filter is in the way (see `tc filter show dev INTERFACE ingress`)"
        }
        _ => "",
    }
}
