//! Exchanges heartbeats between the peer tables of a whole cluster.

use super::*;
use crate::peers::{PeerChange, PeerTable};
use model::stored::Heartbeat;
use model::{Incarnation, Moment, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(100);
const SILENT_TICKS: u32 = 14;
const A: NodeId = NodeId(10);
const B: NodeId = NodeId(11);

struct Cluster {
    tables: BTreeMap<NodeId, PeerTable>,
    hubs: BTreeSet<NodeId>,
    tick: u32,
    sent_by_a: usize,
    incarnation_of_a: u8,
}

impl Cluster {
    fn formed(size: usize) -> Self {
        let ids = || (1..).map(NodeId).take(size);
        let table = |me| {
            let mut table = PeerTable::new(INTERVAL * SILENT_TICKS);
            table.set_members(&ids().filter(|id| *id != me).map(|id| (id, 1)).collect());
            (me, table)
        };
        let (tables, hubs) = (ids().map(table).collect(), ids().take(7).collect());
        let mut cluster = Self { tables, hubs, tick: 0, sent_by_a: 0, incarnation_of_a: 0 };
        cluster.run(3, |_, _| false);
        assert!(cluster.tables.values().all(PeerTable::are_all_up));
        cluster
    }

    /// Returns the timeouts, each with its observer.
    fn run(&mut self, ticks: u32, is_dropped: impl Fn(NodeId, NodeId) -> bool) -> Vec<(NodeId, PeerChange)> {
        let (members, mut timeouts): (BTreeSet<_>, _) = (self.tables.keys().copied().collect(), Vec::new());
        self.sent_by_a = 0;
        for _ in 0..ticks {
            self.tick += 1;
            let (now, clock, sequence) =
                (Moment(INTERVAL * self.tick), Timestamp::from_unix_ms(0), self.tick.into());
            for node in members.iter().copied() {
                let table = self.tables.get_mut(&node).unwrap();
                table.set_distant(now, &distant_peers(node, &members, &self.hubs), INTERVAL);
                timeouts.extend(table.tick(now).into_iter().map(|change| (node, change)));
                let skipped = table.take_skipped_peers(sequence);
                let incarnation = Incarnation([if node == A { self.incarnation_of_a } else { 0 }; 8]);
                let beat = Heartbeat { node, incarnation, network: 0, sequence, clock, boot: now };
                for to in members.difference(&skipped).filter(|to| **to != node && !is_dropped(node, **to)) {
                    self.sent_by_a += usize::from(node == A);
                    self.tables.get_mut(to).unwrap().record_heartbeat(now, clock, &beat);
                }
            }
        }
        timeouts
    }
}

#[test]
fn traffic_of_a_learner_does_not_grow_with_the_cluster() {
    for (size, per_tick) in [(16, 15), (17, 8), (40, 8)] {
        let mut cluster = Cluster::formed(size);
        assert_eq!(cluster.run(250, |_, _| false), []);
        assert_eq!(cluster.sent_by_a, 250 * per_tick, "{size} members");
    }
}

#[test]
fn lost_learner_is_down_everywhere_once_the_leader_reports_it_and_is_up_when_it_returns() {
    let (mut cluster, is_cut) = (Cluster::formed(30), |from, to| from == A || to == A);
    cluster.run(SILENT_TICKS, is_cut);
    let lost: BTreeSet<_> = cluster.tables[&NodeId(1)].down_nodes().collect();
    assert_eq!(lost, [A].into());
    cluster.tables.values_mut().for_each(|table| table.suspect_peers(&lost));
    cluster.run(1, is_cut);
    assert!(cluster.tables.values().all(|table| !table.is_up(A)));
    cluster.run(2, |_, _| false);
    assert!(cluster.tables.values().all(PeerTable::are_all_up));
}

#[test]
fn broken_link_between_two_learners_is_detected() {
    assert_eq!(Cluster::formed(30).run(150, |from, to| (from, to) == (A, B)), [(B, PeerChange::NodeDown(A))]);
}

#[test]
fn learner_that_is_cut_off_from_the_voters_sends_to_all_other_learners() {
    let (mut cluster, is_cut) =
        (Cluster::formed(30), |from: NodeId, to: NodeId| from.max(to) == A && from.min(to).0 <= 7);
    cluster.run(SILENT_TICKS, is_cut);
    cluster.run(1, is_cut);
    assert_eq!(cluster.sent_by_a, 22);
}

#[test]
fn restarted_learner_hears_all_peers_at_once() {
    let mut cluster = Cluster::formed(30);
    let others = cluster.tables.keys().filter(|id| **id != A).map(|id| (*id, 1)).collect();
    let table = cluster.tables.get_mut(&A).unwrap();
    table.set_members(&BTreeMap::new());
    table.set_members(&others);
    cluster.incarnation_of_a = 1;
    cluster.run(2, |_, _| false);
    assert!(cluster.tables[&A].are_all_up());
}

#[test]
fn change_of_voters_marks_no_node_down() {
    let mut cluster = Cluster::formed(30);
    cluster.run(30, |_, _| false);
    cluster.hubs.pop_first();
    cluster.hubs.insert(A);
    assert_eq!(cluster.run(30, |_, _| false), []);
}
