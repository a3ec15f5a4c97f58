//! Checks that three nodes form a cluster and keep their leader and leases under CPU and disk saturation.

use crate::cluster::{BenchSettings, Cluster};
use crate::load::{Kind, Load, ten_syncs};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target, in_ms};
use api::{ApplyRequest, Status};
use std::time::{Duration, Instant};

/// Target for forming a three-node cluster, in milliseconds.
const FORMED_MS: f64 = 5_000.0;

/// ID of the event that reports an election.
const LEADER_CHANGED: u32 = 20203;

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut figures = Vec::new();
    for kind in [Kind::Processor, Kind::Disk] {
        let load = Load::begin(kind, &place.dir)?;
        let floor = if kind == Kind::Disk { in_ms(ten_syncs(&place.dir)?) } else { 0.0 };
        let begun = Instant::now();
        let mut cluster = Cluster::form(place).await?;
        let formed = Figure::time(format!("with {kind}: three nodes form"), begun.elapsed());
        let note = if kind == Kind::Disk {
            format!("ten plain syncs take {floor:.0} ms there")
        } else {
            String::new()
        };
        figures.push(formed.against(Target::AtMost(FORMED_MS.max(floor))).note(note));
        figures.extend(measure_stability(&mut cluster, place.watch).await?);
        drop(load);
    }
    Ok(figures)
}

/// Counts elections and lost leases during the observation period.
async fn measure_stability(cluster: &mut Cluster, watched: Duration) -> Result<Vec<Figure>, BenchError> {
    let client = cluster.daemons[0].client();
    // The groups are spread across the nodes, so that each node holds a lease.
    let group = |number| {
        format!("[[group]]\nname = \"g{number}\"\n[[group.resource]]\nname = \"d\"\ntype = \"dummy\"\n")
    };
    let text = format!("[cluster]\nname = \"bench\"\n{}", (1..=3).map(group).collect::<String>());
    let request = ApplyRequest { text, ..ApplyRequest::default() };
    client.apply(&request).await.with_context(|| "applying three groups".to_owned())?;
    let online = |status: &Status| {
        status.groups.len() == 3 && status.groups.iter().all(|group| group.state == api::GroupState::Online)
    };
    let generations = |status: Status| -> u64 { status.groups.iter().map(|group| group.generation).sum() };
    let before = generations(cluster.wait_for_status(0, "three groups online", online).await?);
    let elected = cluster.daemons[0].count_events(LEADER_CHANGED)?;
    tokio::time::sleep(watched).await;
    let elected = cluster.daemons[0].count_events(LEADER_CHANGED)? - elected;
    let moved = generations(cluster.wait_for_status(0, "three groups online", online).await?) - before;
    let within = format!("in {} s", watched.as_secs());
    #[expect(clippy::cast_precision_loss, reason = "there are few")]
    let (elected, moved) = (elected as f64, moved as f64);
    Ok(vec![
        Figure::number("  elections afterwards", elected, "")
            .against(Target::AtMost(0.0))
            .note(within.clone()),
        Figure::number("  groups that lost their lease", moved, "").against(Target::AtMost(0.0)).note(within),
    ])
}
