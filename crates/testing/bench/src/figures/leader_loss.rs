//! Time from killing the leader to the next acknowledged write on another node.

use crate::cluster::{BenchSettings, Cluster};
use crate::problem::BenchError;
use crate::report::{Figure, Target, in_ms};
use crate::sample::Sample;
use crate::writer::write;
use std::time::{Duration, Instant};

/// Number of leader failures.
const ROUNDS: usize = 10;
/// Maximum election timeout of the `default` profile (`membership::timers`).
const ELECTION: Duration = Duration::from_millis(300);
/// Target, as a multiple of the election timeout.
const TIMES: u32 = 3;
/// Writes are retried for this long before recovery is considered to have failed.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut cluster = Cluster::form(place).await?;
    let mut losses = Vec::new();
    for round in 0..ROUNDS {
        let leader = cluster.wait_until_healthy().await?;
        let survivor = (leader + 1 + round % 2) % 3;
        losses.push(lose(&mut cluster, leader, survivor).await?);
        cluster.spawn(leader)?;
    }
    let losses = Sample::from(losses);
    let target = Target::AtMost(in_ms(ELECTION * TIMES));
    let note = format!("{TIMES} x the election timeout of {} ms; {ROUNDS} failures", ELECTION.as_millis());
    Ok(vec![
        Figure::time("leader killed to next write, min", losses.minimum()),
        Figure::time("leader killed to next write, median", losses.median()).against(target).note(note),
        Figure::time("leader killed to next write, max", losses.maximum()).against(target),
    ])
}

async fn lose(cluster: &mut Cluster, leader: usize, survivor: usize) -> Result<Duration, BenchError> {
    let client = cluster.daemons[survivor].client();
    write(&client).await?;
    let begun = Instant::now();
    cluster.kill(leader)?;
    loop {
        match write(&client).await {
            Ok(_) => return Ok(begun.elapsed()),
            Err(problem) if begun.elapsed() > RECOVERY_TIMEOUT => return Err(problem),
            // Writes are rejected while there is no leader. Retry, as a client would.
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}
