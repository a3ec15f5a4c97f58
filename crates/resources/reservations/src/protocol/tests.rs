//! Tests of response parsing and of the takeover steps.

use super::*;

const N1: Key = Key(0xabcd_0000_0000_0001);
const N2: Key = Key(0xabcd_0000_0000_0002);
const FOREIGN: Key = Key(0x1234);

fn build_response(length: u32, body: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, 9], length.to_be_bytes().as_slice(), body].concat()
}

fn holder_bytes(key: Key, scope_and_type: u8) -> Vec<u8> {
    [key.0.to_be_bytes().as_slice(), &[0, 0, 0, 0, 0, scope_and_type, 0, 0]].concat()
}

#[test]
fn duplicate_keys_are_merged() {
    assert_eq!(parse_keys(&build_response(0, &[])), Ok(BTreeSet::new()));
    let body = [N2, N1, N2].map(|key| key.0.to_be_bytes()).concat();
    assert_eq!(parse_keys(&build_response(24, &body)), Ok(BTreeSet::from([N1, N2])));
    // The rest of the buffer is not part of the response.
    assert_eq!(parse_keys(&build_response(8, &body)), Ok(BTreeSet::from([N2])));
}

#[test]
fn truncated_response_reports_required_length() {
    assert_eq!(parse_keys(&build_response(24, &[0; 16])), Err(ResponseError::NeedsBytes(32)));
    assert_eq!(parse_holder(&build_response(16, &[0; 15])), Err(ResponseError::NeedsBytes(24)));
    let endless = ResponseError::NeedsBytes(8 + u32::MAX as usize);
    assert_eq!(parse_keys(&build_response(u32::MAX, &[])), Err(endless));
}

#[test]
fn malformed_responses_are_rejected() {
    for length in 0..8 {
        assert_eq!(parse_keys(&vec![0; length]), Err(ResponseError::Malformed), "{length} bytes");
        assert_eq!(parse_holder(&vec![0xff; length]), Err(ResponseError::Malformed), "{length} bytes");
    }
    assert_eq!(parse_keys(&build_response(7, &[0; 7])), Err(ResponseError::Malformed));
    for length in [1, 8, 15, 17] {
        let body = vec![0; length as usize];
        assert_eq!(
            parse_holder(&build_response(length, &body)),
            Err(ResponseError::Malformed),
            "{length} bytes"
        );
    }
}

#[test]
fn holder_is_parsed_with_its_type() {
    assert_eq!(parse_holder(&build_response(0, &[0; 16])), Ok(None));
    let expected = ReservationHolder { key: N1, kind: WRITE_EXCLUSIVE_REGISTRANTS_ONLY };
    assert_eq!(parse_holder(&build_response(16, &holder_bytes(N1, 5))), Ok(Some(expected)));
    // The upper half of the byte is the scope.
    let expected = ReservationHolder { key: N2, kind: 1 };
    assert_eq!(parse_holder(&build_response(16, &holder_bytes(N2, 0x21))), Ok(Some(expected)));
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

    fn execute(&mut self, own: Key, step: Step) {
        let kind = WRITE_EXCLUSIVE_REGISTRANTS_ONLY;
        let is_registered = self.0.keys.contains(&own);
        match step {
            Step::Preempt(other) if is_registered => {
                self.0.keys.remove(&other);
                if self.0.holder.is_some_and(|holder| holder.key == other) {
                    self.0.holder = Some(ReservationHolder { key: own, kind });
                }
            }
            Step::Reserve if is_registered && self.0.holder.is_none() => {
                self.0.holder = Some(ReservationHolder { key: own, kind });
            }
            Step::Release(holder) if holder.key == own => self.0.holder = None,
            _ => {}
        }
    }

    /// Runs a takeover without interference from other nodes, and returns its final step.
    fn takeover(&mut self, own: Key) -> Step {
        for _ in 0..10 {
            let step = next_step(&self.0, own, |key| key != FOREIGN);
            if matches!(step, Step::Finished | Step::Foreign(_) | Step::Preempted) {
                return step;
            }
            self.execute(own, step);
        }
        panic!("the takeover does not terminate: {:?}", self.0);
    }
}

#[test]
fn takeover_leaves_one_registrant_holding_reservation() {
    let reserved = |key, kind| Some(ReservationHolder { key, kind });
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
fn foreign_reservation_and_registration_are_preserved() {
    let mut target = Target::default();
    target.register(FOREIGN);
    target.register(N1);
    assert_eq!(target.takeover(N1), Step::Finished);
    assert_eq!(target.0.keys, BTreeSet::from([FOREIGN, N1]));
    target.0.holder = Some(ReservationHolder { key: FOREIGN, kind: 3 });
    assert_eq!(target.takeover(N1), Step::Foreign(FOREIGN));
    assert_eq!(target.0.holder.map(|holder| holder.key), Some(FOREIGN));
}

#[test]
fn concurrent_takeovers_have_one_winner_in_every_interleaving() {
    for order in 0_u32..1 << 12 {
        let mut target = Target::default();
        target.register(N1);
        target.register(N2);
        // Each node decides on the state that it read before the other node's step.
        let mut read = [target.0.clone(), target.0.clone()];
        for turn in 0..12 {
            let node = (order >> turn & 1) as usize;
            let own = [N1, N2][node];
            target.execute(own, next_step(&read[node], own, |_| true));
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
            last.contains(&Step::Finished) && last.contains(&Step::Preempted),
            "{last:?} after {order:#b}"
        );
    }
}

#[test]
fn holder_is_preempted_after_other_rivals() {
    let holder = Some(ReservationHolder { key: Key(1), kind: WRITE_EXCLUSIVE_REGISTRANTS_ONLY });
    let found = Registrations { keys: [1, 2, 3].map(Key).into(), holder };
    assert_eq!(next_step(&found, Key(3), |_| true), Step::Preempt(Key(2)));
}
