//! HTTP requests to a store, over persistent connections.
//!
//! Raft cancels a request after a heartbeat interval, which can be less than a new connection takes, and cancelling a
//! request closes its connection. So each request runs in a task of its own and completes even if its caller has given up.
//! The caller's next attempt then finds an open connection.

use super::answer::Answer;
use super::resolver::Resolver;
use super::tls::client_config;
use crate::place::ObjectAddress;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::header::{ETAG, HeaderName};
use hyper::{Method, Request, Uri};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{HttpConnector, capture_connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tower_service::Service;

/// The longest body that is read, in bytes: a record, or an error with its explanation.
const BODY_BYTES_MAX: usize = 64 << 10;

/// The time limit for a TCP connection. It is divided among the host's addresses, so that a dead one is skipped.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// The time limit for a request, including its connection, whether or not the caller still waits.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Longer than the interval between two checks by one node, which therefore keep a connection open if the server allows it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The most requests that may outlive their callers. Further ones are cancelled with their callers.
const DETACHED_REQUESTS_MAX: usize = 16;

/// A client for one store. Clones share their connections.
#[derive(Clone)]
pub(super) struct StoreClient {
    pool: Client<HttpsConnector<TcpConnector>, Full<Bytes>>,
    connector: HttpsConnector<TcpConnector>,
    detached: Arc<Semaphore>,
}

impl StoreClient {
    /// The error is the problem and the next step.
    pub(super) fn new(address: &ObjectAddress, resolver: Resolver) -> Result<Self, (String, String)> {
        let mut http = HttpConnector::new_with_resolver(resolver);
        http.set_connect_timeout(Some(CONNECT_TIMEOUT));
        http.set_nodelay(true);
        http.enforce_http(false);
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(client_config(address)?)
            .https_or_http()
            .enable_http1()
            .wrap_connector(TcpConnector { http, proxy: address.proxy.clone() });
        Ok(Self::with_connector(connector, Arc::new(Semaphore::new(DETACHED_REQUESTS_MAX))))
    }

    fn with_connector(connector: HttpsConnector<TcpConnector>, detached: Arc<Semaphore>) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_idle_timeout(IDLE_TIMEOUT).pool_max_idle_per_host(2).pool_timer(TokioTimer::new());
        Self { pool: builder.build(connector.clone()), connector, detached }
    }

    /// A client for the same store that has no open connection yet.
    pub(super) fn without_connections(&self) -> Self {
        Self::with_connector(self.connector.clone(), self.detached.clone())
    }

    /// Sends a request and reads the whole response. The error is the problem and the next step.
    pub(super) async fn send(
        &self,
        method: Method,
        url: &str,
        headers: &[(HeaderName, &str)],
        body: Bytes,
    ) -> Result<Answer, (String, String)> {
        let mut request = Request::builder().method(method).uri(url);
        for (name, value) in headers {
            request = request.header(name, *value);
        }
        let request = request.body(Full::new(body)).map_err(|error| unanswered(&error))?;
        let client = self.clone();
        let exchange = async move {
            let response = tokio::time::timeout(REQUEST_TIMEOUT, client.exchange(request)).await;
            response.unwrap_or_else(|elapsed| Err(unanswered(&elapsed)))
        };
        let Ok(permit) = self.detached.clone().try_acquire_owned() else { return exchange.await };
        let task = tokio::spawn(async move {
            let _permit = permit;
            exchange.await
        });
        task.await.unwrap_or_else(|error| Err(unanswered(&error)))
    }

    async fn exchange(&self, mut request: Request<Full<Bytes>>) -> Result<Answer, (String, String)> {
        let retry = (request.method() == Method::GET).then(|| request.clone());
        let mut connection = capture_connection(&mut request);
        let response = match (self.pool.request(request).await, retry) {
            // The server may have closed an idle connection just as it was reused.
            (Err(error), Some(mut retry)) if !error.is_connect() => {
                connection = capture_connection(&mut retry);
                self.pool.request(retry).await
            }
            (response, _) => response,
        };
        let (head, body) = response.map_err(|error| unanswered(&error))?.into_parts();
        if !head.status.is_success() {
            // Some servers (MinIO) close the connection after a refusal without saying so.
            if let Some(connection) = connection.connection_metadata().as_ref() {
                connection.poison();
            }
        }
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(|error| {
            if error.is::<LengthLimitError>() {
                let problem = format!("the store answered with more than {BODY_BYTES_MAX} bytes");
                return (problem, "name a key that nothing else uses".to_owned());
            }
            unanswered(&*error)
        })?;
        let header = |name: &str| Some(head.headers.get(name)?.to_str().ok()?.to_owned());
        Ok(Answer {
            status: head.status,
            etag: header(ETAG.as_str()),
            region: header("x-amz-bucket-region"),
            body: body.to_bytes(),
        })
    }
}

/// An error of the connection with all its causes, which the outer errors do not repeat.
fn unanswered(error: &(dyn Error + 'static)) -> (String, String) {
    let mut texts = vec![error.to_string()];
    let mut cause = error.source();
    while let Some(error) = cause {
        texts.push(error.to_string());
        cause = error.source();
    }
    texts.dedup();
    let remedy = "check that the store runs, and that its address and certificate are right";
    (format!("no answer: {}", texts.join(": ")), remedy.to_owned())
}

/// Opens a TCP connection to the store, directly or through an HTTP proxy (`CONNECT`).
#[derive(Clone)]
struct TcpConnector {
    http: HttpConnector<Resolver>,
    proxy: Option<Uri>,
}

impl Service<Uri> for TcpConnector {
    type Response = TokioIo<TcpStream>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.http.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, store: Uri) -> Self::Future {
        let Self { mut http, proxy } = self.clone();
        Box::pin(async move {
            match proxy {
                Some(proxy) => Ok(Tunnel::new(proxy, http).call(store).await?),
                None => Ok(http.call(store).await?),
            }
        })
    }
}
