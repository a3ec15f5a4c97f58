//! A node's own address keeps its connections. It is refused as a virtual IP, and is not removed if it becomes one.

use crate::e2e::cluster::{Node, WAIT_TIMEOUT, eventually, wait_for};
use crate::e2e::failover::online_on;
use crate::e2e::mixed_versions::Released;
use lab::Network;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};

const EMPTY: &str = "[cluster]\nname = \"shop\"\n";

fn config(address: impl std::fmt::Display) -> String {
    format!(
        "{EMPTY}[[group]]\nname = \"web\"\n[[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\n\
         address = \"{address}/24\"\n"
    )
}

/// The line of `ip address` for this address, if the node has it.
fn assignment(node: Node<'_>, address: impl std::fmt::Display) -> Option<String> {
    let all = node.sh("ip -oneline address");
    all.lines().find(|line| line.contains(&format!(" {address}/"))).map(str::to_owned)
}

fn add_static_address(node: Node<'_>, address: &str) {
    node.sh(&format!(
        "mkdir -p /run/systemd/network; printf '[Network]\\nAddress={address}/24\\n' > /run/systemd/network/a.network
         ip address add {address}/24 dev eth0"
    ));
}

fn wait_for_refusal(node: Node<'_>, reason: &str) {
    eventually("the refusal of the address", || node.run("explain web --json").stdout.contains(reason));
}

#[test]
#[ignore = "cargo xtask test"]
fn own_address_is_refused_and_a_foreign_virtual_ip_is_adopted() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    let second = n2.host().ipv4(Network::Second);
    n1.apply(&config(second)).refused(&[&format!("{second}, which is an address of n2")]);
    n1.run_with("apply -f - --skip-validation", &config(second)).refused(&["an address of n2"]);
    add_static_address(n2, "10.99.0.150");
    n1.apply(&config("10.99.0.150")).refused(&["a static address of n2", "/run/systemd/network/a.network"]);
    n2.sh("ip link add extra type veth peer name other; ip address add 10.97.0.2/24 dev extra");
    n1.apply(&config("10.97.0.2")).refused(&["the primary address of extra on n2", "--skip-validation"]);

    // keepalived and Pacemaker add a virtual IP in this way.
    n2.sh("ip address add 10.99.0.151/24 dev eth0");
    let applied = n1.apply(&config("10.99.0.151")).exited(0);
    assert!(applied.stderr.contains("already on eth0 of n2"), "{}", applied.stderr);
    wait_for("web to be online", || online_on(n1, "web"));
    n1.apply(EMPTY).ok();
    eventually("the virtual IP to be removed", || {
        [n1, n2].iter().all(|node| assignment(*node, "10.99.0.151").is_none())
    });

    add_static_address(n2, "10.99.0.151");
    n1.run("config rollback").refused(&["a static address of n2"]);
}

#[test]
#[ignore = "cargo xtask test"]
fn connections_of_own_addresses_survive_every_start_and_stop_of_the_daemon() {
    let cluster = hosts!(2);
    let [n1, client] = cluster.all();
    add_static_address(n1, "10.99.0.150");
    let addresses: [IpAddr; 2] = [n1.host().ipv4(Network::Second).into(), "10.99.0.150".parse().unwrap()];
    let mut sessions = addresses.map(|address| {
        let listener = n1.within(|| TcpListener::bind((address, 22))).unwrap();
        let connection = client.within(|| TcpStream::connect((address, 22))).unwrap();
        connection.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        (listener.accept().unwrap().0, connection)
    });
    let mut assert_connected = |step: &str| {
        for (server, client) in &mut sessions {
            server.write_all(b"x").and_then(|()| client.read_exact(&mut [0])).expect(step);
        }
    };
    let wait_until_online = || drop(wait_for("web to be online", || online_on(n1, "web")));
    n1.start();
    n1.ok("init --name shop");
    n1.apply(&config("10.99.0.100")).ok();
    wait_until_online();
    assert_connected("after the first start");
    n1.kill();
    n1.start();
    wait_until_online();
    assert_connected("after a crash");
    n1.stop();
    assert_connected("after a stop");
}

#[test]
#[ignore = "cargo xtask test"]
fn node_that_joins_with_a_virtual_ip_keeps_its_address() {
    let cluster = formed!(1 of 2);
    let [n1, n2] = cluster.all();
    let address = n2.host().ipv4(Network::Second);
    n1.ok("cluster stop");
    n1.apply(&config(address)).ok();
    n2.start();
    let joined = n2.join_with(n1, &n1.token("")).exited(0);
    assert!(joined.stderr.contains("is also the virtual IP of web/ip"), "{}", joined.stderr);
    n1.ok("cluster start --no-wait");
    eventually("both nodes to refuse the address", || {
        let nodes = n1.status().nodes;
        let reasons = n1.run("explain web --json").stdout;
        nodes.len() == 2 && reasons.matches("is an address of n2").count() >= 2
    });
    n1.apply(EMPTY).ok();
    n2.until("the group is removed", |status| status.groups.is_empty());
    n1.until("both networks of n2 are up", |status| {
        status.nodes[1].networks.iter().all(|network| network.state == api::UpDown::Up)
    });
    n2.stop();
    assert!(assignment(n2, address).is_some_and(|line| line.contains("valid_lft forever")));
    assert_eq!(assignment(n1, address), None);
}

#[test]
#[ignore = "cargo xtask test"]
fn own_address_that_version_0_3_started_is_kept() {
    let test = "own_address_that_version_0_3_started_is_kept";
    let Some(released) = Released::find_third(test) else { return };
    let Some(cluster) = crate::e2e::cluster::Cluster::prepare_or_skip(test, 2) else { return };
    let [n1, client] = cluster.all();
    let address = n1.host().ipv4(Network::Second);
    n1.start_program(&released.program);
    n1.ok("init --name shop");
    // With this profile, the address outlasts the restart of the daemon.
    n1.apply(&config(address).replace(EMPTY, &format!("{EMPTY}profile = \"patient\"\n"))).ok();
    let lifetime_secs = || {
        let line = assignment(n1, address).expect("n1 has its address");
        line.split_once("valid_lft ")?.1.split_once("sec")?.0.parse::<u64>().ok()
    };
    eventually("the lease to limit the lifetime", || lifetime_secs().is_some_and(|secs| secs > 8));
    n1.kill();
    n1.start();
    wait_for_refusal(n1, "is an address of n1");
    n1.apply(EMPTY).ok();
    n1.until("the group is removed", |status| status.groups.is_empty());
    assert!(lifetime_secs().is_none_or(|secs| secs > 1_000_000_000));
    client.within(|| TcpStream::connect_timeout(&SocketAddr::from((address, 7400)), WAIT_TIMEOUT)).unwrap();
}
