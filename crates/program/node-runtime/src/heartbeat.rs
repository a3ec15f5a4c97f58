//! Sends heartbeats to every member on every network, and receives theirs. A datagram can also carry a keepalive
//! (docs/design/keepalives.md).

pub(crate) mod large_cluster;
mod rejections;
mod timer;

use crate::heartbeat_sender::{DATAGRAM_LEN_MAX, HeartbeatSender, send_heartbeats};
use crate::hello::Hellos;
use crate::leader_state::LeaderState;
use crate::leases::Leases;
use crate::member::{LocalMember, NodeEngine};
use crate::rate_limit::SourceRateLimiter;
use crate::requirements::RequirementWatch;
use crate::running::LocalResources;
use arbitration::Advertisement;
use membership::datagram::{self, SEALED_LEN};
use membership::peers::PeerChange;
use membership::timers::Timers;
use model::stored::Heartbeat;
use model::{Endpoint, Moment, NodeId};
use node_data::clock;
use peer_network::network::DatagramSocket;
use rejections::MemberRejections;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use store::engine::ReceivedKeepalive;
use timer::{HeartbeatTimer, until_next_tick};
use tokio::sync::Notify;

/// The state that the heartbeat task shares with the tasks that receive datagrams.
pub struct Heartbeats {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    heartbeat_sender: Arc<HeartbeatSender>,
    hellos: Arc<Hellos>,
    running: Arc<LocalResources>,
    leases: Arc<Leases>,
    requirements: Arc<RequirementWatch>,
    /// Notified when a keepalive round has arrived and must be acknowledged.
    round_arrived: Notify,
}

impl Heartbeats {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        leading: &Arc<LeaderState>,
        heartbeat_sender: &Arc<HeartbeatSender>,
        hellos: &Arc<Hellos>,
        running: &Arc<LocalResources>,
        leases: &Arc<Leases>,
        requirements: &Arc<RequirementWatch>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            leading: leading.clone(),
            heartbeat_sender: heartbeat_sender.clone(),
            hellos: hellos.clone(),
            running: running.clone(),
            leases: leases.clone(),
            requirements: requirements.clone(),
            round_arrived: Notify::default(),
        })
    }
}

/// Sends heartbeats and keepalives, renews the lease and detects failed peers. Never returns.
pub async fn run(heartbeats: Arc<Heartbeats>) {
    let node = &heartbeats.node;
    let (mut last_tick, mut leader) = (clock::moment(), None);
    let (timer, mut expects_round) = (HeartbeatTimer::new(), false);
    loop {
        let timers @ Timers { heartbeat: interval, silence, .. } = node.heartbeat_timers();
        node.peers(|peers| peers.set_silence(silence));
        // A follower's heartbeats follow the leader's rounds, so that one wake-up and one datagram serve both.
        let wait = if expects_round { interval * 3 / 2 } else { interval };
        tokio::select! {
            biased;
            () = heartbeats.round_arrived.notified() => {}
            () = timer.sleep(if expects_round { wait } else { until_next_tick(interval) }) => {}
        }
        let now = clock::moment();
        if now.since(last_tick) > wait + interval {
            // This node stalled, so the silence says nothing about the peers: restart their timeouts.
            node.peers(|peers| peers.restart_timeouts(now));
            heartbeats.requirements.record_pause(now, now.since(last_tick).saturating_sub(wait));
        }
        last_tick = now;
        let engine = node.engine();
        // The leader's own request is queued before its round begins, so that this round confirms it.
        let has_keepalive = engine.as_ref().is_some_and(NodeEngine::can_carry_lease_request);
        let sequence = heartbeats.heartbeat_sender.sequence.fetch_add(1, Ordering::Relaxed);
        // A grant arrives after the next round. An idle node without groups need not repeat its request before that.
        let is_sparse_tick = has_keepalive && sequence.is_multiple_of(2) && node.idle.is_idle();
        let can_skip = is_sparse_tick && heartbeats.running.owns_nothing();
        let request = if can_skip {
            None
        } else {
            crate::leases::renewal::on_heartbeat(&heartbeats.leases, has_keepalive)
        };
        let keepalives = engine.map(|engine| engine.keepalive_tick(request)).unwrap_or_default();
        expects_round = keepalives.expects_round;
        // Only the leader acts on a lost node, and it gets a keepalive with every heartbeat.
        let is_for_leader_only =
            is_sparse_tick && timers.allows_sparse_heartbeats() && !node.is_in_large_cluster();
        let skipped = large_cluster::take_skipped_peers(node, sequence);
        let has_message = |id| keepalives.messages.iter().any(|(to, _)| *to == id);
        send_heartbeats(&heartbeats.heartbeat_sender, &keepalives.messages, |id| {
            !(is_for_leader_only || skipped.contains(&id)) || has_message(id)
        });
        evaluate_peers(&heartbeats, now, keepalives.is_quiescent, &mut leader);
    }
}

/// Detects failed peers, and decides whether the cluster is idle. `leader` is that of the previous call.
fn evaluate_peers(
    heartbeats: &Arc<Heartbeats>,
    now: Moment,
    is_quiescent: bool,
    leader: &mut Option<NodeId>,
) {
    let node = &heartbeats.node;
    let (changes, are_all_up, has_distant) =
        node.peers(|peers| (peers.tick(now), peers.are_all_up(), peers.distant_peers().next().is_some()));
    // The learners of a large cluster decide nothing for it, so their checks run early only after a change.
    let is_unchanged = std::mem::replace(leader, node.leader()) == *leader && changes.is_empty();
    if node.idle.set_idle((is_quiescent && are_all_up) || (has_distant && is_unchanged)) && !has_distant {
        heartbeats.leading.wake();
    }
    raise_changes(heartbeats, changes);
}

/// Receives heartbeats on one socket until the socket fails.
pub async fn receive_heartbeats(heartbeats: Arc<Heartbeats>, socket: Arc<DatagramSocket>) -> std::io::Error {
    let mut buffer = vec![0; DATAGRAM_LEN_MAX.max(Advertisement::LEN_MAX) + 1];
    let (rejected, mut member_rejections) = (SourceRateLimiter::default(), MemberRejections::default());
    loop {
        let (length, from) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            // An earlier datagram hit a closed port on a peer; this socket is still usable.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => continue,
            Err(error) => return error,
        };
        if Advertisement::has_magic(&buffer[..length]) {
            crate::arbitrating::receive_advertisement(
                &heartbeats.node,
                &heartbeats.running,
                &buffer[..length],
            );
            continue;
        }
        let Some(keys) = heartbeats.node.heartbeat_keys() else { continue };
        let (heartbeat, keepalive) = buffer[..length].split_at(length.min(SEALED_LEN));
        match datagram::open_with_any(&keys, heartbeat) {
            Ok((beat, has_current_key)) => {
                if has_current_key && keys.former.is_some() {
                    heartbeats.node.new_key_senders.lock().insert(beat.node);
                }
                handle_heartbeat(&heartbeats, &beat, keepalive);
            }
            Err(problem) => {
                let is_member = heartbeats.node.members.has_endpoint(Endpoint(from));
                if is_member && member_rejections.record_and_excuse(from, clock::moment()) {
                    continue;
                }
                if let Some(count) = rejected.record_occurrence(from.ip()) {
                    heartbeats.node.log.raise(events::HeartbeatRejected {
                        from: from.ip().to_string(),
                        count,
                        problem: problem.to_string(),
                    });
                }
            }
        }
    }
}

fn handle_heartbeat(heartbeats: &Arc<Heartbeats>, beat: &Heartbeat, keepalive: &[u8]) {
    let node = &heartbeats.node;
    if Some(beat.node) == node.id() {
        return;
    }
    let now = clock::moment();
    if !node.incarnations(|incarnations| incarnations.record_message(now, beat.node, beat.incarnation)) {
        return;
    }
    heartbeats.leases.observe_heartbeat(now, beat);
    let changes = node.peers(|peers| peers.record_heartbeat(now, clock::wall(), beat));
    raise_changes(heartbeats, changes);
    if !keepalive.is_empty() {
        handle_keepalive(heartbeats, beat, keepalive);
    }
}

/// Handles a keepalive from the accepted incarnation of a member.
fn handle_keepalive(heartbeats: &Arc<Heartbeats>, beat: &Heartbeat, sealed: &[u8]) {
    let Some(engine) = heartbeats.node.engine() else { return };
    let Some(received) = engine.receive_keepalive(beat.node, sealed) else { return };
    heartbeats.node.vote.record_peer_contact();
    match received {
        ReceivedKeepalive::Round => heartbeats.round_arrived.notify_one(),
        ReceivedKeepalive::Ack(request) => {
            let request = request.filter(|request| request.incarnation == beat.incarnation);
            crate::leases::handle_keepalive_ack(&heartbeats.leases, &engine, request);
        }
        ReceivedKeepalive::Grant(grant) => crate::leases::renewal::apply_grant(&heartbeats.running, &grant),
    }
}

fn raise_changes(heartbeats: &Arc<Heartbeats>, changes: Vec<PeerChange>) {
    let node = &heartbeats.node;
    if changes.iter().any(|change| matches!(change, PeerChange::NodeUp(_) | PeerChange::NodeDown(_))) {
        heartbeats.leading.wake();
        crate::running::agents::update_monitors(&heartbeats.running);
    }
    for change in changes {
        let name = |id| node.members.member(id).map(|member| member.name);
        let address = |id, network: u8| node.members.endpoints(id).get(usize::from(network)).copied();
        match change {
            PeerChange::NodeUp(id) => {
                greet_peer(heartbeats, id);
                if let Some(node_name) = name(id) {
                    node.log.raise(events::NodeUp { node: node_name });
                }
            }
            PeerChange::NodeDown(id) => {
                crate::running::notes::on_node_down(&heartbeats.running, id);
                if let Some(node_name) = name(id) {
                    let silence = model::HumanDuration(large_cluster::silence_of(node, id));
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

fn greet_peer(heartbeats: &Heartbeats, id: NodeId) {
    // The peer may have been unknown or unreachable at this node's last hello. Until it receives one, it
    // treats this node's previous incarnation as current.
    heartbeats.hellos.repeat_hello(id);
    if !heartbeats.node.members.is_witness(id) && large_cluster::needs_note_exchange(&heartbeats.node) {
        crate::running::notes::exchange_notes(&heartbeats.running, id);
    }
}
