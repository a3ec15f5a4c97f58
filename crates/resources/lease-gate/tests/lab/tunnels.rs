//! Interfaces without a link-layer header, such as tunnels. The host has one end of a tun device, and the test has the
//! other.
#![allow(unsafe_code, reason = "a tun device is configured with an ioctl")]

use crate::common::*;
use lab::Host;
use std::fs::File;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;

/// Creates `tun0` on the host, and returns its user-space end.
fn create_tunnel(host: &Host) -> Option<File> {
    let open = || {
        let options =
            File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun");
        let file = options.ok()?;
        let mut request = [0_u8; 40];
        request[..4].copy_from_slice(b"tun0");
        let flags = libc::IFF_TUN | libc::IFF_NO_PI;
        request[16..18].copy_from_slice(&u16::try_from(flags).expect("the flags fit in a u16").to_ne_bytes());
        // SAFETY: TUNSETIFF reads and writes a `struct ifreq`, which is as long as this buffer.
        let done = unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) };
        (done == 0).then_some(file)
    };
    let file = host.within(open).expect("the host is up")?;
    run_shell(
        host,
        "ip link set tun0 up && ip addr add 10.88.0.1/24 dev tun0 && ip addr add fd88::1/64 dev tun0 nodad",
    );
    Some(file)
}

fn checksum(parts: &[&[u8]]) -> [u8; 2] {
    let pairs = parts.iter().flat_map(|part| part.chunks(2));
    let sum: u32 =
        pairs.map(|pair| u32::from(u16::from_be_bytes([pair[0], *pair.get(1).unwrap_or(&0)]))).sum();
    let folded = (sum & 0xffff) + (sum >> 16);
    (!u16::try_from((folded & 0xffff) + (folded >> 16)).expect("the folded sum fits in a u16")).to_be_bytes()
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// Builds a UDP packet from the remote end of the tunnel.
fn build_datagram(to: SocketAddr) -> Vec<u8> {
    let from = octets(address(if to.is_ipv4() { "10.88.0.9" } else { "fd88::9" }));
    let own = octets(to.ip());
    let mut udp = [&[0x30, 0x39][..], &to.port().to_be_bytes(), &[0, 12, 0, 0], b"ping"].concat();
    let sum = checksum(&[&from, &own, &[0, 17, 0, 12], &udp]);
    udp[6..8].copy_from_slice(&sum);
    let mut head = match to {
        SocketAddr::V4(_) => vec![0x45, 0, 0, 32, 0, 0, 0, 0, 64, 17, 0, 0],
        SocketAddr::V6(_) => vec![0x60, 0, 0, 0, 0, 12, 17, 64],
    };
    head.extend([from, own].concat());
    if to.is_ipv4() {
        let sum = checksum(&[&head]);
        head[10..12].copy_from_slice(&sum);
    }
    [head, udp].concat()
}

/// Whether the host responds through the tunnel.
fn responds_through(tunnel: &mut File, server: SocketAddr) -> bool {
    let mut buffer = [0; 256];
    tunnel.write_all(&build_datagram(server)).expect("the tunnel is writable");
    let deadline = std::time::Instant::now() + std::time::Duration::from_millis(50);
    while std::time::Instant::now() < deadline {
        match tunnel.read(&mut buffer) {
            Ok(count) => {
                let (own, from) = (octets(server.ip()), if server.is_ipv4() { 12 } else { 8 });
                if buffer[..count].ends_with(b"ping") && buffer[from..].starts_with(&own) {
                    return true;
                }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                std::thread::sleep(std::time::Duration::from_millis(2));
            }
            Err(error) => panic!("read from the tunnel: {error}"),
        }
    }
    false
}

#[track_caller]
fn assert_reachable(tunnel: &mut File, server: SocketAddr, when: &str) {
    let what = format!("a response from {server} through the tunnel {when}");
    lab::eventually(&what, WAIT_TIMEOUT, || responds_through(tunnel, server));
}

#[test]
#[ignore = "cargo xtask test"]
fn tunnel_interface_is_gated() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("tunnel_interface_is_gated", choice) else { return };
        let n1 = &lab.hosts()[0];
        let Some(mut tunnel) = create_tunnel(n1) else {
            return lab::kernel_lacks("tunnel_interface_is_gated", "tun");
        };
        let mut gate = open_gate(n1, choice);
        for own in ADDRESSES {
            let echo = EchoServer::start(n1, address(own));
            assert_reachable(&mut tunnel, echo.address, "without a gate");
            gate.close(echo.address.ip()).expect("closed");
            for _ in 0..4 {
                assert!(
                    !responds_through(&mut tunnel, echo.address),
                    "{choice:?}: {own} responded through a closed gate"
                );
            }
            gate.set_deadline(echo.address.ip(), deadline_after(LONG_LEASE)).expect("opened");
            assert_reachable(&mut tunnel, echo.address, "when open");
        }
    }
}
