//! Time from a file change on one node until the verdict is in another node's replica of the database.
//!
//! Three daemons share this machine and its disk. As background load, files are written next to the monitored
//! ones, and cluster configurations are applied.

use super::stand::{Fixture, not_ready};
use crate::cluster::{BenchSettings, Cluster};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use crate::sample::Sample;
use api::ApplyRequest;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Number of measured changes.
const CHANGES: usize = 150;
/// Target from a change to the verdict on another node, in milliseconds.
const KNOWN_MS: f64 = 50.0;
/// Poll interval for the verdict. A poll takes about 0.3 ms.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Background load per second: files written, and configurations applied.
const FILES: u32 = 500;
const WRITES: u32 = 5;
/// Target from a write without a kernel notification to the verdict, in seconds.
const MAPPED_S: f64 = 30.0;
const MAPPED_ROUNDS: usize = 3;
/// Target for idle monitoring, in percent of one core, and its observation period.
const IDLE_PERCENT: f64 = 0.2;
const IDLE: Duration = Duration::from_secs(40);
/// Only detects failures and does not affect results.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(90);

/// Keeps a mapped page of the first file dirty by rewriting a byte with its current value. Changes the byte
/// once the second file exists.
const MAPPER: &str = "#include <fcntl.h>\n#include <sys/mman.h>\n#include <unistd.h>\n\
    int main(int count, char **names) {\n\
    int file = open(names[1], O_RDWR);\n\
    volatile char *bytes = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);\n\
    char was = bytes[900];\n\
    while (access(names[2], F_OK)) { bytes[900] = was; usleep(1000); }\n\
    bytes[900] = ~was;\n\
    for (;;) pause(); }\n";

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let dir = place.dir.join(format!("components-{}", std::process::id()));
    let _gone = RemoveOnDrop(&dir);
    let stand = Fixture::build(&dir)?;
    let mut cluster = stand.form_cluster_with_baseline(place).await?;
    let mut figures = idle(&cluster).await?;
    figures.extend(under_load(&stand, &mut cluster).await?);
    figures.push(mapped(&stand, &mut cluster).await?);
    Ok(figures)
}

/// Removes a directory when dropped.
pub(super) struct RemoveOnDrop<'p>(pub(super) &'p Path);

impl Drop for RemoveOnDrop<'_> {
    fn drop(&mut self) {
        // Leftovers in the build directory are harmless.
        let _ = std::fs::remove_dir_all(self.0);
    }
}

async fn idle(cluster: &Cluster) -> Result<Vec<Figure>, BenchError> {
    // Everything was just read for the baseline.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let cost = || {
        cluster.daemons.iter().map(|daemon| thread_cpu_time(daemon.pid().unwrap_or(0))).collect::<Vec<_>>()
    };
    let (begun, before) = (Instant::now(), cost());
    tokio::time::sleep(IDLE).await;
    let (elapsed, after) = (begun.elapsed(), cost());
    let used = before.iter().zip(&after).map(|(before, after)| after.saturating_sub(*before)).max();
    let percent = used.unwrap_or_default().as_secs_f64() / elapsed.as_secs_f64() * 100.0;
    let note = format!("of one core, over {} s; maximum of all daemons", IDLE.as_secs());
    let figure = Figure::number("components: CPU time, idle", percent, "%");
    Ok(vec![figure.against(Target::Below(IDLE_PERCENT)).note(note)])
}

/// Returns the CPU time of the `components` thread, with nanosecond resolution.
fn thread_cpu_time(process: u32) -> Duration {
    let tasks = std::fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let is_components_thread = |path: &Path| {
        std::fs::read_to_string(path.join("comm")).is_ok_and(|name| name.trim() == "components")
    };
    let used = tasks.map(|task| task.path()).filter(|path| is_components_thread(path)).map(|path| {
        let text = std::fs::read_to_string(path.join("schedstat")).unwrap_or_default();
        text.split(' ').next().and_then(|number| number.parse().ok()).unwrap_or(0)
    });
    Duration::from_nanos(used.sum())
}

async fn under_load(stand: &Fixture, cluster: &mut Cluster) -> Result<Vec<Figure>, BenchError> {
    let stop = Arc::new(AtomicBool::new(false));
    let (dir, end) = (stand.dir.join("beside"), stop.clone());
    std::fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
    let files = std::thread::spawn(move || write_files(&dir, &end));
    let applies = tokio::spawn(apply(cluster.daemons[2].client(), stand.declaration(0), stop.clone()));
    let measured = changes(stand, cluster).await;
    stop.store(true, Ordering::Relaxed);
    // The outcome of the background load is irrelevant.
    let (_, _) = (applies.await, files.join());
    let (found, repaired) = measured?;
    let note = |what: &str, all: &Sample| {
        format!(
            "{what}; median {:.1}, max {:.1}, {} samples, under a load of {FILES} files and {WRITES} writes per second",
            all.median().as_secs_f64() * 1e3,
            all.maximum().as_secs_f64() * 1e3,
            all.count()
        )
    };
    let figure = |name: &str, all: &Sample, what: &str| {
        let figure = Figure::time(format!("{name}, p99"), all.percentile(99));
        figure.against(Target::Below(KNOWN_MS)).note(note(what, all))
    };
    Ok(vec![
        figure("change to verdict", &found, "as seen on another node"),
        figure("repair to verdict", &repaired, "as seen on another node"),
    ])
}

/// Repeatedly replaces and restores the library, using the methods of different installers.
async fn changes(stand: &Fixture, cluster: &mut Cluster) -> Result<(Sample, Sample), BenchError> {
    let (mut found, mut repaired) = (Vec::new(), Vec::new());
    for number in 0..CHANGES {
        let (other, by_tar) = (1 + number % 2, number % 4 < 2);
        let change = |other| if by_tar { stand.unpack(other) } else { stand.put(other) };
        let begun = Instant::now();
        change(other)?;
        found.push(wait_for_verdict(cluster, begun, false).await?);
        cluster.wait_for_status(1, "n1 to become not ready", |status| not_ready(status) == 1).await?;
        // Individual changes are no more frequent than this in practice.
        tokio::time::sleep(Duration::from_millis(120)).await;
        let begun = Instant::now();
        change(0)?;
        repaired.push(wait_for_verdict(cluster, begun, true).await?);
        cluster.wait_for_status(1, "n1 to become ready", |status| not_ready(status) == 0).await?;
        tokio::time::sleep(Duration::from_millis(120)).await;
    }
    Ok((Sample::from(found), Sample::from(repaired)))
}

/// Returns the time from `begun` until `n2` reports the expected readiness of `n1`.
async fn wait_for_verdict(cluster: &Cluster, begun: Instant, ready: bool) -> Result<Duration, BenchError> {
    let client = cluster.daemons[1].client();
    loop {
        let status = client.status().await.with_context(|| "asking for the status".to_owned())?;
        let is_ready = status.nodes.iter().any(|node| node.name == "n1" && node.not_ready.is_empty());
        let elapsed = begun.elapsed();
        if is_ready == ready {
            return Ok(elapsed);
        }
        if elapsed > VERDICT_TIMEOUT {
            let last = format!("{} nodes are not ready", not_ready(&status));
            return Err(BenchError::Timeout {
                what: "the verdict".to_owned(),
                waited: VERDICT_TIMEOUT,
                last,
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn write_files(dir: &Path, end: &AtomicBool) {
    for number in 0_u64.. {
        if end.load(Ordering::Relaxed) {
            return;
        }
        // A failed write only reduces the load.
        let _ = std::fs::write(dir.join(format!("{}", number % 1_000)), number.to_string());
        std::thread::sleep(Duration::from_secs(1) / FILES);
    }
}

async fn apply(client: api::client::Client, text: String, end: Arc<AtomicBool>) {
    for number in 1_u64.. {
        if end.load(Ordering::Relaxed) {
            return;
        }
        let request = ApplyRequest { text: format!("{text}# {number}\n"), ..ApplyRequest::default() };
        // A failed request only reduces the load.
        let _ = client.apply(&request).await;
        tokio::time::sleep(Duration::from_secs(1) / WRITES).await;
    }
}

/// Measures detection of a write to a dirty mapped page, which causes no notification and changes no timestamp.
async fn mapped(stand: &Fixture, cluster: &mut Cluster) -> Result<Figure, BenchError> {
    stand.compile("mapper", MAPPER, false, &[])?;
    let go = stand.dir.join("go");
    let mut all = Vec::new();
    for _ in 0..MAPPED_ROUNDS {
        let mut command = Command::new(stand.dir.join("mapper"));
        let spawned = command.arg(stand.changed()).arg(&go).stdin(Stdio::null());
        let mut mapper = spawned.spawn().with_context(|| "start the program that writes".to_owned())?;
        tokio::time::sleep(Duration::from_secs(3)).await;
        let begun = Instant::now();
        let found = match std::fs::write(&go, "").with_context(|| format!("write {}", go.display())) {
            Ok(()) => wait_for_verdict(cluster, begun, false).await,
            Err(problem) => Err(problem),
        };
        // The mapper never exits by itself.
        let _ = mapper.kill().and_then(|()| mapper.wait());
        let _ = std::fs::remove_file(&go);
        all.push(found?);
        stand.put(0)?;
        cluster.wait_for_status(1, "n1 to become ready", |status| not_ready(status) == 0).await?;
    }
    let all = Sample::from(all);
    let note = format!(
        "{:.1} to {:.1} s, {} times",
        all.minimum().as_secs_f64(),
        all.maximum().as_secs_f64(),
        all.count()
    );
    let figure = Figure::number("write through a mapping to verdict, max", all.maximum().as_secs_f64(), "s");
    Ok(figure.against(Target::Below(MAPPED_S)).note(note))
}
