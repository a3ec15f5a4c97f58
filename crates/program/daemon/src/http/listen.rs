//! Listens on one of this node's addresses: TCP for the API and peer requests, UDP for heartbeats.
//!
//! If the address is unavailable (a cable is unplugged, an interface appears late), binding is retried every second
//! while the other addresses are served. A node must start with whichever networks it has.

use super::connection_limit::{ConnectionLimiter, ConnectionSlot};
use api_server::Connection;
use axum::Router;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use node_runtime::heartbeat;
use node_runtime::heartbeat_sender::HeartbeatSender;
use node_runtime::member::LocalMember;
use node_runtime::rate_limit::SourceRateLimiter;
use peer_network::member_directory::CertificateOwner;
use peer_network::network::{Stream, StreamListener};
use peer_network::tls;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

/// The time allowed for a client's TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// The time allowed for a client to send the request headers.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The delay between attempts to bind an address.
const BIND_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The state that the listeners of all addresses share.
#[derive(Clone)]
pub(crate) struct Listener {
    pub(crate) node: Arc<LocalMember>,
    pub(crate) heartbeats: Arc<heartbeat::Heartbeats>,
    pub(crate) sender: Arc<HeartbeatSender>,
    pub(crate) router: Router,
    pub(crate) limiter: ConnectionLimiter,
}

/// Serves the node's endpoint at `index`. Never returns.
pub(crate) async fn run(Listener { node, heartbeats, sender, router, limiter }: Listener, index: usize) {
    let endpoint = node.config.endpoints[index];
    let mut last_reported: Option<String> = None;
    loop {
        let problem = match node.config.platform.peer_network().bind_sockets(endpoint.0).await {
            Ok((mut tcp, udp)) => {
                if last_reported.take().is_some() {
                    node.log.raise(events::InterfaceServed { address: endpoint });
                }
                let udp = Arc::new(udp);
                *sender.sockets[index].lock() = Some(udp.clone());
                let problem = tokio::select! {
                    problem = accept_connections(&node, &router, &limiter, &mut tcp) => problem,
                    problem = heartbeat::receive_heartbeats(heartbeats.clone(), udp) => problem,
                };
                *sender.sockets[index].lock() = None;
                problem.to_string()
            }
            Err(problem) => problem.to_string(),
        };
        if last_reported.as_ref() != Some(&problem) {
            node.log.raise(events::InterfaceFailed { address: endpoint, problem: problem.clone() });
            last_reported = Some(problem);
        }
        tokio::time::sleep(BIND_RETRY_DELAY).await;
    }
}

async fn accept_connections(
    node: &Arc<LocalMember>,
    router: &Router,
    limiter: &ConnectionLimiter,
    listener: &mut StreamListener,
) -> io::Error {
    let evictions = SourceRateLimiter::default();
    loop {
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            // Neither an aborted connection nor a lack of file descriptors (ENFILE, EMFILE) stops the listener.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
            Err(error) if matches!(error.raw_os_error(), Some(23 | 24)) => {
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
            Err(error) => return error,
        };
        let from_member =
            node.members.members().iter().any(|m| m.endpoints.iter().any(|e| e.0.ip() == from.ip()));
        let slot = limiter.allocate_slot(from_member);
        let number = slot.number();
        let (node2, router) = (node.clone(), router.clone());
        let task =
            scheduling::spawn(
                async move { serve_connection(node2, router, stream, from, Arc::new(slot)).await },
            );
        if limiter.register_task(number, task.abort_handle())
            && let Some(count) = evictions.record_occurrence(from.ip())
        {
            let problem = "too many unauthenticated connections; the oldest was closed".to_owned();
            node.log.raise(events::ConnectionsRefused { count, from: from.ip().to_string(), problem });
        }
    }
}

async fn handshake(node: &Arc<LocalMember>, stream: Stream) -> io::Result<TlsStream<Stream>> {
    let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
    let is_browser =
        start.client_hello().server_name().is_none_or(|name| !name.ends_with(".steadfast.internal"));
    let for_browser = if is_browser { super::console_certificate::current(node).await.ok() } else { None };
    let listener =
        for_browser.map_or_else(|| node.listener.borrow().clone(), |certificate| certificate.listener);
    start.into_stream(listener).await
}

async fn serve_connection(
    node: Arc<LocalMember>,
    router: Router,
    stream: Stream,
    from: SocketAddr,
    slot: Arc<ConnectionSlot>,
) {
    let _ = stream.set_nodelay();
    if let Stream::Kernel(tcp) = &stream {
        enable_keepalive(tcp);
    }
    let Ok(Ok(stream)) = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake(&node, stream)).await else {
        return;
    };
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let certificate = chain.first().map(tls::fingerprint);
    let is_member = matches!(node.members.chain_owner(chain), CertificateOwner::Member(..));
    if is_member {
        slot.exempt_from_eviction();
    }
    let (chain, fingerprint) = (chain.to_vec(), certificate.clone());
    let routes = api_server::service(router, Connection::Tls { certificate, from }, slot);
    let service = service_fn(move |mut request: hyper::Request<hyper::body::Incoming>| {
        // This node may learn of a predecessor of the client's certificate after the handshake.
        if fingerprint
            .as_ref()
            .is_some_and(|it| node.members.certificate_owner(it) == CertificateOwner::Unknown)
        {
            drop(node.members.chain_owner(&chain));
        }
        if is_member {
            request.extensions_mut().insert(super::caller::OpenedByMember);
        }
        routes.call(request)
    });
    let mut server = auto::Builder::new(TokioExecutor::new());
    // A member's connections stay open between requests. All other clients must send a request within the timeout.
    let header_timeout = (!is_member).then_some(HEADER_READ_TIMEOUT);
    server.http1().timer(TokioTimer::new()).header_read_timeout(header_timeout);
    server
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(64)
        .max_header_list_size(16 << 10)
        .keep_alive_interval(Duration::from_secs(10))
        .keep_alive_timeout(Duration::from_secs(10));
    if let Err(error) = server.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, %from, "connection closed with an error");
    }
}

/// Enables TCP keepalive. A peer that loses power does not close its connections, so idle ones would stay open forever.
/// The kernel starts probing after 10 s of silence, and gives up after two unanswered probes.
fn enable_keepalive(stream: &TcpStream) {
    use rustix::net::sockopt;
    const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
    let _ = sockopt::set_tcp_keepidle(stream, KEEPALIVE_INTERVAL);
    let _ = sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL);
    let _ = sockopt::set_tcp_keepcnt(stream, 2);
    let _ = sockopt::set_socket_keepalive(stream, true);
}
