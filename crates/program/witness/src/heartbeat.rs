//! Sends and receives the witness's heartbeats, from which the nodes know that it is up.

use crate::Witness;
use crate::cluster_membership::{Acceptance, ClusterMembership};
use membership::datagram::{self, SEALED_LEN};
use model::stored::Heartbeat;
use node_data::{clock, disk_space};
use peer_network::links::source_address_for;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use tokio::net::UdpSocket;

/// Sends heartbeats to every node on every network. Never returns.
pub(crate) async fn run_sender(membership: Arc<ClusterMembership>) {
    let mut sequence = 0_u64;
    loop {
        clock::next_tick(membership.timers().heartbeat).await;
        sequence += 1;
        let votes = membership.engine().is_some_and(|engine| !engine.has_stopped());
        // With a full disk, the witness votes for as long as it can, but the nodes must not rely on it.
        if votes
            && membership.acceptance() == Acceptance::Accepted
            && !disk_space::is_full(membership.dir.path())
        {
            send_heartbeat(&membership, sequence);
        }
    }
}

fn send_heartbeat(membership: &ClusterMembership, sequence: u64) {
    let Some(witness) = membership.witness.upgrade() else { return };
    let own_ips: Vec<IpAddr> = witness.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
    for (network, (own, socket)) in own_ips.iter().zip(&witness.sockets).enumerate() {
        let Some(socket) = socket.lock().unwrap_or_else(PoisonError::into_inner).clone() else { continue };
        let beat = Heartbeat {
            node: membership.id(),
            incarnation: membership.incarnation(),
            network: u8::try_from(network).unwrap_or(u8::MAX),
            sequence,
            clock: clock::wall(),
            boot: clock::moment(),
        };
        let sealed = datagram::seal(&membership.heartbeat_key, &beat);
        let endpoints = membership.member_directory.members().into_iter().filter(|member| !member.witness);
        for endpoint in endpoints.flat_map(|member| member.endpoints) {
            if source_address_for(&own_ips, endpoint.0.ip()) == Some(*own) {
                // A send error is equivalent to a lost datagram: the receiver detects the missing heartbeat.
                let _ = socket.try_send_to(&sealed, endpoint.0);
            }
        }
    }
}

/// Receives heartbeats on one socket until it fails. They show which incarnation of each node is running.
pub(crate) async fn listen(witness: &Witness, socket: &UdpSocket) -> std::io::Error {
    let mut buffer = [0; SEALED_LEN + 1];
    loop {
        let length = match socket.recv_from(&mut buffer).await {
            Ok((length, _)) => length,
            // An earlier datagram was sent to a closed port.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => continue,
            Err(error) => return error,
        };
        for membership in witness.all_memberships() {
            if let Ok(beat) = datagram::open(&membership.heartbeat_key, &buffer[..length]) {
                membership.incarnations().record_message(clock::moment(), beat.node, beat.incarnation);
                break;
            }
        }
    }
}
