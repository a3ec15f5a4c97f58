//! Outage of a group while a file that it depends on is repaired on all nodes.

use super::{DUMMY, file, pause};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, MEMBERS};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target, in_ms};
use crate::sample::Sample;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, Instant};

/// The group's program, its baseline content, and its modified content.
const PROGRAM: &str = "/usr/bin/bench-served";
const RIGHT: &str = "#!/bin/sh\nwhile :; do sleep 1; done\n";
const WRONG: &str = "#!/bin/sh\n# older\nwhile :; do sleep 2; done\n";

/// A repair may at most move a group. The target exceeds that of a planned move, which is measured with a dummy
/// resource, because a real program takes longer to start.
const OUTAGE_MAX: Duration = Duration::from_millis(100);

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let hosts = Hosts::form(&place.binary, &file("default", DUMMY)).await?;
    put(&hosts, RIGHT)?;
    let app = format!("type = \"process\"\nexclusive = \"none\"\ncommand = [\"{PROGRAM}\"]");
    hosts.run(0, &["apply", "--file", "-"], &file("default", &app))?;
    hosts.wait_until_stable().await?;
    hosts.run(0, &["baseline", "capture"], "")?;
    let (mut longest, mut elapsed, mut count) = (Vec::new(), Vec::new(), 0);
    // Each takes some ten seconds.
    for _ in 0..place.rounds.min(3) {
        hosts.wait_until_stable().await?;
        put(&hosts, WRONG)?;
        let wrong = |status: &api::Status| status.nodes.iter().all(|node| !node.not_ready.is_empty());
        hosts.wait_until("no node to be ready", |all| all.iter().flatten().all(wrong).then_some(())).await?;
        let referee = hosts.referee()?;
        pause().await;
        let begun = Instant::now();
        hosts.run(0, &["repair", "--soak", "1s"], "")?;
        elapsed.push(begun.elapsed());
        pause().await;
        let outages = referee.end().outages();
        count += outages.len();
        longest.push(outages.iter().map(|outage| outage.lasted).max().unwrap_or_default());
    }
    let (longest, elapsed) = (Sample::from(longest), Sample::from(elapsed));
    let note = format!(
        "{MEMBERS} nodes, {} times, {:.0} s each; {count} interruptions in all, each a planned move",
        longest.count(),
        elapsed.median().as_secs_f64()
    );
    let figure = Figure::time("repair of all nodes, longest interruption", longest.maximum());
    Ok(vec![figure.against(Target::AtMost(in_ms(OUTAGE_MAX))).note(note)])
}

/// Installs the program on every member as tar does: removes the file, then writes it.
fn put(hosts: &Hosts, text: &str) -> Result<(), BenchError> {
    for index in 0..MEMBERS {
        let host = hosts.host(index);
        let written = host.within(|| {
            // It is not there the first time.
            let _ = std::fs::remove_file(PROGRAM);
            std::fs::write(PROGRAM, text)?;
            std::fs::set_permissions(PROGRAM, std::fs::Permissions::from_mode(0o755))
        });
        written?.with_context(|| format!("write {PROGRAM} on {}", host.name()))?;
    }
    Ok(())
}
