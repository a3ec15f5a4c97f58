//! The node daemon: its start, its end, and the API server.
//!
//! ```text
//!   local socket --+
//!                  +--> http (routes) --> node_runtime (engine, leases, planning, resources) --> event log
//!   TLS, each net -+                           |
//!                                              +--> component_manager, monitor_supervisor
//! ```
//!
//! [`run()`] takes the data directory, opens the event log, and starts everything at once; it waits for no peer and no
//! database before it answers on its sockets. Parts that fail are reported and started again; nothing but a signal ends
//! the daemon.
//!
//! It decides nothing that a pure crate could decide, and loads no foreign code.
//!
//! Read next: `node_runtime` (what the parts share), `http::caller` (who may do what).

mod component_host;
pub mod fuzzing;
pub mod http;
mod limits;

use component_manager::{components, guard, rollouts};
use model::stored::SoftwareVersion;
use node_data::plan_record::Bounds;
use node_data::{DataDir, EventLog, PlanRecord, data_dir, identity};
use node_runtime::config::{self, Config};
use node_runtime::{Node, lifecycle, parts};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};

/// Why the daemon did not start. All of these are found before anything is served.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The node's own file.
    #[error(transparent)]
    Config(#[from] config::ConfigError),
    /// The data directory.
    #[error(transparent)]
    DataDir(#[from] data_dir::DataDirError),
    /// The event log can be neither read nor begun anew.
    #[error("the event log {} cannot be used: {source}; check the disk and its free space", path.display())]
    Events {
        /// The file.
        path: PathBuf,
        /// Why.
        source: redb::Error,
    },
    /// The life of this process cannot be remembered.
    #[error("cannot begin: {0}; check the disk of `data_dir` and its free space")]
    Life(#[from] identity::IdentityError),
    /// No key can be made.
    #[error("cannot make a key: {0}")]
    Tls(#[from] peer_network::tls::TlsError),
    /// The local socket.
    #[error("cannot serve the local socket {}: {source}; check `socket` and its folder", path.display())]
    Socket {
        /// The path.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// The runtime.
    #[error("cannot start: {0}")]
    Runtime(#[from] std::io::Error),
}

/// How long stopping in order may take. What was acknowledged is on disk at any moment, so ending
/// without order loses nothing; a service manager that loses its patience would end us the same way.
const STOP: std::time::Duration = std::time::Duration::from_secs(150);

/// Runs the daemon until SIGTERM or SIGINT.
#[must_use]
pub fn run(config_file: &Path) -> ExitCode {
    begin_logging();
    limits::raise_open_files();
    let started = Config::load(config_file).map_err(StartError::from).and_then(|config| {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            // One suffices for thousands of requests a second, and is woken once for what two would be
            // woken for twice. What may block (the disk, a long file to parse) has threads of its own.
            // And what is stuck should look stuck: heartbeats that a second thread went on sending
            // would vouch for a node that does nothing else any more.
            .worker_threads(1)
            .max_blocking_threads(16)
            .on_thread_start(|| {
                // `serve` says so if the kernel refuses.
                let _ = scheduling::make_real_time();
            })
            .enable_all()
            .build()?;
        let is_real_time = scheduling::make_real_time();
        runtime.block_on(serve(config, is_real_time))
    });
    match started {
        Ok(RESTART) => start_installed_program(),
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// The reason for a stop after which the installed program starts.
const RESTART: &str = "`steadfast cluster upgrade`";

/// The packaged unit starts the program again itself, with the settings of the new package.
fn start_installed_program() -> ExitCode {
    use std::os::unix::process::CommandExt as _;
    if std::env::var("STEADFAST_RESTART").is_ok_and(|how| how == "exit") {
        return ExitCode::SUCCESS;
    }
    let program = process::installed_program();
    let error = std::process::Command::new(&program).args(std::env::args_os().skip(1)).exec();
    tracing::error!("cannot start {}: {error}; install it again, and run `steadfast run`", program.display());
    ExitCode::FAILURE
}

/// Writes the program's log to standard error, as `STEADFAST_LOG` wants it.
pub fn begin_logging() {
    use tracing_subscriber::filter::{LevelFilter, Targets};
    use tracing_subscriber::prelude::*;
    // openraft writes an error for every call that was cut short. What of it matters is an event, in words that an
    // administrator understands.
    let usual = || Targets::new().with_default(LevelFilter::INFO).with_target("openraft", LevelFilter::OFF);
    let wanted = std::env::var("STEADFAST_LOG").ok().and_then(|levels| levels.parse().ok());
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_ansi(false);
    let log = tracing_subscriber::registry().with(lines).with(wanted.unwrap_or_else(usual));
    // Fails only if a program that contains this crate has begun logging already.
    let _ = log.try_init();
}

/// Serves until the daemon is to stop. Returns the reason.
async fn serve(config: Config, is_real_time: std::io::Result<()>) -> Result<&'static str, StartError> {
    // Before anything slow, so that a signal that arrives early is not lost.
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let dir = DataDir::take(&config.data_dir)?;
    let lives = identity::begin_incarnation(&dir)?;
    let log = EventLog::open(&dir.events(), config.node.clone())
        .map_err(|source| StartError::Events { path: dir.events(), source })?;
    let plan_record = PlanRecord::open(&dir.plans(), config.node.clone(), Bounds::default(), log.clone())?;
    let node = Node::new(config, dir, lives, log, plan_record)?;
    let components = component_host::component_node(&node)?;
    node.log.raise(events::DaemonStarted {
        software: SoftwareVersion::current(),
        incarnation: node.incarnation(),
    });
    if let Err(error) = is_real_time {
        node.log.raise(events::RealTimeRefused { reason: error.to_string() });
    }
    lifecycle::load_identity(&node);
    let socket = http::local::bind(&node.config.socket)
        .map_err(|source| StartError::Socket { path: node.config.socket.clone(), source })?;
    let router = http::router(node.clone(), components.clone());
    let doors = http::doors::Doors::default();
    tokio::spawn(http::local::run(socket, router.clone()));
    for index in 0..node.config.endpoints.len() {
        let (router, doors) = (router.clone(), doors.clone());
        parts::keep_running(&node, "API listener", move |node| {
            http::listen::run(node, router.clone(), doors.clone(), index)
        });
    }
    lifecycle::start_parts(&node);
    manage_components(&node, &components);
    // Nobody listens where there is no systemd.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    let reason = tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
        () = node.restart_wanted.notified() => RESTART,
    };
    stop_in_order(&node, reason).await;
    Ok(reason)
}

async fn stop_in_order(node: &std::sync::Arc<Node>, reason: &str) {
    if reason != RESTART {
        let _ = sd_notify::notify(&[sd_notify::NotifyState::Stopping]);
    }
    if tokio::time::timeout(STOP, lifecycle::stop(node, reason)).await.is_err() {
        tracing::error!(
            "stopping in order took longer than {STOP:?}; the daemon ends as it is, and nothing is lost"
        );
    }
}

/// Starts the parts that manage components.
fn manage_components(node: &Arc<Node>, components: &component_manager::Node) {
    keep(node, components, "component watch", components::follow_state);
    keep(node, components, "component reports", components::report_changes);
    keep(node, components, "package guard", guard::follow);
    keep(node, components, "validated files", rollouts::retain_files);
    keep(node, components, "bundle packages", rollouts::fetch_bundles);
    keep(node, components, "rollout order", rollouts::lead);
    keep(node, components, "rollout stages", rollouts::take_turns);
}

/// Keeps a part running that manages components.
fn keep<F: Future<Output = ()> + Send + 'static>(
    node: &Arc<Node>,
    components: &component_manager::Node,
    name: &'static str,
    part: impl Fn(component_manager::Node) -> F + Send + 'static,
) {
    let components = components.clone();
    parts::keep_running(node, name, move |_| part(components.clone()));
}
