//! Passes carrier loss on to the guest, because the network cards of user-mode Linux always have a carrier.
//!
//! The guest's `eth0` and `eth1` are macvlan interfaces on those cards, which lose their carrier with `protodown`.

use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use crate::Network;

/// The sysfs of the namespaces around the guest, where `init.sh` leaves it.
const OUTSIDE_INTERFACES: &str = "/.machine/sys/class/net";

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn follow() {
    let mut carriers = Network::ALL.map(|network| (network.interface(), true));
    loop {
        for (interface, had_carrier) in &mut carriers {
            let Ok(state) = fs::read(format!("{OUTSIDE_INTERFACES}/{interface}/carrier")) else { continue };
            let has_carrier = state.starts_with(b"1");
            let args = ["link", "set", interface, "protodown", if has_carrier { "off" } else { "on" }];
            if has_carrier != *had_carrier
                && Command::new("ip").args(args).status().is_ok_and(|it| it.success())
            {
                *had_carrier = has_carrier;
            }
        }
        thread::sleep(POLL_INTERVAL);
    }
}
