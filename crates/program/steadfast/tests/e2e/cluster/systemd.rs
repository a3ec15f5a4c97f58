//! Nodes on namespace hosts under systemd, where the daemon runs in the packaged unit and can request a reboot.
//!
//! The host's `reboot.target` stops all services and then only creates a file. [`Node::complete_reboot`] does the rest,
//! so no process ever calls reboot(2).

use super::{Cluster, Node, eventually, init_and_join};
use lab::Init;

/// This file exists once a host has shut down for a reboot.
const HALTED: &str = "/run/halted";

/// The hosts have no journal.
const LOG: &str = "/steadfast/daemon.log";

impl Node<'_> {
    /// Boots the host with systemd, and installs and starts the packaged unit.
    fn boot_with_systemd(self) {
        self.host().reboot_with(Init::Systemd).unwrap();
        self.driver().install_unit(LOG).unwrap();
        let write = |name: &str, text: &str| self.write_file(&format!("{}/{name}", Init::UNITS), text);
        write(
            "reboot.target",
            "[Unit]\nDefaultDependencies=no\nRequires=halt-marker.service\nAllowIsolate=yes\n",
        );
        write(
            "halt-marker.service",
            &format!(
                "[Unit]\nDefaultDependencies=no\nRequires=shutdown.target\nAfter=shutdown.target\n\
                 [Service]\nType=oneshot\nExecStart=touch {HALTED}\n"
            ),
        );
        // The host sees the kernels of the test machine, which may be newer than its last boot.
        self.sh("rm -f /boot/vmlinu[xz]-*; systemctl daemon-reload");
        self.start_unit();
    }

    fn start_unit(self) {
        self.sh("systemctl start steadfast.service");
        eventually(&format!("{} to respond", self.name()), || self.try_status().is_some());
    }

    /// Boots the host with systemd, and installs the packaged unit without starting it. The daemon logs to
    /// `/steadfast/log`.
    pub(crate) fn install_unit(self) {
        self.host().reboot_with(Init::Systemd).unwrap();
        // Hosts see this machine's /dev, whose watchdog must never be armed.
        self.configure(&format!("{}watchdog = 'off'\n", self.default_config()));
        self.driver().install_unit("/steadfast/log").unwrap();
    }

    /// Whether the host has shut down for a reboot.
    pub(crate) fn has_halted(self) -> bool {
        self.within(|| std::path::Path::new(HALTED).exists())
    }

    /// Resets the host, or powers it on, and starts the daemon's unit.
    pub(crate) fn complete_reboot(self) {
        self.host().kill().unwrap();
        self.host().start().unwrap();
        self.start_unit();
    }

    /// The end of the daemon's log, for the message of a failed test.
    pub(crate) fn unit_log(self) -> String {
        if !self.host().is_up() {
            return "the host is down".to_owned();
        }
        self.try_sh(&format!("tail -n 40 {LOG}")).stdout
    }
}

impl Cluster {
    /// Forms a cluster of `nodes` under systemd. Returns `None` if the test is skipped.
    pub(crate) fn form_under_systemd(&self, nodes: &[Node<'_>]) -> Option<()> {
        if let Err(why) = Init::Systemd.supported() {
            lab::skip(&self.test, &why);
            return None;
        }
        nodes.iter().for_each(|node| node.boot_with_systemd());
        init_and_join(nodes);
        self.wait_until_settled(nodes);
        Some(())
    }
}
