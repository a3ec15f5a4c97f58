//! Connections that were established before a gate closed.

use crate::common::*;
use lab::{Host, Lab};
use lease_gate::{BackendChoice, TcpConnection, destroy_sockets, list_tcp_connections, send_tickles};
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

/// A TCP connection from a client to an address of `n1`, with the listener that accepted it.
struct Connection {
    listener: TcpListener,
    server: TcpStream,
    client: TcpStream,
}

/// Timeout of one read attempt.
const READ_TIMEOUT: Duration = Duration::from_millis(50);

fn establish_connection(lab: &Lab, own: IpAddr, listen: IpAddr) -> Connection {
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let listener = n1.within(|| TcpListener::bind((listen, 0))).expect("n1 is up").expect("bound");
    let server_address = SocketAddr::new(own, listener.local_addr().expect("bound").port());
    let client =
        n2.within(|| TcpStream::connect(server_address)).expect("n2 is up").expect("the server is listening");
    let (server, _) = listener.accept().expect("accepted");
    for stream in [&client, &server] {
        stream.set_read_timeout(Some(READ_TIMEOUT)).expect("the timeout is not zero");
    }
    Connection { listener, server, client }
}

/// The result of reading from one end of a connection, or `None` on timeout.
fn try_read(mut stream: &TcpStream) -> Option<Result<usize, ErrorKind>> {
    match stream.read(&mut [0; 16]) {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => None,
        other => Some(other.map_err(|error| error.kind())),
    }
}

/// Pairs of a virtual IP and the address that its server binds: the same address or the wildcard.
fn bind_cases() -> [(IpAddr, IpAddr); 4] {
    let [v4, v6] = ADDRESSES.map(address);
    // An IPv6 wildcard socket also accepts IPv4, with an IPv4-mapped address.
    [(v4, v4), (v6, v6), (v4, address("::")), (v6, address("::"))]
}

#[test]
#[ignore = "cargo xtask test"]
fn connection_resumes_unless_destroyed() {
    let name = "connection_resumes_unless_destroyed";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open_gate(n1, BackendChoice::Best);
    for (own, listen) in bind_cases() {
        gate.set_deadline(own, deadline_after(LONG_LEASE)).expect("opened");
        let Connection { listener, server, mut client } = establish_connection(&lab, own, listen);
        gate.close(own).expect("closed");
        client.write_all(b"kept").expect("the data is buffered");
        assert_eq!(try_read(&server), None, "nothing passes a closed gate");
        gate.set_deadline(own, deadline_after(LONG_LEASE)).expect("opened");
        // This is why connections must be destroyed: otherwise they resume.
        lab::eventually("the retransmitted data", WAIT_TIMEOUT, || matches!(try_read(&server), Some(Ok(4))));

        gate.close(own).expect("closed");
        client.write_all(b"lost").expect("the data is buffered");
        let destroyed = n1.within(|| destroy_sockets(own)).expect("n1 is up").expect("sockets are destroyed");
        assert_eq!(destroyed.count, 1, "{own} on {listen}");
        gate.set_deadline(own, deadline_after(LONG_LEASE)).expect("opened");
        assert!(matches!(try_read(&server), Some(Err(_) | Ok(0))), "the server's socket is destroyed");
        let is_reset = || matches!(try_read(&client), Some(Err(ErrorKind::ConnectionReset)));
        lab::eventually("a reset at the client", WAIT_TIMEOUT, is_reset);

        // The listening socket is not affected.
        let server_address = SocketAddr::new(own, listener.local_addr().expect("bound").port());
        let next = n2.within(|| TcpStream::connect(server_address)).expect("n2 is up");
        drop(next.expect("new connections are accepted"));
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn only_connections_of_given_address_are_destroyed() {
    let Some(lab) = two_host_lab("only_connections_of_given_address_are_destroyed", BackendChoice::Best)
    else {
        return;
    };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let destroy =
        |own: &str| n1.within(|| destroy_sockets(address(own))).expect("n1 is up").expect("destroyed").count;
    assert_eq!(destroy("10.99.0.100"), 0, "there are no connections yet");
    let plain = establish_connection(&lab, host_addresses(n1)[0], host_addresses(n1)[0]);
    let [ipv4, ipv6] = ADDRESSES.map(|own| establish_connection(&lab, address(own), address(own)));
    // An unaccepted TCP connection, a connected UDP socket, and an unconnected UDP socket.
    let waiting = SocketAddr::new(address(ADDRESSES[0]), ipv4.listener.local_addr().expect("bound").port());
    let waiting =
        n2.within(|| TcpStream::connect(waiting)).expect("n2 is up").expect("the server is listening");
    let datagrams = open_udp_socket(n1, Some(SocketAddr::new(n2.ipv4(lab::Network::First).into(), 9)));
    let unconnected = open_udp_socket(n1, None);

    assert_eq!(destroy(ADDRESSES[0]), 3);
    assert!(datagrams.send(b"x").is_err(), "the connected UDP socket is destroyed");
    assert!(unconnected.send_to(b"x", (n2.ipv4(lab::Network::First), 9)).is_ok());
    for mut stream in [plain.client, ipv6.client] {
        stream.write_all(b"kept").expect("the connection is intact");
    }
    for stream in [plain.server, ipv6.server] {
        lab::eventually("the data arrives", WAIT_TIMEOUT, || matches!(try_read(&stream), Some(Ok(4))));
    }
    let is_reset = |stream: &TcpStream| matches!(try_read(stream), Some(Err(ErrorKind::ConnectionReset)));
    lab::eventually("a reset of the accepted connection", WAIT_TIMEOUT, || is_reset(&ipv4.client));
    lab::eventually("a reset of the unaccepted connection", WAIT_TIMEOUT, || is_reset(&waiting));
}

/// Connections to clients that do not exist. Their packets wait for neighbour resolution and fill a send buffer.
fn unreachable_clients(own: IpAddr) -> Vec<TcpConnection> {
    let remote_ip = address(if own.is_ipv4() { "10.99.0.77" } else { "fd99::77" });
    (1..2_000).map(|remote_port| TcpConnection { local_port: 1, remote_ip, remote_port }).collect()
}

#[test]
#[ignore = "cargo xtask test"]
fn tickle_resets_only_clients_of_lost_connections() {
    let name = "tickle_resets_only_clients_of_lost_connections";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let n1 = &lab.hosts()[0];
    let mut gate = open_gate(n1, BackendChoice::Best);
    for (own, listen) in bind_cases() {
        gate.set_deadline(own, deadline_after(LONG_LEASE)).expect("opened");
        let lost = establish_connection(&lab, own, listen);
        gate.close(own).expect("closed");
        let destroyed = n1.within(|| destroy_sockets(own)).expect("n1 is up").expect("destroyed");
        gate.set_deadline(own, deadline_after(LONG_LEASE)).expect("opened");
        let mut open = establish_connection(&lab, own, listen);
        let listed = n1.within(|| list_tcp_connections(&[own].into())).expect("n1 is up").expect("listed");
        let (server, client) =
            (open.server.local_addr().expect("bound"), open.client.local_addr().expect("bound"));
        let expected =
            TcpConnection { local_port: server.port(), remote_ip: client.ip(), remote_port: client.port() };
        assert_eq!(listed, [(own, vec![expected])].into(), "{own} on {listen}");
        assert_eq!(try_read(&lost.client), None, "the client has not been notified");

        let all = [unreachable_clients(own), vec![expected], destroyed.waiting_clients].concat();
        n1.within(|| send_tickles(own, &all)).expect("n1 is up").expect("sent");
        let is_reset = || try_read(&lost.client) == Some(Err(ErrorKind::ConnectionReset));
        lab::eventually("a reset of the lost connection", WAIT_TIMEOUT, is_reset);
        open.server.write_all(b"kept").expect("the connection is intact");
        lab::eventually("the data arrives", WAIT_TIMEOUT, || try_read(&open.client) == Some(Ok(4)));
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn tickle_requires_the_address_and_a_raw_socket() {
    let name = "tickle_requires_the_address_and_a_raw_socket";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let own = address(ADDRESSES[0]);
    let elsewhere = lab.hosts()[1].within(|| send_tickles(own, &[])).expect("n2 is up");
    assert!(
        elsewhere.expect_err("n2 lacks the address").to_string().contains("tickle ACKs from 10.99.0.100")
    );
    // Capabilities belong to a thread, and `within` starts a new one.
    let unprivileged = lab.hosts()[0].within(|| {
        let mut sets = rustix::thread::capabilities(None).expect("the capabilities are readable");
        sets.effective = rustix::thread::CapabilitySet::empty();
        rustix::thread::set_capabilities(None, sets).expect("capabilities can be dropped");
        (list_tcp_connections(&[own].into()), send_tickles(own, &[]))
    });
    let (listed, sent) = unprivileged.expect("n1 is up");
    assert!(listed.expect("listing needs no privileges").is_empty());
    assert!(sent.expect_err("sending needs CAP_NET_RAW").to_string().contains("CAP_NET_RAW"));
}

fn open_udp_socket(host: &Host, peer: Option<SocketAddr>) -> UdpSocket {
    let open = || {
        let socket = UdpSocket::bind((ADDRESSES[0], 0)).expect("the address exists");
        if let Some(peer) = peer {
            socket.connect(peer).expect("connected");
        }
        socket
    };
    host.within(open).expect("the host is up")
}
