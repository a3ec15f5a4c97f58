//! Logs events when quorum is lost or regained, when this node becomes the leader, and when it starts without quorum.

use crate::member::LocalMember;
use crate::member::quorum::Quorum;
use membership::Moment;
use node_data::clock;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the quorum is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state that the latest events reported.
#[derive(Default)]
struct Reported {
    /// Whether there was quorum; `None` until quorum was first reached or its absence was reported.
    has_quorum: Option<bool>,
    /// The time since which there has been no quorum.
    without_since: Option<Moment>,
    /// The latest term in which this node was the leader.
    leader_term: Option<u64>,
}

/// Monitors the quorum. Never returns.
pub(crate) async fn watch_quorum(node: Arc<LocalMember>) {
    let mut reported = Reported::default();
    loop {
        node.idle.next_poll(POLL_INTERVAL).await;
        if node.id().is_none() {
            reported = Reported::default();
            continue;
        }
        let quorum = node.quorum();
        report_leadership(&node, &quorum, &mut reported);
        if quorum.has {
            reported.without_since = None;
            if reported.has_quorum == Some(false) {
                let (votes, needed) = (quorum.present as u64, quorum.needed as u64);
                node.log.raise(events::QuorumRegained { votes, needed });
            }
            reported.has_quorum = Some(true);
        } else {
            report_no_quorum(&node, &quorum, &mut reported);
        }
    }
}

fn report_no_quorum(node: &LocalMember, quorum: &Quorum, reported: &mut Reported) {
    let now = clock::moment();
    let since = *reported.without_since.get_or_insert(now);
    let timers = node.timers();
    match reported.has_quorum {
        // An election is not a loss of quorum: a failed leader is replaced within this time.
        Some(true) if now.since(since) > timers.silence + timers.election_max => {
            reported.has_quorum = Some(false);
            let missing = quorum
                .missing
                .iter()
                .filter_map(|id| node.members.member(*id))
                .map(|member| member.name)
                .collect();
            let (votes, needed) = (quorum.present as u64, quorum.needed as u64);
            let obstacle = match quorum.votes {
                0 => Some(
                    "The voters are unknown, because this node's cluster database is not running.".to_owned(),
                ),
                _ => quorum.obstacle().map(str::to_owned),
            };
            node.log.raise(events::QuorumLost { votes, needed, missing, obstacle });
        }
        // There has been no quorum since the daemon started.
        None if now.since(since) > timers.silence + timers.leader_wait => {
            reported.has_quorum = Some(false);
            let (cause, next) = node.unavailable_reason();
            let next = next.unwrap_or_else(|| "steadfast status".to_owned());
            // An unusable database was reported with its own cause.
            if node.engine().is_some() {
                node.log.raise(events::NeitherJoinNorForm { cause, next });
            }
        }
        _ => {}
    }
}

fn report_leadership(node: &LocalMember, quorum: &Quorum, reported: &mut Reported) {
    let leads = quorum.leader.is_some() && quorum.leader == node.id();
    let term = node.engine().map(|engine| engine.term()).filter(|_| leads);
    if term.is_some() && reported.leader_term != term {
        let leader = node.name().clone();
        node.log.raise(events::LeaderChanged { leader, term: term.unwrap_or_default() });
    }
    // A leader that briefly loses its majority keeps its term, and is not reported again.
    reported.leader_term = term.or(reported.leader_term);
}
