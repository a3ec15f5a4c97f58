//! The transport below TLS and heartbeats: the kernel's TCP and UDP, or memory for nodes that share a process.

mod memory;
#[cfg(test)]
mod tests;

pub use memory::{MemoryHost, MemoryListener, MemoryNetwork, MemorySocket, MemoryStream};

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// The network on which a node opens its sockets.
#[derive(Debug, Clone)]
pub enum Network {
    Kernel,
    Memory(MemoryHost),
}

impl Network {
    /// Connects to `to`. `from` is the source address, unless it belongs to another address family.
    pub async fn connect_to(&self, to: SocketAddr, from: Option<IpAddr>) -> io::Result<Stream> {
        self.connect_with_mss(to, from, None).await
    }

    /// As [`Self::connect_to`]. `mss` limits the size of TCP segments in both directions.
    pub(crate) async fn connect_with_mss(
        &self,
        to: SocketAddr,
        from: Option<IpAddr>,
        mss: Option<u32>,
    ) -> io::Result<Stream> {
        let from = from.filter(|from| from.is_ipv4() == to.is_ipv4());
        match self {
            Self::Kernel => {
                let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
                if let Some(from) = from {
                    socket.bind(SocketAddr::new(from, 0))?;
                }
                if let Some(mss) = mss {
                    socket2::SockRef::from(&socket).set_tcp_mss(mss)?;
                }
                socket.connect(to).await.map(Stream::Kernel)
            }
            Self::Memory(host) => host.connect_to(to, from).await.map(Stream::Memory),
        }
    }

    /// Binds `address` for both streams and datagrams.
    #[expect(deprecated, reason = "the replacement is unsafe; the socket is owned, and never replaced")]
    pub async fn bind_sockets(&self, address: SocketAddr) -> io::Result<(StreamListener, DatagramSocket)> {
        match self {
            Self::Kernel => {
                let (listener, socket) = (TcpListener::bind(address).await?, UdpSocket::bind(address)?);
                socket.set_nonblocking(true)?;
                let socket = AsyncFd::with_interest(socket, Interest::READABLE)?;
                Ok((StreamListener::Kernel(listener), DatagramSocket::Kernel(socket)))
            }
            Self::Memory(host) => {
                let (listener, socket) = host.bind_sockets(address)?;
                Ok((StreamListener::Memory(listener), DatagramSocket::Memory(socket)))
            }
        }
    }
}

/// A socket that accepts connections.
pub enum StreamListener {
    Kernel(TcpListener),
    Memory(MemoryListener),
}

impl StreamListener {
    /// Returns the next connection and its source address.
    pub async fn accept(&mut self) -> io::Result<(Stream, SocketAddr)> {
        match self {
            Self::Kernel(tcp) => tcp.accept().await.map(|(stream, from)| (Stream::Kernel(stream), from)),
            Self::Memory(memory) => {
                memory.accept().await.map(|(stream, from)| (Stream::Memory(stream), from))
            }
        }
    }
}

/// A socket for heartbeats.
pub enum DatagramSocket {
    /// Polled only for reading. Tokio's `UdpSocket` would also wake the runtime after each send.
    Kernel(AsyncFd<UdpSocket>),
    Memory(MemorySocket),
}

impl DatagramSocket {
    /// Sends a datagram without blocking. An error is equivalent to a lost datagram, which the receiver detects.
    pub fn send_to(&self, datagram: &[u8], to: SocketAddr) {
        match self {
            Self::Kernel(socket) => drop(socket.get_ref().send_to(datagram, to)),
            Self::Memory(socket) => socket.send_to(datagram, to),
        }
    }

    /// Receives a datagram, truncated to the length of `buffer`. Returns its length and its source address.
    pub async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        match self {
            Self::Kernel(socket) => socket.async_io(Interest::READABLE, |udp| udp.recv_from(buffer)).await,
            Self::Memory(socket) => socket.recv_from(buffer).await,
        }
    }
}

/// One end of a connection.
#[derive(Debug)]
pub enum Stream {
    Kernel(TcpStream),
    /// Writes at most this many bytes at a time.
    Segmented(TcpStream, usize),
    Memory(MemoryStream),
}

impl Stream {
    /// The payload of a full TCP segment, in bytes.
    pub(crate) fn segment_bytes(&self) -> io::Result<u32> {
        match self {
            Self::Kernel(stream) | Self::Segmented(stream, _) => socket2::SockRef::from(stream).tcp_mss(),
            // The value for Ethernet.
            Self::Memory(_) => Ok(1_460),
        }
    }

    /// Makes each segment a packet of its own. The kernel passes a longer write on as one packet (segmentation offload),
    /// which virtual bridges forward whatever their MTU.
    pub(crate) fn without_offload(self, segment_bytes: usize) -> Self {
        match self {
            Self::Kernel(stream) => Self::Segmented(stream, segment_bytes),
            other => other,
        }
    }

    /// Disables Nagle's algorithm.
    pub fn set_nodelay(&self) -> io::Result<()> {
        match self {
            Self::Kernel(stream) | Self::Segmented(stream, _) => stream.set_nodelay(true),
            Self::Memory(_) => Ok(()),
        }
    }
}

/// Calls a `poll` method of the underlying stream.
macro_rules! delegate {
    ($stream:ident.$method:ident($context:ident $(, $argument:ident)?)) => {
        match $stream.get_mut() {
            Stream::Kernel(stream) | Stream::Segmented(stream, _) => Pin::new(stream).$method($context $(, $argument)?),
            Stream::Memory(stream) => std::task::ready!(stream.poll_pipe($context)).$method($context $(, $argument)?),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        delegate!(self.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let bytes = match *self {
            Self::Segmented(_, limit) => bytes.get(..limit).unwrap_or(bytes),
            _ => bytes,
        };
        delegate!(self.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if matches!(*self, Self::Segmented(..)) {
            return self.poll_write(cx, &slices.iter().map(|slice| &**slice).collect::<Vec<_>>().concat());
        }
        delegate!(self.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.poll_shutdown(cx))
    }
}
