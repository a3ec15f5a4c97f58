//! Reports component differences as events, and records them in the cluster database for the planner.

use super::observer::{self, Channels};
use super::verified::BaselineReader;
use super::{ComponentState, Observation, spare, subjects, uses};
use crate::Node;
use baselines::evaluation::{Finding, FindingClass};
use events::Draft;
use inventory::StaleMapping;
use model::stored::{
    Actor, ClusterState, Command, NodeRecord, ReadinessDegree, ReadinessRecord, ReadinessVerdict,
};
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The interval between checks for changes to the cluster database.
const STATE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The minimum delay between writes. One cause often changes several files in quick succession.
const COALESCE_DELAY: Duration = Duration::from_millis(10);

/// The delay after a rejected write.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(5);

/// If the observer has not scanned for this long, it is assumed to be blocked on a failed disk.
const OBSERVER_STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum number of findings that are stored, or raised as events at once. The total count is always stored.
const FINDINGS_MAX: usize = 32;

/// A reason must fit a line of `status`. The event has the full text.
const REASON_CHARS_MAX: usize = 500;

/// Derives the observer's job from the cluster database, and keeps the observer running. Never returns.
pub async fn follow_state(node: Node) {
    let stop = Arc::new(AtomicBool::new(false));
    let _stops = StopOnDrop(stop.clone());
    let reader = BaselineReader::default();
    let (mut thread, mut refused) = (None, None);
    let mut followed: Option<Arc<ClusterState>> = None;
    loop {
        // While the database is closed, the last baseline stays in force. Before it has been open, only the
        // program's own files are watched, and no readiness is reported.
        let last = || followed.clone().filter(|_| !node.is_evicted());
        let state = node.state().ok().or_else(last).unwrap_or_default();
        let is_alive =
            thread.as_ref().is_none_or(|thread: &std::thread::JoinHandle<()>| !thread.is_finished());
        if is_alive && followed.as_ref().is_some_and(|followed| Arc::ptr_eq(followed, &state)) {
            sleep(STATE_POLL_INTERVAL).await;
            continue;
        }
        followed = Some(state.clone());
        let (present, problem) = reader.applicable_baseline(&state, node.id());
        if problem != refused {
            if let Some(problem) = &problem {
                let generation = state.baselines.last().and_then(|signed| signed.baseline().ok());
                let generation = generation.map_or(0, |baseline| baseline.generation.0);
                node.log.raise(events::BaselineRefused { generation, problem: problem.clone() });
            }
            refused = problem;
        }
        let mut subjects = subjects::subjects_of_node(&state, node.name(), &node.plugin_host());
        uses::add_recorded_files(&mut subjects.roots, &state);
        let cgroups = resource_cgroups(&node, &state, subjects.resources.keys());
        let job = node.components.set_job(|job| {
            job.node = Some(node.name().clone());
            job.baseline = present;
            job.resources = subjects.resources;
            job.subjects = subjects.roots;
            job.cgroups = cgroups;
        });
        let is_needed = !job.subjects.is_empty() || job.scans > 0;
        if thread.as_ref().is_none_or(std::thread::JoinHandle::is_finished) && is_needed {
            // The thread exits only because of a bug, and is then restarted.
            thread = spawn_observer(&node, stop.clone());
        }
        node.components.job_revision.send_replace(state.revision);
        sleep(STATE_POLL_INTERVAL).await;
    }
}

/// Stops the observer thread when its task ends. After a panic, the task is restarted and starts a new thread.
struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn spawn_observer(node: &Node, stop: Arc<AtomicBool>) -> Option<std::thread::JoinHandle<()>> {
    let (jobs, observed) = (node.components.clone(), node.components.clone());
    let ComponentState { wake, last_scan, .. } = &*node.components;
    let channels = Channels {
        job: Box::new(move || jobs.job()),
        wake: wake.clone(),
        publish: Box::new(move |observation| {
            drop(observed.observation.send_replace(Some(Arc::new(observation))));
        }),
        last_scan: last_scan.clone(),
    };
    let built = std::thread::Builder::new().name("components".to_owned());
    let started = built.spawn(move || observer::run(&channels, &stop));
    started.inspect_err(|error| tracing::warn!(%error, "could not start the component observer thread")).ok()
}

/// Returns the cgroup of each resource; empty if cgroups are unavailable.
fn resource_cgroups<'r>(
    node: &Node,
    state: &ClusterState,
    resources: impl Iterator<Item = &'r String>,
) -> BTreeMap<String, PathBuf> {
    let Some(dir) = node.resources_cgroup() else { return BTreeMap::new() };
    let limited_dir = process::Cgroup::limited_dir(&dir);

    let names = &state.runtime_names;
    let cgroup = |path: &String| {
        let (group, resource) = path.split_once('/')?;
        let (group, resource) = (group.parse().ok()?, resource.parse().ok()?);
        let name = format!("{}+{}", names.runtime_group(&group), names.runtime_resource(&group, &resource));
        let mut specs = state.spec.group(&group).into_iter().flat_map(|group| &group.resources);
        let is_limited = specs.any(|spec| spec.name == resource && spec.has_cgroup_limits());
        Some((path.clone(), if is_limited { &limited_dir } else { &dir }.join(name)))
    };
    resources.filter_map(cgroup).collect()
}

/// Reports the observer's findings. Never returns.
pub async fn report_changes(node: Node) {
    let mut changes = node.components.observation.subscribe();
    let mut reported = Reported::default();
    loop {
        tokio::select! {
            () = node.idle.next_poll(Duration::from_millis(500)) => {}
            // The sender lives as long as the node.
            _ = changes.changed() => {}
        }
        let Ok(state) = node.state() else { continue };
        let Some((id, record)) = node.id().and_then(|id| Some((id, state.nodes.get(&id)?))) else { continue };
        spare::report_new(&node, &state, &mut reported.without_spare);
        let Some(observation) = node.components.observation() else { continue };
        reported.raise_differences(&node, record, &observation);
        reported.raise_expired(&node, &observation);
        if !node.can_write() {
            continue;
        }
        let readiness = readiness_record(&node, record, &observation);
        if record.readiness == readiness {
            // Used files are recorded only when readiness is up to date, because readiness is more urgent.
            if let Err(problem) = uses::record_observed(&node, &observation).await {
                tracing::warn!(%problem, "could not record the files that resources use");
                sleep(WRITE_RETRY_DELAY).await;
            }
            continue;
        }
        let leaves_maintenance = record.readiness.maintenance && !readiness.maintenance;
        let command = Command::ReportReadiness { node: id, readiness };
        match node.write(Actor::Node(node.name().clone()), command).await {
            Ok(_) => {
                if leaves_maintenance {
                    let generation = observation.generation();
                    node.log.raise(events::NodeMatchesBaseline { node: node.name().clone(), generation });
                }
                sleep(COALESCE_DELAY).await;
            }
            Err(problem) => {
                tracing::warn!(%problem, "could not record the readiness of this node");
                sleep(WRITE_RETRY_DELAY).await;
            }
        }
    }
}

impl Observation {
    fn generation(&self) -> u64 {
        self.job.baseline.as_ref().map_or(0, |present| present.baseline.generation.0)
    }
}

/// The readiness of this node, as it is stored in the database.
pub(super) fn readiness_record(
    node: &Node,
    record: &NodeRecord,
    observation: &Observation,
) -> ReadinessRecord {
    let Some(judgement) = &observation.judgement else {
        // Without a baseline there are no findings. A newly joined node stays in maintenance until it has compared.
        return ReadinessRecord { maintenance: record.readiness.maintenance, ..ReadinessRecord::default() };
    };
    let generation = observation.generation();
    let findings = judgement.findings.iter().take(FINDINGS_MAX).map(|finding| finding.to_record(generation));
    let mut resources = judgement.resources.clone();
    let since_scan = node.components.last_scan.lock().elapsed();
    if since_scan > OBSERVER_STALL_TIMEOUT {
        // Whole minutes, so that the record is not rewritten every second.
        let minutes = since_scan.as_secs() / 60;
        let reason =
            format!("components have not been scanned for {minutes} minutes because a disk does not respond");
        for resource in observation.job.resources.keys() {
            let lowered = ReadinessVerdict { degree: ReadinessDegree::Lowered, reason: reason.clone() };
            resources.entry(resource.clone()).or_insert(lowered);
        }
    }
    for verdict in resources.values_mut() {
        if verdict.reason.chars().count() > REASON_CHARS_MAX {
            verdict.reason = verdict.reason.chars().take(REASON_CHARS_MAX).chain(['…']).collect();
        }
    }
    ReadinessRecord {
        generation: observation.job.baseline.as_ref().map(|present| present.baseline.generation),
        root: Some(judgement.root),
        findings: findings.collect(),
        count: judgement.findings.len() as u64,
        resources,
        maintenance: record.readiness.maintenance && judgement.root != judgement.expected,
    }
}

/// The conditions that have already been reported.
#[derive(Default)]
struct Reported {
    /// The reported findings, by file and class of difference.
    findings: Option<BTreeSet<(String, String)>>,
    stale: BTreeSet<(String, StaleMapping)>,
    package_errors: BTreeSet<String>,
    unwatched: bool,
    maintenance: bool,
    expired: BTreeSet<String>,
    without_spare: BTreeSet<String>,
    last_expiry_check: Option<Instant>,
}

impl Reported {
    /// Raises events for new differences. Those reported by an earlier incarnation are read from the cluster database.
    fn raise_differences(&mut self, node: &Node, record: &NodeRecord, observation: &Observation) {
        if let Some(problem) = observation.watch_error.clone().filter(|_| !self.unwatched) {
            self.unwatched = true;
            node.log.raise(events::ComponentsUnwatched { problem });
        }
        for problem in observation.package_errors.iter().filter(|error| !self.package_errors.contains(*error))
        {
            node.log.raise(events::PackagesUnreadable { problem: problem.clone() });
        }
        self.package_errors = observation.package_errors.iter().cloned().collect();
        self.raise_stale(node, observation);
        let Some(judgement) = &observation.judgement else { return };
        let generation = observation.generation();
        let before = self.findings.take().unwrap_or_else(|| {
            record
                .readiness
                .findings
                .iter()
                .map(|stored| (stored.what.clone(), stored.class.clone()))
                .collect()
        });
        let key = |finding: &Finding| (finding.what.clone(), finding.class.to_string());
        let now: BTreeSet<(String, String)> = judgement.findings.iter().map(key).collect();
        let new: Vec<&Finding> =
            judgement.findings.iter().filter(|finding| !before.contains(&key(finding))).collect();
        for finding in new.iter().take(FINDINGS_MAX) {
            let changer = observation.changed_by.get(&finding.what).cloned();
            node.log.raise(finding_event(finding, generation, changer));
        }
        let gone: BTreeSet<&String> = before.iter().map(|(what, _)| what).collect();
        let differs = |what: &str| now.iter().any(|(other, _)| other == what);
        for path in gone.into_iter().filter(|what| !differs(what)).take(FINDINGS_MAX) {
            node.log.raise(events::ComponentRestored { path: path.clone(), generation });
        }
        self.findings = Some(now);
        if record.readiness.maintenance && judgement.root != judgement.expected && !self.maintenance {
            self.maintenance = true;
            let differ = judgement.findings.len() as u64;
            node.log.raise(events::NodeInMaintenance { node: node.name().clone(), differ, generation });
        }
    }

    fn raise_stale(&mut self, node: &Node, observation: &Observation) {
        let each = |(resource, all): (&String, &BTreeSet<StaleMapping>)| {
            all.iter().map(|stale| (resource.clone(), stale.clone())).collect::<Vec<_>>()
        };
        let now: BTreeSet<(String, StaleMapping)> = observation.stale.iter().flat_map(each).collect();
        let mut new: BTreeMap<String, (BTreeSet<String>, BTreeSet<String>)> = BTreeMap::new();
        for (resource, stale) in now.difference(&self.stale) {
            let entry = new.entry(stale.path.display().to_string()).or_default();
            entry.0.insert(format!("{} (process {})", stale.name, stale.process));
            entry.1.insert(resource.clone());
        }
        for (path, (processes, resources)) in new.into_iter().take(FINDINGS_MAX) {
            let (processes, resources) = (join_with_commas(&processes), join_with_commas(&resources));
            node.log.raise(events::ProcessStale { path, processes, resources });
        }
        self.stale = now;
    }

    /// Raises an event for each exception that has expired.
    fn raise_expired(&mut self, node: &Node, observation: &Observation) {
        if self.last_expiry_check.is_some_and(|checked_at| checked_at.elapsed() < Duration::from_secs(1)) {
            return;
        }
        self.last_expiry_check = Some(Instant::now());
        let Some(present) = &observation.job.baseline else { return };
        for what in expired_exceptions(&present.baseline, clock::wall()) {
            if self.expired.insert(what.clone()) {
                node.log.raise(events::LoweringExpired { generation: observation.generation(), what });
            }
        }
    }
}

/// The exceptions of a baseline that have expired.
pub(super) fn expired_exceptions(baseline: &model::stored::Baseline, now: model::Timestamp) -> Vec<String> {
    let mut expired: Vec<String> = Vec::new();
    if baseline.expires.is_some_and(|expires| now >= expires) {
        let reason = baseline.reason.as_deref().unwrap_or("no reason was given");
        expired.push(format!("the lowering of the baseline ({reason})"));
    }
    let waivers = baseline.waivers.iter().filter(|waiver| now >= waiver.until);
    expired.extend(waivers.map(|waiver| format!("{} ({})", waiver.path, waiver.reason)));
    expired
}

fn join_with_commas(all: &BTreeSet<String>) -> String {
    all.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn finding_event(finding: &Finding, generation: u64, process: Option<String>) -> Draft {
    let (path, class) = (finding.what.clone(), finding.class.to_string());
    let (expected, found) = (finding.expected.clone(), finding.found.clone());
    let resources = join_with_commas(&finding.resources);
    match finding.class {
        FindingClass::Broken => {
            let problem = found.trim_end_matches('.').to_owned();
            events::ResolutionBroken { subject: path, problem, resources }.into()
        }
        class_of if class_of.excludes() => {
            events::ComponentBroken { path, class, expected, found, process, resources, generation }.into()
        }
        _ => events::ComponentDiffers { path, class, expected, found, process, resources, generation }.into(),
    }
}
