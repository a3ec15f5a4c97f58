//! Uses incarnations to distinguish a restarted node from a clone of it.
//!
//! A data directory can be duplicated, for example by cloning a virtual machine or restoring a disk image. Two
//! processes would then vote under one identity, or one process would vote without remembering its earlier votes. So
//! each start of a daemon generates a random [`Incarnation`], writes it to the data directory, and claims the node's
//! identity from its peers. A claim is
//!
//! * **stale** if the cluster has accepted an incarnation that this data directory never had, which means that the
//!   directory is an older copy;
//! * **contested** if another incarnation of the node sent a message recently. If that incarnation sends another one
//!   after the claim, the claim is rejected. If it stays silent, the daemon was restarted;
//! * **accepted** otherwise.

use crate::Moment;
use model::{Incarnation, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The decision on a claim to a node's identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    /// The claimant is now the node's current incarnation.
    Accepted,
    /// It is not yet known whether the current incarnation is alive. The claimant must retry.
    Contested {
        /// The delay before the next attempt.
        retry_after: Duration,
    },
    /// Another process is alive with this identity.
    Duplicate {
        /// The incarnation that holds the identity.
        first: Incarnation,
    },
}

#[derive(Debug, Clone, Copy)]
struct IdentityHolder {
    /// A claim replaces it only after it has been silent for the contest period.
    incarnation: Incarnation,
    last_seen: Moment,
    /// A competing incarnation, never `incarnation` itself, and the time of its first claim.
    contest: Option<(Incarnation, Moment)>,
}

/// The accepted incarnation of each node.
#[derive(Debug, Clone)]
pub struct Incarnations {
    contest: Duration,
    heartbeat: Duration,
    holders: BTreeMap<NodeId, IdentityHolder>,
}

impl Incarnations {
    /// Creates an empty table. `contest` and `heartbeat` come from [`crate::timers::Timers`].
    pub fn new(contest: Duration, heartbeat: Duration) -> Self {
        Self { contest, heartbeat, holders: BTreeMap::new() }
    }

    /// Replaces the timers.
    pub fn set_timers(&mut self, contest: Duration, heartbeat: Duration) {
        self.contest = contest;
        self.heartbeat = heartbeat;
    }

    /// Records an authenticated message from `node`. Returns whether it is from the accepted incarnation. The first
    /// incarnation seen for a node is accepted.
    pub fn record_message(&mut self, now: Moment, node: NodeId, incarnation: Incarnation) -> bool {
        let holder =
            self.holders.entry(node).or_insert(IdentityHolder { incarnation, last_seen: now, contest: None });
        let is_current = holder.incarnation == incarnation;
        if is_current {
            holder.last_seen = now;
        }
        is_current
    }

    /// Returns the incarnation of `node` whose heartbeats are accepted.
    pub fn current(&self, node: NodeId) -> Option<Incarnation> {
        self.holders.get(&node).map(|holder| holder.incarnation)
    }

    /// The time of the latest message from the accepted incarnation of each node.
    pub fn last_messages(&self) -> impl Iterator<Item = (NodeId, Moment)> {
        self.holders.iter().map(|(node, holder)| (*node, holder.last_seen))
    }

    /// Evaluates the claim of the incarnation `claimant` to be `node`.
    pub fn claim(&mut self, now: Moment, node: NodeId, claimant: Incarnation) -> Claim {
        let before = self.holders.get(&node).copied();
        let decision = self.decide_claim(now, node, claimant);
        debug_assert!(
            (decision == Claim::Accepted) == (self.current(node) == Some(claimant)),
            "exactly the accepted claimant has the identity"
        );
        if let Some((before, after)) = before.zip(self.holders.get(&node)) {
            self.assert_transition(now, &before, after);
        }
        decision
    }

    fn decide_claim(&mut self, now: Moment, node: NodeId, claimant: Incarnation) -> Claim {
        let fresh = IdentityHolder { incarnation: claimant, last_seen: now, contest: None };
        let Some(holder) = self.holders.get_mut(&node) else {
            self.holders.insert(node, fresh);
            return Claim::Accepted;
        };
        if holder.incarnation == claimant {
            return Claim::Accepted;
        }
        if now.since(holder.last_seen) >= self.contest {
            *holder = fresh;
            return Claim::Accepted;
        }
        let since = match holder.contest {
            Some((contender, since)) if contender == claimant => since,
            _ => {
                holder.contest = Some((claimant, now));
                now
            }
        };
        // A datagram that was in flight when its sender died can still arrive after the claim. Only a message that
        // arrives a full heartbeat interval later proves that the current incarnation is alive.
        if holder.last_seen >= since.plus(self.heartbeat) {
            return Claim::Duplicate { first: holder.incarnation };
        }
        Claim::Contested { retry_after: self.heartbeat }
    }

    fn assert_transition(&self, now: Moment, before: &IdentityHolder, after: &IdentityHolder) {
        let is_replaced = after.incarnation != before.incarnation;
        let was_silent = now.since(before.last_seen) >= self.contest;
        let contender = after.contest.map(|(contender, _)| contender);
        debug_assert!(!is_replaced || was_silent, "only a silent incarnation is replaced");
        debug_assert!(contender != Some(after.incarnation), "an incarnation does not contest itself");
    }

    /// Removes a node that is no longer a member.
    pub fn forget(&mut self, node: NodeId) {
        self.holders.remove(&node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::assert_panics;

    const NODE: NodeId = NodeId(2);
    const OLD: Incarnation = Incarnation([1; 8]);
    const NEW: Incarnation = Incarnation([2; 8]);

    fn at(ms: u64) -> Moment {
        Moment::from_ms(ms)
    }

    fn table() -> Incarnations {
        Incarnations::new(Duration::from_millis(500), Duration::from_millis(100))
    }

    #[test]
    fn restart_is_accepted_once_old_process_is_silent() {
        let mut table = table();
        assert!(table.record_message(at(0), NODE, OLD));
        assert!(matches!(table.claim(at(50), NODE, NEW), Claim::Contested { .. }));
        assert!(!table.record_message(at(60), NODE, NEW), "the claim is not accepted yet");
        // A delayed datagram from the dead process does not prove that it is alive.
        assert!(table.record_message(at(70), NODE, OLD));
        assert!(matches!(table.claim(at(300), NODE, NEW), Claim::Contested { .. }));
        assert_eq!(table.claim(at(570), NODE, NEW), Claim::Accepted);
        assert!(table.record_message(at(600), NODE, NEW));
        assert!(!table.record_message(at(610), NODE, OLD), "the old incarnation is now ignored");
    }

    #[test]
    fn clone_is_rejected_while_original_is_alive() {
        let mut table = table();
        table.record_message(at(0), NODE, OLD);
        assert!(matches!(table.claim(at(50), NODE, NEW), Claim::Contested { .. }));
        for ms in (100..1000).step_by(100) {
            table.record_message(at(ms), NODE, OLD);
        }
        assert_eq!(table.claim(at(1000), NODE, NEW), Claim::Duplicate { first: OLD });
        assert!(table.record_message(at(1001), NODE, OLD), "the first incarnation is unaffected");
    }

    #[test]
    fn first_claim_is_accepted() {
        let mut table = table();
        assert_eq!(table.claim(at(0), NODE, NEW), Claim::Accepted);
        assert_eq!(table.claim(at(1), NODE, NEW), Claim::Accepted, "a repeated claim is not contested");
    }

    #[test]
    fn invalid_change_of_incarnation_is_detected() {
        let before = IdentityHolder { incarnation: OLD, last_seen: at(0), contest: None };
        let check = |now_ms, contest| {
            table().assert_transition(
                at(now_ms),
                &before,
                &IdentityHolder { incarnation: NEW, contest, ..before },
            );
        };
        check(500, None);
        assert_panics("only a silent", || check(499, None));
        assert_panics("contest itself", || check(500, Some((NEW, at(50)))));
    }
}
