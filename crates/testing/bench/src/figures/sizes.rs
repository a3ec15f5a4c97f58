//! Formation time and idle CPU usage of clusters of several sizes, all on this machine.

use crate::cluster::{BenchSettings, Cluster};
use crate::problem::BenchError;
use crate::report::{Figure, Report, Target};
use std::time::{Duration, Instant};

/// The first size is the reference. Every node sends heartbeats to every other node: with 60 nodes, the heartbeats
/// of the `default` profile alone would saturate two CPUs.
const SIZES: [(usize, &str); 4] = [(3, "default"), (9, "default"), (18, "default"), (60, "patient")];

/// Settling time before the measurement.
const SETTLE: Duration = Duration::from_secs(10);

/// Observation period for CPU time.
const SPAN: Duration = Duration::from_secs(20);

/// Target ratio of CPU usage with 18 nodes to that with 3, for the leader and for another node.
const GROWTH: [(&str, f64); 2] = [("leader", 3.35), ("another node", 1.5)];

/// Runs the benchmark, reporting each figure as soon as it is measured.
pub(crate) async fn measure(place: &BenchSettings, report: &mut Report) -> Result<(), BenchError> {
    let mut least = [None; 2];
    for (nodes, profile) in SIZES {
        let begun = Instant::now();
        let mut cluster = Cluster::form_of(place, nodes, profile).await?;
        report.add(Figure::time(format!("{nodes} nodes (`{profile}`) form"), begun.elapsed()));
        tokio::time::sleep(SETTLE).await;
        let leader = cluster.wait_until_healthy().await?;
        let roles = [leader, (leader + 1) % nodes];
        let begun = Instant::now();
        let before = roles.map(|index| cluster.daemons[index].cpu_time());
        tokio::time::sleep(SPAN).await;
        for (place, before) in before.into_iter().enumerate() {
            let used = cluster.daemons[roles[place]].cpu_time()?.saturating_sub(before?);
            let percent = used.as_secs_f64() / begun.elapsed().as_secs_f64() * 100.0;
            let (role, growth) = GROWTH[place];
            let target = match least[place] {
                Some(least) if nodes == 18 => Target::AtMost(growth * least),
                _ => Target::None,
            };
            least[place].get_or_insert(percent);
            report.add(Figure::number(format!("  {role}: CPU time"), percent, "%").against(target));
        }
    }
    Ok(())
}
