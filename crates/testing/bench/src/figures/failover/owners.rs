//! Checks that a virtual IP never has two owners when its owner is partitioned, or frozen and thawed.

use super::{DUMMY, file, pause, two_owners, wait_for_failover};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, MEMBERS};
use crate::problem::BenchError;
use crate::report::Figure;
use lab::{Host, RefereeReport};

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let hosts = Hosts::form(&place.binary, &file("default", DUMMY)).await?;
    let (mut cut, mut frozen) = (Vec::new(), Vec::new());
    for round in 0..place.rounds {
        cut.push(cut_off(&hosts, round % MEMBERS).await?);
        frozen.push(freeze(&hosts, (round + 1) % MEMBERS).await?);
    }
    Ok(vec![
        two_owners("two owners after a partition", &cut, "Pacemaker without fencing: about 1000"),
        two_owners("two owners when a frozen one wakes", &frozen, "Pacemaker without fencing: 8800 to 10300"),
    ])
}

/// Partitions the owner from its peers. Clients can still reach it, so only lease expiry stops it.
async fn cut_off(hosts: &Hosts, victim: usize) -> Result<RefereeReport, BenchError> {
    hosts.move_group_to(victim).await?;
    let referee = hosts.referee()?;
    pause().await;
    let others: Vec<&Host> =
        (0..MEMBERS).filter(|index| *index != victim).map(|index| hosts.host(index)).collect();
    hosts.lab().split(&[hosts.host(victim)], &others)?;
    wait_for_failover(hosts, victim).await?;
    pause().await;
    hosts.lab().heal()?;
    hosts.wait_until_stable().await?;
    Ok(referee.end())
}

async fn freeze(hosts: &Hosts, victim: usize) -> Result<RefereeReport, BenchError> {
    hosts.move_group_to(victim).await?;
    let referee = hosts.referee()?;
    pause().await;
    hosts.host(victim).freeze()?;
    wait_for_failover(hosts, victim).await?;
    pause().await;
    hosts.host(victim).thaw()?;
    hosts.wait_until_stable().await?;
    Ok(referee.end())
}
