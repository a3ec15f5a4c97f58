//! Run time of `steadfast status`, including process startup.

use crate::cluster::{BenchSettings, Cluster};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use crate::sample::Sample;
use std::process::{Command, Stdio};
use std::time::Instant;

/// Runs that are measured.
const RUNS: usize = 50;
/// How long a run may take, in milliseconds.
const MAX_MS: f64 = 20.0;

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut cluster = Cluster::form(place).await?;
    cluster.wait_until_healthy().await?;
    let mut command = Command::new(&place.binary);
    command.arg("status").arg("--socket").arg(&cluster.daemons[0].socket).env_clear();
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut all = Vec::new();
    for _ in 0..RUNS {
        let begun = Instant::now();
        let status = command.status().with_context(|| format!("start {}", place.binary.display()))?;
        all.push(begun.elapsed());
        if !status.success() {
            return Err(BenchError::Command { command: format!("{command:?}"), why: status.to_string() });
        }
    }
    let all = Sample::from(all);
    let target = Target::Below(MAX_MS);
    let note = format!("{RUNS} runs");
    Ok(vec![
        Figure::time("`steadfast status`, median", all.median()).against(target).note(note),
        Figure::time("`steadfast status`, p99", all.percentile(99)),
    ])
}
