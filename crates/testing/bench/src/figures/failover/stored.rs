//! Failover time of a group that writes to shared storage. The group starts elsewhere only after the watchdog
//! has certainly reset the failed node.

use super::{file, outage_figure, pause, two_owners, wait_for_failover};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, MEMBERS};
use crate::problem::BenchError;
use crate::report::Figure;
use lab::RefereeReport;
use std::time::Duration;

/// Target from the node failure to the next reply.
const LIMIT: Duration = Duration::from_secs(20);

/// Each takes 20 s.
const ROUNDS_MAX: usize = 3;

/// A resource whose storage access the lease gate cannot block.
const WRITER: &str = "type = \"dummy\"\nexclusive = \"process\"";

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let hosts = Hosts::form(&place.binary, &file("default", WRITER)).await?;
    for index in 0..MEMBERS {
        hosts.kill_daemon(index)?;
        hosts.use_watchdog(index)?;
        hosts.start(index)?;
    }
    let mut verdicts = Vec::new();
    let mut bound = Duration::ZERO;
    for round in 0..place.rounds.min(ROUNDS_MAX) {
        let (verdict, promised) = lose(&hosts, round).await?;
        verdicts.push(verdict);
        bound = promised;
    }
    let outages = verdicts.iter().map(super::outage).collect();
    let note = format!("bound {} ms", bound.as_millis());
    Ok(vec![
        outage_figure("node lost, shared storage and a watchdog", outages, LIMIT, &note),
        two_owners("two owners after that", &verdicts, "as above"),
    ])
}

/// Fails a node. Returns the referee's observations and the takeover bound that the cluster reported.
async fn lose(hosts: &Hosts, round: usize) -> Result<(RefereeReport, Duration), BenchError> {
    let leader = hosts.wait_until_stable().await?;
    let victim = hosts.another(leader, round);
    hosts.move_group_to(victim).await?;
    let bound = hosts.wait_until("a takeover that counts on the watchdog", super::takeover_bound).await?;
    let referee = hosts.referee()?;
    pause().await;
    hosts.lab().isolate(hosts.host(victim))?;
    hosts.host(victim).kill()?;
    wait_for_failover(hosts, victim).await?;
    pause().await;
    let verdict = referee.end();
    hosts.lab().heal()?;
    hosts.host(victim).start()?;
    hosts.use_watchdog(victim)?;
    hosts.start(victim)?;
    Ok((verdict, bound))
}
