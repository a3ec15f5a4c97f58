//! Two primaries: instances of a replicated service on different nodes acknowledge writes during the same period.

use std::time::Duration;

use super::Violation;
use crate::client::{Acknowledgement, Instance};

/// The period in which an instance was certainly the primary. Its bounds do not depend on delays in the client.
#[derive(Debug)]
struct Term {
    instance: Instance,
    first_acknowledged: Duration,
    last_sent: Duration,
}

/// The terms of all primaries. An instance that is promoted again must have a new id.
#[derive(Debug, Default)]
pub(crate) struct PrimaryOracle(Vec<Term>);

impl PrimaryOracle {
    /// Takes the acknowledged writes, in the order of their acknowledgement.
    pub(crate) fn observe(&mut self, write: &Acknowledgement) -> Result<(), Violation> {
        let index = self.0.iter().rposition(|term| term.instance == write.instance).unwrap_or_else(|| {
            let instance = write.instance.clone();
            self.0.push(Term { instance, first_acknowledged: write.at, last_sent: write.sent });
            self.0.len() - 1
        });
        self.0[index].last_sent = self.0[index].last_sent.max(write.sent);
        let own = &self.0[index];
        let overlaps = |other: &&Term| {
            other.instance.node != own.instance.node
                && other.first_acknowledged < own.last_sent
                && own.first_acknowledged < other.last_sent
        };
        self.0.iter().find(overlaps).map_or(Ok(()), |other| {
            let text =
                format!("the primaries {} and {} acknowledged writes in turns", own.instance, other.instance);
            Err(Violation::TwoOwners(text))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each write is its instance, and the seconds at which it was sent and acknowledged.
    fn check(writes: &[(&str, u64, u64)]) -> Result<(), Violation> {
        let mut oracle = PrimaryOracle::default();
        writes.iter().try_for_each(|&(instance, sent, at)| {
            let [sent, at] = [sent, at].map(Duration::from_secs);
            oracle.observe(&Acknowledgement { id: 1, sent, at, instance: Instance::parse(instance).unwrap() })
        })
    }

    #[test]
    fn former_primary_that_acknowledges_a_new_write_is_violation() {
        let result = check(&[("n1/a", 0, 1), ("n2/b", 2, 3), ("n1/a", 4, 5)]);
        assert!(matches!(result, Err(Violation::TwoOwners(_))));
    }

    #[test]
    fn switchovers_and_delayed_acknowledgements_are_allowed() {
        assert_eq!(check(&[("n1/a", 0, 1), ("n2/b", 2, 3), ("n1/c", 4, 5)]), Ok(()));
        assert_eq!(check(&[("n1/a", 0, 1), ("n2/b", 3, 4), ("n1/a", 2, 5)]), Ok(()));
    }
}
