//! Sends heartbeats to every member on every network, and receives theirs. A datagram can also carry a keepalive
//! (docs/design/keepalives.md).

mod timer;

use crate::node::obstacle::MembershipObstacle;
use crate::node::{Node, NodeEngine};
use crate::rate_limit::SourceRateLimiter;
use membership::datagram::{self, SEALED_LEN};
use membership::peers::PeerChange;
use model::stored::Heartbeat;
use model::{Endpoint, NodeId};
use node_data::{clock, idle};
use nonpoison::Mutex;
use peer_network::links::source_address_for;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use store::engine::{KEEPALIVE_LEN_MAX, ReceivedKeepalive};
use timer::{HeartbeatTimer, until_next_tick};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::Notify;

const DATAGRAM_LEN_MAX: usize = SEALED_LEN + KEEPALIVE_LEN_MAX;

/// A socket that is polled only for reading. Tokio's `UdpSocket` would also wake the runtime after each send.
pub type HeartbeatSocket = AsyncFd<UdpSocket>;

/// The heartbeat sockets, in the order of this node's endpoints. An entry is `None` while its address cannot be bound.
pub type Sockets = Arc<Vec<Mutex<Option<Arc<HeartbeatSocket>>>>>;

/// The state that the heartbeat task shares with the tasks that receive datagrams.
#[derive(Debug, Default)]
pub struct HeartbeatState {
    /// The sequence number of the latest heartbeat.
    sequence: AtomicU64,
    /// Notified when a keepalive round has arrived and must be acknowledged.
    round_arrived: Notify,
    /// The evidence that nodes whose heartbeats do not arrive are alive.
    pub(crate) liveness: crate::liveness::LivenessState,
}

/// Sends heartbeats and keepalives, renews the lease and detects failed peers. Never returns.
pub async fn run(node: Arc<Node>) {
    let mut last_tick = clock::moment();
    let (timer, mut expects_round) = (HeartbeatTimer::new(), false);
    loop {
        let timers @ membership::timers::Timers { heartbeat: interval, silence, .. } =
            node.heartbeat_timers();
        node.peers(|peers| peers.set_silence(silence));
        // A follower's heartbeats follow the leader's rounds, so that one wake-up and one datagram serve both.
        let wait = if expects_round { interval * 3 / 2 } else { interval };
        tokio::select! {
            biased;
            () = node.heartbeats.round_arrived.notified() => {}
            () = timer.sleep(if expects_round { wait } else { until_next_tick(interval) }) => {}
        }
        let now = clock::moment();
        if now.since(last_tick) > wait + interval {
            // This node stalled, so the silence says nothing about the peers: restart their timeouts.
            node.peers(|peers| peers.restart_timeouts(now));
            node.requirements.record_pause(now, now.since(last_tick).saturating_sub(wait));
        }
        last_tick = now;
        let engine = node.engine();
        // The leader's own request is queued before its round begins, so that this round confirms it.
        let has_keepalive = engine.as_ref().is_some_and(NodeEngine::can_carry_lease_request);
        let sequence = node.heartbeats.sequence.fetch_add(1, Ordering::Relaxed);
        // A grant arrives after the next round. An idle node without groups need not repeat its request before that.
        let is_sparse_tick = has_keepalive && sequence.is_multiple_of(2) && idle::is_idle();
        let can_skip = is_sparse_tick && node.running.owns_nothing();
        let request =
            if can_skip { None } else { crate::leases::renewal::on_heartbeat(&node, has_keepalive) };
        let keepalives = engine.map(|engine| engine.keepalive_tick(request)).unwrap_or_default();
        expects_round = keepalives.expects_round;
        // Only the leader acts on a lost node, and it gets a keepalive with every heartbeat.
        let is_for_leader_only = is_sparse_tick && timers.allows_sparse_heartbeats();
        let has_message = |id| keepalives.messages.iter().any(|(to, _)| *to == id);
        send_heartbeats(&node, &keepalives.messages, |id| !is_for_leader_only || has_message(id));
        let (changes, are_all_up) = node.peers(|peers| (peers.tick(now), peers.are_all_up()));
        if idle::set_idle(keepalives.is_quiescent && are_all_up) {
            node.leading.wake();
        }
        raise_changes(&node, changes);
    }
}

/// Sends a keepalive between two ticks. It follows a repetition of the latest heartbeat, which identifies the sender.
pub(crate) fn send_keepalive(node: &Node, to: NodeId, sealed: Vec<u8>) {
    send_heartbeats(node, &[(to, sealed)], |id| id == to);
}

/// Sends a heartbeat to the selected members on every network, followed by each member's keepalive if it has one.
fn send_heartbeats(node: &Node, keepalives: &[(NodeId, Vec<u8>)], is_recipient: impl Fn(NodeId) -> bool) {
    let (Some(id), Some(key)) = (node.id(), node.heartbeat_key()) else { return };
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
        let socket = node.sockets[network].lock().clone();
        let Some(socket) = socket else { continue };
        let beat = Heartbeat {
            node: id,
            incarnation: node.incarnation(),
            network: u8::try_from(network).unwrap_or(u8::MAX),
            sequence: node.heartbeats.sequence.load(Ordering::Relaxed),
            clock: clock::wall(),
            boot: clock::moment(),
        };
        buffer[..SEALED_LEN].copy_from_slice(&datagram::seal(&key, &beat));
        for (member, endpoint) in &recipients {
            if source_address_for(&own_ips, endpoint.0.ip()) == Some(*own) {
                let keepalive =
                    keepalives.iter().find(|(to, _)| to == member).map_or(&[][..], |(_, sealed)| &sealed[..]);
                let length = SEALED_LEN + keepalive.len();
                buffer[SEALED_LEN..length].copy_from_slice(keepalive);
                // A send error is equivalent to a lost datagram, which the receiver detects.
                let _ = socket.get_ref().send_to(&buffer[..length], endpoint.0);
            }
        }
    }
}

/// Binds a heartbeat socket.
#[expect(deprecated, reason = "the replacement is unsafe; the socket is owned, and never replaced")]
pub fn bind_socket(endpoint: Endpoint) -> std::io::Result<HeartbeatSocket> {
    let socket = UdpSocket::bind(endpoint.0)?;
    socket.set_nonblocking(true)?;
    AsyncFd::with_interest(socket, Interest::READABLE)
}

/// Receives heartbeats on one socket until the socket fails.
pub async fn receive_heartbeats(node: Arc<Node>, socket: Arc<HeartbeatSocket>) -> std::io::Error {
    let mut buffer = [0; DATAGRAM_LEN_MAX + 1];
    let rejected = SourceRateLimiter::default();
    loop {
        let received = socket.async_io(Interest::READABLE, |socket| socket.recv_from(&mut buffer)).await;
        let (length, from) = match received {
            Ok(received) => received,
            // An earlier datagram hit a closed port on a peer; this socket is still usable.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => continue,
            Err(error) => return error,
        };
        let Some(key) = node.heartbeat_key() else { continue };
        let (heartbeat, keepalive) = buffer[..length].split_at(length.min(SEALED_LEN));
        match datagram::open(&key, heartbeat) {
            Ok(beat) => handle_heartbeat(&node, &beat, keepalive),
            Err(problem) => {
                if let Some(count) = rejected.record_occurrence(from.ip()) {
                    node.log.raise(events::HeartbeatRejected {
                        from: from.ip().to_string(),
                        count,
                        problem: problem.to_string(),
                    });
                }
            }
        }
    }
}

fn handle_heartbeat(node: &Arc<Node>, beat: &Heartbeat, keepalive: &[u8]) {
    if Some(beat.node) == node.id() {
        return;
    }
    let now = clock::moment();
    if !node.incarnations(|incarnations| incarnations.record_message(now, beat.node, beat.incarnation)) {
        return;
    }
    node.leading.leases.observe_heartbeat(now, beat);
    let changes = node.peers(|peers| peers.record_heartbeat(now, clock::wall(), beat));
    raise_changes(node, changes);
    if !keepalive.is_empty() {
        handle_keepalive(node, beat, keepalive);
    }
}

/// Handles a keepalive from the accepted incarnation of a member.
fn handle_keepalive(node: &Arc<Node>, beat: &Heartbeat, sealed: &[u8]) {
    let Some(engine) = node.engine() else { return };
    let Some(received) = engine.receive_keepalive(beat.node, sealed) else { return };
    node.tiebreaker.record_peer_contact();
    match received {
        ReceivedKeepalive::Round => node.heartbeats.round_arrived.notify_one(),
        ReceivedKeepalive::Ack(request) => {
            let request = request.filter(|request| request.incarnation == beat.incarnation);
            crate::leases::handle_keepalive_ack(node, &engine, request);
        }
        ReceivedKeepalive::Grant(grant) => crate::leases::renewal::apply_grant(node, &grant),
    }
}

fn raise_changes(node: &Arc<Node>, changes: Vec<PeerChange>) {
    if changes.iter().any(|change| matches!(change, PeerChange::NodeUp(_) | PeerChange::NodeDown(_))) {
        node.leading.wake();
        crate::running::agents::update_monitors(node);
    }
    for change in changes {
        let name = |id| node.members.member(id).map(|member| member.name);
        let address = |id, network: u8| node.members.endpoints(id).get(usize::from(network)).copied();
        match change {
            PeerChange::NodeUp(id) => {
                // The peer may have been unknown or unreachable at this node's last hello. Until it receives one, it
                // treats this node's previous incarnation as current.
                node.hello_wakeup.notify_one();
                crate::running::notes::exchange_notes(node, id);
                if let Some(node_name) = name(id) {
                    node.log.raise(events::NodeUp { node: node_name });
                }
            }
            PeerChange::NodeDown(id) => {
                crate::running::notes::on_node_down(node, id);
                if let Some(node_name) = name(id) {
                    let silence = model::HumanDuration(node.heartbeat_timers().silence);
                    let reason = format!("no heartbeat on any network for {silence}");
                    node.log.raise(events::NodeDown { node: node_name, reason });
                }
            }
            PeerChange::NetworkUp(id, network) => {
                if let (Some(node_name), Some(address)) = (name(id), address(id, network)) {
                    node.log.raise(events::PeerNetworkBack { node: node_name, address });
                }
            }
            PeerChange::NetworkDown(id, network) => {
                if let (Some(node_name), Some(address)) = (name(id), address(id, network)) {
                    node.log.raise(events::PeerNetworkLost { node: node_name, address });
                }
            }
            PeerChange::ClockDiffers(id, difference_ms) => {
                if let Some(node_name) = name(id) {
                    node.log.raise(events::ClockDiffers { node: node_name, difference_ms });
                }
            }
            PeerChange::ClockAgrees(id) => {
                if let Some(node_name) = name(id) {
                    node.log.raise(events::ClockAgrees { node: node_name });
                }
            }
        }
    }
}
