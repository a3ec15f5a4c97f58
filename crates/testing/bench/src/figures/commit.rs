//! Commit latency of one writer, compared with the lower bound of this machine.
//!
//! A write is acknowledged when a majority has it on disk, so the lower bound is one fsync on the leader,
//! one on a follower, and a round trip between them. The target is four times that. A read-only request
//! measures the overhead of connecting and of HTTP.

use super::floor;
use crate::cluster::{BenchSettings, Cluster};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target, in_ms};
use crate::sample::Sample;
use crate::writer::write;
use std::time::Instant;

/// Unmeasured writes that establish connections and page in the code.
const WARM_UP: usize = 50;
/// Number of measured writes.
const WRITES: usize = 500;
/// Target, as a multiple of the lower bound.
const TIMES: u32 = 4;

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut cluster = Cluster::form(place).await?;
    let leader = cluster.wait_until_healthy().await?;
    let mut disk = floor::Disk::create_in(&cluster.dir)?;
    let round_trip = floor::round_trip()?;
    let client = cluster.daemons[leader].client();
    for _ in 0..WARM_UP {
        write(&client).await?;
    }
    // Interleave the measurements, because disk latency varies with other activity on the machine.
    let (mut fsyncs, mut reads, mut writes) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..WRITES {
        fsyncs.push(disk.write()?);
        let begun = Instant::now();
        client.export().await.with_context(|| "exporting".to_owned())?;
        reads.push(begun.elapsed());
        writes.push(write(&client).await?);
    }
    let (fsync, reads, writes) = (Sample::from(fsyncs), Sample::from(reads), Sample::from(writes));
    let floor = fsync.median() * 2 + round_trip.median();
    let target = Target::AtMost(in_ms(floor * TIMES));
    let from = format!("{TIMES} x (2 fsync + round trip); {} writes", writes.count());
    Ok(vec![
        Figure::time("floor: fsync of 4 KiB, p50", fsync.median()),
        Figure::time("floor: fsync of 4 KiB, p99", fsync.percentile(99)),
        Figure::time("floor: loopback round trip, p50", round_trip.median()),
        Figure::time("acknowledged write, p50", writes.median()).against(target).note(from),
        Figure::time("acknowledged write, p99", writes.percentile(99)),
        Figure::time("HTTP and client overhead (a read), p50", reads.median()),
    ])
}
