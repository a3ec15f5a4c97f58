//! Decides when the daemon is told that a running resource has become degraded, or has recovered.

use resource_api::Outcome;
use resource_api::message::NoticedBy;

/// The degradation that the daemon knows of.
#[derive(Debug, Default)]
pub(crate) struct Degradation {
    reason: Option<String>,
    /// Whether LooksAlive detects it. Otherwise only the more thorough IsAlive can show that it has ended.
    is_found_by_looks_alive: bool,
}

impl Degradation {
    /// The state after a start or a probe with this successful outcome.
    pub(crate) fn from_outcome(outcome: &Outcome) -> Self {
        let reason = Outcome::parse_degradation(&outcome.text).map(str::to_owned);
        Self { reason, is_found_by_looks_alive: false }
    }

    /// Records a successful health check, and returns whether the daemon must be told.
    pub(crate) fn record_check(&mut self, outcome: &Outcome, noticed_by: NoticedBy) -> bool {
        let reason = Outcome::parse_degradation(&outcome.text);
        if noticed_by == NoticedBy::LooksAlive {
            if reason.is_none() && !self.is_found_by_looks_alive {
                return false;
            }
            self.is_found_by_looks_alive = true;
        }
        self.is_found_by_looks_alive &= reason.is_some();
        std::mem::replace(&mut self.reason, reason.map(str::to_owned)).as_deref() != reason
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use NoticedBy::{IsAlive, LooksAlive};

    fn reported<const N: usize>(checks: [(NoticedBy, Option<&str>); N]) -> [bool; N] {
        let mut known = Degradation::default();
        checks.map(|(noticed_by, reason)| {
            let outcome = reason.into_iter().fold(Outcome::running(), Outcome::with_degradation);
            known.record_check(&outcome, noticed_by)
        })
    }

    #[test]
    fn each_change_of_the_reason_is_reported_once() {
        let checks = [None, Some("a"), Some("a"), Some("b"), None, None].map(|reason| (LooksAlive, reason));
        assert_eq!(reported(checks), [false, true, false, true, true, false]);
    }

    #[test]
    fn looks_alive_ends_only_a_degradation_that_it_detects() {
        let thorough = [(IsAlive, Some("a")), (LooksAlive, None), (IsAlive, Some("a")), (IsAlive, None)];
        assert_eq!(reported(thorough), [true, false, false, true]);
        let both = [(IsAlive, Some("a")), (LooksAlive, Some("a")), (LooksAlive, None)];
        assert_eq!(reported(both), [true, false, true]);
    }
}
