//! The process that listens on the port of a load balancer probe.
//!
//! It accepts every connection, and responds to HTTP requests for any path with status 200. It never closes an idle
//! connection unless it needs the slot, because some load balancers keep theirs open between probes.

use crate::types::process::local_account;
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{ALLOW, CACHE_CONTROL, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use process::Job;
use rustix::io::Errno;
use rustix::process::{Gid, Uid};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::ExitCode;
use std::task::Poll;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;

/// The first argument with which the program runs as a responder. The port follows it.
const COMMAND: &str = "load-balancer-probe-responder";
/// The optional last argument: the process exits unless it receives SIGUSR1 regularly.
const CONFIRMED_OPTION: &str = "--while-confirmed";

/// The interval at which the monitor confirms that the replica is still current.
pub(super) const CONFIRMATION_INTERVAL: Duration = Duration::from_secs(1);
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);

/// Half of the usual limit of 1024 file descriptors.
const CONNECTIONS_MAX: usize = 512;
const LISTEN_BACKLOG: u32 = 1024;
/// The limit for a request header, and for the buffers of a connection. hyper accepts no lower value.
const BUFFER_BYTES_MAX: usize = 8192;
/// The delay after a failed `accept`, for example when the machine has no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(10);

/// The user and group ID if there is no user `nobody`: the kernel's overflow ID.
const OVERFLOW_ID: u32 = 65_534;

/// Builds the job that runs a responder from the monitor's own executable, even if its file has been replaced.
pub(super) fn build_job(port: u16, needs_confirmation: bool) -> Job {
    let job = Job::new("/proc/self/exe").arg(COMMAND).arg(port.to_string());
    if needs_confirmation { job.arg(CONFIRMED_OPTION) } else { job }
}

/// Runs as the responder of a load balancer probe if the program's arguments request that, and returns the exit code.
/// Call this first in `main`, while the process has one thread.
pub fn run_probe_responder_if_requested() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().filter(|command| *command == *COMMAND)?;
    let port: u16 = arguments.next()?.to_str()?.parse().ok()?;
    let needs_confirmation = arguments.next().is_some_and(|option| option == *CONFIRMED_OPTION);
    // The name is only for process listings.
    let _ = rustix::thread::set_name(c"steadfast-probe");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let Err(error) = runtime.and_then(|runtime| runtime.block_on(run_responder(port, needs_confirmation)));
    // Standard error is the resource's log.
    let _ = writeln!(io::stderr(), "the probe on port {port} is closed: {error}");
    Some(ExitCode::FAILURE)
}

async fn run_responder(port: u16, needs_confirmation: bool) -> io::Result<Infallible> {
    // The handler must exist before the port opens, because the monitor sends the signal from then on.
    let confirmations = signal(SignalKind::user_defined1())?;
    let sockets = bind_all_addresses(port)?;
    drop_privileges()?;
    let listeners = sockets.into_iter().map(|socket| socket.listen(LISTEN_BACKLOG));
    let listeners = listeners.collect::<io::Result<Vec<TcpListener>>>()?;
    tokio::select! {
        never = serve_connections(listeners, CONNECTIONS_MAX) => Ok(never),
        error = wait_for_missed_confirmation(confirmations), if needs_confirmation => Err(error),
    }
}

async fn wait_for_missed_confirmation(mut confirmations: Signal) -> io::Error {
    while let Ok(Some(())) = tokio::time::timeout(CONFIRMATION_TIMEOUT, confirmations.recv()).await {}
    let waited = model::HumanDuration(CONFIRMATION_TIMEOUT);
    io::Error::other(format!(
        "the resource monitor has not confirmed for {waited} that the replica is current"
    ))
}

/// Binds one socket for IPv4, and one for IPv6 if the kernel supports it.
fn bind_all_addresses(port: u16) -> io::Result<Vec<TcpSocket>> {
    let mut sockets = vec![(TcpSocket::new_v4()?, IpAddr::from(Ipv4Addr::UNSPECIFIED))];
    match TcpSocket::new_v6() {
        Ok(socket) => {
            rustix::net::sockopt::set_ipv6_v6only(&socket, true)?;
            sockets.push((socket, Ipv6Addr::UNSPECIFIED.into()));
        }
        Err(error) if error.raw_os_error() == Some(Errno::AFNOSUPPORT.raw_os_error()) => {}
        Err(error) => return Err(error),
    }
    let bind = |(socket, address): (TcpSocket, IpAddr)| -> io::Result<TcpSocket> {
        socket.set_reuseaddr(true)?;
        socket.bind(SocketAddr::new(address, port))?;
        Ok(socket)
    };
    sockets.into_iter().map(bind).collect()
}

/// Changes to the user `nobody`. The calls affect only the calling thread, which is the only one.
fn drop_privileges() -> io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let (uid, gid) =
        local_account("nobody").map_or((OVERFLOW_ID, OVERFLOW_ID), |user| (user.ids.uid, user.ids.gid));
    let changed = rustix::thread::set_thread_groups(&[])
        .and_then(|()| rustix::thread::set_thread_gid(Gid::from_raw(gid)))
        .and_then(|()| rustix::thread::set_thread_uid(Uid::from_raw(uid)));
    changed.map_err(|error| io::Error::other(format!("cannot change to the user `nobody`: {error}")))
}

/// The open connections with the addresses of their clients, oldest first.
type Connections = Vec<(IpAddr, JoinHandle<()>)>;

async fn serve_connections(mut listeners: Vec<TcpListener>, connections_max: usize) -> Infallible {
    let mut connections = Connections::new();
    loop {
        // A flood on one address family must not starve the other.
        listeners.reverse();
        let accepted = std::future::poll_fn(|context| {
            let mut results = listeners.iter().map(|listener| listener.poll_accept(context));
            results.find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        let Ok((stream, client)) = accepted.await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        connections.retain(|(_, task)| !task.is_finished());
        if connections.len() >= connections_max {
            evict_connection(&mut connections).await;
        }
        connections.push((client.ip(), scheduling::spawn(serve_connection(stream))));
    }
}

/// Closes the oldest connection of the client that has the most, so that one client cannot displace the others.
async fn evict_connection(connections: &mut Connections) {
    let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
    for (client, _) in connections.iter() {
        *counts.entry(*client).or_default() += 1;
    }
    let most = counts.values().max();
    if let Some(index) = connections.iter().position(|(client, _)| counts.get(client) == most) {
        let (_, task) = connections.remove(index);
        task.abort();
        // The socket is closed when the task has ended.
        let _ = task.await;
    }
}

async fn serve_connection(stream: TcpStream) {
    let service = hyper::service::service_fn(|request: Request<Incoming>| {
        std::future::ready(Ok::<_, Infallible>(build_response(request.method())))
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    http.half_close(true).max_buf_size(BUFFER_BYTES_MAX);
    // A TCP probe ends with a reset or without a request, so errors are normal.
    let _ = http.serve_connection(TokioIo::new(stream), service).await;
}

fn build_response(method: &Method) -> Response<Full<Bytes>> {
    let is_allowed = [Method::GET, Method::HEAD, Method::OPTIONS].contains(method);
    let mut response = Response::new(Full::new(Bytes::from_static(if is_allowed { b"OK\n" } else { b"" })));
    if !is_allowed {
        *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    }
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD, OPTIONS"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    async fn start_responder(connections_max: usize) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        scheduling::spawn(serve_connections(vec![listener], connections_max));
        address
    }

    async fn connect_from(source: &str, address: SocketAddr) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::new(source.parse().unwrap(), 0)).unwrap();
        socket.connect(address).await.unwrap()
    }

    /// Sends the request, closes the sending direction, and returns what arrives until the connection ends.
    async fn send_request(address: SocketAddr, request: &str) -> String {
        let (mut stream, mut response) = (connect_from("127.0.0.1", address).await, Vec::new());
        stream.write_all(request.as_bytes()).await.unwrap();
        let _ = stream.shutdown().await;
        // A rejected request ends with a reset.
        let _ = stream.read_to_end(&mut response).await;
        String::from_utf8(response).unwrap()
    }

    async fn assert_responds(stream: &mut TcpStream) {
        stream.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"\r\n\r\nOK\n") {
            response.push(stream.read_u8().await.unwrap());
        }
        assert!(response.starts_with(b"HTTP/1.1 200 "));
    }

    #[tokio::test]
    async fn all_probe_methods_and_versions_get_status_200() {
        let address = start_responder(8).await;
        for version in ["HTTP/1.0", "HTTP/1.1"] {
            for line in ["GET /", "GET /health?a=b", "HEAD /", "OPTIONS /", "OPTIONS *"] {
                let response = send_request(address, &format!("{line} {version}\r\n\r\n")).await;
                assert!(response.starts_with(&format!("{version} 200 ")), "{line}: {response}");
                assert_eq!(response.ends_with("\r\n\r\n"), line.starts_with("HEAD"), "{line}: {response}");
            }
        }
    }

    #[tokio::test]
    async fn invalid_requests_are_rejected() {
        let address = start_responder(8).await;
        assert_eq!(send_request(address, "").await, "");
        assert!(send_request(address, "POST / HTTP/1.1\r\n\r\n").await.starts_with("HTTP/1.1 405 "));
        assert!(send_request(address, "\x16\x03\x01 hello\r\n\r\n").await.starts_with("HTTP/1.1 400 "));
        let oversized = format!("GET / HTTP/1.1\r\nCookie: {}\r\n\r\n", "a".repeat(4 * BUFFER_BYTES_MAX));
        assert!(!send_request(address, &oversized).await.contains(" 200 "));
        assert_responds(&mut connect_from("127.0.0.1", address).await).await;
    }

    #[tokio::test]
    async fn slow_client_displaces_only_its_own_connections() {
        let address = start_responder(8).await;
        let mut persistent = connect_from("127.0.0.2", address).await;
        assert_responds(&mut persistent).await;
        let mut slow = Vec::new();
        for _ in 0..40 {
            let mut stream = connect_from("127.0.0.3", address).await;
            stream.write_all(b"GET / HT").await.unwrap();
            slow.push(stream);
        }
        assert_responds(&mut connect_from("127.0.0.4", address).await).await;
        assert_responds(&mut persistent).await;
        assert!(slow[0].read_u8().await.is_err(), "the oldest slow connection is closed");
    }
}
