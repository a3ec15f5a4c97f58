//! Observation: the time to report many broken groups on a standby, and the cost for a saturated proxy.

use super::peers::usage::cpu_time;
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, MEMBERS, Tiebreaker};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use api::{EvidenceBasis, Status};
use lab::Host;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const GROUPS: usize = 20;

/// The target for the last of their alarms.
const DETECTION_LIMIT: Duration = Duration::from_secs(90);

/// Only detects failures and does not affect results.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(900);

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The time in which the nodes learn the footprint of a new service.
const LEARNING_TIME: Duration = Duration::from_secs(30);

const LOAD_SPAN: Duration = Duration::from_secs(60);

/// The target for the proxy, in percent of its requests.
const COST_PERCENT_MAX: f64 = 2.0;

/// Writes the configuration of each nginx, and that of HAProxy, whose backend is the first nginx.
const PREPARE: &str = "mkdir -p /srv/sites; for n in $(seq 0 19); do
    echo \"pid /run/nginx$n.pid; events { } http { access_log off; server { listen $((8000 + n)); return 200; } }\" >/srv/sites/$n.conf
    done
    printf 'global\\n nbthread 1\\nlisten web\\n mode http\\n bind :80\\n server app 10.99.0.3:8000\\n' >/srv/haproxy.cfg";

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut figures = Vec::new();
    // With `--only cpu`, an earlier release can be measured too.
    if place.only.is_empty() {
        for busy_loops in [0, std::thread::available_parallelism().map_or(2, usize::from)] {
            figures.push(measure_detection(place, busy_loops).await?);
        }
    }
    figures.push(measure_proxy(place).await?);
    Ok(figures)
}

fn to_group(name: &str, owner: &Host, command: &[&str]) -> String {
    format!(
        "[[group]]\nname = \"{name}\"\npreferred_owners = [\"{}\"]\n[[group.resource]]\nname = \"app\"\ntype = \"process\"\n\
         command = {command:?}\n",
        owner.name()
    )
}

fn to_nginx_group(number: usize, owner: &Host) -> String {
    let config = format!("/srv/sites/{number}.conf");
    to_group(&format!("site{number}"), owner, &["/usr/sbin/nginx", "-c", &config, "-g", "daemon off;"])
}

async fn form(place: &BenchSettings, groups: impl FnOnce(&Hosts) -> String) -> Result<Hosts, BenchError> {
    let hosts = Hosts::form_empty(&place.binary, Tiebreaker::Node, MEMBERS).await?;
    for index in 0..MEMBERS {
        hosts.host(index).command("sh").args(["-ec", PREPARE]).status()?;
    }
    hosts.run(0, &["apply", "--file", "-"], &format!("[cluster]\nname = \"bench\"\n{}", groups(&hosts)))?;
    Ok(hosts)
}

/// Waits until every group has this evidence on the second host, and returns the time that it took.
async fn wait_for_evidence(hosts: &Hosts, basis: &EvidenceBasis) -> Result<Duration, BenchError> {
    let count = |status: &Status| {
        let all = status.groups.iter().flat_map(|group| &group.protection).flat_map(|it| &it.evidence);
        all.filter(|it| it.node == hosts.host(1).name() && it.basis == *basis).count()
    };
    let began = Instant::now();
    while !hosts.poll_statuses().await.iter().flatten().any(|status| count(status) == GROUPS) {
        if began.elapsed() > VERDICT_TIMEOUT {
            let why = format!("not all groups have the evidence {basis:?} after {VERDICT_TIMEOUT:?}");
            return Err(BenchError::Command { command: "steadfast status".to_owned(), why });
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(began.elapsed())
}

/// `busy_loops` programs compute on the standby meanwhile.
async fn measure_detection(place: &BenchSettings, busy_loops: usize) -> Result<Figure, BenchError> {
    let hosts =
        form(place, |hosts| (0..GROUPS).map(|number| to_nginx_group(number, hosts.host(0))).collect())
            .await?;
    wait_for_evidence(&hosts, &EvidenceBasis::Drill).await?;
    let standby = hosts.host(1);
    for number in 0..busy_loops {
        standby.command("sh").args(["-c", "while :; do :; done"]).start_daemon(&format!("load{number}"))?;
    }
    standby.command("sh").args(["-ec", "sed -i s/listen/lisen/ /srv/sites/*.conf"]).status()?;
    let time = wait_for_evidence(&hosts, &EvidenceBasis::FailedDrill).await?;
    let name =
        format!("{GROUPS} groups break on a standby with {busy_loops} busy loops, until the last alarm");
    Ok(Figure::number(name, time.as_secs_f64(), "s").against(Target::AtMost(DETECTION_LIMIT.as_secs_f64())))
}

/// The throughput of a shared machine varies by more than the target. This measures its upper bound instead: the CPU
/// time of all of Steadfast's processes on the owner, as a share of the core that HAProxy's one thread would have.
async fn measure_proxy(place: &BenchSettings) -> Result<Figure, BenchError> {
    let hosts = form(place, |hosts| {
        to_group("proxy", hosts.host(0), &["/usr/sbin/haproxy", "-db", "-f", "/srv/haproxy.cfg"])
            + &to_nginx_group(0, hosts.host(2))
    });
    let hosts = hosts.await?;
    sleep(LEARNING_TIME).await;
    let own_time =
        || Ok::<_, BenchError>(cpu_time(hosts.host(0))?.saturating_sub(read_proxy_time(hosts.host(0))?));
    let (before, began) = (own_time()?, Instant::now());
    let arguments = ["-t1", "-c200", &format!("-d{}", LOAD_SPAN.as_secs()), "http://10.99.0.1/"];
    let output = hosts.host(1).command("wrk").args(arguments).output()?;
    let percent = own_time()?.saturating_sub(before).div_duration_f64(began.elapsed()) * 100.0;
    let report = String::from_utf8_lossy(&output.stdout);
    let rate = report
        .lines()
        .find_map(|line| line.strip_prefix("Requests/sec:"))
        .filter(|_| !report.contains("Non-2xx"));
    let rate =
        rate.ok_or_else(|| BenchError::Command { command: "wrk".to_owned(), why: report.to_string() })?;
    let figure = Figure::number("CPU of Steadfast beside a saturated HAProxy", percent, "%");
    Ok(figure.against(Target::AtMost(COST_PERCENT_MAX)).note(format!("{} requests per second", rate.trim())))
}

fn read_proxy_time(host: &Host) -> Result<Duration, BenchError> {
    let output = host.command("sh").args(["-c", "cat /proc/$(pidof haproxy)/schedstat"]).output()?;
    let nanos = String::from_utf8_lossy(&output.stdout).split(' ').next().unwrap_or_default().parse();
    nanos
        .map(Duration::from_nanos)
        .map_err(std::io::Error::other)
        .with_context(|| "read the CPU time of HAProxy".to_owned())
}
