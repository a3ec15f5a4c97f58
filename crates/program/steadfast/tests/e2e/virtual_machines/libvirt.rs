//! The example `virtual-machine` with `ocf:heartbeat:VirtualDomain`, libvirt and QEMU in software emulation.

// needs-packages-full: busybox-static, libvirt-clients, libvirt-daemon-system, qemu-system-x86, resource-agents

use super::{GROUP, assert_no_outage, guest_status};
use crate::e2e::cluster::{Node, wait_for};
use crate::e2e::failover::wait_until_group_on;
use events::{MigrationFailed, WatchdogArmed};
use lab::{Network, WatchdogModel};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const CONFIGURATION: &str = include_str!("../../../../../../examples/virtual-machine/cluster.toml");
const DOMAIN: &str = include_str!("../../../../../../examples/virtual-machine/guest.xml");

/// Builds the guest's kernel and initramfs in a directory that the hosts see.
fn build_guest() -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("guest");
    std::fs::create_dir_all(&dir).unwrap();
    let built =
        Command::new("sh").args(["-c", include_str!("build-guest.sh"), "sh"]).arg(&dir).output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    dir
}

/// Starts libvirt, and installs the example's domain with a small emulated machine that boots the built kernel.
fn prepare_host(node: Node<'_>, guest: &Path) {
    let guest = guest.display();
    let boot =
        format!("<kernel>{guest}/vmlinuz</kernel><initrd>{guest}/initrd</initrd><cmdline>quiet</cmdline>");
    let domain = DOMAIN
        .replace("type='kvm'", "type='qemu'")
        .replace(">2048<", ">128<")
        .replace("<boot dev='hd'/>", &boot)
        .replace("<serial type='pty'/>", "")
        .replace("<model type='virtio'/>", "<model type='virtio'/><driver name='qemu'/><rom enabled='no'/>");
    node.write_file("/etc/steadfast/guests/guest.xml", domain);
    node.write_file("/run/start-libvirt.sh", include_str!("start-libvirt.sh"));
    node.sh(&format!("sh /run/start-libvirt.sh {}", Network::Second.interface()));
    // The second network belongs to the guests.
    let config = node.default_config().replace(&format!(", \"{}\"", node.host().ipv4(Network::Second)), "");
    node.configure(&format!("{config}watchdog = \"/run/watchdog\"\nwatchdog_timeout = \"5s\"\n"));
}

/// A TCP connection to the guest.
struct Connection(BufReader<TcpStream>);

impl Connection {
    /// Connects from `client`, and returns the connection and the number of times that the guest has booted.
    fn open(client: Node<'_>) -> (Self, String) {
        let connect =
            || TcpStream::connect_timeout(&"10.99.1.50:7".parse().unwrap(), Duration::from_secs(1)).ok();
        let stream = wait_for("the guest to accept a connection", || client.within(connect));
        stream.set_read_timeout(Some(crate::e2e::cluster::WAIT_TIMEOUT)).unwrap();
        let mut connection = Self(BufReader::new(stream));
        let boots = connection.read_line();
        (connection, boots)
    }

    fn read_line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }

    #[track_caller]
    fn assert_echoes(&mut self) {
        self.0.get_mut().write_all(b"ping\n").unwrap();
        assert_eq!(self.read_line(), "ping");
    }
}

fn has_domain(node: Node<'_>) -> bool {
    node.sh("virsh --connect qemu:///system list --name").contains("guest")
}

#[test]
#[ignore = "cargo xtask test --full"]
fn real_guest_keeps_connection_through_drain_and_restarts_after_power_cut() {
    let guest = build_guest();
    let cluster = hosts!(3);
    let [n1, n2, n3] = cluster.all();
    n1.sh("truncate -s 1M /srv/shared/guest.img");
    for node in [n1, n2] {
        prepare_host(node, &guest);
        node.host().watchdog("/run/watchdog", WatchdogModel::default()).unwrap();
    }
    n3.configure(&n3.default_config().replace(&format!(", \"{}\"", n3.host().ipv4(Network::Second)), ""));
    cluster.form(1..=3);
    [n1, n2].iter().for_each(|node| drop(node.wait_for_event(WatchdogArmed::ENTRY)));
    // libvirt does not recognize the shared directory as shared storage. Emulation needs the patient timers.
    let file = CONFIGURATION
        .replace("\"ssh\"", "\"tcp\"")
        .replace("--timeout 120", "--unsafe --timeout 120")
        .replace("name = \"shop\"", "name = \"shop\"\nprofile = \"patient\"")
        .replace(
            "name = \"guest\"",
            "name = \"guest\"\npreferred_owners = [\"n1\"]\npossible_owners = [\"n1\", \"n2\"]",
        );
    n1.apply(&file).ok();
    wait_until_group_on(n3, GROUP, "n1");
    let (mut connection, boots) = Connection::open(n3);
    assert_eq!(boots, "1");

    // The hypervisors connect, and QEMU fails to start on the target.
    n2.sh("ip link set br0 down; ip link set br0 name other");
    n3.run("node drain n1").refused(&["guest is still online on n1", "live migration to n2 failed"]);
    n3.wait_for_event(MigrationFailed::ENTRY);
    connection.assert_echoes();
    assert!(has_domain(n1) && !has_domain(n2));

    n2.sh("ip link set other name br0; ip link set br0 up");
    let mut drain = n3.spawn("node drain n1");
    while drain.try_wait().unwrap().is_none() {
        connection.assert_echoes();
        std::thread::sleep(Duration::from_millis(50));
    }
    let drained = drain.wait_with_output().unwrap();
    assert!(drained.status.success(), "{}", String::from_utf8_lossy(&drained.stderr));
    connection.assert_echoes();
    assert!(!has_domain(n1) && has_domain(n2));
    assert_eq!(guest_status(n3).owner.as_deref(), Some("n2"));
    assert_no_outage(n2);

    n3.ok("node resume n1");
    n2.host().kill().unwrap();
    wait_until_group_on(n3, GROUP, "n1");
    assert_eq!(Connection::open(n3).1, "2", "the guest boots from the same disk");
}
