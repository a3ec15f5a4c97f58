//! Failover time of a virtual IP after an abrupt node failure.

use super::{DUMMY, file, outage, outage_figure, pause, two_owners, wait_for_failover, wait_for_profile};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, Tiebreaker};
use crate::problem::BenchError;
use crate::report::{Figure, Report, Target};
use lab::RefereeReport;
use std::time::Duration;

/// The clusters that are formed.
const CLUSTERS: [(Tiebreaker, &str); 7] = [
    (Tiebreaker::Node, "default"),
    (Tiebreaker::Node, "fast"),
    (Tiebreaker::Node, "dedicated"),
    (Tiebreaker::Witness, "default"),
    (Tiebreaker::Witness, "fast"),
    (Tiebreaker::Witness, "dedicated"),
    (Tiebreaker::Directory, "default"),
];

/// Returns the target for the median outage.
pub(super) fn takeover_target(third: Tiebreaker, profile: &str, is_leader: bool) -> Duration {
    Duration::from_millis(match (third, profile, is_leader) {
        (Tiebreaker::Directory, ..) => 3_000,
        (_, "dedicated", false) => 150,
        (_, "dedicated", true) => 250,
        (_, "fast", false) => 500,
        (_, "fast", true) => 800,
        _ => 2_000,
    })
}

/// Runs the benchmark, reporting each figure as soon as it is measured.
pub(crate) async fn measure(place: &BenchSettings, report: &mut Report) -> Result<(), BenchError> {
    let mut all_verdicts = Vec::new();
    for (third, profile) in CLUSTERS.into_iter().filter(|(_, profile)| place.selects(&[profile, "steadfast"]))
    {
        let hosts = Hosts::form_with(&place.binary, &file(profile, DUMMY), third).await?;
        wait_for_profile(&hosts, profile).await?;
        let beside = match third {
            Tiebreaker::Node => "",
            Tiebreaker::Witness => "two nodes and a witness, ",
            Tiebreaker::Directory => "two nodes and a file share witness, ",
        };
        for is_leader in [false, true] {
            let mut verdicts = Vec::new();
            for round in 0..place.rounds {
                verdicts.push(lose(&hosts, is_leader, round).await?);
            }
            let who = if is_leader { "the leader" } else { "not the leader" };
            report.add(outage_figure(
                &format!("node lost, {beside}{profile}, {who}"),
                verdicts.iter().map(outage).collect(),
                takeover_target(third, profile, is_leader),
                &format!("bound {}", bound(&hosts).await),
            ));
            all_verdicts.extend(verdicts);
        }
        if third == Tiebreaker::Node {
            report.add(lose_leaders_beside_owner(&hosts, profile, place.rounds).await?);
        }
    }
    report.add(two_owners("two owners after the loss of a node", &all_verdicts, "all clusters"));
    Ok(())
}

/// Powers off leaders that do not own the group, and counts the leases that the owner lost during the elections.
async fn lose_leaders_beside_owner(
    hosts: &Hosts,
    profile: &str,
    rounds: usize,
) -> Result<Figure, BenchError> {
    let mut interrupted = 0;
    for round in 0..rounds {
        let leader = hosts.wait_until_stable().await?;
        hosts.move_group_to(hosts.another(leader, round)).await?;
        let referee = hosts.referee()?;
        pause().await;
        power_off(hosts, leader)?;
        let is_down = |status: &api::Status| status.quorum.has && !status.quorum.missing.is_empty();
        hosts.wait_until("a new leader", |all| all.iter().flatten().all(is_down).then_some(())).await?;
        pause().await;
        interrupted += u32::from(!outage(&referee.end()).is_zero());
        power_on(hosts, leader)?;
    }
    let figure =
        Figure::number(format!("leader lost, {profile}: outages of another node"), interrupted.into(), "");
    Ok(figure.against(Target::AtMost(0.0)).note(format!("{rounds} rounds")))
}

fn power_off(hosts: &Hosts, victim: usize) -> Result<(), BenchError> {
    // Isolate first: killing a host removes its links one at a time, so it could report the first loss over
    // the second link, which a node that loses power cannot do.
    hosts.lab().isolate(hosts.host(victim))?;
    Ok(hosts.host(victim).kill()?)
}

fn power_on(hosts: &Hosts, victim: usize) -> Result<(), BenchError> {
    hosts.lab().heal()?;
    hosts.host(victim).start()?;
    hosts.start(victim)
}

/// Formats the upper bound on the takeover delay, as reported by the cluster.
async fn bound(hosts: &Hosts) -> String {
    let bound = super::takeover_bound(&hosts.poll_statuses().await);
    bound.map_or_else(|| "none".to_owned(), |bound| format!("{} ms", bound.as_millis()))
}

/// Powers off the owner, and starts it again after the failover.
pub(super) async fn lose(hosts: &Hosts, the_leader: bool, round: usize) -> Result<RefereeReport, BenchError> {
    let leader = hosts.wait_until_stable().await?;
    let victim = if the_leader { leader } else { hosts.another(leader, round) };
    hosts.move_group_to(victim).await?;
    let referee = hosts.referee()?;
    pause().await;
    power_off(hosts, victim)?;
    wait_for_failover(hosts, victim).await?;
    pause().await;
    let verdict = referee.end();
    power_on(hosts, victim)?;
    Ok(verdict)
}
