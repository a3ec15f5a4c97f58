//! The switch: two bridges in a network namespace that has no processes.
//!
//! Only a descriptor in this value keeps the namespace alive. However the process exits, the kernel removes
//! the namespace with its bridges, ports and rules, so nothing can leak.

use nonpoison::Mutex;
use std::fs::{self, File};
use std::os::fd::{AsFd, OwnedFd};

use rustix::thread::{LinkNameSpaceType, UnshareFlags};

use crate::error::IoContext;
use crate::faults::{Faults, port};
use crate::kernel::{on_own_thread, unshare};
use crate::{LabError, Network, tool};

pub(crate) struct Switch {
    namespace: OwnedFd,
    faults: Mutex<Faults>,
}

impl Switch {
    /// Creates two bridges and an empty fault table, so that missing kernel support is reported now
    /// instead of in the middle of a test.
    pub(crate) fn new() -> Result<Self, LabError> {
        let namespace = on_own_thread(|| -> Result<OwnedFd, LabError> {
            unshare(UnshareFlags::NEWNET).with_context(|| "create a network namespace".to_owned())?;
            // The switch must not send packets itself. The write fails harmlessly on a kernel without IPv6.
            let _ = fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1");
            let mut batch = String::new();
            for network in Network::ALL {
                let bridge = bridge(network);
                batch += &format!(
                    "link add {bridge} type bridge stp_state 0 forward_delay 0 mcast_snooping 0\n\
                     link set {bridge} up\n"
                );
            }
            tool::run_with_input("ip", &["-batch", "-"], &batch)?;
            tool::run_with_input("nft", &["-f", "-"], &Faults::default().to_nft())?;
            let link = "/proc/thread-self/ns/net";
            Ok(File::open(link).with_context(|| format!("open {link}"))?.into())
        })?;
        Ok(Self { namespace, faults: Mutex::default() })
    }

    /// Connects a host with one veth pair per network, from a switch port to an interface in the network
    /// namespace of process `pid`.
    pub(crate) fn plug(&self, host: &str, number: u8, pid: u32) -> Result<(), LabError> {
        let mut batch = String::new();
        for network in Network::ALL {
            let (port, eth, mac) = (port(host, network), network.interface(), network.mac(number));
            let bridge = bridge(network);
            batch += &format!(
                "link add {port} type veth peer name {eth} address {mac} netns {pid}\n\
                 link set {port} master {bridge} up\n"
            );
        }
        self.run_ip(&["-batch", "-"], &batch)
    }

    /// Deletes a host's veth pairs. They may already be gone, because a pair is removed with the host's
    /// namespace, some time after its last process exits.
    pub(crate) fn unplug(&self, host: &str) {
        let batch: String =
            Network::ALL.map(|network| format!("link del {}\n", port(host, network))).concat();
        let _ = self.run_ip(&["-force", "-batch", "-"], &batch);
    }

    /// Detaches the ports of a host from their bridges, if it has any. The host sees no change of its links.
    pub(crate) fn disconnect(&self, host: &str) {
        let batch: String =
            Network::ALL.map(|network| format!("link set {} nomaster\n", port(host, network))).concat();
        let _ = self.run_ip(&["-force", "-batch", "-"], &batch);
    }

    /// Sets one switch port up or down. The host sees the carrier change.
    pub(crate) fn set_link(&self, host: &str, network: Network, up: bool) -> Result<(), LabError> {
        let state = if up { "up" } else { "down" };
        self.run_ip(&["-batch", "-"], &format!("link set {} {state}\n", port(host, network)))
    }

    /// Changes the faults and applies them.
    pub(crate) fn update_faults(&self, change: impl FnOnce(&mut Faults)) -> Result<(), LabError> {
        let mut faults = self.faults.lock();
        change(&mut faults);
        self.within(|| tool::run_with_input("nft", &["-f", "-"], &faults.to_nft()))
    }

    fn run_ip(&self, args: &[&str], batch: &str) -> Result<(), LabError> {
        self.within(|| tool::run_with_input("ip", args, batch))
    }

    fn within(&self, work: impl FnOnce() -> Result<(), LabError> + Send) -> Result<(), LabError> {
        on_own_thread(|| {
            let kind = Some(LinkNameSpaceType::Network);
            rustix::thread::move_into_link_name_space(self.namespace.as_fd(), kind)
                .with_context(|| "enter the switch's namespace".to_owned())?;
            work()
        })
    }
}

fn bridge(network: Network) -> String {
    format!("br{}", network.index())
}
