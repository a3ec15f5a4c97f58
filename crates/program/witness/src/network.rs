//! Listens on one of the witness's addresses: TCP for requests from nodes, UDP for heartbeats.

use crate::cluster_membership::ClusterMembership;
use crate::{Witness, heartbeat};
use api::{Problem, ProblemKind};
use api_server::body::Body;
use api_server::problem::{ApiError, ApiResult};
use api_server::serve::{AuthorizedByConnection, Serve};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::Request;
use axum::{Extension, Json, Router};
use hyper::body::Incoming;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use membership::incarnation::Claim;
use model::stored::{Hello, HelloAnswer, PROTOCOL, SoftwareVersion};
use model::{Incarnation, NodeId};
use node_data::clock;
use node_runtime::liveness::{HEARTBEAT_AGES, HeartbeatReport};
use node_runtime::peer_endpoints::{ECHO, HELLO, INCARNATION, RAFT, RETIRE, SILENCE_REASON};
use peer_network::member_directory::CertificateOwner;
use peer_network::network::{Stream, StreamListener};
use peer_network::tls;
use rustls::server::Acceptor;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use store::engine::MAX_MESSAGE_BYTES;
use tokio::sync::Semaphore;
use tokio_rustls::LazyConfigAcceptor;

/// The delay between attempts to bind an address.
const BIND_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The time allowed for a client's TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum number of concurrent connections. Each node opens a few, and each cluster has a few nodes.
const CONNECTIONS_MAX: usize = 512;

/// Serves the witness's endpoint at `index`. Never returns.
pub(crate) async fn run(witness: Arc<Witness>, index: usize) {
    let endpoint = witness.config.endpoints[index];
    let mut last_reported = String::new();
    let router = Router::new()
        .serve(AuthorizedByConnection(RAFT), handle_raft_message)
        .serve(AuthorizedByConnection(HELLO), handle_hello)
        .serve(AuthorizedByConnection(HEARTBEAT_AGES), report_heartbeat_ages)
        .serve(AuthorizedByConnection(SILENCE_REASON), report_silence_reason)
        .serve(AuthorizedByConnection(ECHO), echo_message)
        .serve(AuthorizedByConnection(RETIRE), handle_retire)
        .fallback(reject_unknown_request)
        .method_not_allowed_fallback(api_server::problem::method_not_allowed)
        .layer(DefaultBodyLimit::max(MAX_MESSAGE_BYTES + (1 << 20)));
    loop {
        let problem = match witness.config.platform.peer_network().bind_sockets(endpoint.0).await {
            Ok((mut tcp, udp)) => {
                let udp = Arc::new(udp);
                *witness.sockets[index].lock() = Some(udp.clone());
                tokio::select! {
                    problem = accept_connections(&witness, &router, &mut tcp) => problem,
                    problem = heartbeat::listen(&witness, &udp) => problem,
                }
            }
            Err(problem) => problem,
        };
        *witness.sockets[index].lock() = None;
        let problem = problem.to_string();
        if last_reported != problem {
            tracing::error!("could not listen on {endpoint}: {problem}; retrying every second");
            last_reported = problem;
        }
        tokio::time::sleep(BIND_RETRY_DELAY).await;
    }
}

/// A node treats a response without a problem document as a broken link, and closes its connections.
async fn reject_unknown_request() -> ApiError {
    ApiError(
        Problem::new(ProblemKind::NotFound, "a witness does not serve this request")
            .next("send it to a node"),
    )
}

async fn accept_connections(
    witness: &Arc<Witness>,
    router: &Router<Arc<ClusterMembership>>,
    listener: &mut StreamListener,
) -> io::Error {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
            Err(error) => return error,
        };
        let Ok(slot) = slots.clone().try_acquire_owned() else { continue };
        let (witness, router) = (witness.clone(), router.clone());
        scheduling::spawn(async move {
            let _slot = slot;
            serve_connection(&witness, router, stream).await;
        });
    }
}

async fn serve_connection(witness: &Witness, router: Router<Arc<ClusterMembership>>, stream: Stream) {
    let _ = stream.set_nodelay();
    let Ok(Some((membership, stream))) =
        tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake(witness, stream)).await
    else {
        return;
    };
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let CertificateOwner::Member(node, _) = membership.member_directory.chain_owner(chain) else {
        // The client may have joined recently. The next hello round fetches the member list from the known nodes.
        membership.hello_requested.notify_one();
        return;
    };
    let routes = TowerToHyperService::new(router.with_state::<()>(membership.clone()));
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(node);
        routes.call(request)
    });
    let mut server = hyper::server::conn::http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(None);
    tokio::select! {
        served = server.serve_connection(TokioIo::new(stream), service) => if let Err(error) = served {
            tracing::debug!(%error, "connection closed with an error");
        },
        () = membership.left.notified() => {}
    }
}

/// Completes the TLS handshake for the cluster that the client names. A client that names no known cluster is presented
/// with the join certificate and then disconnected.
async fn handshake(
    witness: &Witness,
    stream: Stream,
) -> Option<(Arc<ClusterMembership>, tokio_rustls::server::TlsStream<Stream>)> {
    let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await.ok()?;
    let name = start.client_hello().server_name().map(str::to_owned);
    let membership = witness
        .all_memberships()
        .into_iter()
        .find(|membership| Some(tls::witness_name(membership.cluster)) == name);
    let Some(membership) = membership else {
        let _ = start.into_stream(witness.join_tls_config.clone()).await;
        return None;
    };
    let stream = start.into_stream(membership.keys().server.clone()).await.ok()?;
    Some((membership, stream))
}

/// Passes a Raft message to the engine.
async fn handle_raft_message(
    State(membership): State<Arc<ClusterMembership>>,
    Extension(node): Extension<NodeId>,
    headers: axum::http::HeaderMap,
    message: Bytes,
) -> Result<Vec<u8>, ApiError> {
    let unavailable = |why: &str| Problem::new(ProblemKind::Unavailable, why);
    let incarnation =
        headers.get(INCARNATION).and_then(|value| value.to_str().ok()?.parse::<Incarnation>().ok());
    if !incarnation.is_some_and(|incarnation| {
        membership.incarnations().record_message(clock::moment(), node, incarnation)
    }) {
        return Err(Problem::new(
            ProblemKind::Conflict,
            "a different incarnation of the calling node is registered; send a hello request first",
        )
        .into());
    }
    let engine = membership.engine().ok_or_else(|| unavailable("this witness is not voting yet"))?;
    let response = engine.handle(node, &message).await;
    Ok(response.map_err(|error| Problem::new(ProblemKind::BadRequest, error.to_string()))?)
}

/// Returns the body of a path probe.
async fn echo_message(_: State<Arc<ClusterMembership>>, message: Bytes) -> Result<Vec<u8>, ApiError> {
    Ok(message.into())
}

/// Reports how long ago this witness last heard from each node.
async fn report_heartbeat_ages(State(membership): State<Arc<ClusterMembership>>) -> Json<HeartbeatReport> {
    Json(HeartbeatReport::new(&membership.incarnations(), membership.started))
}

/// Reports why this witness sends no heartbeats.
async fn report_silence_reason(State(membership): State<Arc<ClusterMembership>>) -> Json<Option<String>> {
    let has_engine = membership.engine().is_some_and(|engine| !engine.has_stopped());
    let is_sending = has_engine && heartbeat::is_reliable(&membership);
    Json((!is_sending).then(|| format!("the witness {}", membership.describe())))
}

/// Handles the notice that the cluster continues without this witness: leaves permanently and moves the files aside.
async fn handle_retire(
    State(membership): State<Arc<ClusterMembership>>,
    Extension(node): Extension<NodeId>,
) -> ApiResult<()> {
    let by = membership.member_directory.name(node);
    let retired = membership.witness.upgrade().map(|witness| witness.retire(&membership));
    match retired {
        Some(Ok(())) => {
            tracing::warn!(
                "this witness has left cluster {} because quorum was forced on {by}",
                membership.cluster_name
            );
            Ok(Json(()))
        }
        Some(Err(error)) => Err(Problem::new(ProblemKind::Unavailable, error.to_string()).into()),
        None => Err(Problem::new(ProblemKind::Unavailable, "this witness is shutting down").into()),
    }
}

/// Handles the hello request with which a node announces its incarnation.
async fn handle_hello(
    State(membership): State<Arc<ClusterMembership>>,
    Extension(node): Extension<NodeId>,
    Body(hello): Body<Hello>,
) -> ApiResult<HelloAnswer> {
    if hello.node != node {
        return Err(Problem::new(ProblemKind::Forbidden, "a node may only send its own hello request").into());
    }
    let claim = membership.incarnations().claim(clock::moment(), node, hello.incarnation);
    Ok(Json(match claim {
        Claim::Accepted => {
            membership.member_directory.set_announced_endpoints(node, &hello.endpoints);
            HelloAnswer::Welcome { protocol: PROTOCOL, software: SoftwareVersion::current() }
        }
        Claim::Contested { .. } => HelloAnswer::Contested,
        Claim::Duplicate { first } => {
            HelloAnswer::Duplicate { first, seen_at: "a moment ago, by the witness".to_owned() }
        }
    }))
}
