//! What the client of a running group notices while one `apply` adds many other groups.
//!
//! All hosts share this machine's CPUs. A probe without a reply shows that the gate has closed. A pause of an ordinary
//! thread shows that real-time threads have kept a service or its client from running.

use super::{DUMMY, file, outage};
use crate::cluster::BenchSettings;
use crate::figures::many_groups;
use crate::hosts::{Hosts, MEMBERS};
use crate::problem::BenchError;
use crate::report::{Figure, Target};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// With the running group, this is the limit of a cluster.
const ADDED_GROUPS: usize = 9_999;

/// How often the ordinary thread tries to run.
const WAKEUP_INTERVAL: Duration = Duration::from_millis(5);

/// The target for its longest pause, in milliseconds: the minimum retransmission timeout of TCP on Linux.
const PAUSE_MS_MAX: f64 = 200.0;

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let running = file("default", DUMMY);
    let hosts = Hosts::form(&place.binary, &running).await?;
    let edited = running + &many_groups::groups(ADDED_GROUPS);
    let referee = hosts.referee()?;
    let (stop, stopped) = mpsc::channel();
    let observer = std::thread::spawn(move || measure_longest_pause(&stopped));
    let begun = Instant::now();
    hosts.run(0, &["apply", "--file", "-", "--wait"], &edited)?;
    let online = begun.elapsed();
    drop(stop);
    let pause = observer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    let unanswered = outage(&referee.end());
    #[expect(clippy::cast_precision_loss, reason = "there are some thousands at most")]
    let count_in_logs =
        |text| (0..MEMBERS).map(|index| hosts.count_in_log(index, text)).sum::<usize>() as f64;
    let rejections = count_in_logs("the cluster database rejected a step");
    // The first election has formed the cluster.
    let elections = count_in_logs("is now the cluster leader") - 1.0;
    Ok(vec![
        Figure::time(format!("{ADDED_GROUPS} more groups online"), online),
        Figure::time("unanswered probes of the running group", unanswered).against(Target::AtMost(0.0)),
        Figure::time("longest pause of an ordinary thread", pause).against(Target::AtMost(PAUSE_MS_MAX)),
        Figure::number("elections", elections, "").against(Target::AtMost(0.0)),
        Figure::number("rejected assignments", rejections, "").against(Target::AtMost(0.0)),
    ])
}

/// Returns the longest time between two wake-ups of this thread, once the sender of `stopped` is dropped.
fn measure_longest_pause(stopped: &mpsc::Receiver<()>) -> Duration {
    let (mut previous, mut longest) = (Instant::now(), Duration::ZERO);
    while stopped.recv_timeout(WAKEUP_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let now = Instant::now();
        longest = longest.max(now - previous);
        previous = now;
    }
    longest
}
