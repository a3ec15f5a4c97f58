//! Checks that a container listens on the ports that it publishes.
//!
//! `health_command` runs inside the container, so it succeeds even if `ports` names the wrong port. A missing listener is
//! no failure, because a restart would not repair it, and the other ports may serve clients.

use crate::types::port::{TCP_LISTEN, parse_sockets};
use model::desired::PublishedPort;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;

/// The state of an unconnected socket in `/proc/net/udp`.
const UDP_UNCONNECTED: &str = "07";

/// Describes the first published port that clients cannot reach. `pid` is a process in the container.
pub(super) fn find_closed_port(pid: i32, ports: &[PublishedPort]) -> Option<String> {
    [false, true].into_iter().find_map(|is_udp| {
        let mut ports = ports.iter().filter(|port| port.is_udp == is_udp).peekable();
        ports.peek()?;
        let listeners = read_listeners(pid, is_udp)?;
        ports.find_map(|port| describe_if_closed(port, &listeners))
    })
}

/// `None` if the process has exited.
fn read_listeners(pid: i32, is_udp: bool) -> Option<Vec<SocketAddr>> {
    let (table, state) = if is_udp { ("udp", UDP_UNCONNECTED) } else { ("tcp", TCP_LISTEN) };
    let read = |family: &str| {
        let lines = BufReader::new(File::open(format!("/proc/{pid}/net/{table}{family}")).ok()?).lines();
        let rows = lines.map_while(Result::ok).skip(1).map(|line| parse_sockets(&line, state));
        // The kernel lists TCP listeners before connections, which may be very many.
        let sockets = rows.take_while(|row| is_udp || !row.is_empty()).flatten();
        Some(sockets.map(|(address, _)| address).collect::<Vec<_>>())
    };
    // The kernel may lack IPv6.
    Some([read("")?, read("6").unwrap_or_default()].concat())
}

fn describe_if_closed(port: &PublishedPort, listeners: &[SocketAddr]) -> Option<String> {
    let number = port.container.get();
    let (local, public): (Vec<&SocketAddr>, Vec<_>) = listeners.iter().partition(|it| it.ip().is_loopback());
    if public.iter().any(|it| it.port() == number) {
        return None;
    }
    let mut others: Vec<String> = public.iter().map(|it| it.port().to_string()).collect();
    others.sort();
    others.dedup();
    let cause = match local.iter().find(|it| it.port() == number) {
        Some(address) => format!("the container listens only on {address}; make it listen on 0.0.0.0"),
        None if others.is_empty() => format!("nothing listens on port {number} in the container"),
        None => {
            format!("the container listens on {}, but not on {number}; correct `ports`", others.join(", "))
        }
    };
    Some(format!("published port {port} is closed: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream, UdpSocket};

    #[test]
    fn port_is_closed_unless_a_public_address_listens_on_it() {
        let describe = |listeners: &[&str]| {
            let listeners: Vec<SocketAddr> = listeners.iter().map(|it| it.parse().unwrap()).collect();
            describe_if_closed(&"80:8080".parse().unwrap(), &listeners).unwrap_or_default()
        };
        for open in ["0.0.0.0:8080", "[::]:8080", "10.88.0.2:8080"] {
            assert_eq!(describe(&["127.0.0.1:8080", open]), "");
        }
        assert!(
            describe(&[]).ends_with("80:8080/tcp is closed: nothing listens on port 8080 in the container")
        );
        assert!(describe(&["127.0.0.1:8080"]).contains("only on 127.0.0.1:8080"));
        assert!(describe(&["0.0.0.0:80", "[::]:80", "127.0.0.1:9"]).contains("on 80, but not on 8080"));
    }

    #[test]
    fn listeners_of_a_process_are_read_by_protocol() {
        let (tcp, udp) = (TcpListener::bind("127.0.0.1:0").unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
        let client = TcpStream::connect(tcp.local_addr().unwrap()).unwrap();
        let read = |is_udp| read_listeners(std::process::id().cast_signed(), is_udp).unwrap();
        assert!(read(false).contains(&tcp.local_addr().unwrap()));
        assert!(!read(false).contains(&client.local_addr().unwrap()));
        assert!(read(true).contains(&udp.local_addr().unwrap()));
        assert_eq!(read_listeners(-1, false), None);
    }
}
