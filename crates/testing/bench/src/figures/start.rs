//! Time from starting three stopped daemons until each responds, and until each reports quorum.

use crate::cluster::{BenchSettings, Cluster};
use crate::problem::BenchError;
use crate::report::{Figure, Target, in_ms};
use crate::sample::Sample;
use api::client::Client;
use futures::future::try_join_all;
use std::time::{Duration, Instant};

/// Number of cold starts.
const ROUNDS: usize = 5;
/// Target for reaching quorum.
const QUORUM_MAX: Duration = Duration::from_secs(2);
/// Target for the first response, regardless of the cluster's state.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// Poll interval, and therefore the resolution of the measurement.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// A daemon that has not seen a quorum by then has failed to start.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut cluster = Cluster::form(place).await?;
    let (mut answers, mut quorums) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        cluster.wait_until_healthy().await?;
        cluster.stop_all()?;
        let begun = Instant::now();
        cluster.spawn_all()?;
        let clients: Vec<Client> = cluster.daemons.iter().map(|daemon| daemon.client()).collect();
        let seen = try_join_all(clients.iter().map(|client| watch(client, begun))).await?;
        answers.extend(seen.iter().map(|(answer, _)| *answer));
        quorums.extend(seen.iter().map(|(_, quorum)| *quorum).max());
    }
    let (answers, quorums) = (Sample::from(answers), Sample::from(quorums));
    let quorum_max = Target::Below(in_ms(QUORUM_MAX));
    let answer_max = Target::AtMost(in_ms(ANSWER_MAX));
    Ok(vec![
        Figure::time("a quorum seen by all three, median", quorums.median())
            .against(quorum_max)
            .note(format!("{ROUNDS} rounds")),
        Figure::time("a quorum seen by all three, max", quorums.maximum()).against(quorum_max),
        Figure::time("first response of a node, median", answers.median()).against(answer_max),
        Figure::time("first response of a node, max", answers.maximum()).against(answer_max),
    ])
}

/// Returns the times until the daemon first responded and first reported quorum.
async fn watch(client: &Client, begun: Instant) -> Result<(Duration, Duration), BenchError> {
    let mut answered = None;
    let mut last = "no response".to_owned();
    while begun.elapsed() < QUORUM_TIMEOUT {
        if let Ok(status) = client.status().await {
            let now = begun.elapsed();
            let answered = *answered.get_or_insert(now);
            if status.quorum.has {
                return Ok((answered, now));
            }
            last = status.membership.text;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(BenchError::Timeout { what: "a quorum after a cold start".to_owned(), waited: QUORUM_TIMEOUT, last })
}
