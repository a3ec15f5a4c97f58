//! The deadline that the kernel holds for each open gate, from which a renewal can tell that the gate had closed.

use execution::Target;
use execution::runner::{Enforcement, Enforcer};
use model::Moment;
use std::collections::BTreeMap;

/// The time at which each gate closes, or has closed.
#[derive(Debug, Default)]
pub(super) struct GateDeadlines(BTreeMap<Target, Moment>);

impl GateDeadlines {
    /// Records that a gate was opened.
    pub(super) fn set(&mut self, target: &Target, closes_at: Moment) {
        self.0.insert(target.clone(), closes_at);
    }

    /// Records that a gate was found closed at `now`, which may be before its deadline.
    pub(super) fn record_closed(&mut self, target: &Target, now: Moment) {
        let closes_at = self.0.entry(target.clone()).or_insert(now);
        *closes_at = now.min(*closes_at);
    }

    pub(super) fn forget(&mut self, target: &Target) {
        self.0.remove(target);
    }

    /// Records a renewal until `until` that finished at `now`. Returns the interruption, if the gate had closed.
    pub(super) fn record_renewal(
        &mut self,
        target: &Target,
        until: Moment,
        now: Moment,
        written: Result<(), String>,
    ) -> Option<Enforcement> {
        let Some(closes_at) = self.0.get_mut(target) else {
            // The gate of a new resource. If it cannot be written, it has one lease to recover.
            self.set(target, until);
            return None;
        };
        let at = *closes_at;
        let by = match written {
            Ok(()) => {
                *closes_at = until;
                Enforcer::LateGate
            }
            Err(error) => Enforcer::FailedGate(error),
        };
        (at <= now).then_some(Enforcement { at, by })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_reports_a_gate_only_if_it_had_closed() {
        let (target, ms) = (Target::Address([10, 0, 0, 9].into()), Moment::from_ms);
        let mut deadlines = GateDeadlines::default();
        let mut renew = |now, written| deadlines.record_renewal(&target, ms(now + 1_000), ms(now), written);
        assert_eq!(renew(0, Ok(())), None);
        assert_eq!(renew(999, Ok(())), None);
        assert_eq!(renew(2_100, Ok(())), Some(Enforcement { at: ms(1_999), by: Enforcer::LateGate }));
        assert_eq!(renew(2_200, Err("busy".to_owned())), None, "the gate is still open");
        let by = Enforcer::FailedGate("busy".to_owned());
        assert_eq!(renew(3_200, Err("busy".to_owned())), Some(Enforcement { at: ms(3_100), by }));
    }

    #[test]
    fn gate_that_was_removed_is_reported_before_its_deadline() {
        let (target, ms) = (Target::Address([10, 0, 0, 9].into()), Moment::from_ms);
        let mut deadlines = GateDeadlines::default();
        deadlines.set(&target, ms(1_000));
        deadlines.record_closed(&target, ms(300));
        let renewed = deadlines.record_renewal(&target, ms(1_300), ms(301), Ok(()));
        assert_eq!(renewed, Some(Enforcement { at: ms(300), by: Enforcer::LateGate }));
    }
}
