//! The daemon's monitor supervisor with real resource monitors, which are started as the daemon starts them. These
//! tests need neither a cluster nor lab hosts.

// needs-packages: resource-agents
#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use monitor_supervisor::{Change, Monitors, Program, RuntimeDirs};
use resource_api::{CallVerdict, Checks, Failure, Instance, Note, Outcome, ResourceId, Verb};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;

/// A generous timeout: anything that takes longer is assumed to hang.
const TIMEOUT: Duration = Duration::from_secs(60);

struct Fixture {
    monitors: Monitors,
    raised: Arc<Mutex<Vec<events::Draft>>>,
    dir: TempDir,
}

fn program(path: &str) -> Program {
    Program { path: path.into(), ..Program::built_in() }
}

/// Runs `test` with a supervisor that starts the program at `path` as its monitor.
fn with_supervisor<F: Future<Output = ()>>(path: &str, test: impl FnOnce(Fixture) -> F) {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    // A monitor is a child of the blocking thread that started it, for as long as that thread lives.
    builder.thread_name(blocking_thread_name()).thread_keep_alive(TIMEOUT * 2);
    builder.enable_all().build().unwrap().block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let raised: Arc<Mutex<Vec<events::Draft>>> = Arc::default();
        let sink = raised.clone();
        let dirs = RuntimeDirs::without_cgroups("n1", dir.path().to_owned());
        let monitors = {
            let (host, raise) = (Program::plugin_host(), move |event| sink.lock().unwrap().push(event));
            Monitors::new(dirs, program(path), host, raise)
        };
        let supervisor = monitors.clone();
        tokio::spawn(async move { supervisor.supervise_built_in().await });
        tokio::time::timeout(TIMEOUT * 2, test(Fixture { monitors: monitors.clone(), raised, dir }))
            .await
            .unwrap();
        monitors.stop().await;
    });
}

const STEADFAST: &str = env!("CARGO_BIN_EXE_steadfast");

fn id(name: &str) -> ResourceId {
    ResourceId { group: "g".parse().unwrap(), resource: name.parse().unwrap() }
}

impl Fixture {
    fn open(&self, name: &str) {
        let checks = Checks { looks_alive_ms: 50, is_alive_ms: 0, ..Checks::default() };
        let (id, kind) = (id(name), "dummy".parse().unwrap());
        self.monitors.open(Instance { id, kind, parameters: BTreeMap::new(), checks, reserved: false });
    }

    async fn call(&self, name: &str, verb: Verb) -> Outcome {
        self.monitors.call(&id(name), verb, TIMEOUT, BTreeMap::new()).await
    }

    /// Waits for the monitor process, of which there is one at a time, and ignores the PID `except`.
    async fn pid(&self, except: Option<Pid>) -> Pid {
        loop {
            self.monitors.types().await.unwrap();
            if let Some(pid) = own_monitor().filter(|pid| Some(*pid) != except) {
                return pid;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    async fn wait_for_event(&self, id: u32) -> String {
        loop {
            let found = self
                .raised
                .lock()
                .unwrap()
                .iter()
                .find(|draft| draft.entry.id == id)
                .map(events::Draft::text);
            if let Some(text) = found {
                return text;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

/// The name of the blocking threads of the test that runs on the current thread.
fn blocking_thread_name() -> String {
    format!("test-{}", fs::read_link("/proc/thread-self").unwrap().file_name().unwrap().display())
}

/// The monitor of this test. Only children of its own threads count, because other tests may run in this process.
fn own_monitor() -> Option<Pid> {
    let name = blocking_thread_name();
    let threads = fs::read_dir("/proc/self/task").ok()?.flatten().map(|entry| entry.path());
    let own =
        threads.filter(|path| fs::read_to_string(path.join("comm")).is_ok_and(|comm| comm.trim() == name));
    let children: String = own.filter_map(|path| fs::read_to_string(path.join("children")).ok()).collect();
    let is_monitor =
        |pid: &i32| fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.ends_with(b"\0monitor\0"));
    children.split_whitespace().filter_map(|pid| pid.parse().ok()).find(is_monitor).and_then(Pid::from_raw)
}

async fn wait_for_change(
    changes: &mut monitor_supervisor::Subscription,
    is_expected: impl Fn(&Change) -> bool,
) -> Change {
    loop {
        let change = changes.next_change().await;
        if is_expected(&change) {
            return change;
        }
    }
}

fn state_file(dir: &Path, name: &str) -> std::path::PathBuf {
    dir.join("dummy").join(id(name).file_name())
}

#[test]
#[ignore = "cargo xtask test"]
fn replacement_monitor_opens_probes_and_watches_all_resources_again() {
    with_supervisor(STEADFAST, async |fixture| {
        let mut changes = fixture.monitors.subscribe();
        for name in ["running", "idle"] {
            fixture.open(name);
        }
        for _ in 0..2 {
            // The first monitor also probes the resources that are opened.
            wait_for_change(&mut changes, |change| matches!(change, Change::Adopted { .. })).await;
        }
        assert_eq!(fixture.call("running", Verb::Online).await, Outcome::done());
        fixture.monitors.watch(&id("running"), true);
        let first = fixture.pid(None).await;
        kill_process(first, Signal::KILL).unwrap();

        // The resources are probed concurrently and reported in any order.
        let mut adopted = BTreeMap::new();
        while adopted.len() < 2 {
            let next = wait_for_change(&mut changes, |change| matches!(change, Change::Adopted { .. })).await;
            if let Change::Adopted { id, outcome } = next {
                adopted.insert(id, outcome);
            }
        }
        let expected = [("idle", Outcome::not_running()), ("running", Outcome::running())];
        assert_eq!(adopted, expected.map(|(name, outcome)| (id(name), outcome)).into());
        let text = fixture.wait_for_event(events::MonitorDied::ENTRY.id).await;
        assert!(
            text.contains("signal 9") && text.contains("Affected resources: g/idle, g/running."),
            "{text}"
        );
        fixture.wait_for_event(events::MonitorReplaced::ENTRY.id).await;

        // The resource is watched again, so its failure is detected.
        fs::remove_file(state_file(fixture.dir.path(), "running")).unwrap();
        let changed = wait_for_change(&mut changes, |change| matches!(change, Change::Changed { .. })).await;
        assert!(matches!(changed, Change::Changed { id: which, outcome, .. }
            if which == id("running") && outcome == Outcome::not_running()));
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn call_without_a_monitor_waits_for_the_next_one() {
    with_supervisor(STEADFAST, async |fixture| {
        fixture.open("a");
        // No monitor has been started yet.
        assert_eq!(fixture.call("a", Verb::Online).await, Outcome::done());
        let first = fixture.pid(None).await;
        kill_process(first, Signal::KILL).unwrap();
        fixture.wait_for_event(events::MonitorDied::ENTRY.id).await;
        assert_eq!(fixture.call("a", Verb::Probe).await, Outcome::running());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn monitor_that_misses_a_deadline_is_killed_and_the_call_fails() {
    with_supervisor(STEADFAST, async |fixture| {
        fixture.open("a");
        assert_eq!(fixture.call("a", Verb::Probe).await, Outcome::not_running());
        let first = fixture.pid(None).await;
        kill_process(first, Signal::STOP).unwrap();
        let short = Duration::from_millis(1);
        let outcome = fixture.monitors.call(&id("a"), Verb::Online, short, BTreeMap::new()).await;
        assert_eq!(outcome.verdict, CallVerdict::Failed { failure: Failure::TimedOut }, "{outcome}");
        let text = fixture.wait_for_event(events::MonitorDied::ENTRY.id).await;
        assert!(text.contains("did not respond to `online` of g/a within 1 ms and was killed"), "{text}");
        assert_eq!(fixture.call("a", Verb::Probe).await, Outcome::not_running());
        assert_ne!(fixture.pid(Some(first)).await, first);
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn monitor_that_cannot_start_fails_calls_immediately_and_raises_one_event() {
    with_supervisor("/nonexistent/steadfast", async |fixture| {
        fixture.open("a");
        let text = fixture.wait_for_event(events::MonitorNotStarted::ENTRY.id).await;
        assert!(
            text.contains("could not start the resource monitor /nonexistent/steadfast: No such file"),
            "{text}"
        );
        let outcome = fixture.call("a", Verb::Online).await;
        assert_eq!(outcome.verdict, CallVerdict::Failed { failure: Failure::NotLoadable }, "{outcome}");
        assert!(
            fixture
                .monitors
                .types()
                .await
                .unwrap_err()
                .to_string()
                .contains("could not start the resource monitor")
        );
        assert_eq!(fixture.raised.lock().unwrap().len(), 1);
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn call_on_a_resource_that_is_not_open_fails() {
    with_supervisor(STEADFAST, async |fixture| {
        let outcome = fixture.call("a", Verb::Online).await;
        assert_eq!(outcome.verdict, CallVerdict::Failed { failure: Failure::Undefined });
        fixture.open("a");
        fixture.monitors.close(&id("a"));
        let outcome = fixture.call("a", Verb::Online).await;
        assert_eq!(outcome.verdict, CallVerdict::Failed { failure: Failure::Undefined });
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn promotion_score_survives_the_replacement_of_the_monitor() {
    if !Path::new("/usr/lib/ocf/resource.d/heartbeat/Stateful").exists()
        || !rustix::process::geteuid().is_root()
    {
        let why = "requires resource-agents and root privileges";
        return lab::skip("promotion_score_survives_the_replacement_of_the_monitor", why);
    }
    with_supervisor(STEADFAST, async |fixture| {
        let mut changes = fixture.monitors.subscribe();
        let mut score =
            async || match wait_for_change(&mut changes, |change| matches!(change, Change::Noted(_))).await {
                Change::Noted(Note::Score { score, .. }) => score,
                other => panic!("{other:?}"),
            };
        // All agents on a machine share one state directory, so the name must be unique among tests.
        let name = format!("noted-{}", std::process::id());
        let (id, kind) = (id(&name), "ocf:heartbeat:Stateful".parse().unwrap());
        let (parameters, checks) = (BTreeMap::new(), Checks::default());
        fixture.monitors.open(Instance { id, kind, parameters, checks, reserved: false });
        assert_eq!(fixture.call(&name, Verb::Online).await, Outcome::done());
        assert_eq!(score().await, Some(5));
        kill_process(fixture.pid(None).await, Signal::KILL).unwrap();
        fixture.wait_for_event(events::MonitorReplaced::ENTRY.id).await;
        // The agent sets the same score again. Only a monitor that had lost the score would report that as a change.
        assert_eq!(fixture.call(&name, Verb::Online).await, Outcome::done());
        assert_eq!(fixture.call(&name, Verb::Promote).await, Outcome::done());
        assert_eq!(score().await, Some(10));
        assert_eq!(fixture.call(&name, Verb::Demote).await, Outcome::done());
        assert_eq!(score().await, Some(5));
        assert_eq!(fixture.call(&name, Verb::Offline).await, Outcome::done());
        assert_eq!(score().await, None);
    });
}
