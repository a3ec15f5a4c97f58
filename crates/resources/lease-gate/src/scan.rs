//! Scans for interfaces that lack the gate, without borrowing the gate.
//!
//! The kernel serializes network configuration with one machine-wide lock (RTNL), shared by all namespaces. Creating or
//! removing a container, or resetting a network card, holds it, usually for milliseconds but occasionally for seconds.
//! Listing interfaces and attaching programs waits for that lock; updating a deadline does not. A scan therefore runs
//! on a separate thread, while the gate continues to be renewed.

use crate::bpf::InterfacePrograms;
use crate::error::{GateError, system_error};
use crate::gate::Coverage;
use netlink::route::{Link, list_links};
use netlink::{Protocol, Socket};
use nonpoison::Mutex;
use std::sync::Arc;

/// Scans for interfaces that lack the gate. It can be reused for as long as the gate exists.
#[derive(Debug)]
pub struct InterfaceScanner(ScannerBackend);

#[derive(Debug)]
enum ScannerBackend {
    Bpf(Arc<Mutex<InterfacePrograms>>),
    Nftables(Socket),
}

/// The result of a scan, to be passed to [`crate::Gate::apply_scan`].
#[derive(Debug)]
#[must_use = "the scan must be applied to the gate"]
pub struct InterfaceScan(pub(crate) ScanResult);

#[derive(Debug)]
pub(crate) enum ScanResult {
    /// The scan has already attached the missing programs.
    Bpf(Coverage),
    /// The existing interfaces. The gate still has to add their missing chains.
    Nftables(Vec<Link>),
}

impl InterfaceScanner {
    pub(crate) fn for_bpf(programs: Arc<Mutex<InterfacePrograms>>) -> Self {
        Self(ScannerBackend::Bpf(programs))
    }

    pub(crate) fn for_nftables() -> Result<Self, GateError> {
        let route = Socket::open(Protocol::Route).map_err(system_error("open a netlink socket"))?;
        Ok(Self(ScannerBackend::Nftables(route)))
    }

    /// Scans all interfaces. The calling thread must be in the gate's network namespace. This blocks on the RTNL lock,
    /// so it must not be called from a thread that renews deadlines.
    pub fn scan(&mut self) -> Result<InterfaceScan, GateError> {
        Ok(InterfaceScan(match &mut self.0 {
            ScannerBackend::Bpf(programs) => ScanResult::Bpf(programs.lock().attach_missing()?),
            ScannerBackend::Nftables(route) => {
                ScanResult::Nftables(list_links(route).map_err(system_error("list the network interfaces"))?)
            }
        }))
    }
}
