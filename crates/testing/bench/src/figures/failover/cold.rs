//! A cold start: the time from power to all groups online.

use super::{file, outage_figure};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, MEMBERS, is_online};
use crate::problem::BenchError;
use crate::report::Figure;
use std::time::{Duration, Instant};

/// Target, measured from the start of the daemons.
const ONLINE_MAX: Duration = Duration::from_secs(3);
/// Number of groups in addition to the one with the virtual IP.
const MORE: usize = 9;

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut text = file("default", super::DUMMY);
    for number in 0..MORE {
        text += &format!(
            "[[group]]\nname = \"g{number}\"\n[[group.resource]]\nname = \"one\"\ntype = \"dummy\"\n"
        );
    }
    let hosts = Hosts::form(&place.binary, &text).await?;
    let mut all = Vec::new();
    for _ in 0..place.rounds {
        hosts.wait_until_stable().await?;
        for index in 0..MEMBERS {
            hosts.host(index).kill()?;
        }
        for index in 0..MEMBERS {
            hosts.host(index).start()?;
        }
        let begun = Instant::now();
        for index in 0..MEMBERS {
            hosts.start(index)?;
        }
        let online = |all: &[Option<api::Status>]| {
            all.iter().flatten().any(|status| status.quorum.has && is_online(status)).then_some(())
        };
        hosts.wait_until("all groups online", online).await?;
        all.push(begun.elapsed());
    }
    let note = format!("{} groups, after a loss of all power; Pacemaker 22000", MORE + 1);
    Ok(vec![outage_figure("three daemons started to all groups online", all, ONLINE_MAX, &note)])
}
