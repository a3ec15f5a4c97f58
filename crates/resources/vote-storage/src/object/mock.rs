//! A mock object store on a loopback address that can reproduce the faults of real stores.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use hyper::http::request::Parts;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// How the mock deviates from a correct store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    IgnoresConditions,
    /// Applies an update, then closes the connection without responding.
    DropsResponses,
    /// Neither applies nor responds to any request.
    Hangs,
    /// Serves reads from the version before the latest update.
    ReadsOldRecords,
    HasNoETags,
    /// Rejects every update, as if another writer had changed the object.
    RejectsUpdates,
    /// The key lacks `s3:PutObject`.
    DeniesWrites,
    /// Compares `If-Match` with the `ETag` without its quotation marks, as some versions of Ceph do.
    ExpectsUnquotedETags,
    /// Rejects every quoted `ETag` in `If-Match`, and ignores an unquoted one.
    IgnoresUnquotedETags,
    /// Checks the condition and applies the update under a lock that only one gateway shares.
    LocksPerGateway,
    /// Takes this long to set up a connection.
    ConnectsSlowly(Duration),
    /// Closes the connection instead of responding to the next request.
    DropsOneRequest,
    /// Responds to every request with this status and body.
    ReturnsError(u16, &'static str),
}

#[derive(Debug)]
struct State {
    fault: Fault,
    /// The number of accepted connections.
    connections: u32,
    /// The path and query of the latest request.
    latest_uri: String,
    /// The successive contents of each object, oldest first. Empty for a deleted object.
    objects: BTreeMap<String, Vec<Bytes>>,
}

type GatewayLock = Arc<tokio::sync::Mutex<()>>;

/// A running mock store. It stops when dropped.
pub(super) struct MockStore {
    pub(super) address: SocketAddr,
    state: Arc<Mutex<State>>,
    _server: JoinSet<()>,
}

impl MockStore {
    pub(super) async fn start(tls: Option<TlsAcceptor>) -> Self {
        let state = Arc::new(Mutex::new(State {
            fault: Fault::None,
            connections: 0,
            latest_uri: String::new(),
            objects: BTreeMap::new(),
        }));
        Self::listen(state, tls).await
    }

    /// Starts another gateway to the same objects.
    pub(super) async fn add_gateway(&self) -> Self {
        Self::listen(self.state.clone(), None).await
    }

    async fn listen(state: Arc<Mutex<State>>, tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (mut server, gateway) = (JoinSet::new(), GatewayLock::default());
        let for_server = state.clone();
        server.spawn(async move {
            // Dropping this task also closes all connections.
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                for_server.lock().connections += 1;
                let (state, tls, gateway) = (for_server.clone(), tls.clone(), gateway.clone());
                connections.spawn(async move {
                    let fault = state.lock().fault;
                    if let Fault::ConnectsSlowly(delay) = fault {
                        tokio::time::sleep(delay).await;
                    }
                    match tls {
                        None => serve(stream, state, gateway).await,
                        Some(tls) => {
                            if let Ok(stream) = tls.accept(stream).await {
                                serve(stream, state, gateway).await;
                            }
                        }
                    }
                });
            }
        });
        Self { address, state, _server: server }
    }

    pub(super) fn set_fault(&self, fault: Fault) {
        self.state.lock().fault = fault;
    }

    pub(super) fn connections(&self) -> u32 {
        self.state.lock().connections
    }

    pub(super) fn latest_uri(&self) -> String {
        self.state.lock().latest_uri.clone()
    }

    /// The keys of all objects.
    pub(super) fn keys(&self) -> Vec<String> {
        let state = self.state.lock();
        state
            .objects
            .iter()
            .filter(|(_, contents)| !contents.is_empty())
            .map(|(key, _)| key.clone())
            .collect()
    }

    pub(super) fn put(&self, key: &str, content: &[u8]) {
        let content = Bytes::copy_from_slice(content);
        self.state.lock().objects.entry(key.to_owned()).or_default().push(content);
    }
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, state: Arc<Mutex<State>>, gateway: GatewayLock) {
    let service = service_fn(move |request| handle_request(request, state.clone(), gateway.clone()));
    // This returns an error when a response is dropped on purpose.
    let _ = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
}

async fn handle_request(
    request: Request<Incoming>,
    state: Arc<Mutex<State>>,
    gateway: GatewayLock,
) -> io::Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    let fault = state.lock().fault;
    state.lock().latest_uri = head.uri.to_string();
    if fault == Fault::DropsOneRequest {
        state.lock().fault = Fault::None;
        return Err(io::ErrorKind::ConnectionReset.into());
    }
    if fault == Fault::Hangs {
        std::future::pending::<()>().await;
    }
    if let Fault::ReturnsError(status, body) = fault {
        return Ok(response(status, None, body));
    }
    if !is_signed(&head) || (fault == Fault::DeniesWrites && head.method == Method::PUT) {
        return Ok(response(403, None, "<Error><Code>AccessDenied</Code></Error>"));
    }
    if fault == Fault::LocksPerGateway && head.method == Method::PUT {
        let _guard = gateway.lock().await;
        let (key, expected) = (head.uri.path(), head.headers.get(IF_MATCH));
        let current = state.lock().objects.get(key).and_then(|contents| contents.last().map(etag));
        if current.as_deref() == expected.map(|value| value.to_str().unwrap()) {
            tokio::time::sleep(Duration::from_millis(5)).await;
            state.lock().objects.entry(key.to_owned()).or_default().push(body.clone());
            return Ok(response(200, Some(&body), ""));
        }
    }
    let response = state.lock().apply_request(&head, &body);
    match fault {
        Fault::DropsResponses => Err(io::ErrorKind::ConnectionReset.into()),
        Fault::HasNoETags => {
            let (mut head, body) = response.into_parts();
            head.headers.remove(ETAG);
            Ok(Response::from_parts(head, body))
        }
        _ => Ok(response),
    }
}

/// Whether the request has a signature (which is not verified) and its conditions are among the signed headers.
fn is_signed(head: &Parts) -> bool {
    let query = head.uri.query().unwrap_or_default();
    let signed = query.split('&').find(|part| part.starts_with("X-Amz-SignedHeaders=")).unwrap_or_default();
    let conditions = [IF_MATCH, IF_NONE_MATCH].into_iter().filter(|name| head.headers.contains_key(name));
    query.contains("X-Amz-Signature=") && conditions.into_iter().all(|name| signed.contains(name.as_str()))
}

impl State {
    fn apply_request(&mut self, head: &Parts, body: &Bytes) -> Response<Full<Bytes>> {
        let fault = self.fault;
        let contents = self.objects.entry(head.uri.path().to_owned()).or_default();
        match head.method {
            Method::GET => match contents.iter().rev().nth(usize::from(fault == Fault::ReadsOldRecords)) {
                Some(content) => response(200, Some(content), content.clone()),
                None => response(404, None, "<Error><Code>NoSuchKey</Code></Error>"),
            },
            Method::PUT => {
                let expected = |name| head.headers.get(name).map(|value| value.to_str().unwrap());
                let etag = contents.last().map(etag);
                let matches = |expected: &str| match fault {
                    Fault::ExpectsUnquotedETags => etag == Some(format!("\"{expected}\"")),
                    Fault::IgnoresUnquotedETags => !expected.starts_with('"'),
                    _ => etag.as_deref() == Some(expected),
                };
                let holds = expected(IF_MATCH).is_none_or(matches)
                    && (expected(IF_NONE_MATCH).is_none() || etag.is_none());
                if fault == Fault::RejectsUpdates || (!holds && fault != Fault::IgnoresConditions) {
                    return response(412, None, "<Error><Code>PreconditionFailed</Code></Error>");
                }
                contents.push(body.clone());
                response(200, Some(body), "")
            }
            _ => {
                contents.clear();
                response(204, None, "")
            }
        }
    }
}

/// A hash of the content, as in real stores: equal contents have equal versions.
fn etag(content: &Bytes) -> String {
    format!("\"{}\"", blake3::hash(content).to_hex())
}

fn response(status: u16, version_of: Option<&Bytes>, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::builder().status(status);
    if let Some(content) = version_of {
        response = response.header(ETAG, etag(content));
    }
    if status == 301 {
        response = response.header("x-amz-bucket-region", "eu-west-1");
    }
    response.body(Full::new(body.into())).unwrap()
}
