//! Sends and receives the witness's heartbeats, from which the nodes know that it is up.

use crate::Witness;
use crate::cluster_membership::{Acceptance, ClusterMembership};
use membership::datagram::{self, SEALED_LEN};
use model::NodeId;
use model::stored::Heartbeat;
use node_data::{clock, disk_space};
use peer_network::links::source_address_for;
use peer_network::network::DatagramSocket;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use store::engine::{KEEPALIVE_LEN_MAX, ReceivedKeepalive};

/// Sends heartbeats to every node on every network. Never returns.
pub(crate) async fn run_sender(membership: Arc<ClusterMembership>) {
    loop {
        clock::next_tick(membership.timers().heartbeat).await;
        tick(&membership, false);
    }
}

/// Sends a heartbeat with the keepalive acknowledgement that is due. If `is_ack_only` is set, only the leader gets it.
fn tick(membership: &ClusterMembership, is_ack_only: bool) {
    let Some(engine) = membership.engine().filter(|engine| !engine.has_stopped()) else { return };
    let keepalives = engine.keepalive_tick(None).messages;
    if is_reliable(membership) {
        send_heartbeat(membership, &keepalives, is_ack_only);
    }
}

/// With a full or failing disk, or without its files, the witness votes for as long as it can, but the nodes must not
/// rely on it.
pub(crate) fn is_reliable(membership: &ClusterMembership) -> bool {
    membership.acceptance() == Acceptance::Accepted
        && membership.write_probe.problem().is_none()
        && membership.dir.file_watch().lost_files().is_none()
        && !disk_space::is_full(membership.dir.path())
}

fn send_heartbeat(membership: &ClusterMembership, keepalives: &[(NodeId, Vec<u8>)], is_ack_only: bool) {
    // Shared by all clusters, because sequence numbers only have to increase.
    static SEQUENCE: AtomicU64 = AtomicU64::new(1);
    let sequence = SEQUENCE.fetch_add(1, Ordering::Relaxed);
    let Some(witness) = membership.witness.upgrade() else { return };
    let own_ips: Vec<IpAddr> = witness.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
    let foreign = membership.foreign_endpoints.lock().clone();
    for (network, (own, socket)) in own_ips.iter().zip(&witness.sockets).enumerate() {
        let Some(socket) = socket.lock().clone() else { continue };
        let beat = Heartbeat {
            node: membership.id(),
            incarnation: membership.incarnation(),
            network: u8::try_from(network).unwrap_or(u8::MAX),
            sequence,
            clock: clock::wall(),
            boot: clock::moment(),
        };
        let sealed = datagram::seal(&membership.keys().heartbeat.sending, &beat);
        for member in membership.member_directory.members().into_iter().filter(|member| !member.witness) {
            let keepalive = keepalives.iter().find(|(to, _)| *to == member.id).map(|(_, sealed)| &sealed[..]);
            if is_ack_only && keepalive.is_none() {
                continue;
            }
            let datagram = [&sealed[..], keepalive.unwrap_or_default()].concat();
            for endpoint in member.endpoints.iter().filter(|endpoint| !foreign.contains(endpoint)) {
                if source_address_for(&own_ips, endpoint.0.ip()) == Some(*own) {
                    socket.send_to(&datagram, endpoint.0);
                }
            }
        }
    }
}

/// Receives heartbeats on one socket until it fails. They show which incarnation of each node is running.
pub(crate) async fn listen(witness: &Witness, socket: &DatagramSocket) -> std::io::Error {
    let mut buffer = [0; SEALED_LEN + KEEPALIVE_LEN_MAX + 1];
    loop {
        let length = match socket.recv_from(&mut buffer).await {
            Ok((length, _)) => length,
            // An earlier datagram was sent to a closed port.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => continue,
            Err(error) => return error,
        };
        let (heartbeat, keepalive) = buffer[..length].split_at(length.min(SEALED_LEN));
        for membership in witness.all_memberships() {
            if let Ok((beat, _)) = datagram::open_with_any(&membership.keys().heartbeat, heartbeat) {
                let is_accepted =
                    membership.incarnations().record_message(clock::moment(), beat.node, beat.incarnation);
                let engine = membership.engine().filter(|_| is_accepted && !keepalive.is_empty());
                if engine.and_then(|engine| engine.receive_keepalive(beat.node, keepalive))
                    == Some(ReceivedKeepalive::Round)
                {
                    tick(&membership, true);
                }
                break;
            }
        }
    }
}
