//! The local Unix socket. Clients are identified by the peer credentials that the kernel reports.

use crate::Connection;
use axum::Router;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;

/// The maximum number of concurrent connections from root and the daemon's own user.
const AUTHORIZED_CONNECTIONS_MAX: usize = 256;

/// The maximum for all other users, whose requests are always rejected. Additional connections are closed.
const OTHER_CONNECTIONS_MAX: usize = 32;

/// Binds the socket, replacing a stale socket file. The lock on the data directory guarantees that no other daemon is
/// running with the same data directory.
pub fn bind(path: &Path) -> io::Result<UnixListener> {
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir)?;
    }
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        let text = "another process is listening on the socket; each daemon needs its own `socket`";
        return Err(io::Error::new(io::ErrorKind::AddrInUse, text));
    }
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    // Any user may connect, so that unauthorized users get a clear error. Requests are authorized by uid.
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o666))?;
    Ok(listener)
}

/// Serves the socket. Never returns. Authorized users queue for a connection slot; other users have separate slots and
/// cannot delay them.
pub async fn run(listener: UnixListener, router: Router) {
    let own_uid = rustix::process::geteuid().as_raw();
    let [authorized_slots, other_slots] = [AUTHORIZED_CONNECTIONS_MAX, OTHER_CONNECTIONS_MAX]
        .map(|capacity| Arc::new(Semaphore::new(capacity)));
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let Ok(peer) = stream.peer_cred() else { continue };
        let uid = peer.uid();
        let slot = if uid == 0 || uid == own_uid {
            authorized_slots.clone().acquire_owned().await.ok()
        } else {
            other_slots.clone().try_acquire_owned().ok()
        };
        let Some(slot) = slot else { continue };
        let router = router.clone();
        scheduling::spawn(async move {
            let _slot = slot;
            serve_connection(stream, uid, router).await;
        });
    }
}

async fn serve_connection(stream: UnixStream, uid: u32, router: Router) {
    let service = crate::service(router, Connection::Local { uid }, ());
    let mut server = auto::Builder::new(TokioExecutor::new());
    server.http1().timer(TokioTimer::new()).header_read_timeout(Duration::from_secs(10));
    if let Err(error) = server.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, "local connection closed with an error");
    }
}
