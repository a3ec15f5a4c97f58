//! Runs the steps of a drill inside the copy, with a resource monitor of its own, so that each type starts and checks its
//! resources exactly as in production.

mod containers;
mod journal;

use crate::error::{Context as _, DrillError};
use crate::messages::{self, FromCopy, RUN_DIR, Request};
use crate::supervisor::limits::{cpu_time, read_counter};
use journal::Journal;
use monitor_client::{EventReceiver, Monitor, MonitorEvent, Program};
use process::{Cgroup, Job, ProcessStat, SEARCH_PATH, Termination};
use resource_api::drill::{DrillFailure, DrillStep};
use resource_api::listener::Listener;
use resource_api::message::MonitorEnvironment;
use resource_api::{CallVerdict, Cluster, Failure, Instance, Outcome, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The time for systemd to accept connections, on a busy node.
const SYSTEMD_TIMEOUT: Duration = Duration::from_secs(60);

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// A program that does not report its readiness may fail while it initializes. It is observed for at least the first
/// duration, and then for as long as it computes, up to the second.
const OBSERVATION_BOUNDS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(15));

/// The copy is idle if it uses less than a twentieth of this interval.
const IDLE_INTERVAL: Duration = Duration::from_millis(250);

/// How long a health check may keep failing if the isolation has refused a connection. It probably needs a backend, and
/// would occupy the node's only drill for its whole start timeout.
const REFUSED_CHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// The time in which the services must open the owner's ports, and the same while they do no work.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(120);
const IDLE_LISTEN_TIMEOUT: Duration = Duration::from_secs(5);

const TIMEOUT_MARGIN: Duration = Duration::from_secs(3);

/// The time for the last log messages of a failed service to arrive.
const OUTPUT_DELAY: Duration = Duration::from_millis(50);

pub(crate) fn run() -> Result<(), DrillError> {
    let request: Request = messages::receive()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("start the steps")?.block_on(async {
        let journal = Journal::listen().context("listen for log messages")?;
        let (monitor, events) = start_monitor(&request).await?;
        let failed = run_steps(&request.plan.steps, &monitor, events).await;
        sleep(OUTPUT_DELAY).await;
        let own_output = failed.iter().map(|(_, outcome)| outcome.output.as_str());
        let output = own_output.fold(journal.text(), |text, more| text + more);
        let failure = failed.map(|(step, outcome)| DrillFailure {
            step,
            reason: without_advice(&outcome.to_string()).to_owned(),
            is_timeout: outcome.verdict == CallVerdict::Failed { failure: Failure::TimedOut },
        });
        let finished = FromCopy::Finished { failure, has_refusals: has_refusals(), output };
        messages::send(&mut std::io::stdout(), &finished)?;
        // The supervisor examines the running services, and then kills the copy.
        std::future::pending().await
    })
}

/// The journal of the node knows nothing about a unit in the copy.
fn without_advice(reason: &str) -> &str {
    ["; systemd will restart", "; see `"]
        .iter()
        .fold(reason, |text, advice| text.split(advice).next().unwrap_or(text))
}

async fn start_monitor(request: &Request) -> Result<(Monitor, EventReceiver), DrillError> {
    let deadline = Instant::now() + SYSTEMD_TIMEOUT;
    while crate::copy::needs_systemd(&request.plan) && !Path::new("/run/systemd/private").exists() {
        if Instant::now() > deadline {
            return Err("it does not respond").context("start systemd");
        }
        sleep(Duration::from_millis(10)).await;
    }
    let cgroup = Cgroup::open_or_create(Path::new(CGROUP_ROOT), "resources").context("create a cgroup")?;
    let (node, cgroup) = (request.node.clone(), Some(cgroup.path().to_owned()));
    let environment = MonitorEnvironment { node, run_dir: RUN_DIR.into(), cgroup };
    let (sender, events) = monitor_client::event_channel();
    let monitor = Monitor::start(&Program::built_in(), environment, None, sender).await;
    let monitor = monitor.context("start a resource monitor")?;
    let names = request.plan.names.clone().into();
    monitor.set_cluster(Cluster { names, ..Cluster::single_node(&request.node) });
    Ok((monitor, events))
}

/// Returns the first step that fails. A resource that fails while a later one starts is the cause.
async fn run_steps(
    steps: &[DrillStep],
    monitor: &Monitor,
    events: EventReceiver,
) -> Option<(usize, Outcome)> {
    let in_order = async {
        for (index, step) in steps.iter().enumerate() {
            let outcome = match step {
                DrillStep::Command(command) => run_command(command).await,
                DrillStep::Listeners(listeners) => wait_for_listeners(listeners).await,
                DrillStep::Resource { instance, timeout_ms } => {
                    start_and_check(monitor, instance, Duration::from_millis(*timeout_ms)).await
                }
            };
            if !outcome.is_success() {
                return Some((index, outcome));
            }
        }
        None
    };
    tokio::select! {
        biased;
        failure = next_failure(steps, events) => Some(failure),
        failure = in_order => failure,
    }
}

async fn next_failure(steps: &[DrillStep], mut events: EventReceiver) -> (usize, Outcome) {
    loop {
        let batch = events.next().await;
        if batch.is_empty() {
            // The monitor has exited, so the current call fails.
            return std::future::pending().await;
        }
        for event in batch {
            let MonitorEvent::Changed { id, outcome, .. } = event else { continue };
            let is_its_step =
                |step: &DrillStep| matches!(step, DrillStep::Resource { instance, .. } if instance.id == id);
            if let Some(index) = steps.iter().position(is_its_step).filter(|_| !outcome.is_success()) {
                return (index, outcome);
            }
        }
    }
}

async fn start_and_check(monitor: &Monitor, instance: &Instance, timeout: Duration) -> Outcome {
    let is_check = instance.kind.facts().checks_services;
    let refused = async {
        sleep(REFUSED_CHECK_TIMEOUT).await;
        if !is_check || !has_refusals() {
            std::future::pending::<()>().await;
        }
        Outcome::failed(
            Failure::TimedOut,
            "the check probably needs another host, which a drill cannot reach",
        )
    };
    monitor.open(containers::within_own_limits(instance.clone()));
    let began = Instant::now();
    let started = tokio::select! {
        started = monitor.call(&instance.id, Verb::Online, timeout, BTreeMap::new()) => started,
        refused = refused => refused,
    };
    if !started.is_success() {
        // Most types give up just before the timeout, and report their last error.
        let is_timeout = began.elapsed() + TIMEOUT_MARGIN.min(timeout / 2) >= timeout;
        let verdict =
            if is_timeout { CallVerdict::Failed { failure: Failure::TimedOut } } else { started.verdict };
        return Outcome { verdict, ..started };
    }
    monitor.watch(&instance.id, true);
    if !is_check {
        observe_initialization().await;
    }
    let timeout = Duration::from_millis(instance.checks.is_alive_deadline_ms);
    monitor.call(&instance.id, Verb::IsAlive, timeout, BTreeMap::new()).await
}

async fn observe_initialization() {
    let began = Instant::now();
    while began.elapsed() < OBSERVATION_BOUNDS.1 {
        if is_idle_for_an_interval().await && began.elapsed() >= OBSERVATION_BOUNDS.0 {
            return;
        }
    }
}

async fn is_idle_for_an_interval() -> bool {
    let before = cpu_time(Path::new(CGROUP_ROOT));
    sleep(IDLE_INTERVAL).await;
    cpu_time(Path::new(CGROUP_ROOT)).saturating_sub(before) < IDLE_INTERVAL / 20 && !is_any_process_delayed()
}

async fn wait_for_listeners(needed: &BTreeSet<Listener>) -> Outcome {
    let (began, mut last_work) = (Instant::now(), Instant::now());
    loop {
        let open = match observation::sockets::list_bound() {
            Ok(open) => open,
            Err(error) => {
                return Outcome::failed(Failure::Generic, format!("cannot list the sockets: {error}"));
            }
        };
        let is_missing = |needed: &&Listener| !open.iter().any(|socket| socket.listener.can_replace(needed));
        let Some(missing) = needed.iter().find(is_missing) else { return Outcome::done() };
        let failure = if began.elapsed() >= LISTEN_TIMEOUT { Failure::TimedOut } else { Failure::Generic };
        if failure == Failure::TimedOut || last_work.elapsed() >= IDLE_LISTEN_TIMEOUT {
            let is_local = open.iter().any(|socket| socket.listener.has_port_of(missing));
            let problem = if is_local { "only a loopback address has" } else { "nothing listens on" };
            return Outcome::failed(failure, format!("{problem} {missing}, unlike on the owner"));
        }
        if !is_idle_for_an_interval().await {
            last_work = Instant::now();
        }
    }
}

/// Whether another process of the copy waits for a CPU or a disk. On a busy node, it uses little CPU time meanwhile.
fn is_any_process_delayed() -> bool {
    let own = rustix::process::getpid().as_raw_nonzero().get();
    ProcessStat::list_running().any(|process| process.pid != own && matches!(process.state, 'R' | 'D'))
}

async fn run_command(command: &[String]) -> Outcome {
    let Some((program, arguments)) = command.split_first() else { return Outcome::done() };
    let job = arguments.iter().fold(Job::new(program).env("PATH", SEARCH_PATH), Job::arg);
    let ended = match process::run(&job, COMMAND_TIMEOUT).await {
        Ok(ended) => ended,
        Err(error) => return Outcome::failed(Failure::Generic, error.to_string()),
    };
    let (failure, how) = match ended.termination {
        Termination::Exited(0) => return Outcome::done(),
        Termination::Exited(code) => (Failure::Generic, format!("exited with code {code}")),
        Termination::Signalled(signal) => (Failure::Generic, format!("was killed by signal {signal}")),
        Termination::TimedOut => (Failure::TimedOut, "did not exit".to_owned()),
    };
    Outcome::failed(failure, format!("{program} {how}")).with_output(&ended.output)
}

/// Whether a packet had no route. The copy has routes only to its own addresses.
fn has_refusals() -> bool {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let has_counted = |path, table: &str, counter: &str| {
        let text: String = read(path);
        let mut rows = text.lines().filter(|line| line.starts_with(table)).map(str::split_whitespace);
        let mut counters = rows.next().into_iter().flatten().zip(rows.next().into_iter().flatten());
        counters.any(|(name, value)| name == counter && value != "0")
    };
    // The packets of a container are forwarded.
    has_counted("/proc/self/net/snmp", "Ip:", "OutNoRoutes")
        || has_counted("/proc/self/net/netstat", "IpExt:", "InNoRoutes")
        || read_counter(&read("/proc/self/net/snmp6"), "Ip6OutNoRoutes") > 0
}
