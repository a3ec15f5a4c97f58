//! Outage when a daemon is killed and restarted before its lease expires.

use super::{DUMMY, MARGIN, file, outage, outage_figure, pause};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, MEMBERS};
use crate::problem::BenchError;
use crate::report::Figure;
use std::time::Duration;

/// Clients must not see any outage.
const OUTAGE_MAX: Duration = Duration::ZERO;

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let hosts = Hosts::form(&place.binary, &file("default", DUMMY)).await?;
    let mut outages = Vec::new();
    for round in 0..place.rounds {
        let victim = round % MEMBERS;
        hosts.move_group_to(victim).await?;
        let referee = hosts.referee()?;
        pause().await;
        hosts.kill_daemon(victim)?;
        // Simulate the restart delay of a service manager.
        tokio::time::sleep(MARGIN).await;
        hosts.start(victim)?;
        hosts.wait_until_stable().await?;
        outages.push(outage(&referee.end()));
    }
    let note = format!("started again after {} ms; peers: not measured", MARGIN.as_millis());
    Ok(vec![outage_figure("outage while a daemon is restarted", outages, OUTAGE_MAX, &note)])
}
