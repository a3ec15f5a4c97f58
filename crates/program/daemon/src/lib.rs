//! The node daemon: startup, shutdown and the API server.
//!
//! ```text
//!   local socket --+
//!                  +--> http (routes) --> node_runtime (engine, leases, planning, resources) --> event log
//!   TLS, each net -+                           |
//!                                              +--> component_manager, monitor_supervisor
//! ```
//!
//! [`run()`] locks the data directory, opens the event log, and starts all tasks at once. It serves its sockets without
//! waiting for a peer or for the cluster database. A task that fails is reported and restarted; only a signal or a
//! restart for an upgrade stops the daemon.
//!
//! The daemon makes no decision that a pure crate could make, and loads no third-party plug-ins.
//!
//! Read next: `node_runtime` (the subsystems), `http::caller` (authentication and authorization).

mod component_host;
pub mod fuzzing;
pub mod http;
mod limits;
mod logs;
mod startup;

#[cfg(test)]
use test_support::golden;

use node_data::{data_dir, identity};
use node_runtime::config::{self, Config};
use node_runtime::lifecycle;
use node_runtime::shutdown_progress::ShutdownProgress;
use node_runtime::subsystems::Subsystems;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// A startup failure. All of these are detected before any request is served.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The node configuration is unreadable or invalid.
    #[error(transparent)]
    Config(#[from] config::ConfigError),
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] data_dir::DataDirError),
    /// The event log can be neither read nor recreated.
    #[error("could not open the event log {}: {source}; check its owner, the disk and its free space", path.display())]
    Events {
        /// The path of the event log.
        path: PathBuf,
        /// The underlying error.
        source: redb::Error,
    },
    /// The incarnation of this process cannot be recorded.
    #[error("could not record the new incarnation: {0}")]
    Incarnation(#[from] identity::IdentityError),
    /// The TLS key cannot be generated.
    #[error("could not generate a TLS key: {0}")]
    Tls(#[from] peer_network::tls::TlsError),
    /// The local socket cannot be bound.
    #[error("could not listen on the local socket {}: {source}; check `socket` and its directory", path.display())]
    Socket {
        /// The path of the socket.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The async runtime or another operating system resource cannot be set up.
    #[error("could not start the daemon: {0}")]
    Runtime(#[from] std::io::Error),
}

/// How long a graceful shutdown may make no progress. Acknowledged writes are always on disk, so exiting after the
/// timeout loses no data; a service manager would kill the process in the same way.
const SHUTDOWN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(150);

/// The time that systemd is asked to wait after each sign of progress. Longer than [`SHUTDOWN_TIMEOUT`].
const SYSTEMD_EXTENSION_US: u32 = 180_000_000;

/// A busy worker polls its sockets and timers after this many tasks. With thousands of groups a task takes milliseconds,
/// and Tokio's default of 61 would leave a heartbeat unread for longer than its timeout.
const TASKS_PER_IO_POLL: u32 = 7;

/// Runs the daemon until SIGTERM or SIGINT.
pub fn run(config_file: &Path) -> ExitCode {
    api_server::init_logging();
    limits::raise_open_files();
    let started = Config::load(config_file).map_err(StartError::from).and_then(|config| {
        let runtime = runtime_builder().build()?;
        let is_real_time = scheduling::make_real_time();
        scheduling::start_throttle()?;
        runtime.block_on(serve(config, is_real_time))
    });
    match started {
        Ok(UPGRADE_RESTART) => start_installed_program(),
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn runtime_builder() -> tokio::runtime::Builder {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder
        // One worker handles thousands of requests per second, with half the wake-ups of two. Work that may
        // block (disk I/O, parsing a large file) runs on separate threads.
        // A single worker also makes a hang visible: with a second thread still sending heartbeats, a node that
        // does no other work would appear healthy.
        .worker_threads(1)
        .event_interval(TASKS_PER_IO_POLL)
        .max_blocking_threads(16)
        .on_thread_start(|| {
            // If the kernel refuses, `serve` raises an event.
            let _ = scheduling::make_real_time();
        })
        .enable_all();
    builder
}

/// Runs a node on its own runtime, without handling signals. A message on `stop` shuts the node down gracefully.
/// Dropping the sender cancels all tasks at once. Other threads close the node's files shortly after the return.
pub fn run_in_process(config: Config, stop: oneshot::Receiver<()>) -> Result<(), StartError> {
    let runtime = runtime_builder().thread_name(config.node.as_str()).build()?;
    let subsystems = runtime.block_on(async { startup::open_subsystems(config) })?;
    let result = runtime.block_on(async {
        startup::start(&subsystems, scheduling::make_real_time())?;
        if stop.await.is_ok() {
            lifecycle::stop(&subsystems, "the embedding program").await;
        }
        Ok(())
    });
    drop(runtime);
    // The engine and the event log's writer are parts of reference cycles, which would keep the files locked.
    subsystems.node.set_engine(None);
    subsystems.node.log.stop_writer();
    result
}

/// The shutdown reason after which the installed program is started.
const UPGRADE_RESTART: &str = "`steadfast cluster upgrade`";

/// Replaces this process with the installed program. Under the packaged systemd unit it exits instead, so that systemd
/// restarts the daemon with the settings of the new package.
fn start_installed_program() -> ExitCode {
    use std::os::unix::process::CommandExt as _;
    if std::env::var("STEADFAST_RESTART").is_ok_and(|how| how == "exit") {
        return ExitCode::SUCCESS;
    }
    let program = process::installed_program();
    let error = std::process::Command::new(&program).args(std::env::args_os().skip(1)).exec();
    tracing::error!("could not start {}: {error}; reinstall it and run `steadfast run`", program.display());
    ExitCode::FAILURE
}

/// Runs the daemon until it is asked to shut down. Returns the shutdown reason.
async fn serve(config: Config, is_real_time: std::io::Result<()>) -> Result<&'static str, StartError> {
    // Install the handlers before any slow step, so that an early signal is not lost.
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let subsystems = startup::open_subsystems(config)?;
    startup::start(&subsystems, is_real_time)?;
    // Without systemd, there is no receiver for the notification.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    let reason = tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
        () = subsystems.shutdown.restart_requested.notified() => UPGRADE_RESTART,
    };
    shut_down_gracefully(&subsystems, reason).await;
    Ok(reason)
}

async fn shut_down_gracefully(subsystems: &Subsystems, reason: &str) {
    if reason != UPGRADE_RESTART {
        let _ = sd_notify::notify(&[sd_notify::NotifyState::Stopping]);
    }
    tokio::select! {
        () = lifecycle::stop(subsystems, reason) => {}
        () = extend_stop_timeout(&subsystems.shutdown) => tracing::error!(
            "graceful shutdown made no progress for {}; exiting anyway, without loss of data",
            model::HumanDuration(SHUTDOWN_TIMEOUT)
        ),
    }
}

/// Extends systemd's stop timeout while the shutdown makes progress. Returns once it has stalled.
async fn extend_stop_timeout(shutdown: &ShutdownProgress) {
    loop {
        let _ = sd_notify::notify(&[sd_notify::NotifyState::ExtendTimeoutUsec(SYSTEMD_EXTENSION_US)]);
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, shutdown.is_alive.notified()).await.is_err() {
            return;
        }
    }
}
