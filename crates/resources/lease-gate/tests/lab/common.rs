//! The fixture of most tests: two hosts, with virtual IPs, echo servers and the gate on the first.

use lab::{Host, Lab, Network};
use lease_gate::{BackendChoice, Coverage, Gate, boot_now_ns};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

/// Timeout of a wait, with allowance for a heavily loaded machine.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Long enough to observe an open address, and short enough to wait for its expiry.
pub(crate) const LEASE: Duration = Duration::from_secs(2);

/// Time after a deadline during which a packet may still be in flight on a heavily loaded machine.
pub(crate) const EPSILON: Duration = Duration::from_secs(1);

/// Longer than any test.
pub(crate) const LONG_LEASE: Duration = Duration::from_secs(600);

/// Receive timeout for one datagram. Delivery takes microseconds; a late datagram only causes a retry.
const DATAGRAM_TIMEOUT: Duration = Duration::from_millis(50);

/// The virtual IPs.
pub(crate) const ADDRESSES: [&str; 2] = ["10.99.0.100", "fd99::100"];

/// Every backend.
pub(crate) const CHOICES: [BackendChoice; 3] =
    [BackendChoice::Best, BackendChoice::BpfClsact, BackendChoice::Nftables];

/// Whether this kernel supports tcx (Linux 6.6 and later), which `BackendChoice::Best` prefers.
pub(crate) fn has_tcx() -> bool {
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let mut numbers = release.split('.').map_while(|number| number.parse::<u32>().ok());
    (numbers.next(), numbers.next()) >= (Some(6), Some(6))
}

pub(crate) fn address(text: &str) -> IpAddr {
    text.parse().expect("a valid IP address")
}

/// The deadline that lies `time` in the future, on `CLOCK_BOOTTIME`.
pub(crate) fn deadline_after(time: Duration) -> u64 {
    boot_now_ns() + u64::try_from(time.as_nanos()).expect("the duration fits in a u64")
}

/// Creates a lab with two hosts. Skips the test and returns `None` if the lab or the backend is unavailable.
pub(crate) fn two_host_lab(test: &str, choice: BackendChoice) -> Option<Lab> {
    let lab = lab::or_skip(test, 2)?;
    let permits = lab.hosts()[0].within(lease_gate::probe).expect("n1 is up");
    let permit = if choice == BackendChoice::Nftables { permits.nftables } else { permits.addresses };
    if let Err(refusal) = permit {
        lab::skip(test, &refusal.to_string());
        return None;
    }
    for address in ADDRESSES {
        add_address(&lab.hosts()[0], address, "eth0");
    }
    Some(lab)
}

/// Adds a virtual IP to an interface of a host.
pub(crate) fn add_address(host: &Host, address: &str, interface: &str) {
    if address.contains(':') {
        run_shell(host, &format!("ip addr add {address}/64 dev {interface} nodad"));
    } else {
        run_shell(host, &format!("ip addr add {address}/24 dev {interface}"));
    }
}

/// Opens the gate of `n1`, and asserts that it covers every interface.
pub(crate) fn open_gate(host: &Host, choice: BackendChoice) -> Gate {
    let opened = host.within(|| Gate::open_or_adopt("n1", choice, None)).expect("n1 is up");
    let (gate, coverage) = opened.expect("the backend is permitted");
    assert_eq!(coverage.uncovered, [], "{choice:?}");
    gate
}

/// Attaches the gate to all current interfaces.
pub(crate) fn ensure_coverage(host: &Host, gate: &mut Gate) -> Coverage {
    host.within(|| gate.ensure_coverage()).expect("the host is up").expect("the scan succeeds")
}

/// Runs a shell command, asserts that it succeeds, and returns its standard output.
pub(crate) fn run_shell(host: &Host, line: &str) -> String {
    let output = host.command("sh").args(["-c", line]).output().expect("the command starts");
    assert!(output.status.success(), "{line} on {}: {output:?}", host.name());
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// A UDP echo server. It runs on a thread of this process, with a socket of a lab host, until it is dropped.
pub(crate) struct EchoServer {
    pub(crate) address: SocketAddr,
    socket: UdpSocket,
    thread: Option<std::thread::JoinHandle<()>>,
    stop: std::sync::Arc<std::sync::atomic::AtomicBool>,
}

impl EchoServer {
    pub(crate) fn start(host: &Host, address: IpAddr) -> Self {
        Self::with_socket(
            host.within(|| UdpSocket::bind((address, 0))).expect("the host is up").expect("bound"),
        )
    }

    pub(crate) fn with_socket(socket: UdpSocket) -> Self {
        socket.set_read_timeout(Some(DATAGRAM_TIMEOUT)).expect("the timeout is not zero");
        let stop = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let (own, should_stop) = (socket.try_clone().expect("duplicated"), stop.clone());
        let serve = move || {
            let mut buffer = [0; 64];
            while !should_stop.load(std::sync::atomic::Ordering::Relaxed) {
                if let Ok((count, from)) = own.recv_from(&mut buffer) {
                    // Sending fails if the gate drops the datagram.
                    let _ = own.send_to(&buffer[..count], from);
                }
            }
        };
        let server = socket.local_addr().expect("the socket is bound");
        Self { address: server, socket, thread: Some(std::thread::spawn(serve)), stop }
    }

    /// Whether the server responds to `client`.
    pub(crate) fn responds_to(&self, client: &Host) -> bool {
        udp_responds(client, self.address)
    }

    /// Waits until the server responds.
    #[track_caller]
    pub(crate) fn assert_reachable(&self, client: &Host, when: &str) {
        lab::eventually(&format!("a response from {} {when}", self.address), WAIT_TIMEOUT, || {
            self.responds_to(client)
        });
    }

    /// Asserts that the server responds to none of several requests.
    #[track_caller]
    pub(crate) fn assert_unreachable(&self, client: &Host, when: &str) {
        for _ in 0..4 {
            assert!(!self.responds_to(client), "{} responded {when}", self.address);
        }
    }
}

impl Drop for EchoServer {
    fn drop(&mut self) {
        self.stop.store(true, std::sync::atomic::Ordering::Relaxed);
        // A receive that is already blocked ends with the socket's timeout.
        let _ = self.socket.set_nonblocking(true);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Sends a datagram from `client`, and returns whether the server responds.
pub(crate) fn udp_responds(client: &Host, server: SocketAddr) -> bool {
    let any: IpAddr = if server.is_ipv4() { [0; 4].into() } else { [0; 16].into() };
    let socket = client.within(|| UdpSocket::bind((any, 0))).expect("the host is up").expect("any port");
    socket.set_read_timeout(Some(DATAGRAM_TIMEOUT)).expect("the timeout is not zero");
    if socket.send_to(b"hello", server).is_err() {
        // An earlier address resolution got no reply.
        return false;
    }
    match socket.recv_from(&mut [0; 16]) {
        Ok((_, from)) => from.ip() == server.ip(),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => false,
        Err(error) => panic!("receive from {server}: {error}"),
    }
}

/// Polls both servers until `EPSILON` after the deadline, then asserts that both are unreachable. Returns the number of
/// responses from each.
#[track_caller]
pub(crate) fn poll_past_deadline(
    client: &Host,
    echoes: &[EchoServer; 2],
    deadline_boot_ns: u64,
) -> [usize; 2] {
    let last_allowed = deadline_boot_ns + u64::try_from(EPSILON.as_nanos()).expect("fits in a u64");
    let mut responses = [0; 2];
    while boot_now_ns() < last_allowed {
        for (echo, responses) in echoes.iter().zip(&mut responses) {
            *responses += usize::from(echo.responds_to(client));
        }
    }
    echoes.iter().for_each(|echo| echo.assert_unreachable(client, "after its deadline"));
    responses
}

/// Waits until the deadline has passed.
pub(crate) fn wait_past(deadline_boot_ns: u64) {
    lab::eventually("a deadline", WAIT_TIMEOUT, || boot_now_ns() > deadline_boot_ns);
}

/// The host's own IPv4 and IPv6 addresses, which are not gated.
pub(crate) fn host_addresses(host: &Host) -> [IpAddr; 2] {
    [host.ipv4(Network::First).into(), host.ipv6(Network::First).into()]
}
