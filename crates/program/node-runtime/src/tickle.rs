//! Resets the clients of a virtual IP after it has moved, so that they reconnect instead of waiting indefinitely.
//!
//! The owner of an address lists its TCP connections periodically, and once more after the address was removed, and
//! sends the changes to the other nodes. A node that brings the address online sends a tickle ACK for each connection
//! that it knows of or receives later (`lease_gate::send_tickles`).
//!
//! This is best effort: the lists are kept in memory only, and no start, stop or takeover waits for them. The real-time
//! thread only passes buffers. Listing, encoding, decoding and sending run at normal priority, on state that is moved
//! to the blocking thread, so the two share no lock.
//!
//! The local resources feed a [`TickleQueue`] with the state of their addresses (`running::virtual_ips`).
//!
//! * `tracker`: which addresses to scan, and what to send to whom. `lists`: the bounded lists of connections.
//! * `peer`: the data that one node has not received yet. `message`: the request. `schedule`: when to send tickles.
//! * `worker`: one step of the tracker, with its system calls.

mod activity;
mod lists;
mod message;
mod peer;
mod schedule;
#[cfg(test)]
mod tests;
mod tracker;
mod worker;

use crate::member::LocalMember;
use crate::peer_endpoints;
use bytes::Bytes;
use execution::runner::VirtualIpState;
use lease_gate::TcpConnection;
use model::NodeId;
use peer::PeerStatus;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc, oneshot};
use worker::Worker;

/// The first protocol version whose daemons serve [`peer_endpoints::CONNECTIONS`].
const FIRST_PROTOCOL: u32 = 3;

/// The maximum number of inputs that wait for the worker. A peer whose request is rejected sends it again.
const QUEUE_LEN_MAX: usize = 64;

/// The size limit of a request. A full IPv6 list takes 1.6 MB.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum time for which a shutdown waits until the last connections have been sent.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

enum Input {
    /// The current state of all virtual IPs.
    Addresses(BTreeMap<IpAddr, VirtualIpState>),
    /// Connections that were destroyed behind a closed gate.
    Destroyed(IpAddr, Vec<TcpConnection>),
    /// An encoded request from another node.
    Request(NodeId, Bytes),
    /// The outcome of a request to another node.
    Response { peer: NodeId, is_delivered: bool },
    /// Asks for a notification as soon as no request is in progress.
    Flush(oneshot::Sender<()>),
}

/// The reason why a request of another node was not accepted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReceiveError {
    /// The request exceeds the size limit.
    #[error("the list of connections has {0} bytes, but the limit is {MESSAGE_BYTES_MAX}")]
    TooLarge(usize),
    /// The worker has a backlog.
    #[error("earlier lists of connections are still being processed; send the request again")]
    QueueFull,
}

/// The input queue of the connection tracking. Clones share the same queue.
#[derive(Clone)]
pub struct TickleQueue {
    sender: mpsc::Sender<Input>,
    receiver: Arc<Mutex<mpsc::Receiver<Input>>>,
}

impl Default for TickleQueue {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(QUEUE_LEN_MAX);
        Self { sender, receiver: Arc::new(Mutex::new(receiver)) }
    }
}

impl TickleQueue {
    /// Queues the request of another node without decoding it.
    ///
    /// Fails if the request is too large or the queue is full.
    pub fn receive_request(&self, peer: NodeId, body: Bytes) -> Result<(), ReceiveError> {
        if body.len() > MESSAGE_BYTES_MAX {
            return Err(ReceiveError::TooLarge(body.len()));
        }
        self.sender.try_send(Input::Request(peer, body)).map_err(|_| ReceiveError::QueueFull)
    }

    /// Queues connections whose sockets were destroyed without the clients being notified.
    pub(crate) fn add_destroyed(&self, address: IpAddr, connections: Vec<TcpConnection>) {
        if !connections.is_empty() {
            let queue = self.clone();
            scheduling::spawn(async move { queue.send_input(Input::Destroyed(address, connections)).await });
        }
    }

    /// Queues the current state of all virtual IPs of this node.
    pub(crate) async fn set_addresses(&self, addresses: BTreeMap<IpAddr, VirtualIpState>) {
        self.send_input(Input::Addresses(addresses)).await;
    }

    /// Queues `addresses`, and waits, with a timeout, until the other nodes have the connections of the removed ones.
    pub(crate) async fn flush_connections(&self, addresses: BTreeMap<IpAddr, VirtualIpState>) {
        let (done, flushed) = oneshot::channel();
        let flush = async {
            self.set_addresses(addresses).await;
            self.send_input(Input::Flush(done)).await;
            flushed.await
        };
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, flush).await;
    }

    async fn send_input(&self, input: Input) {
        // This cannot fail, because `self` owns the receiver.
        let _ = self.sender.send(input).await;
    }
}

/// Processes the queue: shares the connections with the other nodes, and sends tickle ACKs. Returns only when the
/// runtime shuts down.
pub(crate) async fn drive_worker(node: &Arc<LocalMember>, queue: &TickleQueue) {
    let mut receiver = queue.receiver.lock().await;
    let (mut worker, mut delay) = (Worker::default(), None);
    loop {
        let mut inputs = Vec::new();
        tokio::select! {
            _ = receiver.recv_many(&mut inputs, QUEUE_LEN_MAX) => {}
            () = tokio::time::sleep(delay.unwrap_or_default()), if delay.is_some() => {}
        }
        let peers = list_peers(node);
        let step = scheduling::run_at_normal_priority(move || (worker.run_step(&peers, inputs), worker));
        let output;
        (output, worker) = match step.await.map_err(tokio::task::JoinError::try_into_panic) {
            Ok(finished) => finished,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime is shutting down.
            Err(Err(_)) => return,
        };
        delay = output.delay;
        for (peer, body) in output.requests {
            scheduling::spawn(send_request(node.clone(), queue.clone(), peer, body));
        }
        for done in output.flushed {
            let _ = done.send(());
        }
    }
}

/// The other nodes whose daemons track connections. An older daemon would close the connection without reading the
/// request, which makes the link suspect for all other requests.
fn list_peers(node: &LocalMember) -> Vec<PeerStatus> {
    let (Ok(state), own) = (node.last_known_state(), node.id()) else { return Vec::new() };
    let peers =
        state.nodes.iter().filter(|(id, peer)| Some(**id) != own && peer.protocol.max >= FIRST_PROTOCOL);
    let status = |id: NodeId| {
        let incarnation = node.incarnations(|table| table.current(id));
        PeerStatus { id, incarnation, is_up: node.is_up(id) }
    };
    peers.map(|(id, _)| status(*id)).collect()
}

async fn send_request(node: Arc<LocalMember>, queue: TickleQueue, peer: NodeId, body: Vec<u8>) {
    let response = node.call(peer, peer_endpoints::CONNECTIONS, &Bytes::from(body), REQUEST_TIMEOUT).await;
    if let Err(error) = &response {
        tracing::debug!(%peer, %error, "could not share the connections of virtual IPs");
    }
    queue.send_input(Input::Response { peer, is_delivered: response.is_ok() }).await;
}
