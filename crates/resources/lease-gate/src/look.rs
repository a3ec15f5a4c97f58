//! Scans for interfaces that lack the gate, without borrowing the gate.
//!
//! The kernel serializes network configuration with one machine-wide lock (RTNL), shared by all namespaces. Creating or
//! removing a container, or resetting a network card, holds it, usually for milliseconds but occasionally for seconds.
//! Listing interfaces and attaching programs waits for that lock; updating a deadline does not. A scan therefore runs
//! on a separate thread, while the gate continues to be renewed.

use crate::bpf::Borders;
use crate::error::{GateError, system};
use crate::gate::Coverage;
use crate::interfaces::{self, Interface};
use crate::netlink::Netlink;
use std::sync::{Arc, Mutex, PoisonError};

/// Scans for interfaces that lack the gate. It can be reused for as long as the gate exists.
#[derive(Debug)]
pub struct Looker(Way);

#[derive(Debug)]
enum Way {
    OfBpf(Arc<Mutex<Borders>>),
    OfNftables(Netlink),
}

/// The result of a scan, to be passed to [`crate::Gate::apply_scan`].
#[derive(Debug)]
#[must_use = "the scan must be applied to the gate"]
pub struct Look(pub(crate) Seen);

#[derive(Debug)]
pub(crate) enum Seen {
    /// The scan has already attached the missing programs.
    OfBpf(Coverage),
    /// The existing interfaces. The gate still has to add their missing chains.
    OfNftables(Vec<Interface>),
}

impl Looker {
    pub(crate) fn of_bpf(programs: Arc<Mutex<Borders>>) -> Self {
        Self(Way::OfBpf(programs))
    }

    pub(crate) fn of_nftables() -> Result<Self, GateError> {
        let route = Netlink::open(None).map_err(system("open a netlink socket"))?;
        Ok(Self(Way::OfNftables(route)))
    }

    /// Scans all interfaces. The calling thread must be in the gate's network namespace. This blocks on the RTNL lock,
    /// so it must not be called from a thread that renews deadlines.
    ///
    /// # Errors
    /// If the interfaces cannot be listed.
    pub fn look(&mut self) -> Result<Look, GateError> {
        Ok(Look(match &mut self.0 {
            Way::OfBpf(programs) => {
                Seen::OfBpf(programs.lock().unwrap_or_else(PoisonError::into_inner).cover()?)
            }
            Way::OfNftables(route) => {
                Seen::OfNftables(interfaces::all(route).map_err(system("list the network interfaces"))?)
            }
        }))
    }
}
