//! Formation time, idle CPU usage and takeover time of clusters of several sizes, all on this machine.

use super::many_groups::{all_online, file};
use crate::cluster::{BenchSettings, Cluster};
use crate::problem::BenchError;
use crate::report::{Figure, Report, Target};
use api::{GroupState, GroupStatus, Status};
use std::time::{Duration, Instant};

/// The first size is the reference.
const SIZES: [usize; 5] = [3, 9, 18, 32, 64];

/// The groups, one of which is on the first leader.
const GROUPS: usize = 8;

const FORMATION_MS_MAX: f64 = 60_000.0;

const TAKEOVER_MS_MAX: f64 = 2_000.0;

/// Settling time before the measurement.
const SETTLE: Duration = Duration::from_secs(10);

/// Observation period for CPU time.
const SPAN: Duration = Duration::from_secs(20);

/// Target ratio of CPU usage with 18 nodes to that with 3, for the leader and for another node.
const GROWTH: [(&str, f64); 2] = [("leader", 3.35), ("another node", 1.5)];

/// Runs the benchmark, reporting each figure as soon as it is measured.
pub(crate) async fn measure(place: &BenchSettings, report: &mut Report) -> Result<(), BenchError> {
    let mut least = [None; 2];
    for nodes in SIZES {
        let begun = Instant::now();
        let mut cluster = Cluster::form_of(place, nodes, "default").await?;
        report.add(
            Figure::time(format!("{nodes} nodes form"), begun.elapsed())
                .against(Target::AtMost(FORMATION_MS_MAX)),
        );
        all_online(&mut cluster, file(GROUPS), GROUPS).await?;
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
        report.add(takeover_from_leader(&mut cluster, leader).await?);
    }
    Ok(())
}

/// Measures the time from the loss of the leader until all groups are online on other nodes.
async fn takeover_from_leader(cluster: &mut Cluster, leader: usize) -> Result<Figure, BenchError> {
    let (name, observer) = (cluster.daemons[leader].name.clone(), usize::from(leader == 0));
    let is_owned = |group: &GroupStatus| group.owner.as_ref() == Some(&name);
    let before = cluster
        .wait_for_status(observer, "a group on the leader", |it| it.groups.iter().any(is_owned))
        .await?;
    cluster.kill(leader)?;
    let begun = Instant::now();
    // No takeover precedes the end of the lease, and earlier requests would only compete with the election.
    tokio::time::sleep(Duration::from_millis(1_300)).await;
    let has_moved =
        |status: &Status| status.groups.iter().all(|it| it.state == GroupState::Online && !is_owned(it));
    let after = cluster.wait_for_status(observer, "the takeover", has_moved).await?;
    let pairs = before.groups.iter().zip(&after.groups);
    let disturbed = pairs.filter(|(old, new)| !is_owned(old) && old.generation != new.generation).count();
    let figure = Figure::time("  takeover after the loss of the leader", begun.elapsed());
    Ok(figure.against(Target::AtMost(TAKEOVER_MS_MAX)).note(format!("{disturbed} other groups restarted")))
}
