//! The outage history: its agreement with an outside client, and its response times when it is full.

use super::{DUMMY, file, lost, outage, pause};
use crate::cluster::BenchSettings;
use crate::figures::many_groups;
use crate::hosts::{GROUP, Hosts, MEMBERS};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use browser::Browser;
use history::{Fact, Instance, OBSERVATIONS_MAX, Observation, StopCause};
use lab::RefereeReport;
use model::{Generation, Incarnation, Timestamp};
use serde_json::Value;
use std::io::Write as _;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const GROUPS: usize = 1_000;
const HISTORY_FILE: &str = "/steadfast/data/history.jsonl";
/// The number of events that a node retains.
const EVENTS_RETAINED: u64 = 20_000;
/// The number of times that each view is requested.
const VIEW_ROUNDS: usize = 5;
const VIEW_TARGET: Target = Target::AtMost(1_000.0);

const COMMANDS: [&str; 6] = [
    "history",
    "history g500",
    "history --limit 1000 --page 20 --json",
    "events --limit 200",
    "events --text no-such-text",
    "events --about n2 --until 1s",
];

const PAGES: [&str; 5] =
    ["history", "history?group=g500", "group/g500", "events", "events?text=no-such-text"];

#[derive(Debug, Clone, Copy)]
enum Fault {
    FollowerLost,
    LeaderLost,
    Partition,
    QuorumLost,
    Move,
}

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut figures = measure_agreement(place).await?;
    figures.extend(measure_views(place).await?);
    Ok(figures)
}

fn run_json(hosts: &Hosts, arguments: &[&str]) -> Result<Value, BenchError> {
    let output = hosts.run(0, arguments, "")?;
    serde_json::from_str(&output)
        .map_err(|error| BenchError::Command { command: arguments.join(" "), why: error.to_string() })
}

async fn measure_agreement(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let hosts = Hosts::form(&place.binary, &file("default", DUMMY)).await?;
    let mut figures = Vec::new();
    for (fault, name) in [
        (Fault::FollowerLost, "owner lost"),
        (Fault::LeaderLost, "owner and leader lost"),
        (Fault::Partition, "owner cut off"),
        (Fault::QuorumLost, "quorum lost"),
        (Fault::Move, "planned move"),
    ] {
        let mut largest = Duration::ZERO;
        for round in 0..place.rounds {
            let measured = outage(&inject_fault(&hosts, fault, round).await?);
            hosts.wait_until_stable().await?;
            let history = run_json(&hosts, &["history", GROUP, "--json"])?;
            let recorded = history["incidents"][0]["duration_ms"].as_u64().unwrap_or(u64::MAX);
            largest = largest.max(measured.abs_diff(Duration::from_millis(recorded)));
        }
        let figure = Figure::time(format!("difference from a client, {name}"), largest);
        figures.push(figure.against(Target::AtMost(500.0)).note(format!("largest of {}", place.rounds)));
    }
    Ok(figures)
}

/// Causes one outage of the group, and returns the client's view of it.
async fn inject_fault(hosts: &Hosts, fault: Fault, round: usize) -> Result<RefereeReport, BenchError> {
    if matches!(fault, Fault::FollowerLost | Fault::LeaderLost) {
        return lost::lose(hosts, matches!(fault, Fault::LeaderLost), round).await;
    }
    let owner = round % MEMBERS;
    let others = [hosts.another(owner, 0), hosts.another(owner, 1)];
    hosts.move_group_to(owner).await?;
    let referee = hosts.referee()?;
    pause().await;
    match fault {
        Fault::Partition => {
            hosts.lab().isolate(hosts.host(owner))?;
            super::wait_for_failover(hosts, owner).await?;
            pause().await;
            hosts.lab().heal()?;
        }
        Fault::QuorumLost => {
            others.iter().try_for_each(|other| hosts.kill_daemon(*other))?;
            tokio::time::sleep(Duration::from_secs(5)).await;
            others.iter().try_for_each(|other| hosts.start(*other))?;
        }
        _ => hosts.move_group_to(others[0]).await?,
    }
    hosts.wait_until_stable().await?;
    Ok(referee.end())
}

async fn measure_views(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let hosts = Hosts::form(&place.binary, &many_groups::file(GROUPS)).await?;
    let events = fill_event_log(&hosts).await?;
    fill_history(&hosts).await?;
    let incidents = run_json(&hosts, &["history", "--json"])?["incident_count"].as_u64().unwrap_or(0);
    let mut figures = vec![
        Figure::number(format!("incidents of {GROUPS} groups"), incidents as f64, "")
            .against(Target::AtLeast(OBSERVATIONS_MAX as f64 / 4.0))
            .note(format!("{events} events were logged")),
    ];
    for command in COMMANDS {
        let arguments: Vec<&str> = command.split(' ').collect();
        let slowest = slowest_of_rounds(|| hosts.run(0, &arguments, "").map(drop))?;
        figures.push(Figure::time(format!("  {command}"), slowest).against(VIEW_TARGET));
    }
    if !browser::is_installed() {
        figures.push(Figure::number("  pages loaded", 0.0, "").note("needs chromium"));
        return Ok(figures);
    }
    let mut browser = Browser::start(hosts.host(MEMBERS));
    let link = hosts.run(0, &["console"], "")?.lines().next().unwrap_or_default().to_owned();
    browser.open(&link);
    browser.wait_for_text("nav", "History");
    for page in PAGES {
        let slowest = slowest_of_rounds(|| {
            browser.open(&format!("{}{page}", link.split('#').next().unwrap_or_default()));
            Ok(())
        })?;
        figures.push(Figure::time(format!("  /console/{page}"), slowest).against(VIEW_TARGET));
    }
    Ok(figures)
}

fn slowest_of_rounds(mut request: impl FnMut() -> Result<(), BenchError>) -> Result<Duration, BenchError> {
    (0..VIEW_ROUNDS).try_fold(Duration::ZERO, |slowest, _| {
        let started = Instant::now();
        request().map(|()| slowest.max(started.elapsed()))
    })
}

/// Drains the nodes in turn until the event log is full. Returns the number of events that `n1` has logged.
async fn fill_event_log(hosts: &Hosts) -> Result<u64, BenchError> {
    let mut logged = 0;
    for node in ["n1", "n2", "n3"].into_iter().cycle().take(60) {
        hosts.run(0, &["node", "drain", node], "")?;
        hosts.run(0, &["node", "resume", node], "")?;
        hosts.wait_until_stable().await?;
        let newest = run_json(hosts, &["events", "--node", "n1", "--limit", "1", "--json"])?;
        logged = newest[0]["seq"].as_u64().unwrap_or(0);
        if logged >= EVENTS_RETAINED {
            break;
        }
    }
    Ok(logged)
}

/// Restarts all daemons with a history file that exceeds the size limit.
async fn fill_history(hosts: &Hosts) -> Result<(), BenchError> {
    let lines = past_failures();
    (0..MEMBERS).try_for_each(|index| hosts.kill_daemon(index))?;
    for index in 0..MEMBERS {
        let append =
            || std::fs::OpenOptions::new().append(true).open(HISTORY_FILE)?.write_all(lines.as_bytes());
        hosts.host(index).within(append)?.with_context(|| format!("append to {HISTORY_FILE}"))?;
    }
    (0..MEMBERS).try_for_each(|index| hosts.start(index))?;
    hosts.wait_until_stable().await.map(drop)
}

/// Returns the lines of a history in which each group failed once an hour, until yesterday.
fn past_failures() -> String {
    const HOUR_MS: u64 = 3_600_000;
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() * 1_000;
    let mut lines = String::new();
    for index in 0..OBSERVATIONS_MAX as u64 {
        let (hour, group) = (index / 2 / GROUPS as u64, index / 2 % GROUPS as u64);
        let Ok(node) = format!("n{}", hour % 3 + 1).parse() else { continue };
        let instance = Instance { generation: Generation(1_000_000 + hour), node };
        let (offset_ms, fact) = match index % 2 {
            0 => (0, Fact::Serving { instance, start_ms: 20, primary: false, exclusive: true }),
            _ => (
                HOUR_MS - 2_000,
                Fact::Stopped { instance, cause: StopCause::Failure, detail: "x".repeat(300) },
            ),
        };
        let at = Timestamp::from_unix_ms(now_ms - (50 - hour) * HOUR_MS + offset_ms);
        let group = format!("g{group}").parse().ok();
        let observation = Observation { origin: Incarnation([7; 8]), seq: index + 1, at, group, fact };
        lines.push_str(&serde_json::to_string(&observation).unwrap_or_default());
        lines.push('\n');
    }
    lines
}
