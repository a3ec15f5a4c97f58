//! A service without explicit protection settings is taken over automatically, and then has no effect on its old node.

// needs-packages: bindfs

use crate::e2e::cluster::{Cluster, eventually, wait_for};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::watchdog::signal;
use events::StorageShared;
use lab::Init;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

/// A service that sends a datagram to the fourth host every 20 ms, from the address of its node.
const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "sender"
preferred_owners = ["n3"]
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/bash", "-c", "while sleep 0.02; do echo x >/dev/udp/10.99.0.4/7777; done"]
"#;

const SENT_TO: u16 = 7777;

/// The last octet of the source address of each datagram that arrives within `span`.
fn senders(socket: &UdpSocket, span: Duration) -> Vec<u8> {
    let end = Instant::now() + span;
    let mut seen = Vec::new();
    while Instant::now() < end {
        if let Ok((_, from)) = socket.recv_from(&mut [0; 16])
            && let IpAddr::V4(address) = from.ip()
        {
            seen.push(address.octets()[3]);
        }
    }
    seen
}

/// Checks the takeover while nothing on n3 can stop the service: the daemon and the monitor are frozen, and the service
/// keeps running. Only the gate keeps it from sending.
fn assert_frozen_owner_is_replaced(cluster: &Cluster, file: &str) {
    let [n1, n2, n3, client] = cluster.all();
    let socket = client.host().within(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, SENT_TO)).unwrap()).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
    n1.apply(file).ok();
    wait_until_group_on(n1, "sender", "n3");
    eventually("the storage of n3 counts as local", || {
        n1.ok("explain sender").contains("the kernel closes its gate")
    });
    eventually("n3 sends", || senders(&socket, Duration::from_millis(100)).contains(&3));
    signal(n3, "STOP", &["monitor", "run"]);
    let owner = wait_for("the group is taken over", || online_on(n1, "sender").filter(|owner| owner != "n3"));
    let number: u8 = owner.trim_start_matches('n').parse().unwrap();
    eventually("the new owner sends", || senders(&socket, Duration::from_millis(100)).contains(&number));
    let mut received = senders(&socket, Duration::from_millis(500));
    signal(n3, "CONT", &["monitor", "run"]);
    cluster.wait_until_settled(&[n1, n2, n3]);
    received.extend(senders(&socket, Duration::from_millis(200)));
    received.dedup();
    assert_eq!(received, [number], "the gate of n3 must be closed");
}

#[test]
#[ignore = "cargo xtask test"]
fn unstoppable_process_is_taken_over_and_gated() {
    let cluster = formed!(3 of 4);
    assert_frozen_owner_is_replaced(&cluster, FILE);
}

#[test]
#[ignore = "cargo xtask test"]
fn unstoppable_systemd_unit_is_taken_over_and_gated() {
    let test = test_name!();
    if let Err(reason) = Init::Systemd.supported() {
        return lab::skip(test, &reason);
    }
    let Some(cluster) = Cluster::prepare_or_skip(test, 4) else { return };
    let sends = FILE.split('"').rfind(|part| part.contains("/dev/udp")).unwrap();
    for node in cluster.nodes().take(3) {
        node.host().reboot_with(Init::Systemd).unwrap();
        let unit = format!("[Service]\nExecStart=/bin/bash -c '{sends}'\n");
        node.write_file(&format!("{}/sender.service", Init::UNITS), &unit);
    }
    cluster.form(1..=3);
    let (file, _) = FILE.split_once("type = ").unwrap();
    assert_frozen_owner_is_replaced(&cluster, &format!("{file}type = \"systemd:sender\"\n"));
}

#[test]
#[ignore = "cargo xtask test"]
fn database_stays_with_its_data_until_an_administrator_moves_it() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    // A database is recognized by the name of its program alone.
    let program = "/usr/local/bin/postgres-stand-in";
    for node in [n1, n2, n3] {
        assert!(node.host().command("cp").args(["/bin/sleep", program]).status().unwrap().success());
    }
    let (file, _) = FILE.split_once("command = ").unwrap();
    let file = format!("{file}command = [\"{program}\", \"1000\"]\n").replace("sender", "db");
    let hint = "after that loss, run `steadfast group move db --to NODE`";
    n1.write_file("/root/next.toml", &file);
    eventually("apply prints the hint", || {
        n1.run("apply --dry-run -f /root/next.toml").stderr.contains(hint)
    });
    n1.apply(&file).ok();
    wait_until_group_on(n1, "db", "n3");
    assert!(n1.ok("explain db").contains("the data is on a local disk of n3"));
    n3.host().kill().unwrap();
    let reason = wait_for("no other node starts the group", || {
        let groups = n1.try_status()?.groups;
        let db = groups.into_iter().find(|group| group.name == "db" && group.state.as_str() != "online")?;
        Some(db.reason).filter(|reason| reason.contains("does not have the group's data, which is on n3"))
    });
    assert!(reason.contains("`steadfast group move db --to NODE`"), "{reason}");
    let preview = n1.run("preview move db --to n2");
    assert!(preview.stdout.contains("stays on the local disk of n3"), "{}", preview.stdout);
    let moved = n1.run("group move db --to n2");
    assert!(moved.stderr.contains("stays on the local disk of n3"), "{}", moved.stderr);
    moved.ok();
    wait_until_group_on(n1, "db", "n2");
    n3.host().start().unwrap();
    n3.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_until_group_on(n3, "db", "n2");
}

#[test]
#[ignore = "cargo xtask test"]
fn shared_storage_is_reported_and_prevents_automatic_takeover() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "sender", "n3");
    eventually("the gate protects the group", || {
        n1.ok("explain sender").contains("the kernel closes its gate")
    });
    let mount = "mkdir -p /srv/from /srv/to && bindfs /srv/from /srv/to";
    assert!(n3.host().command("sh").args(["-c", mount]).status().unwrap().success());
    let event = n3.wait_for_event(StorageShared::ENTRY);
    assert!(event.text.contains("/srv/to (fuse"), "{}", event.text);
    let explained = n2.ok("explain sender");
    assert!(explained.contains("other machines can also write to /srv/to"), "{explained}");
    assert!(explained.contains("automatic with `exclusive = \"gate\"`"), "{explained}");
    assert!(n3.host().command("umount").arg("/srv/to").status().unwrap().success());
    eventually("the gate protects the group again", || {
        n1.ok("explain sender").contains("the kernel closes its gate")
    });
}
