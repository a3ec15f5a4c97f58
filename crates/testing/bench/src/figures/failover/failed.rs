//! Time to detect a failed resource and restart it on the same node.

use super::{file, outage, outage_figure, pause};
use crate::cluster::BenchSettings;
use crate::hosts::{ADDRESS, Hosts};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::Figure;
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

/// Target, excluding the health check interval, which does not apply to failures that the kernel reports.
const RESTARTED_MAX: Duration = Duration::from_millis(100);
/// File to which the program writes its PID.
const PID_FILE: &str = "/run/steadfast/bench.pid";
/// Poll interval for the PID file.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// A restart that takes longer has failed.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    // The unique argument identifies the process.
    let seconds = format!("{}", 2_000_000 + u64::from(std::process::id()));
    let script = format!("echo $$ > {PID_FILE}; exec sleep {seconds}");
    let app = format!("type = \"process\"\ncommand = [\"/bin/sh\", \"-c\", \"{script}\"]");
    let hosts = Hosts::form(&place.binary, &file("default", &app)).await?;
    hosts.move_group_to(0).await?;
    let (mut killed, mut removed) = (Vec::new(), Vec::new());
    for _ in 0..place.rounds {
        killed.push(kill(&hosts, &seconds).await?);
        hosts.wait_until_stable().await?;
        removed.push(remove_address(&hosts).await?);
        hosts.wait_until_stable().await?;
    }
    Ok(vec![
        outage_figure(
            "a killed process runs again after",
            killed,
            RESTARTED_MAX,
            "detected by kernel notification",
        ),
        outage_figure(
            "an address removed by hand is back after",
            removed,
            RESTARTED_MAX,
            "detected by kernel notification; Pacemaker 3400 (3000 to 9000), monitor interval 10 s",
        ),
    ])
}

/// Kills the process and returns the time until it is replaced.
async fn kill(hosts: &Hosts, seconds: &str) -> Result<Duration, BenchError> {
    let before = hosts.read_file(0, PID_FILE);
    let pid = find_sleep_process(seconds).with_context(|| "find the process".to_owned())?;
    let begun = Instant::now();
    kill_process(pid, Signal::KILL)
        .map_err(io::Error::from)
        .with_context(|| "kill the process".to_owned())?;
    while hosts.read_file(0, PID_FILE).is_none_or(|now| now.is_empty() || Some(now) == before) {
        if begun.elapsed() > RESTART_TIMEOUT {
            let last = before.unwrap_or_default();
            return Err(BenchError::Timeout {
                what: "another process".to_owned(),
                waited: RESTART_TIMEOUT,
                last,
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(begun.elapsed())
}

/// Finds the `sleep` process with this argument, and returns its PID in this PID namespace.
fn find_sleep_process(seconds: &str) -> io::Result<Pid> {
    let wanted = format!("sleep\0{seconds}\0");
    for entry in fs::read_dir("/proc")?.flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        if fs::read_to_string(entry.path().join("cmdline")).is_ok_and(|text| text == wanted) {
            return Pid::from_raw(pid).ok_or_else(|| ErrorKind::NotFound.into());
        }
    }
    Err(ErrorKind::NotFound.into())
}

/// Removes the virtual IP from its interface and returns the outage.
async fn remove_address(hosts: &Hosts) -> Result<Duration, BenchError> {
    let referee = hosts.referee()?;
    pause().await;
    let address = format!("{ADDRESS}/24");
    let removed = hosts.host(0).command("ip").args(["addr", "del", &address, "dev", "eth0"]).output()?;
    if !removed.status.success() {
        let why = String::from_utf8_lossy(&removed.stderr).into_owned();
        return Err(BenchError::Command { command: format!("ip addr del {address} dev eth0"), why });
    }
    pause().await;
    hosts.wait_until_stable().await?;
    Ok(outage(&referee.end()))
}
