//! The changes of a record that a request may cause. Builds with debug assertions check each request.

use model::NodeId;
use model::stored::ReplicaRecord;

/// A record before and after a request of `node`.
pub(super) struct Transition<'a> {
    pub(super) before: &'a ReplicaRecord,
    pub(super) after: &'a ReplicaRecord,
    pub(super) node: NodeId,
    /// The group's setting `promote_stale`.
    pub(super) promotes_stale: bool,
}

impl Transition<'_> {
    pub(super) fn assert_rejection(&self) {
        debug_assert!(self.after == self.before, "a rejected request changes nothing");
    }

    pub(super) fn assert_promotion(&self) {
        let Self { before, after, node, promotes_stale } = *self;
        let is_first = before.identity.is_none();
        let has_consent = before.consent == Some(node);
        let was_in_sync = before.in_sync.contains(&node) && !before.is_distrusted;
        let may_lose_writes = !is_first && !was_in_sync;
        self.assert_new_version();
        // A request can name any timeline, and the epoch saturates.
        debug_assert!(
            after.epoch > before.epoch || after.epoch == u64::MAX,
            "rule 1: a promotion begins an epoch"
        );
        debug_assert!(after.in_sync.contains(&node), "rule 1: a new primary is a member");
        debug_assert!(
            !may_lose_writes || has_consent || promotes_stale,
            "rules 1 and 9: a loss needs consent"
        );
        debug_assert!(!may_lose_writes || after.in_sync.len() == 1, "after a loss, no replica is in sync");
        debug_assert!(!may_lose_writes || after.lossy_epoch == after.epoch, "rule 8: a loss is recorded");
        debug_assert!(
            is_first || has_consent || after.identity == before.identity,
            "rule 6: another data set needs consent"
        );
        debug_assert!(after.consent.is_none(), "consent applies to one promotion");
    }

    pub(super) fn assert_update(&self) {
        let Self { before, after, node, .. } = *self;
        self.assert_new_version();
        debug_assert!(before.primary == Some(node), "only the primary changes the set");
        debug_assert!(after.primary == before.primary, "only a promotion changes the primary");
        debug_assert!(after.epoch == before.epoch, "only a promotion changes the epoch");
        debug_assert!(after.identity == before.identity, "only a promotion changes the data set");
        debug_assert!(after.position >= before.position, "rule 6: the position never decreases in an epoch");
    }

    fn assert_new_version(&self) {
        debug_assert!(
            self.after.version > self.before.version,
            "rule 3: a change invalidates earlier requests"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::stored::{DataIdentity, LogPosition};
    use test_support::assert_panics;

    const PRIMARY: NodeId = NodeId(1);
    const MEMBER: NodeId = NodeId(2);

    /// Changes the record before and after a valid transition.
    type Corruption = fn(&mut ReplicaRecord, &mut ReplicaRecord);

    fn established_record() -> ReplicaRecord {
        ReplicaRecord {
            identity: Some(DataIdentity { id: "a".to_owned(), format: 15 }),
            epoch: 3,
            primary: Some(PRIMARY),
            in_sync: [PRIMARY, MEMBER].into(),
            position: Some(LogPosition { timeline: 3, offset: 500 }),
            ..ReplicaRecord::default()
        }
    }

    #[test]
    fn each_invalid_promotion_is_detected() {
        let check = |corrupt: Corruption| {
            let mut before = established_record();
            let mut after = ReplicaRecord { version: 1, epoch: 4, primary: Some(MEMBER), ..before.clone() };
            corrupt(&mut before, &mut after);
            Transition { before: &before, after: &after, node: MEMBER, promotes_stale: false }
                .assert_promotion();
        };
        check(|_, _| {});
        assert_panics("earlier requests", || check(|_, after| after.version = 0));
        assert_panics("begins an epoch", || check(|_, after| after.epoch = 3));
        assert_panics("is a member", || check(|_, after| after.in_sync = [PRIMARY].into()));
        assert_panics("a loss needs consent", || check(|before, _| before.in_sync = [PRIMARY].into()));
        assert_panics("a loss needs consent", || check(|before, _| before.is_distrusted = true));
        assert_panics("another data set", || check(|_, after| after.identity = None));
        assert_panics("one promotion", || check(|_, after| after.consent = Some(PRIMARY)));
    }

    #[test]
    fn promotion_that_hides_a_loss_is_detected() {
        let before = ReplicaRecord { in_sync: [PRIMARY].into(), ..established_record() };
        let check = |in_sync: &[NodeId], lossy_epoch| {
            let in_sync = in_sync.iter().copied().collect();
            let after = ReplicaRecord { version: 1, epoch: 4, in_sync, lossy_epoch, ..before.clone() };
            Transition { before: &before, after: &after, node: MEMBER, promotes_stale: true }
                .assert_promotion();
        };
        check(&[MEMBER], 4);
        assert_panics("no replica is in sync", || check(&[PRIMARY, MEMBER], 4));
        assert_panics("a loss is recorded", || check(&[MEMBER], 0));
    }

    #[test]
    fn each_invalid_update_is_detected() {
        let check = |corrupt: Corruption| {
            let mut before = established_record();
            let mut after = ReplicaRecord { version: 1, ..before.clone() };
            corrupt(&mut before, &mut after);
            Transition { before: &before, after: &after, node: PRIMARY, promotes_stale: false }
                .assert_update();
        };
        check(|_, _| {});
        assert_panics("earlier requests", || check(|_, after| after.version = 0));
        assert_panics("only the primary", || check(|before, _| before.primary = None));
        assert_panics("changes the primary", || check(|_, after| after.primary = Some(MEMBER)));
        assert_panics("changes the epoch", || check(|_, after| after.epoch = 4));
        assert_panics("changes the data set", || check(|_, after| after.identity = None));
        assert_panics("never decreases", || check(|_, after| after.position = None));
    }

    #[test]
    fn rejection_that_changes_the_record_is_detected() {
        let (before, after) = (&established_record(), &ReplicaRecord::default());
        let transition = Transition { before, after, node: MEMBER, promotes_stale: false };
        assert_panics("changes nothing", || transition.assert_rejection());
    }
}
