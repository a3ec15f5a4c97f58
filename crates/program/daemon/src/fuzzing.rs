//! Doors for the fuzz targets: the daemon's own decoders, and its routes as a stranger reaches them.
//!
//! Nothing here is called by the daemon. Each function leads to the code that the daemon runs, so
//! that what is fuzzed is what is shipped.

use crate::component_host::component_node;
use crate::http::caller::Connection;
use crate::{StartError, http};
use axum::{Extension, Router};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use model::stored::Actor;
use model::{Endpoint, NodeName, Revision, Secret};
use node_data::DataDir;
use node_data::EventLog;
use node_data::PlanRecord;
use node_data::identity;
use node_data::plan_record::Bounds;
use node_runtime::Node;
use node_runtime::config::Config;
use node_runtime::{engine, enter};
use peer_network::tls::{TlsError, authority, serve};
use rustls::ServerConfig;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};

/// Reads the text of a `steadfast.toml`.
///
/// # Errors
/// The message that the daemon would end with.
pub fn configuration(text: &str) -> Result<(), String> {
    Config::parse(text, Path::new("steadfast.toml")).map(drop).map_err(|error| error.to_string())
}

/// Reads a certificate request (PEM) as for a node that wants to join; returns its public key (DER).
///
/// # Errors
/// Why it is not accepted.
pub fn certificate_request(pem: &str) -> Result<Vec<u8>, String> {
    authority::Request::parse(pem).map(|request| request.public_key()).map_err(|error| error.to_string())
}

/// The TLS configuration of a node that is no member.
///
/// # Errors
/// `TlsError`, if no key can be made.
pub fn stranger() -> Result<Arc<ServerConfig>, TlsError> {
    let key = authority::new_key()?;
    let name: NodeName = "n1".parse().expect("a constant, covered by the fuzz targets");
    serve::stranger(&authority::self_signed(&key, &name)?, &key)
}

/// The TLS configuration of a member, which checks the certificates of clients.
/// All texts are PEM.
///
/// # Errors
/// `TlsError`, if they do not fit together.
pub fn member(certificate: &str, key: &str, authority: &str) -> Result<Arc<ServerConfig>, TlsError> {
    serve::member(certificate, &Secret::new(key), authority)
}

/// A node without sockets.
#[derive(Debug)]
pub struct Inside {
    node: Arc<Node>,
    components: component_manager::Node,
}

impl Inside {
    /// Makes a node in `dir` that is no member of anything.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn new(dir: &Path) -> Result<Self, StartError> {
        let config = Config {
            console_names: Vec::new(),
            console_certificate: None,
            node: "n1".parse().expect("a constant, covered by the fuzz targets"),
            data_dir: dir.to_owned(),
            socket: dir.join("steadfast.sock"),
            endpoints: vec![Endpoint(from())],
            watchdog: None,
        };
        let dir = DataDir::take(&config.data_dir)?;
        let lives = identity::begin_incarnation(&dir)?;
        let log = EventLog::open(&dir.events(), config.node.clone())
            .map_err(|source| StartError::Events { path: dir.events(), source })?;
        let plan_record =
            PlanRecord::open(&dir.plans(), config.node.clone(), Bounds::default(), log.clone())?;
        let node = Node::new(config, dir, lives, log, plan_record)?;
        let components = component_node(&node)?;
        Ok(Self { node, components })
    }

    /// Forms a cluster of it alone, with an engine that runs on the runtime of the caller.
    ///
    /// # Errors
    /// Why it was not formed.
    pub async fn form(&self) -> Result<(), String> {
        tokio::spawn(engine::run(self.node.clone()));
        let actor = Actor::Local { node: self.node.name().clone(), uid: 0 };
        let name = "c".parse().expect("a constant, covered by the fuzz targets");
        enter::form(&self.node, actor, name).await.map(drop).map_err(|problem| problem.to_string())
    }

    /// How many changes of its cluster it has accepted.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.node.state().revision
    }

    /// Its routes, as a caller over TLS without a certificate reaches them.
    #[must_use]
    pub fn routes_of_a_stranger(&self) -> Routes {
        self.routes(Connection::Tls { certificate: None, from: from() })
    }

    /// Its routes, as root reaches them on the local socket.
    #[must_use]
    pub fn routes_of_root(&self) -> Routes {
        self.routes(Connection::Local { uid: 0 })
    }

    fn routes(&self, connection: Connection) -> Routes {
        Routes(http::router(self.node.clone(), self.components.clone()).layer(Extension(connection)))
    }
}

fn from() -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, 7400))
}

/// The routes of a node, for one kind of caller.
#[derive(Debug, Clone)]
pub struct Routes(Router);

impl Routes {
    /// Serves one connection until it ends, with the HTTP server and the limits of `http::listen`.
    pub async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
        let mut server = auto::Builder::new(TokioExecutor::new());
        server.http1().timer(TokioTimer::new()).header_read_timeout(std::time::Duration::from_secs(10));
        server.http2().timer(TokioTimer::new()).max_concurrent_streams(64).max_header_list_size(16 << 10);
        // How a connection ends is the caller's to see.
        let _ = server.serve_connection(TokioIo::new(stream), TowerToHyperService::new(self.0)).await;
    }
}
