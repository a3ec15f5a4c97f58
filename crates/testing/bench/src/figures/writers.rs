//! Throughput of 16 writers compared with one, which shows whether concurrent commits share an fsync.

use crate::cluster::{BenchSettings, Cluster};
use crate::problem::BenchError;
use crate::report::{Figure, Target};
use crate::sample::median;
use crate::writer::{write, write_until};
use api::client::Client;
use futures::future::try_join_all;
use std::time::{Duration, Instant};

/// Number of concurrent writers.
const MANY: usize = 16;
/// Minimum speedup over one writer.
const TIMES: f64 = 4.0;
/// Duration of one throughput measurement.
const SPAN: Duration = Duration::from_secs(2);
/// Number of rounds. They are interleaved, so that other load affects both cases.
const ROUNDS: usize = 3;

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut cluster = Cluster::form(place).await?;
    let leader = cluster.wait_until_healthy().await?;
    let client = cluster.daemons[leader].client();
    for _ in 0..MANY {
        write(&client).await?;
    }
    let (mut alone, mut together, mut times) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let one = throughput(&client, 1).await?;
        let many = throughput(&client, MANY).await?;
        times.push(many / one);
        alone.push(one);
        together.push(many);
    }
    let note = format!("medians of {ROUNDS} rounds of {} s", SPAN.as_secs());
    Ok(vec![
        Figure::number("1 writer", median(alone), "/s"),
        Figure::number(format!("{MANY} writers"), median(together), "/s"),
        Figure::number(format!("{MANY} writers against 1"), median(times), "times")
            .against(Target::AtLeast(TIMES))
            .note(note),
    ])
}

/// Returns the writes per second of `writers` concurrent writers.
async fn throughput(client: &Client, writers: usize) -> Result<f64, BenchError> {
    let begun = Instant::now();
    let counts = try_join_all((0..writers).map(|_| write_until(client, begun + SPAN))).await?;
    Ok(counts.iter().sum::<u64>() as f64 / begun.elapsed().as_secs_f64())
}
