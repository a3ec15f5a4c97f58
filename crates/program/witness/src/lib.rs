//! The witness: a separate process that provides the third vote for two-node clusters.
//!
//! ```text
//!   local socket: join, status --> Witness --> ClusterMembership, one per cluster: Raft engine, hello, heartbeats
//!   TLS, each network -----------------^       (the TLS server name selects the cluster)
//! ```
//!
//! The witness votes and stores the Raft log, which it cannot decrypt (`store::engine`, `sealing.rs`). It runs no
//! resources and needs no privileges. It is the leader only for as long as it takes to bring a node up to date and
//! transfer leadership.
//!
//! It uses the same configuration file format as a node. It writes only to its own log; the nodes raise the events
//! about it.

mod cluster_membership;
mod engine;
mod heartbeat;
mod hello;
mod join;
mod keys;
mod local;
mod network;
mod restore;

use cluster_membership::ClusterMembership;
use model::ClusterId;
use node_data::data_dir::DataDirError;
use node_data::{DataDir, clock};
use node_runtime::config::{Config, ConfigError, DefaultPaths};
use nonpoison::Mutex;
use peer_network::network::DatagramSocket;
use peer_network::tls::{self, TlsError, authority};
use rustls::ServerConfig;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, MutexGuard};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// A startup failure.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(
        "{} is the data directory of a node; a witness on the same machine needs its own `data_dir`, `socket` and port",
        .0.display()
    )]
    NodeDataDir(PathBuf),
    #[error("could not generate a TLS key: {0}")]
    Tls(#[from] TlsError),
    #[error("could not listen on the local socket {}: {source}; check `socket` and its directory", path.display())]
    Socket { path: PathBuf, source: std::io::Error },
    #[error("could not start the witness: {0}")]
    Runtime(#[from] std::io::Error),
}

/// The state that all tasks of the process share.
pub(crate) struct Witness {
    config: Config,
    dir: DataDir,
    write_probe: Arc<node_data::WriteProbe>,
    /// The key and self-signed certificate with which the witness joins clusters.
    join_identity: authority::CertificateAndKey,
    /// The TLS configuration for clients that name no cluster. During a join, the admitting member connects back to
    /// verify that the witness holds the join key.
    join_tls_config: Arc<ServerConfig>,
    /// The clusters that the witness is a member of.
    memberships: Mutex<BTreeMap<ClusterId, Arc<ClusterMembership>>>,
    /// The directories of the memberships that could not be restored, each with the error.
    failed_restores: Mutex<BTreeMap<PathBuf, String>>,
    /// Serializes joins.
    join_lock: tokio::sync::Mutex<()>,
    /// The heartbeat socket of each network. `None` while the address cannot be bound.
    sockets: Vec<Mutex<Option<Arc<DatagramSocket>>>>,
}

impl Witness {
    fn new(config: Config) -> Result<Arc<Self>, StartError> {
        let dir = DataDir::take(&config.data_dir)?;
        if optional_fs::is_present(dir.identity())? {
            return Err(StartError::NodeDataDir(dir.path().to_owned()));
        }
        let join_identity = authority::generate_self_signed(&config.node)?;
        let join_tls_config = tls::serve::non_member_config(&join_identity.certificate, &join_identity.key)?;
        let sockets = config.endpoints.iter().map(|_| Mutex::default()).collect();
        let (memberships, joining) = (Mutex::default(), tokio::sync::Mutex::default());
        Ok(Arc::new(Self {
            config,
            dir,
            write_probe: Arc::default(),
            join_identity,
            join_tls_config,
            memberships,
            failed_restores: Mutex::default(),
            join_lock: joining,
            sockets,
        }))
    }

    fn lock_memberships(&self) -> MutexGuard<'_, BTreeMap<ClusterId, Arc<ClusterMembership>>> {
        self.memberships.lock()
    }

    fn all_memberships(&self) -> Vec<Arc<ClusterMembership>> {
        self.lock_memberships().values().cloned().collect()
    }

    /// Leaves a cluster permanently. The files are moved aside, and no further requests from that cluster are served.
    fn retire(&self, membership: &Arc<ClusterMembership>) -> std::io::Result<()> {
        membership.dir.set_aside(&clock::wall().unix_ms().to_string())?;
        self.lock_memberships().remove(&membership.cluster);
        let membership = membership.clone();
        scheduling::spawn(async move {
            // Allow time for the response to be sent.
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            membership.leave().await;
        });
        Ok(())
    }
}

/// Runs the witness until SIGTERM or SIGINT. `data_dir` and `socket` apply if the file does not set them.
pub fn run(config_file: &Path, data_dir: &'static str, socket: &'static str) -> ExitCode {
    api_server::init_logging();
    let started = Config::load_with_defaults(config_file, DefaultPaths { data_dir, socket })
        .map_err(StartError::from)
        .and_then(|config| build_runtime()?.block_on(serve(config)));
    match started {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a witness on its own runtime, without handling signals. A message on `stop` shuts it down gracefully. Dropping
/// the sender cancels all tasks at once.
pub fn run_in_process(config: Config, stop: oneshot::Receiver<()>) -> Result<(), StartError> {
    build_runtime()?.block_on(async {
        let witness = start_tasks(config)?;
        if stop.await.is_ok() {
            shut_down(&witness).await;
        }
        Ok(())
    })
}

fn build_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(4).build()
}

async fn serve(config: Config) -> Result<(), StartError> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let witness = start_tasks(config)?;
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Stopping]);
    shut_down(&witness).await;
    Ok(())
}

fn start_tasks(config: Config) -> Result<Arc<Witness>, StartError> {
    let witness = Witness::new(config)?;
    let path = witness.config.socket.clone();
    let socket = api_server::local::bind(&path).map_err(|source| StartError::Socket { path, source })?;
    restore::restore_all(&witness)?;
    scheduling::spawn(restore::retry_failed(witness.clone()));
    let probed = witness.clone();
    scheduling::spawn(async move { probed.write_probe.run(probed.dir.path()).await });
    scheduling::spawn(api_server::local::run(socket, local::router(witness.clone())));
    for index in 0..witness.config.endpoints.len() {
        scheduling::spawn(network::run(witness.clone(), index));
    }
    tracing::info!(
        "witness {} started (clusters: {})",
        witness.config.node,
        witness.lock_memberships().len()
    );
    Ok(witness)
}

async fn shut_down(witness: &Witness) {
    for membership in witness.all_memberships() {
        membership.leave().await;
    }
    let _ = std::fs::remove_file(&witness.config.socket);
}
