//! The gate keeper: a separate process that holds a duplicate of the socket that owns the nftables table.
//!
//! `nft flush ruleset` skips a table while its owner, a netlink socket, is open. If only the daemon held the socket, a
//! flush could open the gate as soon as the daemon exits, while its services are still running. A process that does
//! nothing else therefore also holds the socket, and passes it to the next daemon.
//!
//! ```text
//!   daemon --(standard input)------> keeper        at startup: the socket
//!   daemon <--(1 byte, SCM_RIGHTS)-- keeper        to each daemon that connects: a duplicate
//!   daemon --------(connected)------ keeper        while both run: each detects the other's exit
//! ```
//!
//! Only one daemon runs at a time, because it holds the lock on its data directory. The keeper therefore serves one
//! connection at a time, and exits when it receives a byte on it. It also exits if no daemon connects within
//! [`KEEPER_IDLE_TIMEOUT`]; every open address has expired long before that.
//!
//! The keeper makes no decisions. The resource monitors stop the groups when the lease expires, and the daemon, which
//! also holds the socket, starts a new keeper if this one exits.

use rustix::io::Errno;
use rustix::net::sockopt::{self, Timeout};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use rustix::process::{Signal, geteuid, kill_process};
use std::io::{self, ErrorKind, IoSlice, IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Time after which a keeper without a daemon exits. A lease lasts at most one minute (`lease::settings::LEASE_MAX`),
/// and an nftables gate stays open for at most twice that.
pub const KEEPER_IDLE_TIMEOUT: Duration = Duration::from_secs(180);

/// Timeout for receiving the socket. The handover takes microseconds unless the keeper is frozen.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for starting a keeper, with allowance for a heavily loaded machine.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// The daemon's handle to a running keeper.
#[derive(Debug)]
pub struct Keeper {
    connection: UnixStream,
    /// Set if this process started the keeper.
    child: Option<Child>,
}

impl Keeper {
    /// Connects to an existing keeper at `path`, and receives the socket that it holds. A keeper that does not respond
    /// (because it is frozen) is killed, which leaves the table without an owner so that it can be taken over.
    pub fn connect(path: &Path) -> Option<(Self, OwnedFd)> {
        let connection = UnixStream::connect(path).ok()?;
        let peer = sockopt::socket_peercred(&connection).ok()?;
        if !is_trusted_uid(peer.uid) {
            return None;
        }
        match receive_socket(&connection) {
            Ok(owner_socket) => Some((Self { connection, child: None }, owner_socket)),
            Err(error) if is_timeout(&error) => {
                let _ = kill_process(peer.pid, Signal::KILL);
                // Wait for the keeper to exit. The kernel may release the table later (see `NftGate::take_over`).
                let _ = (&connection).read(&mut [0]);
                None
            }
            Err(_) => None,
        }
    }

    /// Starts a keeper that holds `socket` and listens at `path`. The arguments of `program` must make it call
    /// [`run_keeper`].
    pub fn start(mut program: Command, path: &Path, socket: OwnedFd) -> io::Result<Self> {
        program.stdin(Stdio::from(socket)).stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = program.spawn()?;
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            if let Some((mut keeper, _)) = Self::connect(path) {
                keeper.child = Some(child);
                return Ok(keeper);
            }
            if let Some(status) = child.try_wait()? {
                return Err(io::Error::other(format!("the process exited during startup ({status})")));
            }
            if Instant::now() > deadline {
                child.kill()?;
                child.wait()?;
                return Err(io::Error::other(format!("the process does not respond at {}", path.display())));
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Whether the keeper has exited.
    pub fn has_exited(&self) -> bool {
        let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
        let peeked = rustix::net::recv(&self.connection, &mut [0; 1][..], flags);
        !matches!(peeked, Err(Errno::AGAIN | Errno::INTR))
    }

    /// Returns a stream that becomes readable when the keeper exits, and not before.
    pub fn exit_notifier(&self) -> io::Result<UnixStream> {
        self.connection.try_clone()
    }

    /// Requests the keeper to exit.
    pub fn request_exit(self) {
        // The write fails if the keeper has already exited, which is the desired result.
        let _ = (&self.connection).write_all(&[0]);
    }
}

impl Drop for Keeper {
    /// Reaps the child on a separate thread, because the keeper may run for a long time and outlive this process.
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take()
            && !matches!(child.try_wait(), Ok(Some(_)))
        {
            let _ = std::thread::Builder::new().name("keeper-reaper".to_owned()).spawn(move || child.wait());
        }
    }
}

/// The main function of the keeper process. Holds the socket on standard input, and passes duplicates of it to clients
/// at `path` that run as root or as the same user.
pub fn run_keeper(path: &Path) -> io::Result<()> {
    // The keeper also works without real-time priority.
    let _ = scheduling::make_real_time();
    let listener = listen(path)?;
    let result = serve(&listener, io::stdin().as_fd(), KEEPER_IDLE_TIMEOUT);
    // Unlink before closing the listener. After that, a successor may start, and the path would be its socket.
    let _ = std::fs::remove_file(path);
    result
}

fn listen(path: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Serves one daemon at a time, until a daemon requests an exit or none connects within `idle_timeout`.
fn serve(listener: &UnixListener, owner_socket: BorrowedFd<'_>, idle_timeout: Duration) -> io::Result<()> {
    sockopt::set_socket_timeout(listener, Timeout::Recv, Some(idle_timeout))?;
    loop {
        let daemon = match listener.accept() {
            Ok((daemon, _)) => daemon,
            Err(error) if is_timeout(&error) => return Ok(()),
            Err(error) => return Err(error),
        };
        let is_daemon = sockopt::socket_peercred(&daemon).is_ok_and(|peer| is_trusted_uid(peer.uid));
        if !is_daemon || send_socket(&daemon, owner_socket).is_err() {
            continue;
        }
        if matches!((&daemon).read(&mut [0]), Ok(1)) {
            return Ok(());
        }
    }
}

/// Accepts root and the daemon's user, the same users who may act through the daemon's local socket.
fn is_trusted_uid(uid: rustix::process::Uid) -> bool {
    uid.is_root() || uid == geteuid()
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

fn send_socket(daemon: &UnixStream, owner_socket: BorrowedFd<'_>) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    let fds = [owner_socket];
    control.push(SendAncillaryMessage::ScmRights(&fds));
    sendmsg(daemon, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

fn receive_socket(keeper: &UnixStream) -> io::Result<OwnedFd> {
    keeper.set_read_timeout(Some(HANDOVER_TIMEOUT))?;
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0; 1];
    recvmsg(keeper, &mut [IoSliceMut::new(&mut byte)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let mut fds = control.drain().filter_map(|message| match message {
        RecvAncillaryMessage::ScmRights(fds) => Some(fds),
        _ => None,
    });
    let owner_socket = fds.next().and_then(|mut fds| fds.next());
    owner_socket
        .ok_or_else(|| io::Error::new(ErrorKind::UnexpectedEof, "the gate keeper exited or sent no socket"))
}

#[cfg(test)]
mod tests;
