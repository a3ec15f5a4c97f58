//! Heartbeat datagrams from unauthenticated senders and from faulty members.

use super::{Target, ensure};
use membership::datagram::{Key, SEALED_LEN, open, seal};
use model::stored::{HEARTBEAT_BODY_LEN, Heartbeat};
use model::{Incarnation, Moment, NodeId, Timestamp};

const KEY: Key = [7; 32];
const WRONG_KEY: Key = [8; 32];

/// Arbitrary data on the heartbeat port.
pub(super) const DATAGRAM: Target = Target {
    name: "datagram",
    description: "an unauthenticated heartbeat datagram",
    run: |bytes| {
        ensure(open(&WRONG_KEY, bytes).is_err(), "a datagram was accepted with the wrong key")?;
        let Ok(beat) = open(&KEY, bytes) else { return Ok(()) };
        ensure(seal(&KEY, &beat) == bytes, "the datagram does not round-trip")?;
        // Mutations can cancel each other out, so an accepted input must be identical to a seed.
        ensure(seeds().iter().any(|seed| seed == bytes), "a modified datagram was accepted")
    },
    seeds,
    dictionary: &["SFHB", "\u{1}"],
};

/// Heartbeat bodies that are correctly authenticated.
pub(super) const SEALED: Target = Target {
    name: "sealed-datagram",
    description: "a heartbeat from a sender that has the cluster key",
    run: |body| {
        let decoded = Heartbeat::decode(body);
        let Ok(beat) = decoded else { return Ok(()) };
        // Compare values, not bytes: a clock beyond the range of a timestamp is clamped to the maximum.
        ensure(Heartbeat::decode(&beat.encode()) == Ok(beat), "the heartbeat does not round-trip")?;
        let sealed = seal(&KEY, &beat);
        ensure(sealed.len() == SEALED_LEN, "the sealed heartbeat has the wrong length")?;
        ensure(open(&KEY, &sealed) == Ok(beat), "the sealed heartbeat does not round-trip")
    },
    seeds: || seeds().iter().map(|sealed| sealed[..HEARTBEAT_BODY_LEN].to_vec()).collect(),
    dictionary: &["SFHB", "\u{1}", "\u{2}"],
};

fn seeds() -> Vec<Vec<u8>> {
    [(1, 0, 1), (2, 7, u64::MAX), (u64::MAX, 255, 0)]
        .map(|(node, network, sequence)| Heartbeat {
            node: NodeId(node),
            incarnation: Incarnation([9; 8]),
            network,
            sequence,
            clock: Timestamp::from_unix_ms(1_795_372_200_123),
            boot: Moment(std::time::Duration::from_nanos(sequence)),
        })
        .iter()
        .map(|beat| seal(&KEY, beat).to_vec())
        .collect()
}
