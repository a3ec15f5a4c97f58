//! Time from one `apply` until many groups are online, and leader changes during that time. Then measures the idle
//! daemons, the failover of the third of the groups that one node owns, and whether adding or removing many groups
//! interrupts a running one.

use crate::cluster::{BenchSettings, Cluster};
use crate::daemon::Daemon;
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use api::{ApplyRequest, Status};
use std::fmt::Write as _;
use std::time::{Duration, Instant};

/// Number of groups in each round.
const SIZES: [usize; 4] = [100, 1_000, 3_000, 10_000];

/// Number of groups that are added beside a running one.
const ADDED_GROUPS: [usize; 2] = [3_000, 9_999];

/// The target for bringing groups online: 10,000 in 15 s, and fewer in proportion.
const ONLINE_MS_PER_GROUP: f64 = 1.5;

/// The time for the work that follows the starts to end.
const SETTLE: Duration = Duration::from_secs(10);

/// The observation period of idle daemons.
const IDLE_SPAN: Duration = Duration::from_secs(20);

/// The target for an idle daemon, in MiB.
const MEMORY_MIB_MAX: f64 = 250.0;

/// Timeout for all groups to come online.
const ONLINE_TIMEOUT: Duration = Duration::from_secs(120);

/// The status of many groups is expensive, so more frequent polling would distort the result.
fn poll_interval(groups: usize) -> Duration {
    Duration::from_micros(100 * groups.max(1_000) as u64)
}

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut figures = Vec::new();
    for size in SIZES {
        let mut cluster = Cluster::form(place).await?;
        let (time, leaders) = match all_online(&mut cluster, file(size), size).await? {
            Measured::Online(time, leaders) => (time, leaders),
            Measured::Late(online, leaders) => {
                figures.push(late_figure(size, online, leaders));
                break;
            }
        };
        let target = Target::AtMost(ONLINE_MS_PER_GROUP * size.max(1_000) as f64);
        let note = format!("{leaders} changes of the leader seen");
        figures.push(Figure::time(format!("{size} groups online"), time).against(target).note(note));
        figures.extend(idle_usage(&cluster).await?);
        figures.push(taken_over(&mut cluster, size).await?);
    }
    for added in ADDED_GROUPS {
        figures.extend(edited_beside_running_group(place, added).await?);
    }
    figures.push(addresses_stored(place).await?);
    Ok(figures)
}

/// Applies 10,000 groups with an address each. No node may own them, because the daemons use this machine's interfaces.
async fn addresses_stored(place: &BenchSettings) -> Result<Figure, BenchError> {
    let cluster = Cluster::form(place).await?;
    let mut text = file(0);
    for number in 0..10_000 {
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "[[group]]\nname = \"g{number}\"\npossible_owners = [\"absent\"]\n[[group.resource]]\nname = \"address\"\n\
             type = \"ip-address\"\naddress = \"198.18.{}.{}/16\"\n",
            number / 250,
            number % 250 + 1
        );
    }
    let (note, begun) = (format!("{} KiB", text.len() >> 10), Instant::now());
    let request = ApplyRequest { text, ..ApplyRequest::default() };
    cluster.daemons[0].client().apply(&request).await.with_context(|| "applying the addresses".to_owned())?;
    Ok(Figure::time("10000 groups with an address each stored", begun.elapsed()).note(note))
}

/// The mean CPU usage and the highest memory usage of the daemons.
async fn idle_usage(cluster: &Cluster) -> Result<[Figure; 2], BenchError> {
    tokio::time::sleep(SETTLE).await;
    let total = || cluster.daemons.iter().map(Daemon::cpu_time).sum::<Result<Duration, BenchError>>();
    let before = total()?;
    tokio::time::sleep(IDLE_SPAN).await;
    let cores = total()?.saturating_sub(before).div_duration_f64(IDLE_SPAN) / cluster.daemons.len() as f64;
    let mut memory = 0.0;
    for daemon in &cluster.daemons {
        memory = daemon.memory_mib()?.0.max(memory);
    }
    Ok([
        Figure::number("  idle CPU per daemon", cores * 100.0, "%"),
        Figure::number("  memory of the largest daemon (PSS)", memory, "MiB")
            .against(Target::AtMost(MEMORY_MIB_MAX)),
    ])
}

/// Adds many groups to a cluster that runs a program, and removes them again. The program counts its own starts.
async fn edited_beside_running_group(place: &BenchSettings, added: usize) -> Result<[Figure; 3], BenchError> {
    let mut cluster = Cluster::form(place).await?;
    let starts = cluster.dir.join("starts");
    let program = format!(
        "[[group]]\nname = \"running\"\n[[group.resource]]\nname = \"app\"\ntype = \"process\"\n\
         exclusive = \"process\"\ncommand = [\"/bin/sh\", \"-c\", 'echo >>\"$0\"; exec sleep 1000', {:?}]\n",
        starts.display().to_string()
    );
    all_online(&mut cluster, file(0) + &program, 1).await?;
    let time = match all_online(&mut cluster, file(added) + &program, 1 + added).await? {
        Measured::Online(time, leaders) => Figure::time(format!("{added} more groups online"), time)
            .note(format!("{leaders} changes of the leader seen")),
        Measured::Late(online, leaders) => late_figure(1 + added, online, leaders),
    };
    let count_starts = || {
        std::fs::read(&starts).map(|lines| lines.len()).with_context(|| format!("read {}", starts.display()))
    };
    let after_addition = count_starts()?;
    all_online(&mut cluster, file(0) + &program, 1).await?;
    // The status omits removed groups while they are still stopping.
    tokio::time::sleep(SETTLE).await;
    Ok([
        time,
        restarts_figure("meanwhile", after_addition.saturating_sub(1)),
        restarts_figure("during their removal", count_starts()?.saturating_sub(after_addition)),
    ])
}

#[expect(clippy::cast_precision_loss, reason = "there are few starts")]
fn restarts_figure(period: &str, restarts: usize) -> Figure {
    Figure::number(format!("restarts of a running program {period}"), restarts as f64, "")
        .against(Target::AtMost(0.0))
}

/// The result of a round in which only `online` groups came online.
fn late_figure(size: usize, online: usize, leaders: usize) -> Figure {
    #[expect(clippy::cast_precision_loss, reason = "there are a few thousand groups")]
    let (online, size) = (online as f64, size as f64);
    let name = format!("of {size} groups online after {} s", ONLINE_TIMEOUT.as_secs());
    let note = format!("{leaders} changes of the leader seen");
    Figure::number(name, online, "").against(Target::AtLeast(size)).note(note)
}

/// A result, with the number of leader changes.
pub(super) enum Measured {
    /// All groups were online after this time.
    Online(Duration, usize),
    /// This many groups were online at the timeout.
    Late(usize, usize),
}

/// Applies a configuration with `size` groups, and waits until they are online.
pub(super) async fn all_online(
    cluster: &mut Cluster,
    text: String,
    size: usize,
) -> Result<Measured, BenchError> {
    let first = cluster.wait_until_healthy().await?;
    let mut leader = Some(cluster.daemons[first].name.clone());
    let client = cluster.daemons[0].client();
    let begun = Instant::now();
    let request = ApplyRequest { text, ..ApplyRequest::default() };
    client.apply(&request).await.with_context(|| format!("applying {size} groups"))?;
    let mut changes = 0;
    loop {
        tokio::time::sleep(poll_interval(size)).await;
        // Retry if the daemon is too busy to respond.
        let Ok(status) = client.status().await else { continue };
        if status.leader.is_some() && status.leader != leader {
            leader = status.leader.clone();
            changes += 1;
        }
        if online(&status) == size {
            return Ok(Measured::Online(begun.elapsed(), changes));
        }
        if begun.elapsed() > ONLINE_TIMEOUT {
            return Ok(Measured::Late(online(&status), changes));
        }
    }
}

/// Measures the time from the expiry of a node's lease until all its groups are online elsewhere.
async fn taken_over(cluster: &mut Cluster, size: usize) -> Result<Figure, BenchError> {
    let client = cluster.daemons[0].client();
    let before = client.status().await.with_context(|| "requesting the status".to_owned())?;
    let is_other = |name: &String| Some(name) != before.leader.as_ref();
    let lost = (1..3).find(|index| is_other(&cluster.daemons[*index].name)).unwrap_or(1);
    let name = cluster.daemons[lost].name.clone();
    let had = before.groups.iter().filter(|group| group.owner.as_ref() == Some(&name));
    let waits: Vec<u64> = had.filter_map(|group| group.takeover_bound_ms).collect();
    let wait = Duration::from_millis(waits.iter().copied().max().unwrap_or_default());
    cluster.kill(lost)?;
    let begun = Instant::now();
    let moved = |status: &Status| {
        online(status) == size && status.groups.iter().all(|group| group.owner.as_ref() != Some(&name))
    };
    while begun.elapsed() < ONLINE_TIMEOUT && !client.status().await.is_ok_and(|status| moved(&status)) {
        tokio::time::sleep(poll_interval(size)).await;
    }
    let note = format!("after the takeover delay of {} ms", wait.as_millis());
    let time = begun.elapsed().saturating_sub(wait);
    let figure = Figure::time(format!("{} groups of a lost node online elsewhere", waits.len()), time);
    Ok(figure.against(if size <= 1_000 { Target::AtMost(3_000.0) } else { Target::None }).note(note))
}

fn online(status: &Status) -> usize {
    status.groups.iter().filter(|group| group.state == api::GroupState::Online).count()
}

pub(crate) fn file(size: usize) -> String {
    "[cluster]\nname = \"bench\"\n".to_owned() + &groups(size)
}

/// The tables of `size` groups with one `dummy` resource each.
pub(super) fn groups(size: usize) -> String {
    let mut text = String::new();
    for number in 0..size {
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "[[group]]\nname = \"g{number}\"\n[[group.resource]]\nname = \"d\"\ntype = \"dummy\"\n"
        );
    }
    text
}
