//! Connections that were established before a gate closed.

use crate::common::*;
use lab::{Host, Lab};
use lease_gate::{Choice, destroy_sockets};
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

/// A TCP connection from a client to an address of `n1`, with the listener that accepted it.
struct Session {
    listener: TcpListener,
    server: TcpStream,
    client: TcpStream,
}

/// Timeout of one read attempt.
const MOMENT: Duration = Duration::from_millis(50);

fn session(lab: &Lab, own: IpAddr, listen: IpAddr) -> Session {
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let listener = n1.within(|| TcpListener::bind((listen, 0))).expect("n1 is up").expect("bound");
    let server_address = SocketAddr::new(own, listener.local_addr().expect("bound").port());
    let client = n2.within(|| TcpStream::connect(server_address)).expect("n2 is up").expect("the server is listening");
    let (server, _) = listener.accept().expect("accepted");
    for stream in [&client, &server] {
        stream.set_read_timeout(Some(MOMENT)).expect("the timeout is not zero");
    }
    Session { listener, server, client }
}

/// The result of reading from one end of a connection, or `None` on timeout.
fn reads(mut stream: &TcpStream) -> Option<Result<usize, ErrorKind>> {
    match stream.read(&mut [0; 16]) {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => None,
        other => Some(other.map_err(|error| error.kind())),
    }
}

/// Pairs of a virtual IP and the address that its server binds: the same address or the wildcard.
fn ways() -> [(IpAddr, IpAddr); 4] {
    let [v4, v6] = ADDRESSES.map(address);
    // An IPv6 wildcard socket also accepts IPv4, with an IPv4-mapped address.
    [(v4, v4), (v6, v6), (v4, address("::")), (v6, address("::"))]
}

#[test]
fn a_session_that_is_not_ended_comes_back_and_one_that_is_does_not() {
    let name = "a_session_that_is_not_ended_comes_back_and_one_that_is_does_not";
    let Some(lab) = site(name, Choice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open(n1, Choice::Best);
    for (own, listen) in ways() {
        gate.set(own, after(LONG)).expect("opened");
        let Session { listener, server, mut client } = session(&lab, own, listen);
        gate.close(own).expect("closed");
        client.write_all(b"kept").expect("the data is buffered");
        assert_eq!(reads(&server), None, "nothing passes a closed gate");
        gate.set(own, after(LONG)).expect("opened");
        // This is why connections must be destroyed: otherwise they resume.
        lab::eventually("the retransmitted data", PATIENCE, || matches!(reads(&server), Some(Ok(4))));

        gate.close(own).expect("closed");
        client.write_all(b"lost").expect("the data is buffered");
        let destroyed = n1.within(|| destroy_sockets(own)).expect("n1 is up").expect("sockets are destroyed");
        assert_eq!(destroyed, 1, "{own} on {listen}");
        gate.set(own, after(LONG)).expect("opened");
        assert!(matches!(reads(&server), Some(Err(_) | Ok(0))), "the server's socket is destroyed");
        let is_reset = || matches!(reads(&client), Some(Err(ErrorKind::ConnectionReset)));
        lab::eventually("a reset at the client", PATIENCE, is_reset);

        // The listening socket is not affected.
        let server_address = SocketAddr::new(own, listener.local_addr().expect("bound").port());
        let next = n2.within(|| TcpStream::connect(server_address)).expect("n2 is up");
        drop(next.expect("new connections are accepted"));
    }
}

#[test]
fn only_the_sessions_of_that_address_end() {
    let Some(lab) = site("only_the_sessions_of_that_address_end", Choice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let destroy = |own: &str| n1.within(|| destroy_sockets(address(own))).expect("n1 is up").expect("destroyed");
    assert_eq!(destroy("10.99.0.100"), 0, "there are no connections yet");
    let plain = session(&lab, plain(n1)[0], plain(n1)[0]);
    let [ipv4, ipv6] = ADDRESSES.map(|own| session(&lab, address(own), address(own)));
    // An unaccepted TCP connection, a connected UDP socket, and an unconnected UDP socket.
    let waiting = SocketAddr::new(address(ADDRESSES[0]), ipv4.listener.local_addr().expect("bound").port());
    let waiting = n2.within(|| TcpStream::connect(waiting)).expect("n2 is up").expect("the server is listening");
    let datagrams = udp(n1, Some(SocketAddr::new(n2.ipv4(lab::Network::First).into(), 9)));
    let unconnected = udp(n1, None);

    assert_eq!(destroy(ADDRESSES[0]), 3);
    assert!(datagrams.send(b"x").is_err(), "the connected UDP socket is destroyed");
    assert!(unconnected.send_to(b"x", (n2.ipv4(lab::Network::First), 9)).is_ok());
    for mut kept in [plain.client, ipv6.client] {
        kept.write_all(b"kept").expect("the connection is intact");
    }
    for kept in [plain.server, ipv6.server] {
        lab::eventually("the data arrives", PATIENCE, || matches!(reads(&kept), Some(Ok(4))));
    }
    let is_reset = |stream: &TcpStream| matches!(reads(stream), Some(Err(ErrorKind::ConnectionReset)));
    lab::eventually("a reset of the accepted connection", PATIENCE, || is_reset(&ipv4.client));
    lab::eventually("a reset of the unaccepted connection", PATIENCE, || is_reset(&waiting));
}

fn udp(host: &Host, peer: Option<SocketAddr>) -> UdpSocket {
    let open = || {
        let socket = UdpSocket::bind((ADDRESSES[0], 0)).expect("the address exists");
        if let Some(peer) = peer {
            socket.connect(peer).expect("connected");
        }
        socket
    };
    host.within(open).expect("the host is up")
}
