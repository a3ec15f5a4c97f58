//! Drills: the time to detect a broken standby, their cost, and their effect on a takeover.

use super::peers::usage::cpu_time;
use super::services::{LIMIT, PREPARE, SERVICES, lose};
use super::{DUMMY, file, outage_figure};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, MEMBERS, Tiebreaker, is_online};
use crate::problem::BenchError;
use crate::report::{Figure, Target};
use api::{EvidenceBasis, Status};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The target for raising the alarm, and for clearing it.
const DETECTION_LIMIT: Duration = Duration::from_secs(60);

/// More changes in a row would make the node treat the file as changing data.
const DETECTION_ROUNDS_MAX: usize = 4;

const GROUPS: usize = 1_000;

/// Status requests for many groups are expensive, so they must not compete with the starts.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Only detects failures and does not affect results.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// The time in which a node with many groups uses up its initial CPU budget.
const BURST_TIME: Duration = Duration::from_secs(240);

const CPU_SPAN: Duration = Duration::from_secs(60);

/// The target for drills of many groups, in percent of one core.
const CPU_PERCENT_MAX: f64 = 5.0;

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    // `--only cpu` is short enough to compare two programs several times.
    if !place.only.is_empty() {
        let (_, start, percent) = start_programs(place).await?;
        return Ok(vec![start, Figure::number("CPU per node for them, without drills", percent, "%")]);
    }
    let hosts = Hosts::form(&place.binary, &file("default", DUMMY)).await?;
    for index in 0..MEMBERS {
        hosts.host(index).command("sh").args(["-ec", PREPARE]).status()?;
    }
    let configuration = file("default", SERVICES[1].1);
    hosts.run(0, &["apply", "--file", "-"], &configuration)?;
    hosts.move_group_to(0).await?;
    hosts.wait_until("the first drills", |all| has_evidence(all, &EvidenceBasis::Drill, 2)).await?;
    let idle = cpu_percent(&hosts, CPU_SPAN).await?;
    let mut figures = vec![Figure::number("idle CPU per node, with drilled nginx", idle, "%")];
    figures.extend(detection(&hosts, place.rounds.min(DETECTION_ROUNDS_MAX)).await?);
    figures.extend(cost(&hosts, place.rounds)?);
    figures.push(takeover(&hosts, place.rounds, true).await?);
    hosts.run(
        0,
        &["apply", "--file", "-"],
        &configuration.replace("restarts =", "drill = \"off\"\nrestarts ="),
    )?;
    figures.push(takeover(&hosts, place.rounds, false).await?);
    drop(hosts);
    figures.extend(many_groups(place).await?);
    Ok(figures)
}

/// Whether a node shows this evidence for that many standbys.
fn has_evidence(all: &[Option<Status>], basis: &EvidenceBasis, count: usize) -> Option<()> {
    let protection = all.iter().flatten().next()?.groups.first()?.protection.as_ref()?;
    (protection.evidence.iter().filter(|it| it.basis == *basis).count() == count).then_some(())
}

async fn detection(hosts: &Hosts, rounds: usize) -> Result<[Figure; 2], BenchError> {
    let (mut raised, mut cleared) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let changes = [
            ("sed -i s/listen/lisen/ /srv/nginx.conf", EvidenceBasis::FailedDrill, 1, &mut raised),
            ("sed -i s/lisen/listen/ /srv/nginx.conf", EvidenceBasis::Drill, 2, &mut cleared),
        ];
        for (change, basis, count, times) in changes {
            let began = Instant::now();
            hosts.host(1).command("sh").args(["-ec", change]).status()?;
            hosts.wait_until("the verdict", |all| has_evidence(all, &basis, count)).await?;
            times.push(began.elapsed());
        }
    }
    Ok([
        outage_figure("typo on a standby until the alarm", raised, DETECTION_LIMIT, "nginx as process"),
        outage_figure("repair until the alarm clears", cleared, DETECTION_LIMIT, "nginx as process"),
    ])
}

fn cost(hosts: &Hosts, rounds: usize) -> Result<[Figure; 2], BenchError> {
    let (standby, count) = (hosts.host(1), u32::try_from(rounds).unwrap_or(u32::MAX).max(1));
    let (before, began) = (cpu_time(standby)?, Instant::now());
    for _ in 0..count {
        hosts.run(0, &["drill", "web", "--node", standby.name()], "")?;
    }
    let used = cpu_time(standby)?.saturating_sub(before);
    Ok([
        Figure::time("duration of a drill", began.elapsed() / count),
        Figure::time("CPU time of a drill", used / count).note("all processes of the standby"),
    ])
}

async fn takeover(hosts: &Hosts, rounds: usize, is_drilling: bool) -> Result<Figure, BenchError> {
    let mut outages = Vec::new();
    for round in 0..rounds {
        let drill = |index| hosts.repeat(index, &["drill", "web", "--node", hosts.host(index).name()]);
        let loops: Result<Vec<_>, _> = (0..MEMBERS).filter(|_| is_drilling).map(drill).collect();
        let outage = lose(hosts, round).await;
        for mut shell in loops? {
            // The shell of the lost node has already exited.
            let _ = shell.kill().and_then(|()| shell.wait());
        }
        outages.push(outage?);
    }
    let name =
        if is_drilling { "node lost, all nodes drilling without pause" } else { "node lost, no drills" };
    Ok(outage_figure(name, outages, LIMIT, "probed over HTTP"))
}

/// The configuration of many groups with one program each, and with these keys.
fn configure_programs(keys: &str) -> String {
    let group = |number| {
        format!(
            "[[group]]\nname = \"g{number}\"\n{keys}\n[[group.resource]]\nname = \"app\"\ntype = \"process\"\n\
             command = [\"/bin/sleep\", \"infinity\"]\n"
        )
    };
    "[cluster]\nname = \"bench\"\n".to_owned() + &(0..GROUPS).map(group).collect::<String>()
}

/// Starts them without drills. Returns the cluster, the time of the start, and the CPU usage afterwards.
async fn start_programs(place: &BenchSettings) -> Result<(Hosts, Figure, f64), BenchError> {
    let hosts = Hosts::form_empty(&place.binary, Tiebreaker::Node, MEMBERS).await?;
    let began = Instant::now();
    hosts.run(0, &["apply", "--file", "-"], &configure_programs("drill = \"off\""))?;
    while began.elapsed() < START_TIMEOUT && !hosts.poll_statuses().await.iter().flatten().any(is_online) {
        sleep(POLL_INTERVAL).await;
    }
    let start = Figure::time(format!("{GROUPS} programs online after one apply"), began.elapsed());
    hosts.wait_until_stable().await?;
    let percent = cpu_percent(&hosts, CPU_SPAN).await?;
    Ok((hosts, start, percent))
}

/// The same groups run in both periods, so the difference is the cost of the drills.
async fn many_groups(place: &BenchSettings) -> Result<[Figure; 3], BenchError> {
    let (hosts, start, without) = start_programs(place).await?;
    hosts.run(0, &["apply", "--file", "-"], &configure_programs(""))?;
    let initial = cpu_percent(&hosts, BURST_TIME).await? - without;
    let burst =
        Figure::number(format!("CPU per node for their drills in the first {BURST_TIME:?}"), initial, "%");
    let with = cpu_percent(&hosts, CPU_SPAN).await?;
    let statuses = hosts.poll_statuses().await;
    let protections =
        statuses.iter().flatten().take(1).flat_map(|it| &it.groups).flat_map(|it| &it.protection);
    let drilled =
        protections.flat_map(|it| &it.evidence).filter(|it| it.basis == EvidenceBasis::Drill).count();
    let note = format!("{with:.1} % with drills, {without:.1} % without; {drilled} drills passed so far");
    let name = "CPU per node for their drills afterwards";
    Ok([
        start,
        burst,
        Figure::number(name, with - without, "%").against(Target::AtMost(CPU_PERCENT_MAX)).note(note),
    ])
}

/// The mean of the members, in percent of one core.
async fn cpu_percent(hosts: &Hosts, span: Duration) -> Result<f64, BenchError> {
    let members = &hosts.lab().hosts()[..MEMBERS];
    let total = || members.iter().map(cpu_time).sum::<Result<Duration, BenchError>>();
    let (before, began) = (total()?, Instant::now());
    sleep(span).await;
    let per_member = total()?.saturating_sub(before) / u32::try_from(MEMBERS).unwrap_or(u32::MAX);
    Ok(per_member.div_duration_f64(began.elapsed()) * 100.0)
}
