//! The test harness: a supervisor and the events that it raises.

use model::TypeName;
use model::desired::{TypeSpec, Value};
use monitor_supervisor::{Change, Monitors, Program, RuntimeDirs};
use resource_api::{CallVerdict, Checks, Failure, Instance, Outcome, ResourceId, Verb};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::sleep;

/// The upper bound for every wait. It is generous, so that only a real failure exceeds it.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval at which wait loops poll.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct Harness {
    pub(crate) monitors: Monitors,
    raised: Arc<Mutex<Vec<events::Draft>>>,
    _dir: TempDir,
}

/// Runs a test with a supervisor whose monitor for the built-in types cannot start, which shows that plug-ins
/// do not depend on that monitor.
pub(crate) fn with_harness<F: Future<Output = ()>>(test: impl FnOnce(Arc<Harness>) -> F) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let raised: Arc<Mutex<Vec<events::Draft>>> = Arc::default();
        let recorded = raised.clone();
        let program = |path: &str| Program { path: path.into(), ..Program::plugin_host() };
        let dirs = RuntimeDirs::without_cgroups("n1", dir.path().to_owned());
        let host = program(env!("CARGO_BIN_EXE_steadfast-plugin-host"));
        let raise_event = move |event| recorded.lock().unwrap().push(event);
        let monitors = Monitors::new(dirs, program("/no/steadfast"), host, raise_event);
        let harness = Arc::new(Harness { monitors: monitors.clone(), raised, _dir: dir });
        tokio::time::timeout(WAIT_TIMEOUT * 2, test(harness)).await.unwrap();
        monitors.stop().await;
    });
}

pub(crate) fn id(name: &str) -> ResourceId {
    ResourceId { group: "g".parse().unwrap(), resource: name.parse().unwrap() }
}

pub(crate) fn kind(name: &str) -> TypeName {
    name.parse().unwrap()
}

pub(crate) fn failure(outcome: &Outcome) -> Option<Failure> {
    match outcome.verdict {
        CallVerdict::Failed { failure } => Some(failure),
        _ => None,
    }
}

impl Harness {
    /// Registers these types, each with its library, and no others.
    pub(crate) fn register(&self, types: &[(&str, &Path)]) {
        let spec = |(name, library): &(&str, &Path)| TypeSpec {
            name: kind(name),
            library: library.to_str().unwrap().parse().unwrap(),
        };
        self.monitors.register(&types.iter().map(spec).collect::<Vec<_>>());
    }

    pub(crate) fn open(&self, name: &str, type_name: &str, parameters: &[(&str, &str)]) {
        let to_parameter =
            |(name, value): &(&str, &str)| ((*name).to_owned(), Value::Text((*value).to_owned()));
        let checks = Checks { looks_alive_ms: 0, is_alive_ms: 0, ..Checks::default() };
        let parameters: BTreeMap<_, _> = parameters.iter().map(to_parameter).collect();
        self.monitors.open(Instance {
            id: id(name),
            kind: kind(type_name),
            parameters,
            checks,
            reserved: false,
        });
    }

    pub(crate) async fn call(&self, name: &str, verb: Verb) -> Outcome {
        self.call_within(name, verb, WAIT_TIMEOUT).await
    }

    pub(crate) async fn call_within(&self, name: &str, verb: Verb, deadline: Duration) -> Outcome {
        self.monitors.call(&id(name), verb, deadline, BTreeMap::new()).await
    }

    /// Waits until this type can be used.
    pub(crate) async fn wait_until_available(&self, name: &str) {
        while self.monitors.type_availability().get(&kind(name)) != Some(&Ok(())) {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until this type is unavailable, and returns the reason.
    pub(crate) async fn wait_until_unavailable(&self, name: &str) -> String {
        loop {
            if let Some(Err(problem)) = self.monitors.type_availability().remove(&kind(name)) {
                return problem.reason;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The texts of all occurrences of this event so far.
    pub(crate) fn event_texts(&self, entry: &events::Entry) -> Vec<String> {
        let raised = self.raised.lock().unwrap();
        raised.iter().filter(|draft| draft.entry.id == entry.id).map(events::Draft::text).collect()
    }

    /// Waits until this event has been raised `times` times, and returns the text of that occurrence.
    pub(crate) async fn wait_for_event(&self, entry: &events::Entry, times: usize) -> String {
        loop {
            if let Some(text) = self.event_texts(entry).get(times - 1) {
                return text.clone();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The PID of the host for a library. Searches only the children of this test, which runs in its own process.
    pub(crate) fn host_pid(library: &Path) -> Option<u32> {
        let tasks = fs::read_dir("/proc/self/task").unwrap().flatten();
        let children = tasks.filter_map(|task| fs::read_to_string(task.path().join("children")).ok());
        let pids = children.collect::<Vec<_>>().join(" ");
        let argument = format!("\0{}\0", library.display());
        let hosts_library = |pid: &u32| {
            fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.ends_with(argument.as_bytes()))
        };
        pids.split_whitespace().filter_map(|pid| pid.parse().ok()).find(hosts_library)
    }
}

/// Waits for a change that satisfies the predicate.
pub(crate) async fn wait_for_change(
    changes: &mut monitor_supervisor::Subscription,
    predicate: impl Fn(&Change) -> bool,
) -> Change {
    loop {
        let change = changes.next_change().await;
        if predicate(&change) {
            return change;
        }
    }
}
