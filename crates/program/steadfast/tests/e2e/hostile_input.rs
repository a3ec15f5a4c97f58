//! Garbage, oversized requests and half-open connections on every port are rejected and reported, and do not disturb
//! the cluster.

use crate::e2e::cluster::ask::{request, try_exchange};
use crate::e2e::cluster::{Cluster, Node, PORT};
use events::{ConnectionsRefused, HeartbeatRejected};
use lab::Network;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::os::unix::net::UnixStream;

/// The node's listen addresses, one for each network.
fn addresses(node: Node<'_>) -> [SocketAddr; 2] {
    Network::ALL.map(|network| (node.host().ipv4(network), PORT).into())
}

/// Deterministic pseudo-random bytes.
fn garbage(length: usize, seed: u64) -> Vec<u8> {
    let mut state = seed | 1;
    let byte = |_| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_be_bytes()[0]
    };
    (0..length).map(byte).collect()
}

#[test]
#[ignore = "cargo xtask test"]
fn hostile_traffic_from_a_non_member() {
    formed!(3 of 4).run_cases(cases! {
        garbage_on_every_port_does_not_disturb_the_cluster,
        garbage_datagrams_are_dropped_and_events_are_rate_limited,
        oversized_requests_are_rejected_and_block_nothing,
        half_open_connections_from_a_non_member_disturb_neither_heartbeats_nor_writes,
    });
}

fn garbage_on_every_port_does_not_disturb_the_cluster(cluster: &Cluster) {
    let [n1, n2, n3, outsider] = cluster.all();
    let calm = cluster.stability_snapshot();
    let ca = n1.identity().ca_certificate;
    for (seed, address) in [n1, n2, n3].into_iter().flat_map(addresses).enumerate() {
        for length in [1, 100, 100_000] {
            let mut stream = outsider.within(|| TcpStream::connect(address)).unwrap();
            // The peer may have closed the connection already.
            let _ = stream.write_all(&garbage(length, seed as u64));
        }
        // A truncated TLS ClientHello.
        let mut stream = outsider.within(|| TcpStream::connect(address)).unwrap();
        stream.write_all(&[22, 3, 1, 255, 255, 1, 0, 255, 255]).unwrap();
        // Invalid HTTP inside TLS, then plain HTTP on the TLS port.
        let mut tls = outsider.connect(&address.to_string(), &ca, None);
        let _ = tls.write_all(&garbage(10_000, seed as u64));
        let mut stream = outsider.within(|| TcpStream::connect(address)).unwrap();
        stream.write_all(request("GET", api::endpoints::STATUS.path, "", "").as_bytes()).unwrap();
        let mut response = Vec::new();
        let _ = stream.read_to_end(&mut response);
        assert!(!response.starts_with(b"HTTP"), "the daemon must not respond in plaintext");
    }
    cluster.wait_until_settled(&[n1, n2, n3]);
    calm.assert_undisturbed();
    n3.apply("[cluster]\nname = \"shop\"\n# undisturbed\n").ok();
}

fn garbage_datagrams_are_dropped_and_events_are_rate_limited(cluster: &Cluster) {
    let [n1, n2, n3, outsider] = cluster.all();
    let calm = cluster.stability_snapshot();
    let socket = outsider.within(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
    for address in [n1, n2, n3].into_iter().flat_map(addresses) {
        for length in [0, 1, 69, 70, 71, 1400, 65_000] {
            for seed in 0..200 {
                // A full send queue is irrelevant to the test.
                let _ = socket.send_to(&garbage(length, seed), address);
            }
        }
    }
    for node in [n1, n2, n3] {
        let reported = node.wait_for_event(HeartbeatRejected::ENTRY);
        assert!(reported.fields["from"].as_str().unwrap().starts_with("10.99."), "{reported:?}");
    }
    cluster.wait_until_settled(&[n1, n2, n3]);
    calm.assert_undisturbed();
    for node in [n1, n2, n3] {
        let reported = node.events_with_id(HeartbeatRejected::ENTRY.id);
        assert!(reported.len() <= 4, "a flood of datagrams must not cause a flood of events: {reported:#?}");
    }
}

fn oversized_requests_are_rejected_and_block_nothing(cluster: &Cluster) {
    let [n1, n2, n3, outsider] = cluster.all();
    let calm = cluster.stability_snapshot();
    let ca = n1.identity().ca_certificate;
    let huge = " ".repeat(16 << 20);
    // The client may miss the response if the server closes the connection while the client is still sending.
    let refused_with = |code: u16, path: &str, headers: &str, body: &str| {
        let stream = outsider.connect(&n1.address(), &ca, None);
        if let Some(response) = try_exchange(stream, &request("POST", path, headers, body)) {
            assert_eq!(response.status, code, "{path}: {response:?}");
        }
    };
    refused_with(400, "/join/v1/request", "", &huge);
    // Authentication is checked before the size.
    refused_with(401, api::endpoints::APPLY.path, "", &huge);
    refused_with(401, "/peer/v1/raft", "", &huge);
    let long = format!("x: {}\r\n", "y".repeat(1 << 20));
    refused_with(431, api::endpoints::STATUS.path, &long, "");
    refused_with(431, &format!("/{}", "z".repeat(1 << 20)), "", "");
    // An authorized client gets the size error.
    let local = n1.request_locally("POST", api::endpoints::APPLY.path, &huge);
    assert_eq!((local.status, local.problem().kind), (400, api::ProblemKind::BadRequest));
    cluster.wait_until_settled(&[n1, n2, n3]);
    calm.assert_undisturbed();
}

fn half_open_connections_from_a_non_member_disturb_neither_heartbeats_nor_writes(cluster: &Cluster) {
    let [n1, n2, n3, outsider] = cluster.all();
    let members = [n1, n2, n3];
    let leader = cluster.wait_until_settled(&members);
    let calm = cluster.stability_snapshot();
    assert_eq!(leader.events_with_id(ConnectionsRefused::ENTRY.id), []);
    let open = flood_with_connections(outsider, leader, &members);
    leader.wait_for_event(ConnectionsRefused::ENTRY);
    cluster.wait_until_settled(&members);
    calm.assert_undisturbed();
    // Legitimate connections are still accepted.
    outsider.start();
    outsider.join(leader);
    drop(open);
}

#[test]
#[ignore = "cargo xtask test"]
fn half_open_connections_from_a_member_host_do_not_lock_out_its_daemon() {
    let cluster = formed!(3);
    let members = cluster.all::<3>();
    let leader = cluster.wait_until_settled(&members);
    let calm = cluster.stability_snapshot();
    // Whether all connection slots for member addresses are ever in use at once depends on how fast this machine opens
    // connections: each is closed after being idle for three seconds.
    let open = flood_with_connections(cluster.others(leader)[0], leader, &members);
    cluster.wait_until_settled(&members);
    calm.assert_undisturbed();
    drop(open);
}

/// Opens 10,000 half-open connections in rounds. A member writes to the cluster database after each round.
fn flood_with_connections(from: Node<'_>, to: Node<'_>, members: &[Node<'_>; 3]) -> Vec<TcpStream> {
    const ROUNDS: usize = 5;
    const CONNECTIONS_PER_ROUND: usize = 2_000;
    allow_open_files((ROUNDS * CONNECTIONS_PER_ROUND) as u64 + 1_000);
    let mut open = Vec::new();
    for round in 0..ROUNDS {
        open.extend(from.within(|| open_half_open(addresses(to)[0], CONNECTIONS_PER_ROUND)));
        let file = format!("[cluster]\nname = \"shop\"\n# round {round}\n");
        members[round % 3].apply(&file).ok();
    }
    open
}

#[test]
#[ignore = "cargo xtask test"]
fn unprivileged_connections_to_the_local_socket_do_not_lock_out_root() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let nobody = rustix::process::Uid::from_raw(65_534);
    // An unprivileged user opens about as many connections as the usual file limit allows.
    let open = n1.within(|| {
        rustix::thread::set_thread_uid(nobody).unwrap();
        let connect = |_| UnixStream::connect("/run/steadfast/steadfast.sock");
        (0..1_000).filter_map(|number| connect(number).ok()).collect::<Vec<_>>()
    });
    for mut stream in &open {
        let _ = stream.write_all(&garbage(20, 1));
    }
    assert!(n1.status().quorum.has);
    n1.apply("[cluster]\nname = \"shop\"\n# undisturbed\n").ok();
    drop(open);
}

/// Opens `count` connections that then stall. A third sends nothing, a third the start of a TLS handshake, and a third
/// plain HTTP.
fn open_half_open(target: SocketAddr, count: usize) -> Vec<TcpStream> {
    let open = |number| {
        let mut stream = TcpStream::connect(target).unwrap();
        // The peer may have closed the connection already.
        let _ = match number % 3 {
            0 => Ok(()),
            1 => stream.write_all(&[22, 3, 1, 1, 0, 1, 0]),
            _ => stream.write_all(b"GET / HTTP/1.1\r\n"),
        };
        stream
    };
    (0..count).map(open).collect()
}

/// Raises the limit on open files to at least `files`. Raising the hard limit requires root.
fn allow_open_files(files: u64) {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let now = getrlimit(Resource::Nofile);
    if now.current.is_some_and(|current| current < files) {
        let maximum = now.maximum.map(|maximum| maximum.max(files));
        setrlimit(Resource::Nofile, Rlimit { current: Some(files), maximum }).unwrap();
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn unsupported_method_is_answered_with_a_problem() {
    let cluster = hosts!(2);
    let [node, witness] = cluster.all();
    node.start();
    witness.start_witness();
    for server in [node, witness] {
        let response = server.request_locally("DELETE", api::endpoints::STATUS.path, "");
        let problem = response.problem();
        assert_eq!((response.status, problem.kind), (405, api::ProblemKind::BadRequest));
        assert!(problem.message.contains("DELETE /v1/status") && problem.next.is_some(), "{problem:?}");
        assert!(response.head.contains("allow: GET"), "{response:?}");
    }
}
