//! HTTP requests to a store, over persistent connections.
//!
//! Raft cancels a request after one heartbeat interval, which can be shorter than the time to connect, and cancelling
//! a request closes its connection. Each request therefore runs in its own task and completes even if its caller has
//! given up. The caller's next attempt then finds an open connection.

use super::resolver::Resolver;
use super::response::StoreResponse;
use super::tls::client_config;
use crate::location::ObjectAddress;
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

/// The maximum size of a response body, in bytes. A body is either a record or an error document.
const BODY_BYTES_MAX: usize = 64 << 10;

/// The timeout for a TCP connection. It is divided among the host's addresses, so that a dead one is skipped.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// The timeout for a request, including its connection, whether or not the caller is still waiting.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Longer than the interval between two checks by one node, so the checks keep a connection open if the server allows.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of requests that may outlive their callers. Further ones are cancelled with their callers.
const DETACHED_REQUESTS_MAX: usize = 16;

/// A client for one store. Clones share their connections.
#[derive(Clone)]
pub(super) struct StoreClient {
    pool: Client<HttpsConnector<TcpConnector>, Full<Bytes>>,
    connector: HttpsConnector<TcpConnector>,
    detached: Arc<Semaphore>,
}

impl StoreClient {
    /// Creates a client without connecting. The error is a problem and a remedy.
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

    /// Sends a request and reads the whole response. The error is a problem and a remedy.
    pub(super) async fn send(
        &self,
        method: Method,
        url: &str,
        headers: &[(HeaderName, &str)],
        body: Bytes,
    ) -> Result<StoreResponse, (String, String)> {
        let mut request = Request::builder().method(method).uri(url);
        for (name, value) in headers {
            request = request.header(name, *value);
        }
        let request = request.body(Full::new(body)).map_err(|error| describe_connection_error(&error))?;
        let client = self.clone();
        let exchange = async move {
            let response = tokio::time::timeout(REQUEST_TIMEOUT, client.exchange(request)).await;
            response.unwrap_or_else(|elapsed| Err(describe_connection_error(&elapsed)))
        };
        let Ok(permit) = self.detached.clone().try_acquire_owned() else { return exchange.await };
        let task = scheduling::spawn(async move {
            let _permit = permit;
            exchange.await
        });
        task.await.unwrap_or_else(|error| Err(describe_connection_error(&error)))
    }

    async fn exchange(&self, mut request: Request<Full<Bytes>>) -> Result<StoreResponse, (String, String)> {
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
        let (head, body) = response.map_err(|error| describe_connection_error(&error))?.into_parts();
        if !head.status.is_success() {
            // Some servers (MinIO) close the connection after an error response without announcing it.
            if let Some(connection) = connection.connection_metadata().as_ref() {
                connection.poison();
            }
        }
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(|error| {
            if error.is::<LengthLimitError>() {
                let problem = format!("the store returned more than {BODY_BYTES_MAX} bytes");
                return (problem, "specify an object key that is not used for anything else".to_owned());
            }
            describe_connection_error(&*error)
        })?;
        let header = |name: &str| Some(head.headers.get(name)?.to_str().ok()?.to_owned());
        Ok(StoreResponse {
            status: head.status,
            etag: header(ETAG.as_str()),
            region: header("x-amz-bucket-region"),
            body: body.to_bytes(),
        })
    }
}

/// Describes a connection error with its chain of causes, which the outer errors do not include in their messages.
fn describe_connection_error(error: &(dyn Error + 'static)) -> (String, String) {
    let mut texts = vec![error.to_string()];
    let mut cause = error.source();
    while let Some(error) = cause {
        texts.push(error.to_string());
        cause = error.source();
    }
    texts.dedup();
    let remedy = "check that the store is running, and that its URL and certificate are correct";
    (format!("no response from the store ({})", texts.join(": ")), remedy.to_owned())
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
