//! Lost writes, and the rule that keeps the test from destroying data itself.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::Duration;

use super::Violation;
use crate::client::Acknowledgement;
use crate::topology::HostId;

/// Every acknowledged write must be stored. A write without an acknowledgement may be stored or not.
pub(crate) fn check_stored<T: Ord + Debug>(
    location: &str,
    acknowledged: &BTreeSet<T>,
    stored: &BTreeSet<T>,
) -> Result<(), Violation> {
    let lost: Vec<_> = acknowledged.difference(stored).collect();
    let Some(first) = lost.first() else { return Ok(()) };
    let (lost, all) = (lost.len(), acknowledged.len());
    Err(Violation::LostWrite(format!("{location} lacks {lost} of {all} writes; the first is {first:?}")))
}

/// The ids of the writes that must be stored: all, except those in the last `loss_window` of a former primary.
/// `writes` are in the order of their acknowledgement.
pub(crate) fn select_durable(writes: &[Acknowledgement], loss_window: Option<Duration>) -> BTreeSet<u64> {
    let mut durable: BTreeSet<u64> = writes.iter().map(|write| write.id).collect();
    let Some(window) = loss_window else { return durable };
    let mut terms: Vec<_> = writes.chunk_by(|first, second| first.instance == second.instance).collect();
    terms.pop();
    for term in terms {
        let end = term.last().map_or(Duration::ZERO, |write| write.at);
        for write in term.iter().filter(|write| write.at + window >= end) {
            durable.remove(&write.id);
        }
    }
    durable
}

/// The texts that `steadfast export` may print: the last acknowledged one, and later ones of unknown outcome.
#[derive(Debug, Default)]
pub(crate) struct ConfigurationHistory(Vec<String>);

impl ConfigurationHistory {
    pub(crate) fn record(&mut self, text: String, acknowledged: bool) {
        if acknowledged {
            self.0.clear();
        }
        self.0.push(text);
    }

    /// Whether `text` was acknowledged, and no other text was submitted since.
    pub(crate) fn is_certainly(&self, text: &str) -> bool {
        self.0.len() == 1 && self.0[0] == text
    }

    pub(crate) fn check(&self, node: HostId, exported: &str) -> Result<(), Violation> {
        if self.0.iter().any(|text| text == exported) {
            return Ok(());
        }
        Err(Violation::LostWrite(format!("{node} exports an outdated configuration:\n{exported}")))
    }
}

/// The status must show each group under its name in the `exported` configuration.
pub(crate) fn check_names<'a>(
    node: HostId,
    exported: &str,
    mut shown: impl Iterator<Item = &'a str>,
) -> Result<(), Violation> {
    let is_configured = |name: &&str| {
        exported.split(['"', '\'']).any(|value| value == name.trim_end_matches(crate::names::VOLUME_SUFFIX))
    };
    shown.find(|name| !is_configured(name)).map_or(Ok(()), |name| {
        Err(Violation::LostWrite(format!("{node} shows the group {name}, which is not in its configuration")))
    })
}

/// Whether each data set has a current copy on another host than `host`. `copies` lists the hosts by data set.
pub(crate) fn may_erase(host: HostId, copies: &[Vec<HostId>]) -> bool {
    copies.iter().all(|holders| holders.iter().any(|holder| *holder != host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::MEMBERS;

    #[test]
    fn missing_acknowledged_write_is_violation() {
        assert_eq!(check_stored("the store", &[1, 3].into(), &[1, 2, 3].into()), Ok(()));
        let expected = Violation::LostWrite("the store lacks 1 of 2 writes; the first is 3".to_owned());
        assert_eq!(check_stored("the store", &[1, 3].into(), &[1, 2].into()), Err(expected));
    }

    #[test]
    fn group_under_a_former_name_is_violation() {
        let check = |shown| {
            check_names(MEMBERS[0], "name = \"web-r3\"\nname = 'batch'", [shown, "batch"].into_iter())
        };
        assert_eq!(check("web-r3"), Ok(()));
        assert!(check("web").is_err());
    }

    #[test]
    fn only_the_last_writes_of_a_former_primary_may_be_lost() {
        let writes = [("n1/a", 1), ("n1/a", 5), ("n1/a", 9), ("n2/b", 12)].map(|(instance, id)| {
            let (at, instance) = (Duration::from_secs(id), crate::client::Instance::parse(instance).unwrap());
            Acknowledgement { id, sent: at, at, instance }
        });
        assert_eq!(select_durable(&writes, Some(Duration::from_secs(5))), [1, 12].into());
        assert_eq!(select_durable(&writes, None), [1, 5, 9, 12].into());
    }

    #[test]
    fn outdated_configuration_is_violation() {
        let mut history = ConfigurationHistory::default();
        for (text, acknowledged) in [("old", true), ("acknowledged", true), ("timed out", false)] {
            history.record(text.to_owned(), acknowledged);
        }
        assert_eq!(history.check(MEMBERS[0], "acknowledged"), Ok(()));
        assert_eq!(history.check(MEMBERS[0], "timed out"), Ok(()));
        assert!(matches!(history.check(MEMBERS[0], "old"), Err(Violation::LostWrite(_))));
    }

    #[test]
    fn last_current_copy_is_not_erased() {
        let [n1, n2, n3] = MEMBERS;
        assert!(may_erase(n1, &[vec![n1, n2], vec![n3]]));
        assert!(!may_erase(n3, &[vec![n1, n2], vec![n3]]));
        assert!(!may_erase(n1, &[vec![]]));
    }
}
