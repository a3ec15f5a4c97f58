//! Checks that a server's listen address is local and free, or identifies the process that uses it.

use resource_api::{Failure, Outcome};
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::TcpSocket;

/// The state of a listening socket in `/proc/net/tcp`.
pub(super) const TCP_LISTEN: &str = "0A";

/// Checks that `address` can be bound, or is bound by one of `own_pids`. Servers would retry for seconds and then
/// report the conflict among much other output.
pub(super) fn check_available(address: SocketAddr, own_pids: &[i32]) -> Result<(), Outcome> {
    let port = address.port();
    let text = match bind_without_listening(address).map_err(|error| (error.kind(), error)) {
        Ok(_) => return Ok(()),
        Err((io::ErrorKind::AddrInUse, _)) => {
            let holders = find_listeners(address);
            if holders.iter().any(|(pid, _)| own_pids.contains(pid)) {
                return Ok(());
            }
            let named: Vec<_> = holders.iter().map(|(pid, name)| format!("{name} (process {pid})")).collect();
            let who = if named.is_empty() { "another program".to_owned() } else { named.join(", ") };
            format!(
                "{who} is already listening on {address}; find it with `ss -ltnp 'sport = :{port}'` and stop it"
            )
        }
        Err((io::ErrorKind::AddrNotAvailable, _)) => format!(
            "{} is not on this node; add a dependency on the `ip-address` resource that provides it",
            address.ip()
        ),
        Err((_, error)) => format!("cannot listen on {address}: {error}"),
    };
    Err(Outcome::failed(Failure::Generic, text))
}

/// A socket that listened, however briefly, could answer the probe of a load balancer.
fn bind_without_listening(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Returns the PIDs and names of the visible processes whose listening sockets conflict with `address`.
fn find_listeners(address: SocketAddr) -> Vec<(i32, String)> {
    let sockets: BTreeSet<String> = ["/proc/net/tcp", "/proc/net/tcp6"]
        .iter()
        .flat_map(|list| parse_sockets(&fs::read_to_string(list).unwrap_or_default(), TCP_LISTEN))
        .filter(|(at, _)| addresses_conflict(*at, address))
        .map(|(_, inode)| format!("socket:[{inode}]"))
        .collect();
    let pids = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid: &i32| {
        let open = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        let mut links = open.filter_map(|file| fs::read_link(file.path()).ok());
        links.any(|link| link.to_str().is_some_and(|link| sockets.contains(link)))
    })
    .map(|pid| {
        let name = fs::read(format!("/proc/{pid}/comm")).unwrap_or_default();
        (pid, String::from_utf8_lossy(&name).trim_end().escape_debug().to_string())
    })
    .collect()
}

/// Whether a listener on `existing` prevents binding `wanted`.
fn addresses_conflict(existing: SocketAddr, requested: SocketAddr) -> bool {
    let has_wildcard = existing.ip().is_unspecified() || requested.ip().is_unspecified();
    // The IPv6 wildcard address may also cover IPv4; the kernel's table does not show whether it does.
    let same_family =
        existing.is_ipv4() == requested.is_ipv4() || existing.is_ipv6() && existing.ip().is_unspecified();
    existing.port() == requested.port() && (existing.ip() == requested.ip() || has_wildcard && same_family)
}

/// Parses a table such as `/proc/net/tcp` or `udp6`, and returns the sockets in this state with their inodes.
pub(super) fn parse_sockets(list: &str, state: &str) -> Vec<(SocketAddr, u64)> {
    let line = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (address, port) = fields.get(1)?.split_once(':')?;
        let port = u16::from_str_radix(port, 16).ok()?;
        (*fields.get(3)? == state).then_some(())?;
        // An IPv6 socket may be bound to an IPv4-mapped address.
        Some((
            SocketAddr::new(parse_hex_address(address)?.to_canonical(), port),
            fields.get(9)?.parse().ok()?,
        ))
    };
    list.lines().filter_map(line).collect()
}

/// Parses an address that is written as hexadecimal 32-bit words in native byte order.
fn parse_hex_address(hex: &str) -> Option<IpAddr> {
    let word = |at: usize| Some(u32::from_str_radix(hex.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    match hex.len() {
        8 => Some(Ipv4Addr::from(word(0)?).into()),
        32 => {
            let mut octets = [0; 16];
            for (part, octets) in octets.as_chunks_mut().0.iter_mut().enumerate() {
                *octets = word(8 * part)?;
            }
            Some(Ipv6Addr::from(octets).into())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn ipv4_listener_is_identified() {
        check_listeners(["127.0.0.1:0", "0.0.0.0:0"]);
    }

    #[test]
    #[ignore = "cargo xtask test"]
    fn ipv6_listener_is_identified() {
        if TcpListener::bind("[::1]:0").is_err() {
            return lab::machine_lacks("ipv6_listener_is_identified", "IPv6 loopback address");
        }
        check_listeners(["[::1]:0", "[::]:0"]);
    }

    fn check_listeners(addresses: [&str; 2]) {
        let own = i32::try_from(std::process::id()).unwrap();
        for address in addresses {
            let listener = TcpListener::bind(address).unwrap();
            let address = listener.local_addr().unwrap();
            assert!(find_listeners(address).iter().any(|(pid, _)| *pid == own), "{address}");
            assert!(
                check_available(address, &[own]).is_ok(),
                "the resource's own listener is not a conflict"
            );
            let why = check_available(address, &[]).unwrap_err().text;
            assert!(why.contains(&format!("(process {own}) is already listening on {address}")), "{why}");
            drop(listener);
            // Another process may have bound the port by now.
            assert!(!find_listeners(address).iter().any(|(pid, _)| *pid == own), "{address}");
        }
    }

    #[test]
    fn wildcard_address_conflicts_with_specific_addresses() {
        let check = |existing: &str, requested: &str| {
            addresses_conflict(existing.parse().unwrap(), requested.parse().unwrap())
        };
        assert!(check("10.0.0.1:80", "10.0.0.1:80") && check("0.0.0.0:80", "10.0.0.1:80"));
        assert!(check("10.0.0.1:80", "0.0.0.0:80") && check("[::]:80", "10.0.0.1:80"));
        assert!(!check("10.0.0.1:80", "10.0.0.1:81") && !check("10.0.0.1:80", "10.0.0.2:80"));
        assert!(!check("[::1]:80", "0.0.0.0:80"));
    }
}
