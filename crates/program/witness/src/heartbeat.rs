//! Heartbeats: by them the nodes know that the witness is there.

use crate::Witness;
use crate::seat::{Seat, Welcome};
use membership::datagram::{self, SEALED_LEN};
use model::stored::Heartbeat;
use node_data::{clock, disk_space};
use peer_network::links::same_network;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use tokio::net::UdpSocket;

/// Sends heartbeats to every node on every network, for ever.
pub(crate) async fn send(seat: Arc<Seat>) {
    let mut sequence = 0_u64;
    loop {
        clock::beat(seat.timers().heartbeat).await;
        sequence += 1;
        let votes = seat.engine().is_some_and(|engine| !engine.has_stopped());
        // With a full disk it votes for as long as it can, but the nodes must not count on it.
        if votes && seat.welcome() == Welcome::Given && !disk_space::is_full(seat.dir.path()) {
            send_one(&seat, sequence);
        }
    }
}

fn send_one(seat: &Seat, sequence: u64) {
    let Some(witness) = seat.witness.upgrade() else { return };
    let own_ips: Vec<IpAddr> = witness.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
    for (network, (own, socket)) in own_ips.iter().zip(&witness.sockets).enumerate() {
        let Some(socket) = socket.lock().unwrap_or_else(PoisonError::into_inner).clone() else { continue };
        let beat = Heartbeat {
            node: seat.id(),
            incarnation: seat.incarnation(),
            network: u8::try_from(network).unwrap_or(u8::MAX),
            sequence,
            clock: clock::wall(),
            boot: clock::moment(),
        };
        let sealed = datagram::seal(&seat.heartbeat_key, &beat);
        let endpoints = seat.book.members().into_iter().filter(|member| !member.witness);
        for endpoint in endpoints.flat_map(|member| member.endpoints) {
            if same_network(&own_ips, endpoint.0.ip()) == Some(*own) {
                // A datagram that cannot be sent is a datagram lost; its absence is what tells.
                let _ = socket.try_send_to(&sealed, endpoint.0);
            }
        }
    }
}

/// Hears heartbeats on one socket until it fails. They tell which life of a node is alive.
pub(crate) async fn listen(witness: &Witness, socket: &UdpSocket) -> std::io::Error {
    let mut buffer = [0; SEALED_LEN + 1];
    loop {
        let length = match socket.recv_from(&mut buffer).await {
            Ok((length, _)) => length,
            // An earlier datagram met a closed port.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => continue,
            Err(error) => return error,
        };
        for seat in witness.all_seats() {
            if let Ok(beat) = datagram::open(&seat.heartbeat_key, &buffer[..length]) {
                seat.incarnations().heard(clock::moment(), beat.node, beat.incarnation);
                break;
            }
        }
    }
}
