//! Failovers caused by a one-second stall of the owner, or of all nodes at once, as on a shared hypervisor.

use super::{DUMMY, file, pause};
use crate::cluster::BenchSettings;
use crate::hosts::{GROUP, Hosts, MEMBERS};
use crate::problem::BenchError;
use crate::report::{Figure, Target};
use std::time::Duration;

/// Stall that the `default` profile must tolerate.
const STALL: Duration = Duration::from_secs(1);

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let hosts = Hosts::form(&place.binary, &file("default", DUMMY)).await?;
    let (mut alone, mut all) = (0, 0);
    for round in 0..place.rounds {
        let victim = round % MEMBERS;
        hosts.move_group_to(victim).await?;
        alone += usize::from(is_disturbed(&hosts, &[victim]).await?);
        hosts.move_group_to(victim).await?;
        all += usize::from(is_disturbed(&hosts, &(0..MEMBERS).collect::<Vec<_>>()).await?);
    }
    Ok(vec![
        figure("failovers when the owner stalls for 1 s", alone, place.rounds),
        figure("failovers when all nodes stall for 1 s", all, place.rounds),
    ])
}

fn figure(name: &str, failovers: usize, rounds: usize) -> Figure {
    #[expect(clippy::cast_precision_loss, reason = "there are some dozens of rounds")]
    let failovers = failovers as f64;
    let note = format!("of {rounds} stalls, profile default; peers: not measured");
    Figure::number(name, failovers, "").against(Target::AtMost(0.0)).note(note)
}

/// Stalls the hosts and returns whether the group's generation changed.
async fn is_disturbed(hosts: &Hosts, still: &[usize]) -> Result<bool, BenchError> {
    let before = generation(hosts).await;
    for index in still {
        hosts.host(*index).freeze()?;
    }
    tokio::time::sleep(STALL).await;
    for index in still {
        hosts.host(*index).thaw()?;
    }
    pause().await;
    hosts.wait_until_stable().await?;
    Ok(generation(hosts).await != before)
}

async fn generation(hosts: &Hosts) -> Option<u64> {
    let all = hosts.poll_statuses().await;
    let groups = all.iter().flatten().flat_map(|status| &status.groups);
    groups.filter(|shown| shown.name == GROUP).map(|shown| shown.generation).max()
}
