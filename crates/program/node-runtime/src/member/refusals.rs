//! The current refusals between this node and other members, in both directions. The module `refusals` finds those of
//! other nodes, and `hello` records this node's own.

use super::LocalMember;
use api::Alarm;
use model::{Moment, NodeId};
use node_data::clock;
use nonpoison::Mutex;
use peer_network::links::refusal::Refusal;
use std::collections::BTreeMap;
use std::time::Duration;

/// A refusal is an alarm after this long. A node refuses a new member briefly while it looks up its certificate.
const ALARM_DELAY: Duration = Duration::from_secs(5);

/// A rejected daemon repeats its hello twice a second, so it has stopped or been accepted if none arrives for this long.
const REJECTION_EXPIRY: Duration = Duration::from_secs(10);

/// Another node's refusal of this one.
#[derive(Debug, Clone, Copy)]
struct Observed {
    refusal: Refusal,
    since: Moment,
    /// Whether the latest query found it. One query without a response does not end a refusal.
    is_confirmed: bool,
}

/// The state that `status` shows.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    by_others: Mutex<BTreeMap<NodeId, Observed>>,
    /// The time and the text of the latest rejected hello, by member and event number.
    by_this_node: Mutex<BTreeMap<(NodeId, u32), (Moment, String)>>,
}

impl Refusals {
    /// Records the result of a query of all unreachable nodes.
    pub(crate) fn record_query(&self, now: Moment, found: &BTreeMap<NodeId, Refusal>) {
        let mut known = self.by_others.lock();
        known.retain(|id, it| found.contains_key(id) || std::mem::take(&mut it.is_confirmed));
        for (id, refusal) in found {
            let since = known.get(id).map_or(now, |it| it.since);
            known.insert(*id, Observed { refusal: *refusal, since, is_confirmed: true });
        }
    }

    /// Records that this node has rejected a hello, for the reason that `event` reports.
    pub(crate) fn record_rejected_hello(&self, member: NodeId, event: u32, text: String) {
        self.by_this_node.lock().insert((member, event), (clock::moment(), text));
    }

    pub(crate) fn forget_all(&self) {
        self.by_others.lock().clear();
        self.by_this_node.lock().clear();
    }

    fn older_than(&self, now: Moment, age: Duration) -> BTreeMap<NodeId, Refusal> {
        let known = self.by_others.lock();
        known.iter().filter(|(_, it)| now.since(it.since) >= age).map(|(id, it)| (*id, it.refusal)).collect()
    }
}

impl LocalMember {
    /// The nodes that send no valid heartbeats, and respond with a refusal.
    pub(crate) fn current_refusals(&self) -> BTreeMap<NodeId, Refusal> {
        self.refusals_older_than(Duration::ZERO)
    }

    /// Those of [`Self::current_refusals`] that have lasted long enough for an alarm.
    pub(crate) fn lasting_refusals(&self) -> BTreeMap<NodeId, Refusal> {
        self.refusals_older_than(ALARM_DELAY)
    }

    fn refusals_older_than(&self, age: Duration) -> BTreeMap<NodeId, Refusal> {
        let mut found = self.refusals.older_than(clock::moment(), age);
        found.retain(|id, _| !self.is_up(*id) && self.members.member(*id).is_some());
        found
    }

    /// A clause that names the node and its reason.
    pub(crate) fn describe_refusal(&self, by: NodeId, refusal: Refusal) -> String {
        format!("{} responds, but refuses this node: {refusal}", self.members.name(by))
    }

    /// The alarms for members whose hellos this node keeps rejecting.
    pub(crate) fn rejected_hello_alarms(&self) -> Vec<Alarm> {
        let (now, mut rejected) = (clock::moment(), self.refusals.by_this_node.lock());
        rejected.retain(|_, (at, _)| now.since(*at) < REJECTION_EXPIRY);
        let alarms = rejected.iter().filter_map(|((id, event), (_, text))| {
            Some(Alarm {
                event: *event,
                node: self.members.member(*id)?.name.to_string(),
                text: text.clone(),
            })
        });
        alarms.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_outlasts_one_unanswered_query_but_not_two() {
        let (refusals, found) = (Refusals::default(), BTreeMap::from([(NodeId(2), Refusal::UnknownClient)]));
        let query = |secs: u64, found: &BTreeMap<NodeId, Refusal>| {
            let now = Moment::from_ms(secs * 1_000);
            refusals.record_query(now, found);
            [Duration::ZERO, ALARM_DELAY].map(|age| refusals.older_than(now, age).len())
        };
        let none = BTreeMap::new();
        assert_eq!([query(0, &found), query(3, &none), query(6, &found)], [[1, 0], [1, 0], [1, 1]]);
        assert_eq!([query(7, &none), query(8, &none), query(9, &found)], [[1, 1], [0, 0], [1, 0]]);
    }
}
