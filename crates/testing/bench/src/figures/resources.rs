//! Overhead and failure detection latency of the resource monitor.

use crate::cluster::BenchSettings;
use crate::monitor::Monitor;
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use crate::sample::Sample;
use resource_api::{Checks, Verb};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Number of resources, each checked every ten seconds.
const MANY: usize = 1_000;
/// Observation period.
const SPAN: Duration = Duration::from_secs(30);
/// CPU target, in percent of one core.
const CPU_PERCENT: f64 = 2.0;
/// Memory target, in MiB.
const PSS_MIB: f64 = 60.0;
/// Target for detecting a killed process, in milliseconds.
const NOTICED_MS: f64 = 20.0;
/// Target for adding and announcing an address, in milliseconds.
const ADDRESS_MS: f64 = 10.0;
/// Target for the overhead of an agent call, in milliseconds of CPU time.
const CALL_MS: f64 = 1.0;
/// Number of interleaved rounds of monitored and direct agent calls.
const ROUNDS: usize = 7;
/// Number of repetitions of each operation.
const TIMES: usize = 100;
/// An agent that does almost no work.
const AGENT: &str = "/usr/lib/ocf/resource.d/heartbeat/Dummy";

const NO_CHECKS: Checks = Checks {
    looks_alive_ms: 0,
    looks_alive_deadline_ms: 20_000,
    is_alive_ms: 0,
    is_alive_deadline_ms: 20_000,
};

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let dir = place.dir.join(format!("bench-monitor-{}", std::process::id()));
    fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
    let measured = all(place, &dir).await;
    let _ = fs::remove_dir_all(&dir);
    measured
}

async fn all(place: &BenchSettings, dir: &Path) -> Result<Vec<Figure>, BenchError> {
    let mut figures = many(place, dir).await?;
    figures.push(killed(place, dir).await?);
    match Path::new(AGENT).exists() {
        true => figures.extend(agent(place, dir).await?),
        false => eprintln!("  SKIPPED the cost of an agent's call: no {AGENT}"),
    }
    match rustix::process::geteuid().is_root() {
        true => figures.push(address(place, dir).await?),
        false => eprintln!("  SKIPPED adding an address: requires root"),
    }
    Ok(figures)
}

/// Measures the cost of monitoring 1,000 dummy resources.
async fn many(place: &BenchSettings, dir: &Path) -> Result<Vec<Figure>, BenchError> {
    let mut monitor = Monitor::start(&place.binary, dir, &[]).await?;
    let checks = Checks { looks_alive_ms: 10_000, is_alive_ms: 60_000, ..Checks::default() };
    for number in 0..MANY {
        let name = format!("d{number}");
        monitor.open(&name, "dummy", json!({}), checks).await?;
        monitor.call(&name, Verb::Online).await?;
        monitor.watch(&name).await?;
    }
    let (before, begun) = (cpu(monitor.pid())?, Instant::now());
    tokio::time::sleep(SPAN).await;
    let percent = (cpu(monitor.pid())? - before).as_secs_f64() / begun.elapsed().as_secs_f64() * 100.0;
    let pss = pss_mib(monitor.pid())?;
    for number in 0..MANY {
        monitor.call(&format!("d{number}"), Verb::Offline).await?;
    }
    let note = format!("{MANY} dummy resources, each checked every 10 s");
    Ok(vec![
        Figure::number("monitor: CPU time", percent, "%").against(Target::AtMost(CPU_PERCENT)).note(note),
        Figure::number("monitor: memory (PSS)", pss, "MiB").against(Target::AtMost(PSS_MIB)),
    ])
}

/// Measures the time from killing a process to the monitor's notification.
async fn killed(place: &BenchSettings, dir: &Path) -> Result<Figure, BenchError> {
    let mut monitor = Monitor::start(&place.binary, dir, &[]).await?;
    // The unique argument identifies the process.
    let seconds = format!("{}", 1_000_000 + u64::from(std::process::id()));
    monitor.open("p", "process", json!({ "command": ["/bin/sleep", &seconds] }), NO_CHECKS).await?;
    let mut all = Vec::new();
    for _ in 0..TIMES {
        monitor.call("p", Verb::Online).await?;
        monitor.watch("p").await?;
        // The response to a later call proves that the watch request has been processed.
        monitor.call("p", Verb::LooksAlive).await?;
        let pid = find_sleep_process(&seconds).with_context(|| "find the process".to_owned())?;
        let begun = Instant::now();
        kill_process(pid, Signal::KILL)
            .map_err(std::io::Error::from)
            .with_context(|| "kill the process".to_owned())?;
        monitor.changed("p").await?;
        all.push(begun.elapsed());
    }
    let all = Sample::from(all);
    let note = format!("max of {} kills; median {:.2} ms", all.count(), all.median().as_secs_f64() * 1e3);
    Ok(Figure::time("a killed process is noticed after", all.maximum())
        .against(Target::AtMost(NOTICED_MS))
        .note(note))
}

fn find_sleep_process(seconds: &str) -> std::io::Result<Pid> {
    let wanted = format!("/bin/sleep\0{seconds}\0");
    for entry in fs::read_dir("/proc")?.flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        if fs::read(entry.path().join("cmdline")).is_ok_and(|line| line == wanted.as_bytes()) {
            return Pid::from_raw(pid).ok_or_else(|| std::io::Error::other("invalid PID"));
        }
    }
    Err(std::io::Error::other("no matching sleep process"))
}

/// Compares an agent's `monitor` action through the resource monitor with a direct call.
async fn agent(place: &BenchSettings, dir: &Path) -> Result<Vec<Figure>, BenchError> {
    let mut monitor = Monitor::start(&place.binary, dir, &[]).await?;
    monitor.open("a", "ocf:heartbeat:Dummy", json!({}), NO_CHECKS).await?;
    monitor.call("a", Verb::Online).await?;
    monitor.call("a", Verb::LooksAlive).await?;
    let mut beyond = Vec::new();
    let mut alone = Vec::new();
    // Interleave the measurements, so that other load affects both equally.
    for _ in 0..ROUNDS {
        let before = cpu_seconds_with_children(monitor.pid())?;
        for _ in 0..TIMES {
            monitor.call("a", Verb::LooksAlive).await?;
        }
        let through = cpu_seconds_with_children(monitor.pid())? - before;
        let by_hand = by_hand()?;
        beyond.push(through - by_hand);
        alone.push(by_hand);
    }
    monitor.call("a", Verb::Offline).await?;
    let each = |mut all: Vec<f64>| {
        all.sort_by(f64::total_cmp);
        all[all.len() / 2] * 1e3 / f64::from(u32::try_from(TIMES).unwrap_or(u32::MAX))
    };
    let note = format!(
        "median of {ROUNDS} times {TIMES} calls of {AGENT}; a direct call takes {:.1} ms",
        each(alone)
    );
    Ok(vec![
        Figure::number("overhead of an agent call", each(beyond), "ms CPU")
            .against(Target::AtMost(CALL_MS))
            .note(note),
    ])
}

/// Returns the CPU time of the same number of direct agent calls, in seconds.
fn by_hand() -> Result<f64, BenchError> {
    let before = cpu_seconds_with_children(std::process::id())?;
    for _ in 0..TIMES {
        let mut command = Command::new(AGENT);
        command
            .arg("monitor")
            .env_clear()
            .env("OCF_ROOT", "/usr/lib/ocf")
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        command.env("OCF_RESOURCE_INSTANCE", "by-hand").env("OCF_RESOURCE_TYPE", "Dummy");
        command.env("OCF_RESOURCE_PROVIDER", "heartbeat").env("LC_ALL", "C");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.status().with_context(|| format!("run {AGENT}"))?;
    }
    Ok(cpu_seconds_with_children(std::process::id())? - before)
}

/// Measures adding and announcing an address in a separate network namespace.
async fn address(place: &BenchSettings, dir: &Path) -> Result<Figure, BenchError> {
    let space = NetworkNamespace::make(format!("steadfast-bench-{}", std::process::id()))?;
    let wrapped = ["ip", "netns", "exec", space.0.as_str()];
    let mut monitor = Monitor::start(&place.binary, dir, &wrapped).await?;
    monitor.open("ip", "ip-address", json!({ "address": "10.77.0.100/24" }), NO_CHECKS).await?;
    let mut all = Vec::new();
    for _ in 0..TIMES {
        let begun = Instant::now();
        monitor.call("ip", Verb::Online).await?;
        all.push(begun.elapsed());
        monitor.call("ip", Verb::Offline).await?;
    }
    let all = Sample::from(all);
    let note = format!("median of {}; max {:.1} ms", all.count(), all.maximum().as_secs_f64() * 1e3);
    Ok(Figure::time("an address added and announced", all.median())
        .against(Target::AtMost(ADDRESS_MS))
        .note(note))
}

/// A network namespace with a veth pair, deleted when dropped.
struct NetworkNamespace(String);

impl NetworkNamespace {
    fn make(name: String) -> Result<Self, BenchError> {
        let ip = |arguments: &[&str]| {
            let status = Command::new("ip").args(arguments).status();
            let done = status.and_then(|status| match status.success() {
                true => Ok(()),
                false => Err(std::io::Error::other(status.to_string())),
            });
            done.with_context(|| format!("ip {}", arguments.join(" ")))
        };
        ip(&["netns", "add", &name])?;
        let space = Self(name);
        let name = space.0.as_str();
        ip(&["-n", name, "link", "add", "d0", "type", "veth", "peer", "name", "d1"])?;
        ip(&["-n", name, "address", "add", "10.77.0.1/24", "dev", "d0"])?;
        ip(&["-n", name, "link", "set", "d1", "up"])?;
        ip(&["-n", name, "link", "set", "d0", "up"])?;
        Ok(space)
    }
}

impl Drop for NetworkNamespace {
    fn drop(&mut self) {
        let _ = Command::new("ip").args(["netns", "delete", &self.0]).status();
    }
}

/// Returns the CPU time of all threads of a process, with nanosecond resolution.
fn cpu(pid: u32) -> Result<Duration, BenchError> {
    let dir = format!("/proc/{pid}/task");
    let mut nanos = 0;
    for task in fs::read_dir(&dir).with_context(|| format!("read {dir}"))?.flatten() {
        let text = fs::read_to_string(task.path().join("schedstat")).unwrap_or_default();
        nanos += text.split(' ').next().and_then(|word| word.parse::<u64>().ok()).unwrap_or(0);
    }
    Ok(Duration::from_nanos(nanos))
}

/// Returns the CPU time of a process and its reaped children, in seconds. The kernel
/// counts it in hundredths, which is why a hundred calls are measured at once.
pub(super) fn cpu_seconds_with_children(pid: u32) -> Result<f64, BenchError> {
    let path = format!("/proc/{pid}/stat");
    let text = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let fields = text.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: u32 = fields.skip(11).take(4).filter_map(|field| field.parse::<u32>().ok()).sum();
    Ok(f64::from(ticks) / 100.0)
}

fn pss_mib(pid: u32) -> Result<f64, BenchError> {
    let path = format!("/proc/{pid}/smaps_rollup");
    let text = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("Pss:"));
    Ok(line.and_then(|rest| rest.trim().split(' ').next()?.parse::<f64>().ok()).unwrap_or(f64::NAN) / 1_024.0)
}
