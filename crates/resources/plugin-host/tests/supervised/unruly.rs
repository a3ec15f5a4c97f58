//! A plug-in that crashes or hangs affects only its own host process, which the supervisor restarts.

use crate::built::{Libraries, rust_example_path};
use crate::supervised::harness::{Harness, failure, id, kind, wait_for_change, with_harness};
use model::desired::Value;
use monitor_supervisor::Change;
use resource_api::{Checks, Failure, Instance, Outcome, Verb};
use std::time::{Duration, Instant};

#[test]
fn crashed_host_is_restarted_and_adopts_resources_without_affecting_others() {
    let libraries = Libraries::new();
    let (library, other) = (libraries.build_unruly(&[]), rust_example_path());
    let (state, flag) = (libraries.path("state"), libraries.path("flag"));
    with_harness(async |harness| {
        harness.register(&[("unruly", &library), ("flag-file", &other)]);
        harness.open("good", "flag-file", &[("path", flag.to_str().unwrap())]);
        harness.open("runs", "unruly", &[("state", state.to_str().unwrap())]);
        harness.open("bad", "unruly", &[("crash", "online")]);
        assert_eq!(harness.call("good", Verb::Online).await, Outcome::done());
        assert_eq!(harness.call("runs", Verb::Online).await, Outcome::done());
        let (first, neighbour) = (Harness::host_pid(&library), Harness::host_pid(&other));

        let mut changes = harness.monitors.subscribe();
        let outcome = harness.call("bad", Verb::Online).await;
        assert_eq!(failure(&outcome), Some(Failure::Crashed), "{outcome}");
        let event = harness.wait_for_event(events::MonitorDied::ENTRY, 1).await;
        assert!(event.contains("was killed by signal 11"), "{event}");
        assert!(event.contains("Affected resources: g/bad, g/runs."), "only this host's resources: {event}");
        let event = harness.wait_for_event(events::ResourceFailed::ENTRY, 1).await;
        assert!(event.contains("g/bad of type unruly failed (online): the operation crashed"), "{event}");

        let is_adoption = |change: &Change| matches!(change, Change::Adopted { id: resource, .. } if *resource == id("runs"));
        let adopted = wait_for_change(&mut changes, is_adoption).await;
        assert_eq!(adopted, Change::Adopted { id: id("runs"), outcome: Outcome::running() });
        assert_ne!(Harness::host_pid(&library), first);
        assert_eq!(Harness::host_pid(&other), neighbour);
        assert_eq!(harness.call("good", Verb::Probe).await, Outcome::running());
        harness.wait_until_available("unruly").await;
    });
}

#[test]
fn hung_call_restarts_host_which_adopts_running_resources() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    let state = libraries.path("state");
    with_harness(async |harness| {
        harness.register(&[("unruly", &library)]);
        harness.open("runs", "unruly", &[("state", state.to_str().unwrap())]);
        harness.open("bad", "unruly", &[("hang", "online")]);
        assert_eq!(harness.call("runs", Verb::Online).await, Outcome::done());
        let mut changes = harness.monitors.subscribe();
        let outcome = harness.call_within("bad", Verb::Online, Duration::from_millis(200)).await;
        assert_eq!(failure(&outcome), Some(Failure::TimedOut), "{outcome}");
        let event = harness.wait_for_event(events::MonitorDied::ENTRY, 1).await;
        assert!(event.contains("exited with code 5"), "{event}");
        assert!(event.contains("`online` of g/bad did not return"), "the hung call must be named: {event}");
        let is_adoption = |change: &Change| matches!(change, Change::Adopted { id: resource, .. } if *resource == id("runs"));
        let adopted = wait_for_change(&mut changes, is_adoption).await;
        assert_eq!(adopted, Change::Adopted { id: id("runs"), outcome: Outcome::running() });
    });
}

#[test]
fn crash_looping_plugin_is_reported_as_temporarily_unavailable() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    with_harness(async |harness| {
        harness.register(&[("unruly", &library)]);
        harness.wait_until_available("unruly").await;
        // The restarted host probes the resource and crashes too.
        harness.open("bad", "unruly", &[("crash", "open")]);
        harness.call("bad", Verb::Probe).await;
        let reason = harness.wait_until_unavailable("unruly").await;
        assert!(reason.contains("keeps exiting; the last process was killed by signal 11"), "{reason}");
        let outcome = harness.call("bad", Verb::Probe).await;
        assert_eq!(failure(&outcome), Some(Failure::NotLoadable), "the call must not wait: {outcome}");
        assert!(harness.wait_until_unavailable("unruly").await.contains("keeps exiting"));
        // A changed library file is retried immediately.
        harness.monitors.close(&id("bad"));
        libraries.build_unruly(&["-DANOTHER"]);
        harness.wait_until_available("unruly").await;
    });
}

#[test]
fn flapping_resource_raises_few_events_and_delivers_final_state() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    let flaps = libraries.path("flaps");
    std::fs::write(&flaps, "").unwrap();
    with_harness(async |harness| {
        harness.register(&[("unruly", &library)]);
        let checks = Checks { looks_alive_ms: 1, is_alive_ms: 0, ..Checks::default() };
        let parameters = [("flaps".to_owned(), Value::Text(flaps.to_str().unwrap().to_owned()))].into();
        harness.monitors.open(Instance {
            id: id("bad"),
            kind: kind("unruly"),
            parameters,
            checks,
            reserved: false,
        });
        assert_eq!(harness.call("bad", Verb::Online).await, Outcome::done());
        let (mut changes, started) = (harness.monitors.subscribe(), Instant::now());
        harness.monitors.watch(&id("bad"), true);
        let (mut received, mut left_out) = (0, 0);
        let mut last = Outcome::running();
        while received < 100 || left_out < 100 {
            if let Change::Changed { outcome, left_out: more, .. } = changes.next_change().await {
                (received, left_out, last) = (received + 1, left_out + more, outcome);
            }
        }
        let failure_events = harness.event_texts(events::ResourceFailed::ENTRY);
        let minutes = started.elapsed().as_secs() / 60;
        assert!(
            failure_events.len() as u64 <= 5 + minutes,
            "{} of {} changes: {failure_events:?}",
            failure_events.len(),
            received + left_out
        );
        // The flapping stops. Regardless of earlier changes, the last one received must be "running".
        std::fs::remove_file(&flaps).unwrap();
        assert_eq!(harness.call("bad", Verb::Probe).await, Outcome::running());
        while last != Outcome::running() || !changes.is_empty() {
            if let Change::Changed { outcome, .. } = changes.next_change().await {
                last = outcome;
            }
        }
    });
}
