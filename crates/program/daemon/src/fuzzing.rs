//! Entry points for the fuzz targets: the daemon's decoders, and its routes as an unauthenticated client sees them.
//!
//! The daemon itself calls nothing in this module. Each function calls the production code, so the fuzz targets test
//! the code that is shipped.

use crate::component_host::component_node;
use crate::{StartError, http};
use api_server::Connection;
use axum::{Extension, Router};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use model::stored::Actor;
use model::{Endpoint, NodeName, Revision, Secret};
use node_runtime::config::Config;
use node_runtime::platform::Platform;
use node_runtime::{engine, enter};
use peer_network::network::MemoryNetwork;
use peer_network::tls::{TlsError, authority, serve};
use rustls::ServerConfig;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};

/// Parses a node configuration (`steadfast.toml`).
///
/// Returns the message with which the daemon would exit.
pub fn parse_configuration(text: &str) -> Result<(), String> {
    Config::parse(text, Path::new("steadfast.toml")).map(drop).map_err(|error| error.to_string())
}

/// Parses the certificate signing request (PEM) of a joining node, and returns its public key (DER).
pub fn parse_certificate_request(pem: &str) -> Result<Vec<u8>, String> {
    authority::SigningRequest::parse(pem)
        .map(|request| request.public_key())
        .map_err(|error| error.to_string())
}

/// Creates the TLS server configuration of a node that is not a cluster member.
pub fn non_member_tls_config() -> Result<Arc<ServerConfig>, TlsError> {
    let key = authority::generate_key()?;
    let name: NodeName = "n1".parse().expect("the constant is a valid node name");
    serve::non_member_config(&authority::self_signed(&key, &name)?, &key)
}

/// Creates the TLS server configuration of a cluster member, which requests client certificates. All arguments are
/// in PEM format.
pub fn member_tls_config(
    certificate: &str,
    key: &str,
    authority: &str,
) -> Result<Arc<ServerConfig>, TlsError> {
    serve::member_config(certificate, &Secret::new(key), authority)
}

/// The fingerprints of the earlier certificates for which a client's chain has a valid proof.
pub fn proven_predecessors(chain: &[rustls::pki_types::CertificateDer<'_>]) -> Vec<String> {
    peer_network::tls::succession::predecessors(chain).collect()
}

/// A node that runs in the caller's process and opens no sockets.
pub struct InProcessNode {
    api: http::ApiState,
    supervisor: Arc<engine::EngineSupervisor>,
    components: component_manager::Node,
}

impl InProcessNode {
    /// Creates a node with the data directory `dir`. The node belongs to no cluster.
    pub fn new(dir: &Path) -> Result<Self, StartError> {
        let config = Config {
            console_names: Vec::new(),
            console_certificate: None,
            node: "n1".parse().expect("the constant is a valid node name"),
            data_dir: dir.to_owned(),
            socket: dir.join("steadfast.sock"),
            endpoints: vec![Endpoint(loopback_address())],
            watchdog: None,
            // No monitor is started.
            platform: Platform::InProcess {
                host: MemoryNetwork::default().add_host(&[]),
                program: PathBuf::new(),
            },
        };
        let all = crate::startup::open_subsystems(config)?;
        Ok(Self {
            components: component_node(&all)?,
            api: http::ApiState::new(&all),
            supervisor: all.supervisor,
        })
    }

    /// Forms a single-node cluster. The Raft engine runs on the caller's runtime.
    pub async fn form_cluster(&self) -> Result<(), String> {
        scheduling::spawn(engine::run(self.supervisor.clone()));
        let actor = Actor::Local { node: self.api.node.name().clone(), uid: 0 };
        let name = "c".parse().expect("the constant is a valid cluster name");
        enter::form(&self.api.bootstrap, actor, name).await.map(drop).map_err(|problem| problem.to_string())
    }

    /// Returns the current revision of the cluster database.
    pub fn revision(&self) -> Revision {
        self.api.node.last_revision()
    }

    /// Returns the routes as seen by a TLS client without a certificate.
    pub fn unauthenticated_routes(&self) -> Routes {
        self.routes(Connection::Tls { certificate: None, from: loopback_address() })
    }

    /// Returns the routes as seen by root on the local socket.
    pub fn root_routes(&self) -> Routes {
        self.routes(Connection::Local { uid: 0 })
    }

    fn routes(&self, connection: Connection) -> Routes {
        Routes(http::router(self.api.clone(), self.components.clone()).layer(Extension(connection)))
    }
}

fn loopback_address() -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, 7400))
}

/// The routes of a node, for one kind of caller.
#[derive(Debug, Clone)]
pub struct Routes(Router);

impl Routes {
    /// Serves one connection until it closes, with the same HTTP server and limits as `http::listen`.
    pub async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
        let mut server = auto::Builder::new(TokioExecutor::new());
        server.http1().timer(TokioTimer::new()).header_read_timeout(std::time::Duration::from_secs(10));
        server.http2().timer(TokioTimer::new()).max_concurrent_streams(64).max_header_list_size(16 << 10);
        // The caller observes the outcome at its own end of the stream.
        let _ = server.serve_connection(TokioIo::new(stream), TowerToHyperService::new(self.0)).await;
    }
}
