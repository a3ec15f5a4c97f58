//! How short the timers of the profile `fast` may be before false alarms begin.
//!
//! Every timer of a profile is a multiple of its heartbeat interval. Three nodes run with decreasing intervals and
//! no injected faults, so every reported loss of a node, network or leader is a false alarm. The series runs once
//! on an idle machine and once under CPU saturation.

use crate::binary;
use crate::cluster::{BenchSettings, Cluster};
use crate::load::{Kind, Load};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Report, Target};
use api::{ApplyRequest, Status};
use std::time::Duration;

/// The profile's own interval is the first.
const HEARTBEATS_MS: [u64; 6] = [20, 10, 5, 3, 2, 1];

/// A node is declared down after this many missed heartbeats (`membership::timers`).
const SILENCE_BEATS: u64 = 15;

/// Time for the profile change and its election to complete.
const SETTLE: Duration = Duration::from_secs(5);

/// Events that a healthy cluster does not report.
const ALARMS: [(u32, &str); 3] = [(20203, "elections"), (1135, "nodes lost"), (1123, "networks lost")];

/// Runs the benchmark, reporting each figure as soon as it is measured.
pub(crate) async fn measure(place: &BenchSettings, report: &mut Report) -> Result<(), BenchError> {
    let program = binary::with_adjustable_timers(place)?;
    for kind in [None, Some(Kind::Processor)] {
        for heartbeat_ms in HEARTBEATS_MS {
            let load = kind.map(|kind| Load::begin(kind, &place.dir)).transpose()?;
            let place = BenchSettings {
                binary: program.clone(),
                dir: place.dir.clone(),
                fast_heartbeat_ms: Some(heartbeat_ms),
                ..*place
            };
            let found = false_alarms(&place).await;
            drop(load);
            let (alarms, note) = match found {
                // With far too short timers, no leader stays elected for long enough.
                Err(BenchError::Timeout { what, .. }) if heartbeat_ms < HEARTBEATS_MS[0] => {
                    (f64::INFINITY, format!("timed out waiting for {what}"))
                }
                found => found?,
            };
            let beside = kind.map_or_else(String::new, |kind| format!(", with {kind}"));
            let note = format!("{note}; a node is lost after {} ms{beside}", SILENCE_BEATS * heartbeat_ms);
            let figure =
                Figure::number(format!("heartbeats every {heartbeat_ms} ms: false alarms"), alarms, "");
            let own = heartbeat_ms == HEARTBEATS_MS[0];
            report.add(figure.against(if own { Target::AtMost(0.0) } else { Target::None }).note(note));
            // Shorter intervals would only cause more false alarms.
            if alarms > 0.0 {
                break;
            }
        }
    }
    Ok(())
}

/// Observes a cluster, and returns the number of false alarms and a breakdown by kind.
async fn false_alarms(place: &BenchSettings) -> Result<(f64, String), BenchError> {
    let mut cluster = Cluster::form(place).await?;
    let group = |number| {
        format!("[[group]]\nname = \"g{number}\"\n[[group.resource]]\nname = \"d\"\ntype = \"dummy\"\n")
    };
    let groups: String = (1..=3).map(group).collect();
    let text = format!("[cluster]\nname = \"bench\"\nprofile = \"fast\"\n{groups}");
    let request = ApplyRequest { text, ..ApplyRequest::default() };
    cluster.daemons[0].client().apply(&request).await.with_context(|| "applying three groups".to_owned())?;
    tokio::time::sleep(SETTLE).await;
    let owned = generations(&mut cluster).await?;
    let before = counted(&cluster)?;
    tokio::time::sleep(place.watch).await;
    let after = counted(&cluster)?;
    let taken_over = generations(&mut cluster).await?.saturating_sub(owned);
    let mut all: Vec<(u64, &str)> = after
        .iter()
        .zip(before)
        .zip(ALARMS)
        .map(|((after, before), (_, name))| (after - before, name))
        .collect();
    all.push((taken_over, "leases lost"));
    let listed: Vec<String> = all.iter().map(|(count, name)| format!("{count} {name}")).collect();
    #[expect(clippy::cast_precision_loss, reason = "there are few")]
    let sum = all.iter().map(|(count, _)| count).sum::<u64>() as f64;
    Ok((sum, format!("{} in {} s", listed.join(", "), place.watch.as_secs())))
}

/// The alarms that all nodes have reported since they were started.
fn counted(cluster: &Cluster) -> Result<[u64; 3], BenchError> {
    let mut counts = [0; 3];
    for (count, (id, _)) in counts.iter_mut().zip(ALARMS) {
        for daemon in &cluster.daemons {
            *count += daemon.count_events(id)? as u64;
        }
    }
    Ok(counts)
}

/// Returns the sum of all generations, which increases whenever a group is assigned, even to the same owner.
async fn generations(cluster: &mut Cluster) -> Result<u64, BenchError> {
    let online = |status: &Status| {
        status.groups.len() == 3 && status.groups.iter().all(|group| group.state == api::GroupState::Online)
    };
    let status = cluster.wait_for_status(0, "three groups online", online).await?;
    Ok(status.groups.iter().map(|group| group.generation).sum())
}
