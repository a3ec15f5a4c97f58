//! Failover time of a virtual IP after an abrupt node failure.

use super::{DUMMY, file, outage, outage_figure, pause, two_owners, wait_for_failover};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, Tiebreaker};
use crate::problem::BenchError;
use crate::report::Figure;
use lab::Verdict;
use std::time::Duration;

/// A failure scenario and its target.
struct Case {
    profile: &'static str,
    third: Tiebreaker,
    leader: bool,
    limit: Duration,
    peers: &'static str,
}

const CASES: [Case; 10] = [
    Case {
        profile: "default",
        third: Tiebreaker::Node,
        leader: false,
        limit: Duration::from_secs(2),
        peers: "Pacemaker 8250, tuned 1800 to 1900; keepalived 3600, without quorum",
    },
    Case {
        profile: "default",
        third: Tiebreaker::Node,
        leader: true,
        limit: Duration::from_secs(2),
        peers: "Pacemaker 8750 (its coordinator)",
    },
    Case {
        profile: "fast",
        third: Tiebreaker::Node,
        leader: false,
        limit: Duration::from_millis(500),
        peers: "Pacemaker: token of 300 ms unusable; keepalived at 50 ms: 180, without quorum",
    },
    Case {
        profile: "fast",
        third: Tiebreaker::Node,
        leader: true,
        limit: Duration::from_millis(800),
        peers: "as above",
    },
    pair("default", Tiebreaker::Witness, false, Duration::from_secs(2)),
    pair("default", Tiebreaker::Witness, true, Duration::from_secs(2)),
    pair("fast", Tiebreaker::Witness, false, Duration::from_millis(500)),
    pair("fast", Tiebreaker::Witness, true, Duration::from_millis(800)),
    pair("default", Tiebreaker::Directory, false, Duration::from_secs(3)),
    pair("default", Tiebreaker::Directory, true, Duration::from_secs(3)),
];

/// Returns a scenario with two nodes and a tiebreaker.
const fn pair(profile: &'static str, third: Tiebreaker, leader: bool, limit: Duration) -> Case {
    Case { profile, third, leader, limit, peers: "Pacemaker with a quorum device: not measured" }
}

/// The clusters that are formed.
const FORMS: [(Tiebreaker, &str); 5] = [
    (Tiebreaker::Node, "default"),
    (Tiebreaker::Node, "fast"),
    (Tiebreaker::Witness, "default"),
    (Tiebreaker::Witness, "fast"),
    (Tiebreaker::Directory, "default"),
];

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut figures = Vec::new();
    let mut all_verdicts = Vec::new();
    for (third, profile) in FORMS {
        let hosts = Hosts::form_with(&place.binary, &file(profile, DUMMY), third).await?;
        for case in CASES.iter().filter(|case| (case.third, case.profile) == (third, profile)) {
            let mut verdicts = Vec::new();
            for round in 0..place.rounds {
                verdicts.push(lose(&hosts, case.leader, round).await?);
            }
            let who = if case.leader { "the leader" } else { "not the leader" };
            let beside = match third {
                Tiebreaker::Node => "",
                Tiebreaker::Witness => "two nodes and a witness, ",
                Tiebreaker::Directory => "two nodes and a file share witness, ",
            };
            // Queried afterwards: just after a profile change, the previous profile's longer lease still applies.
            let bound = bound(&hosts).await;
            let note = format!("bound {bound}; {}", case.peers);
            let outages = verdicts.iter().map(outage).collect();
            figures.push(outage_figure(
                &format!("node lost, {beside}{profile}, {who}"),
                outages,
                case.limit,
                &note,
            ));
            all_verdicts.extend(verdicts);
        }
    }
    figures.push(two_owners("two owners after the loss of a node", &all_verdicts, "Pacemaker: not measured"));
    Ok(figures)
}

/// Formats the upper bound on the takeover delay, as reported by the cluster.
async fn bound(hosts: &Hosts) -> String {
    let bound = super::takeover_bound(&hosts.poll_statuses().await);
    bound.map_or_else(|| "none".to_owned(), |bound| format!("{} ms", bound.as_millis()))
}

/// Powers off the owner, and starts it again after the failover.
pub(super) async fn lose(hosts: &Hosts, the_leader: bool, round: usize) -> Result<Verdict, BenchError> {
    let leader = hosts.wait_until_stable().await?;
    let victim = if the_leader { leader } else { hosts.another(leader, round) };
    hosts.move_group_to(victim).await?;
    let referee = hosts.referee()?;
    pause().await;
    // Isolate first: killing a host removes its links one at a time, so it could report the first loss over
    // the second link, which a node that loses power cannot do.
    hosts.lab().isolate(hosts.host(victim))?;
    hosts.host(victim).kill()?;
    wait_for_failover(hosts, victim).await?;
    pause().await;
    let verdict = referee.end();
    hosts.lab().heal()?;
    hosts.host(victim).start()?;
    hosts.start(victim)?;
    Ok(verdict)
}
