//! The heartbeat sockets, and the datagrams that are sent on them.

use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use membership::datagram::{self, SEALED_LEN};
use model::NodeId;
use model::stored::Heartbeat;
use node_data::clock;
use peer_network::links::source_address_for;
use peer_network::network::DatagramSocket;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use store::engine::KEEPALIVE_LEN_MAX;

pub(crate) const DATAGRAM_LEN_MAX: usize = SEALED_LEN + KEEPALIVE_LEN_MAX;

/// Sends heartbeats and keepalives.
pub struct HeartbeatSender {
    node: Arc<LocalMember>,
    /// The socket of each of this node's networks, while it is bound.
    pub sockets: Vec<nonpoison::Mutex<Option<Arc<DatagramSocket>>>>,
    /// The number of the latest heartbeat.
    pub(crate) sequence: std::sync::atomic::AtomicU64,
}

impl HeartbeatSender {
    pub(crate) fn new(node: &Arc<LocalMember>) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            sockets: node.config.endpoints.iter().map(|_| nonpoison::Mutex::default()).collect(),
            sequence: std::sync::atomic::AtomicU64::default(),
        })
    }
}

/// Sends a keepalive between two ticks. It follows a repetition of the latest heartbeat, which identifies the sender.
pub(crate) fn send_keepalive(heartbeat_sender: &HeartbeatSender, to: NodeId, sealed: Vec<u8>) {
    send_heartbeats(heartbeat_sender, &[(to, sealed)], |id| id == to);
}

/// Sends a heartbeat to the selected members on every network, followed by each member's keepalive if it has one.
pub(crate) fn send_heartbeats(
    heartbeat_sender: &HeartbeatSender,
    keepalives: &[(NodeId, Vec<u8>)],
    is_recipient: impl Fn(NodeId) -> bool,
) {
    let node = &heartbeat_sender.node;
    let (Some(id), Some(keys)) = (node.id(), node.heartbeat_keys()) else {
        return;
    };
    // A node whose database cannot participate must appear down to the others. A node that is only opening its
    // database, at startup or after a profile change, keeps sending because it will participate shortly.
    let stopped = node.engine().is_some_and(|engine| engine.has_stopped());
    if stopped || *node.obstacle.borrow() != MembershipObstacle::None {
        return;
    }
    let own_ips: Vec<IpAddr> = node.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
    let recipients = node.members.all_endpoints(|member| member != id && is_recipient(member));
    let mut buffer = [0; DATAGRAM_LEN_MAX];
    for (network, own) in own_ips.iter().enumerate() {
        let socket = heartbeat_sender.sockets[network].lock().clone();
        let Some(socket) = socket else { continue };
        let beat = Heartbeat {
            node: id,
            incarnation: node.incarnation(),
            network: u8::try_from(network).unwrap_or(u8::MAX),
            sequence: heartbeat_sender.sequence.load(Ordering::Relaxed),
            clock: clock::wall(),
            boot: clock::moment(),
        };
        buffer[..SEALED_LEN].copy_from_slice(&datagram::seal(&keys.sending, &beat));
        for (member, endpoint) in &recipients {
            if source_address_for(&own_ips, endpoint.0.ip()) == Some(*own) {
                let keepalive =
                    keepalives.iter().find(|(to, _)| to == member).map_or(&[][..], |(_, sealed)| &sealed[..]);
                let length = SEALED_LEN + keepalive.len();
                buffer[SEALED_LEN..length].copy_from_slice(keepalive);
                socket.send_to(&buffer[..length], endpoint.0);
            }
        }
    }
}

/// Sends a datagram to every other node on every network. Witnesses do not get it.
pub(crate) fn send_to_nodes(heartbeat_sender: &HeartbeatSender, datagram: &[u8]) {
    let node = &heartbeat_sender.node;
    let own_ips: Vec<IpAddr> = node.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
    for endpoint in node.other_nodes().into_iter().flat_map(|other| other.endpoints) {
        let source = source_address_for(&own_ips, endpoint.0.ip());
        let network = own_ips.iter().position(|own| Some(*own) == source);
        if let Some(socket) = network.and_then(|network| heartbeat_sender.sockets[network].lock().clone()) {
            socket.send_to(datagram, endpoint.0);
        }
    }
}
