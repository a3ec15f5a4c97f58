//! Forwards a TCP port on this machine's loopback address to an address in the lab's network.

use super::DemoError;
use lab::Host;
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A listener on 127.0.0.1 and the address that it forwards to.
pub(super) struct PortForward {
    listener: TcpListener,
    /// The address of the listener.
    pub(super) local: SocketAddr,
    target: SocketAddr,
}

impl PortForward {
    /// Listens on a free port.
    pub(super) fn bind(target: SocketAddr) -> Result<Self, DemoError> {
        let bind = || {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            listener.set_nonblocking(true)?;
            Ok(Self { local: listener.local_addr()?, listener, target })
        };
        bind().map_err(DemoError::system("listen on 127.0.0.1"))
    }

    /// Accepts one pending connection, if any, and connects it to the target from the host `via`. If the target is
    /// unreachable, the connection is closed and the browser reports the failure.
    pub(super) fn forward_next(&self, via: &Host) -> Result<(), DemoError> {
        if let Ok((downstream, _)) = self.listener.accept()
            && let Ok(upstream) = via.within(|| TcpStream::connect_timeout(&self.target, CONNECT_TIMEOUT))?
        {
            let _ = spawn_copy(&downstream, &upstream).and_then(|()| spawn_copy(&upstream, &downstream));
        }
        Ok(())
    }
}

/// Copies one direction of a connection on a new thread, and passes on the end of the stream.
fn spawn_copy(source: &TcpStream, sink: &TcpStream) -> std::io::Result<()> {
    let (mut source, mut sink) = (source.try_clone()?, sink.try_clone()?);
    sink.set_nodelay(true)?;
    let copy = move || {
        let how =
            if std::io::copy(&mut source, &mut sink).is_ok() { Shutdown::Write } else { Shutdown::Both };
        // Fails only if the peer has already closed the connection.
        let _ = sink.shutdown(how);
    };
    std::thread::Builder::new().name("forward".to_owned()).spawn(copy).map(drop)
}
