//! Checks that three nodes form a cluster, and keep their leader, their leases and a virtual IP, under CPU and disk
//! saturation. No fault is injected, so every election, expired lease and failover is a false alarm.

use super::failover::{DUMMY, file, outage, wait_for_profile};
use crate::cluster::{BenchSettings, Cluster};
use crate::hosts::{Hosts, MEMBERS};
use crate::load::{Kind, Load, ten_syncs};
use crate::problem::BenchError;
use crate::report::{Figure, Report, Target, in_ms};
use crate::steal;
use std::time::{Duration, Instant};

/// Target for forming a three-node cluster, in milliseconds.
const FORMED_MS: f64 = 5_000.0;

const PROFILES: [&str; 3] = ["default", "fast", "dedicated"];
const LOADS: [(Kind, &str); 2] = [(Kind::Processor, "cpu"), (Kind::Disk, "disk")];

/// The log entries that a healthy cluster does not write, each with the number of members whose logs are searched.
/// Every member logs a change of owner, and only the members concerned log the others.
const FALSE_ALARMS: [(&str, &str, usize); 4] = [
    ("failovers of the virtual IP", "Group web is now owned", 1),
    ("expired leases", "event: 20942 ", MEMBERS),
    ("elections", "event: 20203 ", MEMBERS),
    ("nodes reported down", "event: 1135 ", MEMBERS),
];

/// ID of the event that reports an unmet requirement of the profile.
const REQUIREMENT_UNMET: u32 = 20222;

/// Runs the benchmark: the profiles and loads that `--only` names, or else `default` under both loads.
pub(crate) async fn measure(place: &BenchSettings, report: &mut Report) -> Result<(), BenchError> {
    let is_named = |name: &str| place.only.iter().any(|word| word == name);
    let mut profiles: Vec<&str> = PROFILES.into_iter().filter(|profile| is_named(profile)).collect();
    if profiles.is_empty() {
        profiles.push("default");
    }
    let names_load = LOADS.iter().any(|(_, name)| is_named(name));
    for (kind, _) in LOADS.into_iter().filter(|(_, name)| !names_load || is_named(name)) {
        report.add(measure_forming(place, kind).await?);
        for profile in &profiles {
            // The hosts are created first, because the load would starve the programs that set them up.
            let hosts = Hosts::form(&place.binary, &configuration(profile)).await?;
            wait_for_profile(&hosts, profile).await?;
            observe(&hosts, profile, Load::begin(kind, &place.dir)?, place.watch, report).await?;
        }
    }
    Ok(())
}

/// Measures the time to form three nodes on the loopback network under a load.
async fn measure_forming(place: &BenchSettings, kind: Kind) -> Result<Figure, BenchError> {
    let _load = Load::begin(kind, &place.dir)?;
    let floor = if kind == Kind::Disk { in_ms(ten_syncs(&place.dir)?) } else { 0.0 };
    let begun = Instant::now();
    let _cluster = Cluster::form(place).await?;
    let formed = Figure::time(format!("with {kind}: three nodes form"), begun.elapsed());
    let note = if kind == Kind::Disk { format!("ten plain syncs take {floor:.0} ms") } else { String::new() };
    Ok(formed.against(Target::AtMost(FORMED_MS.max(floor))).note(note))
}

/// The group with the virtual IP, and one group on each node so that every node needs its lease.
fn configuration(profile: &str) -> String {
    let group = |number| {
        format!(
            "[[group]]\nname = \"g{number}\"\npossible_owners = [\"n{number}\"]\n\
             [[group.resource]]\nname = \"d\"\n{DUMMY}\n"
        )
    };
    file(profile, DUMMY) + &(1..=MEMBERS).map(group).collect::<String>()
}

/// Reports the false alarms during the observation period.
async fn observe(
    hosts: &Hosts,
    profile: &str,
    load: Load,
    watched: Duration,
    report: &mut Report,
) -> Result<(), BenchError> {
    let count_all = || {
        FALSE_ALARMS
            .map(|(_, text, logs)| (0..logs).map(|index| hosts.count_in_log(index, text)).sum::<usize>())
    };
    let (before, referee) = (count_all(), hosts.referee()?);
    let pauses = steal::watch_pauses(watched).await;
    let (after, verdict) = (count_all(), referee.end());
    // The load would make the status requests time out.
    drop(load);
    let within = format!("in {} s", watched.as_secs());
    for (index, (name, ..)) in FALSE_ALARMS.iter().enumerate() {
        let count = u32::try_from(after[index] - before[index]).unwrap_or(u32::MAX).into();
        let figure = Figure::number(format!("  {profile}: {name}"), count, "");
        report.add(figure.against(Target::AtMost(0.0)).note(within.clone()));
    }
    let outage = Figure::time(format!("  {profile}: time without a reply"), outage(&verdict));
    report.add(outage.against(Target::AtMost(0.0)).note(within));
    let count = u32::try_from(pauses.len()).unwrap_or(u32::MAX).into();
    let figure = Figure::number(format!("  {profile}: pauses by the hypervisor"), count, "");
    let longest = pauses.iter().max().map(|ms| format!("; the longest took {ms} ms"));
    report.add(figure.note(format!("of {} ms or more{}", steal::PAUSE_MS, longest.unwrap_or_default())));
    for alarm in hosts.poll_statuses().await.iter().flatten().flat_map(|status| &status.alarms) {
        if alarm.event == REQUIREMENT_UNMET {
            report.print_line(&format!("  {}: {}", alarm.node, alarm.text));
        }
    }
    Ok(())
}
