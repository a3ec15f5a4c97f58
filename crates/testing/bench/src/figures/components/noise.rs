//! Checks that heavy file activity, elsewhere or in a monitored directory, causes no false or missed alarms.

use super::detection::RemoveOnDrop;
use super::stand::{Fixture, not_ready};
use crate::cluster::{BenchSettings, Cluster};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use api::EventQuery;
use std::path::Path;
use std::time::{Duration, Instant};

/// Number of files written to an unmonitored directory, and to the monitored one.
const ELSEWHERE: usize = 1_000_000;
const BESIDE: usize = 100_000;
/// Number of files that exist at a time.
const AT_ONCE: usize = 2_000;

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let dir = place.dir.join(format!("noise-{}", std::process::id()));
    let _gone = RemoveOnDrop(&dir);
    let stand = Fixture::build(&dir)?;
    let elsewhere = dir.join("else");
    std::fs::create_dir_all(&elsewhere).with_context(|| format!("make {}", elsewhere.display()))?;
    let mut cluster = stand.form_cluster_with_baseline(place).await?;
    let mut figures = Vec::new();
    for (name, dir, count) in [("elsewhere", &elsewhere, ELSEWHERE), ("nearby", &stand.dir, BESIDE)] {
        let before = cpu(&cluster)?;
        let begun = Instant::now();
        let dir = dir.clone();
        let written = tokio::task::spawn_blocking(move || write(&dir, count)).await;
        written
            .map_err(|error| std::io::Error::other(error.to_string()))
            .and_then(|result| result)
            .with_context(|| "write files".to_owned())?;
        let took = begun.elapsed();
        // Wait for delayed notifications.
        tokio::time::sleep(Duration::from_secs(5)).await;
        let used = cpu(&cluster)?.saturating_sub(before);
        let alarms = alarms(&mut cluster).await?;
        let note = format!(
            "while {count} files were written {name} in {:.0} s; three daemons used {:.1} s of CPU time",
            took.as_secs_f64(),
            used.as_secs_f64()
        );
        #[expect(clippy::cast_precision_loss, reason = "there are few")]
        let figure = Figure::number(format!("false alarms, {name}"), alarms as f64, "");
        figures.push(figure.against(Target::Below(0.5)).note(note));
    }
    let begun = Instant::now();
    stand.put(1)?;
    cluster.wait_for_status(1, "n1 to become not ready", |status| not_ready(status) == 1).await?;
    figures.push(Figure::time("real change detected afterwards", begun.elapsed()));
    Ok(figures)
}

fn write(dir: &Path, count: usize) -> std::io::Result<()> {
    let name = |number: usize| dir.join(format!("noise{}", number % AT_ONCE));
    for number in 0..count {
        if number >= AT_ONCE {
            std::fs::remove_file(name(number))?;
        }
        std::fs::write(name(number), [0])?;
    }
    (0..AT_ONCE.min(count)).try_for_each(|number| std::fs::remove_file(name(number)))
}

fn cpu(cluster: &Cluster) -> Result<Duration, BenchError> {
    cluster.daemons.iter().map(crate::daemon::Daemon::cpu_time).sum()
}

/// Returns the number of component events plus the number of nodes that are not ready.
async fn alarms(cluster: &mut Cluster) -> Result<usize, BenchError> {
    let status = cluster.wait_for_status(1, "an answer", |_| true).await?;
    let query = EventQuery::default();
    let response =
        cluster.daemons[1].client().events(&query).await.with_context(|| "asking for events".to_owned())?;
    let of_components = |id: u32| (21_010..=21_012).contains(&id);
    Ok(not_ready(&status) + response.events.iter().filter(|event| of_components(event.id)).count())
}
