//! Tests of the quorum mark on which leases rely, for a current leader and for one that has been replaced.

use super::{cut_links, engine, has_other_leader, leader_except, run_situation, wait_until};
use crate::client::write;
use crate::history::Exchange;
use crate::nemesis::leader;
use crate::simulation::{SimEngine, Simulation, now, sleep};
use model::NodeId;
use std::collections::BTreeSet;
use std::time::Duration;
use store::engine::Role;

/// Returns a leader's quorum mark, converted to nanoseconds of simulated time.
fn quorum_mark_ns(engine: &SimEngine, term: u64) -> Option<u64> {
    Some(now() - (engine.mark_now() - engine.quorum_mark(term)?))
}

fn exchanges(simulation: &Simulation, filter: impl Fn(&&Exchange) -> bool) -> Vec<Exchange> {
    simulation.lock().history.exchanges.iter().filter(filter).copied().collect()
}

/// A learner's last acknowledgement counts toward the quorum mark from the moment of its promotion.
#[test]
fn learner_is_credited_only_with_messages_that_it_has_acknowledged() {
    run_situation(|simulation| async move {
        let leads = leader(&simulation).unwrap();
        let (me, mut voters) = (leads.raft_status().node, leads.raft_status().voters);
        let learner = *voters.iter().find(|node| **node != me).unwrap();
        voters.remove(&learner);
        leads.change_voters(voters, super::WAIT_TIMEOUT).await.unwrap();
        for _ in 0..50 {
            sleep(Duration::from_millis(10)).await;
            let answered = exchanges(&simulation, |exchange| {
                exchange.to == learner && exchange.response_arrived.is_some()
            });
            let sent = answered.iter().map(|exchange| exchange.sent).max().unwrap();
            let age = leads.raft_status().peers[&learner].response_age.unwrap();
            assert!(age >= Duration::from_nanos(now() - sent), "no message was sent {age:?} ago");
        }
    });
}

#[test]
fn quorum_mark_is_send_time_regardless_of_response_delay() {
    run_situation(|simulation| async move {
        let leads = leader(&simulation).unwrap();
        let (me, term) = (leads.raft_status().node, leads.raft_status().term);
        let other = *leads.raft_status().voters.iter().find(|node| **node != me).unwrap();
        let third = *leads.raft_status().voters.iter().find(|node| ![me, other].contains(node)).unwrap();
        leads.remove_member(third, super::WAIT_TIMEOUT).await.unwrap();
        wait_until("two voters", || leads.raft_status().voters == BTreeSet::from([me, other])).await;
        // The round trip must be shorter than the heartbeat interval, or the leader would not wait for the response.
        simulation.lock().network.delay_micros = 20_000;
        let (mut quorum_changes, mut before, mut longest) =
            (leads.watch_quorum(), quorum_mark_ns(&leads, term), 0);
        for _ in 0..200 {
            quorum_changes.next().await.unwrap();
            let current = quorum_mark_ns(&leads, term);
            if current == before {
                continue;
            }
            before = current;
            let answered = exchanges(&simulation, |exchange| {
                (exchange.from, exchange.to, exchange.term) == (me, other, term)
                    && exchange.response_arrived.is_some()
                    && exchange.accepted.is_some()
            });
            let sent = answered.iter().map(|exchange| exchange.sent).max();
            assert_eq!(current, sent, "the mark must be the send time of the latest acknowledged message");
            longest = longest.max(now() - sent.unwrap());
        }
        assert!(longest > 10_000_000, "some responses should be slow: {longest} ns");
    });
}

#[test]
fn replaced_leader_is_rejected_and_its_quorum_mark_stops() {
    run_situation(|simulation| async move {
        let old = leader(&simulation).unwrap();
        let (node, term) = (old.raft_status().node, old.raft_status().term);
        assert!(old.leading_term().is_some_and(|leading| leading.term == term));
        // The leader can send but not receive, so it does not learn of its successor.
        cut_links(&simulation, |_, b| b == node);
        wait_until("a new leader", || has_other_leader(&simulation, node)).await;
        let new = leader_except(&simulation, node);
        let later = new.raft_status().term;
        wait_until("its first entry is committed", || new.applied_state_and_term().1 == Some(later)).await;
        let (since, last) = (now(), quorum_mark_ns(&old, term).unwrap());
        assert!(new.quorum_mark(later).is_some_and(|mark| mark > 0));
        assert_eq!(
            (new.quorum_mark(term), old.quorum_mark(later)),
            (None, None),
            "a mark belongs to one term"
        );
        {
            let inner = simulation.lock();
            let began = inner.history.first_commits.iter().find(|began| began.term == later).unwrap();
            assert!(
                began.evidence_from.len() >= 2,
                "a majority must have sent evidence by the first commit: {began:?}"
            );
            let wait_ends =
                inner.history.waits.iter().filter(|wait| wait.term == later).map(|wait| wait.ends);
            let renewals = inner.history.renewals.iter();
            let leases = renewals.filter(|renewal| renewal.term == term).map(|renewal| renewal.until);
            assert!(leases.max() <= wait_ends.min(), "the new leader's wait must outlast the old leases");
        }

        // The old leader still considers itself the leader, and periodically resumes sending.
        let to_others =
            |exchange: &&Exchange| (exchange.from, exchange.term) == (node, term) && exchange.arrived > since;
        wait_until("the old leader sends again", || exchanges(&simulation, to_others).len() > 3).await;
        assert!(
            exchanges(&simulation, to_others).iter().all(|exchange| exchange.accepted.is_none()),
            "no voter may accept messages of the old leader"
        );
        assert_eq!(old.raft_status().role, Role::Leader, "the old leader cannot know that it was replaced");
        assert_eq!(quorum_mark_ns(&old, term), Some(last), "the old leader's quorum mark must not advance");

        cut_links(&simulation, |_, _| false);
        wait_until("the old leader follows", || old.raft_status().role == Role::Follower).await;
        assert_eq!((old.quorum_mark(term), old.leading_term()), (None, None));
        assert!(write(&simulation, 10).await);
    });
}

#[test]
fn quorum_mark_does_not_advance_if_responses_are_lost() {
    run_situation(|simulation| async move {
        let leads = leader(&simulation).unwrap();
        let (me, term) = (leads.raft_status().node, leads.raft_status().term);
        cut_links(&simulation, |_, b| b == me);
        sleep(Duration::from_millis(100)).await;
        let (last, since) = (quorum_mark_ns(&leads, term), now());
        sleep(Duration::from_millis(100)).await;
        let accepted = exchanges(&simulation, |exchange| {
            exchange.from == me && exchange.arrived > since && exchange.accepted.is_some()
        });
        assert!(!accepted.is_empty(), "the followers must still accept the leader's messages");
        assert_eq!(quorum_mark_ns(&leads, term), last, "the quorum mark must not advance");
        let follower = accepted[0].to;
        assert_eq!(engine(&simulation, follower).raft_status().leader, Some::<NodeId>(me));
    });
}
