//! Tests of response parsing and of the takeover steps.

use super::*;

const N1: Key = Key(0xabcd_0000_0000_0001);
const N2: Key = Key(0xabcd_0000_0000_0002);
const FOREIGN: Key = Key(0x1234);

fn answer(length: u32, body: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, 9], length.to_be_bytes().as_slice(), body].concat()
}

fn holder_bytes(key: Key, scope_and_type: u8) -> Vec<u8> {
    [key.0.to_be_bytes().as_slice(), &[0, 0, 0, 0, 0, scope_and_type, 0, 0]].concat()
}

#[test]
fn keys_are_read_once_each() {
    assert_eq!(parse_keys(&answer(0, &[])), Ok(BTreeSet::new()));
    let body = [N2, N1, N2].map(|key| key.0.to_be_bytes()).concat();
    assert_eq!(parse_keys(&answer(24, &body)), Ok(BTreeSet::from([N1, N2])));
    // The rest of the buffer is not part of the response.
    assert_eq!(parse_keys(&answer(8, &body)), Ok(BTreeSet::from([N2])));
}

#[test]
fn an_answer_that_is_longer_than_its_buffer_says_how_long_it_is() {
    assert_eq!(parse_keys(&answer(24, &[0; 16])), Err(Unreadable::NeedsBytes(32)));
    assert_eq!(parse_holder(&answer(16, &[0; 15])), Err(Unreadable::NeedsBytes(24)));
    let endless = Unreadable::NeedsBytes(8 + u32::MAX as usize);
    assert_eq!(parse_keys(&answer(u32::MAX, &[])), Err(endless));
}

#[test]
fn malformed_answers_are_refused() {
    for length in 0..8 {
        assert_eq!(parse_keys(&vec![0; length]), Err(Unreadable::Malformed), "{length} bytes");
        assert_eq!(parse_holder(&vec![0xff; length]), Err(Unreadable::Malformed), "{length} bytes");
    }
    assert_eq!(parse_keys(&answer(7, &[0; 7])), Err(Unreadable::Malformed));
    for length in [1, 8, 15, 17] {
        let body = vec![0; length as usize];
        assert_eq!(parse_holder(&answer(length, &body)), Err(Unreadable::Malformed), "{length} bytes");
    }
}

#[test]
fn the_holder_is_read_with_its_type() {
    assert_eq!(parse_holder(&answer(0, &[0; 16])), Ok(None));
    let expected = Holder { key: N1, kind: WRITE_EXCLUSIVE_REGISTRANTS_ONLY };
    assert_eq!(parse_holder(&answer(16, &holder_bytes(N1, 5))), Ok(Some(expected)));
    // The upper half of the byte is the scope.
    let expected = Holder { key: N2, kind: 1 };
    assert_eq!(parse_holder(&answer(16, &holder_bytes(N2, 0x21))), Ok(Some(expected)));
}

#[test]
fn sense_data_are_read_in_both_formats() {
    let fixed = [0x70, 0, 0x05, 0, 0, 0, 0, 10, 0, 0, 0, 0, 0x20, 0x00];
    assert_eq!(Sense::parse(&fixed), Some(Sense { key: Sense::ILLEGAL_REQUEST, code: (0x20, 0) }));
    let descriptor = [0x72, 0x06, 0x2a, 0x03];
    assert_eq!(Sense::parse(&descriptor), Some(Sense { key: Sense::UNIT_ATTENTION, code: (0x2a, 3) }));
    assert_eq!(Sense::parse(&fixed[..3]), Some(Sense { key: Sense::ILLEGAL_REQUEST, code: (0, 0) }));
    for unreadable in [&[][..], &[0x70], &[0x70, 0], &[0x72], &[0, 0, 5]] {
        assert_eq!(Sense::parse(unreadable), None, "{unreadable:?}");
    }
}

/// A model of a SCSI target as the standard describes it, with one registration per node instead of per path.
#[derive(Default)]
struct Target(Registrations);

impl Target {
    fn register(&mut self, key: Key) {
        self.0.keys.insert(key);
    }

    fn carry_out(&mut self, own: Key, step: Step) {
        let kind = WRITE_EXCLUSIVE_REGISTRANTS_ONLY;
        let is_registered = self.0.keys.contains(&own);
        match step {
            Step::Preempt(other) if is_registered => {
                self.0.keys.remove(&other);
                if self.0.holder.is_some_and(|holder| holder.key == other) {
                    self.0.holder = Some(Holder { key: own, kind });
                }
            }
            Step::Reserve if is_registered && self.0.holder.is_none() => {
                self.0.holder = Some(Holder { key: own, kind });
            }
            Step::Release(holder) if holder.key == own => self.0.holder = None,
            _ => {}
        }
    }

    /// Runs a takeover without interference from other nodes, and returns its final step.
    fn takeover(&mut self, own: Key) -> Step {
        for _ in 0..10 {
            let step = next_step(&self.0, own, |key| key != FOREIGN);
            if matches!(step, Step::Finished | Step::Foreign(_) | Step::Overtaken) {
                return step;
            }
            self.carry_out(own, step);
        }
        panic!("the takeover does not terminate: {:?}", self.0);
    }
}

#[test]
fn a_takeover_leaves_one_registered_node_that_holds_the_reservation() {
    let reserved = |key, kind| Some(Holder { key, kind });
    for (keys, holder) in [
        (vec![], None),
        (vec![N2], reserved(N2, WRITE_EXCLUSIVE_REGISTRANTS_ONLY)),
        // The other node crashed between registering and reserving.
        (vec![N2], None),
        // A previous incarnation of this node holds a reservation of another type.
        (vec![N1], reserved(N1, 1)),
        (vec![N1, N2], reserved(N1, WRITE_EXCLUSIVE_REGISTRANTS_ONLY)),
    ] {
        let mut target = Target(Registrations { keys: keys.into_iter().collect(), holder });
        target.register(N1);
        assert_eq!(target.takeover(N1), Step::Finished, "{holder:?}");
        assert_eq!(target.0.keys, BTreeSet::from([N1]));
        assert_eq!(target.0.holder, reserved(N1, WRITE_EXCLUSIVE_REGISTRANTS_ONLY));
    }
}

#[test]
fn a_foreign_reservation_is_left_alone_and_a_foreign_registration_ignored() {
    let mut target = Target::default();
    target.register(FOREIGN);
    target.register(N1);
    assert_eq!(target.takeover(N1), Step::Finished);
    assert_eq!(target.0.keys, BTreeSet::from([FOREIGN, N1]));
    target.0.holder = Some(Holder { key: FOREIGN, kind: 3 });
    assert_eq!(target.takeover(N1), Step::Foreign(FOREIGN));
    assert_eq!(target.0.holder.map(|holder| holder.key), Some(FOREIGN));
}

#[test]
fn of_two_nodes_at_the_same_time_one_has_the_disk_whatever_the_order_of_their_steps() {
    for order in 0_u32..1 << 12 {
        let mut target = Target::default();
        target.register(N1);
        target.register(N2);
        // Each node decides on the state that it read before the other node's step.
        let mut read = [target.0.clone(), target.0.clone()];
        for turn in 0..12 {
            let node = (order >> turn & 1) as usize;
            let own = [N1, N2][node];
            target.carry_out(own, next_step(&read[node], own, |_| true));
            read[node] = target.0.clone();
        }
        let finished = [N1, N2]
            .map(|own| next_step(&target.0, own, |_| true) == Step::Finished)
            .iter()
            .filter(|is| **is)
            .count();
        assert!(finished <= 1, "both nodes finished after the interleaving {order:#b}");
        let last = [N1, N2].map(|own| target.takeover(own));
        assert!(
            last.contains(&Step::Finished) && last.contains(&Step::Overtaken),
            "{last:?} after {order:#b}"
        );
    }
}
