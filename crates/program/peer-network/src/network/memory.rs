//! A network in memory, with fault injection. Its hosts may use different runtimes.
//!
//! A cut behaves like packet loss: datagrams are dropped, and connections stall until it is healed.

use crate::links::source_address_for;
use nonpoison::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::DuplexStream;
use tokio::sync::mpsc;

/// The capacity of a connection in each direction.
const STREAM_BUFFER_BYTES: usize = 256 << 10;

/// The number of unread datagrams, or of unaccepted connections, that a socket holds.
const QUEUE_LEN_MAX: usize = 1_024;

type Datagram = (Vec<u8>, SocketAddr);

/// A network that connects all of its hosts. Clones refer to the same network.
#[derive(Debug, Clone, Default)]
pub struct MemoryNetwork(Arc<Mutex<NetworkState>>);

#[derive(Debug, Default)]
struct NetworkState {
    assigned: BTreeSet<IpAddr>,
    isolated: BTreeSet<IpAddr>,
    cuts: BTreeSet<(IpAddr, IpAddr)>,
    listeners: BTreeMap<SocketAddr, mpsc::Sender<MemoryStream>>,
    sockets: BTreeMap<SocketAddr, mpsc::Sender<Datagram>>,
    /// The tasks that wait for the end of a fault.
    stalled: Vec<Waker>,
}

impl NetworkState {
    fn has_path(&self, from: IpAddr, to: IpAddr) -> bool {
        let is_blocked =
            |path: &(IpAddr, IpAddr)| self.isolated.contains(&path.0) || self.cuts.contains(path);
        ![(from, to), (to, from)].iter().any(is_blocked)
    }
}

impl PartialEq for MemoryNetwork {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for MemoryNetwork {}

impl MemoryNetwork {
    /// Adds a host, which can bind only these addresses.
    pub fn add_host(&self, addresses: &[IpAddr]) -> MemoryHost {
        self.0.lock().assigned.extend(addresses);
        MemoryHost { network: self.clone(), addresses: addresses.into() }
    }

    /// Inserts or removes `faults` in the selected set, and lets the stalled tasks try again.
    fn set_faults<T: Ord>(
        &self,
        select: fn(&mut NetworkState) -> &mut BTreeSet<T>,
        faults: impl Iterator<Item = T>,
        is_active: bool,
    ) {
        let mut state = self.0.lock();
        for fault in faults {
            match is_active {
                true => select(&mut state).insert(fault),
                false => select(&mut state).remove(&fault),
            };
        }
        let stalled = std::mem::take(&mut state.stalled);
        drop(state);
        stalled.into_iter().for_each(Waker::wake);
    }

    fn poll_path(&self, cx: &Context<'_>, from: IpAddr, to: IpAddr) -> Poll<()> {
        let mut state = self.0.lock();
        if state.has_path(from, to) {
            return Poll::Ready(());
        }
        if !state.stalled.iter().any(|waker| waker.will_wake(cx.waker())) {
            state.stalled.push(cx.waker().clone());
        }
        Poll::Pending
    }
}

/// The addresses of one host on a [`MemoryNetwork`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemoryHost {
    network: MemoryNetwork,
    addresses: Arc<[IpAddr]>,
}

impl MemoryHost {
    /// Blocks or unblocks all traffic of this host.
    pub fn set_isolated(&self, is_isolated: bool) {
        self.network.set_faults(|state| &mut state.isolated, self.addresses.iter().copied(), is_isolated);
    }

    /// Blocks or unblocks the traffic between this host and `other`, in both directions.
    pub fn set_cut(&self, other: &Self, is_cut: bool) {
        let paths =
            self.addresses.iter().flat_map(|a| other.addresses.iter().map(move |b| (*a.min(b), *a.max(b))));
        self.network.set_faults(|state| &mut state.cuts, paths, is_cut);
    }

    pub(super) fn bind_sockets(&self, address: SocketAddr) -> io::Result<(MemoryListener, MemorySocket)> {
        if !self.addresses.contains(&address.ip()) {
            return Err(ErrorKind::AddrNotAvailable.into());
        }
        let mut state = self.network.0.lock();
        if state.listeners.get(&address).is_some_and(|listener| !listener.is_closed()) {
            return Err(ErrorKind::AddrInUse.into());
        }
        let ((listener, streams), (socket, datagrams)) =
            (mpsc::channel(QUEUE_LEN_MAX), mpsc::channel(QUEUE_LEN_MAX));
        state.listeners.insert(address, listener);
        state.sockets.insert(address, socket);
        let socket = MemorySocket { network: self.network.clone(), address, datagrams: datagrams.into() };
        Ok((MemoryListener(streams), socket))
    }

    pub(super) async fn connect_to(&self, to: SocketAddr, from: Option<IpAddr>) -> io::Result<MemoryStream> {
        let from = from.or_else(|| source_address_for(&self.addresses, to.ip()));
        let from = from.filter(|from| self.addresses.contains(from)).ok_or(ErrorKind::AddrNotAvailable)?;
        if !self.network.0.lock().assigned.contains(&to.ip()) {
            return Err(ErrorKind::HostUnreachable.into());
        }
        std::future::poll_fn(|cx| self.network.poll_path(cx, from, to.ip())).await;
        let listener =
            self.network.0.lock().listeners.get(&to).cloned().ok_or(ErrorKind::ConnectionRefused)?;
        let (client, server) = tokio::io::duplex(STREAM_BUFFER_BYTES);
        let stream =
            |pipe| MemoryStream { network: self.network.clone(), client: from, server: to.ip(), pipe };
        listener.send(stream(server)).await.map_err(|_| ErrorKind::ConnectionRefused)?;
        Ok(stream(client))
    }
}

/// The equivalent of a TCP listener.
pub struct MemoryListener(mpsc::Receiver<MemoryStream>);

impl MemoryListener {
    pub(super) async fn accept(&mut self) -> io::Result<(MemoryStream, SocketAddr)> {
        let stream = self.0.recv().await.ok_or(ErrorKind::NetworkDown)?;
        let from = SocketAddr::new(stream.client, 0);
        Ok((stream, from))
    }
}

/// The equivalent of a TCP stream.
#[derive(Debug)]
pub struct MemoryStream {
    network: MemoryNetwork,
    client: IpAddr,
    server: IpAddr,
    pipe: DuplexStream,
}

impl MemoryStream {
    /// Returns the pipe once the other end is reachable. Until then, not even its closure can be observed.
    pub(super) fn poll_pipe(&mut self, cx: &Context<'_>) -> Poll<Pin<&mut DuplexStream>> {
        self.network.poll_path(cx, self.client, self.server).map(|()| Pin::new(&mut self.pipe))
    }
}

/// The equivalent of a UDP socket.
pub struct MemorySocket {
    network: MemoryNetwork,
    address: SocketAddr,
    datagrams: tokio::sync::Mutex<mpsc::Receiver<Datagram>>,
}

impl MemorySocket {
    pub(super) fn send_to(&self, datagram: &[u8], to: SocketAddr) {
        let state = self.network.0.lock();
        let socket = state.sockets.get(&to).filter(|_| state.has_path(self.address.ip(), to.ip())).cloned();
        drop(state);
        if let Some(socket) = socket {
            // A socket that is full or closed loses the datagram.
            let _ = socket.try_send((datagram.to_vec(), self.address));
        }
    }

    pub(super) async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let (datagram, from) = self.datagrams.lock().await.recv().await.ok_or(ErrorKind::NetworkDown)?;
        let length = datagram.len().min(buffer.len());
        buffer[..length].copy_from_slice(&datagram[..length]);
        Ok((length, from))
    }
}
