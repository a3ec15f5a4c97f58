//! The keeper process, which holds the nftables gate while no daemon is running, so that `nft flush ruleset` cannot
//! open it.
//!
//! An nftables gate counts only while a keeper is running ([`lease_gate::Keeper`]). Without one, the database records
//! that this node has no gate ([`super::gates::Gates::capabilities`]), and groups that depend on the gate are taken
//! over only after an administrator confirms that the node is down.
//!
//! **A keeper that exits is replaced immediately.** Losing only the keeper is harmless, because the daemon holds the
//! socket too, so the groups keep running. If a new keeper cannot be started, that is written to the database. Either
//! the write commits within the lease, or there is no quorum and the lease expires, which stops the groups anyway.
//! Until it commits, no group is opened on this node ([`execution::Runner::set_protection_matches_record`]).
//!
//! Not covered: both the keeper and the daemon exit before that write. A flush then opens the gates that have not timed
//! out, and the address of a stalled node may be active on two nodes until its kernel lifetime expires.

use super::LocalResources;
use lease_gate::{Gate, GateError, Keeper};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

/// The state of the keeper process.
pub(super) struct KeeperState {
    /// The socket on which a keeper passes the gate's file descriptor to a new daemon.
    path: PathBuf,
    keeper: Option<Keeper>,
    /// The reason why the gate does not count, if it is related to the keeper.
    problem: Option<String>,
    /// The daemon is shutting down, and no keeper is needed any more.
    is_shut_down: bool,
}

impl KeeperState {
    /// Puts the keeper's socket next to the local socket, whose path is unique even with several nodes on one machine.
    pub(super) fn next_to(socket: &Path) -> Self {
        Self { path: socket.with_extension("gate"), keeper: None, problem: None, is_shut_down: false }
    }

    /// Adopts the keeper of a previous daemon, if there is one, and returns the file descriptor that it holds.
    pub(super) fn adopt_existing(&mut self) -> Option<OwnedFd> {
        let (keeper, held) = Keeper::connect(&self.path)?;
        self.keeper = Some(keeper);
        Some(held)
    }

    /// Sets the gate that is to be held, and stops a keeper that is of no use for that gate.
    pub(super) fn set_gate(&mut self, gate: &Gate) {
        self.problem = match gate.clone_owner_socket() {
            Ok(None) => {
                self.stop();
                None
            }
            Ok(Some(_)) if gate.is_flushable() => {
                self.stop();
                Some("`nft flush ruleset` can open the gate on this kernel; use Linux 6.9+".to_owned())
            }
            Ok(Some(_)) if self.keeper.is_some() => None,
            Ok(Some(_)) => Some("the keeper process for the nftables table is starting".to_owned()),
            Err(error) => Some(error.to_string()),
        };
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.problem.clone()
    }

    fn stop(&mut self) {
        if let Some(keeper) = self.keeper.take() {
            keeper.request_exit();
        }
    }

    /// Stops the keeper, and prevents this daemon from starting another.
    pub(super) fn stop_permanently(&mut self) {
        self.is_shut_down = true;
        self.stop();
    }

    /// The file descriptor for a new keeper, if a keeper is needed and none is running.
    fn fd_for_new_keeper(&self, gate: &Gate) -> Result<Option<OwnedFd>, GateError> {
        let is_running = self.keeper.as_ref().is_some_and(|keeper| !keeper.has_exited());
        if is_running || self.is_shut_down || gate.is_flushable() {
            Ok(None)
        } else {
            gate.clone_owner_socket()
        }
    }

    /// Records the result of starting a keeper.
    fn record_start(&mut self, started: io::Result<Keeper>) {
        self.problem = None;
        self.keeper = started
            .inspect_err(|error| {
                self.problem = Some(format!("cannot start the nftables keeper process: {error}"));
            })
            .ok();
    }
}

/// Starts a keeper if one is needed and none is running.
pub(super) async fn ensure_running(running: &Arc<LocalResources>) {
    let (path, needed_fd) = {
        let mut inner = running.lock();
        let (gate, state) = inner.gates.gate_and_keeper();
        let Some(gate) = gate else { return };
        (state.path.clone(), state.fd_for_new_keeper(gate))
    };
    let started = match needed_fd {
        Ok(None) => return,
        Ok(Some(socket)) => scheduling::spawn_blocking(move || spawn_keeper(&path, socket))
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error))),
        Err(error) => Err(io::Error::other(error)),
    };
    let mut inner = running.lock();
    let (_, state) = inner.gates.gate_and_keeper();
    state.record_start(started);
    if state.is_shut_down {
        state.stop();
    }
}

/// Starts a keeper from `/proc/self/exe`, which is the running binary even if its file has been replaced.
fn spawn_keeper(path: &Path, socket: OwnedFd) -> io::Result<Keeper> {
    let mut program = Command::new("/proc/self/exe");
    program.arg0("steadfast").arg("gate-keeper").arg(path).process_group(0).current_dir("/");
    // The service manager's variables are meant only for the daemon.
    for variable in ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID", "LISTEN_FDS", "LISTEN_PID"] {
        program.env_remove(variable);
    }
    Keeper::start(program, path, socket)
}

/// Waits until the keeper exits. Never returns if there is no keeper.
pub(super) async fn wait_for_exit(running: &Arc<LocalResources>) {
    let notice = {
        let mut inner = running.lock();
        let (_, state) = inner.gates.gate_and_keeper();
        state.keeper.as_ref().and_then(|keeper| keeper.exit_notifier().and_then(into_async_stream).ok())
    };
    match notice {
        // The keeper never writes to this socket, so it becomes readable only at EOF.
        Some(notice) => {
            let _ = notice.readable().await;
        }
        None => std::future::pending().await,
    }
}

fn into_async_stream(notice: UnixStream) -> io::Result<tokio::net::UnixStream> {
    notice.set_nonblocking(true)?;
    tokio::net::UnixStream::from_std(notice)
}
