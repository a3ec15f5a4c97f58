//! A plug-in that crashes or hangs affects only its own host process, which the supervisor restarts.

use crate::built::{Libraries, example_in_rust};
use crate::supervised::under::{Under, failure, hear, id, kind, with};
use model::desired::Value;
use monitor_supervisor::Change;
use resource_api::{Checks, Failure, Instance, Outcome, Verb};
use std::time::{Duration, Instant};

#[test]
fn a_plug_in_that_crashes_is_replaced_and_finds_what_runs_and_no_other_notices() {
    let libraries = Libraries::new();
    let (library, other) = (libraries.unruly(&[]), example_in_rust());
    let (state, flag) = (libraries.path("state"), libraries.path("flag"));
    with(async |harness| {
        harness.register(&[("unruly", &library), ("flag-file", &other)]);
        harness.open("good", "flag-file", &[("path", flag.to_str().unwrap())]);
        harness.open("runs", "unruly", &[("state", state.to_str().unwrap())]);
        harness.open("bad", "unruly", &[("crash", "online")]);
        assert_eq!(harness.call("good", Verb::Online).await, Outcome::done());
        assert_eq!(harness.call("runs", Verb::Online).await, Outcome::done());
        let (first, neighbour) = (Under::process_of(&library), Under::process_of(&other));

        let mut changes = harness.monitors.news();
        let outcome = harness.call("bad", Verb::Online).await;
        assert_eq!(failure(&outcome), Some(Failure::Crashed), "{outcome}");
        let event = harness.tells(events::MonitorDied::ENTRY, 1).await;
        assert!(event.contains("was ended by signal 11"), "{event}");
        assert!(event.contains("It looked after: g/bad, g/runs."), "only this host's resources: {event}");
        let event = harness.tells(events::ResourceFailed::ENTRY, 1).await;
        assert!(event.contains("g/bad of type unruly failed (online): its code crashed"), "{event}");

        let is_adoption = |change: &Change| matches!(change, Change::Adopted { id: resource, .. } if *resource == id("runs"));
        let adopted = hear(&mut changes, is_adoption).await;
        assert_eq!(adopted, Change::Adopted { id: id("runs"), outcome: Outcome::running() });
        assert_ne!(Under::process_of(&library), first);
        assert_eq!(Under::process_of(&other), neighbour);
        assert_eq!(harness.call("good", Verb::Probe).await, Outcome::running());
        harness.can_be_used("unruly").await;
    });
}

#[test]
fn a_call_that_hangs_costs_the_process_and_the_next_one_finds_what_runs() {
    let libraries = Libraries::new();
    let library = libraries.unruly(&[]);
    let state = libraries.path("state");
    with(async |harness| {
        harness.register(&[("unruly", &library)]);
        harness.open("runs", "unruly", &[("state", state.to_str().unwrap())]);
        harness.open("bad", "unruly", &[("hang", "online")]);
        assert_eq!(harness.call("runs", Verb::Online).await, Outcome::done());
        let mut changes = harness.monitors.news();
        let outcome = harness.call_within("bad", Verb::Online, Duration::from_millis(200)).await;
        assert_eq!(failure(&outcome), Some(Failure::TimedOut), "{outcome}");
        let event = harness.tells(events::MonitorDied::ENTRY, 1).await;
        assert!(event.contains("ended with exit code 5"), "{event}");
        assert!(event.contains("`online` of g/bad did not return"), "the hung call must be named: {event}");
        let is_adoption = |change: &Change| matches!(change, Change::Adopted { id: resource, .. } if *resource == id("runs"));
        let adopted = hear(&mut changes, is_adoption).await;
        assert_eq!(adopted, Change::Adopted { id: id("runs"), outcome: Outcome::running() });
    });
}

#[test]
fn one_that_crashes_again_and_again_is_given_up_for_a_while_and_says_so() {
    let libraries = Libraries::new();
    let library = libraries.unruly(&[]);
    with(async |harness| {
        harness.register(&[("unruly", &library)]);
        harness.can_be_used("unruly").await;
        // The restarted host probes the resource and crashes too.
        harness.open("bad", "unruly", &[("crash", "open")]);
        harness.call("bad", Verb::Probe).await;
        let reason = harness.is_lost("unruly").await;
        assert!(reason.contains("keeps ending; the last one was ended by signal 11"), "{reason}");
        let outcome = harness.call("bad", Verb::Probe).await;
        assert_eq!(failure(&outcome), Some(Failure::NotLoadable), "the call must not wait: {outcome}");
        assert!(harness.is_lost("unruly").await.contains("keeps ending"));
        // A changed library file is retried immediately.
        harness.monitors.close(&id("bad"));
        libraries.unruly(&["-DANOTHER"]);
        harness.can_be_used("unruly").await;
    });
}

#[test]
fn one_whose_resource_flaps_endlessly_costs_a_few_events_and_its_last_state_is_heard() {
    let libraries = Libraries::new();
    let library = libraries.unruly(&[]);
    let flaps = libraries.path("flaps");
    std::fs::write(&flaps, "").unwrap();
    with(async |harness| {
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
        let (mut changes, started) = (harness.monitors.news(), Instant::now());
        harness.monitors.watch(&id("bad"), true);
        let (mut received, mut left_out) = (0, 0);
        let mut last = Outcome::running();
        while received < 100 || left_out < 100 {
            if let Change::Changed { outcome, left_out: more, .. } = changes.recv().await.unwrap() {
                (received, left_out, last) = (received + 1, left_out + more, outcome);
            }
        }
        let failure_events = harness.event_texts(events::ResourceFailed::ENTRY);
        let minutes = started.elapsed().as_secs() / 60;
        assert!(failure_events.len() as u64 <= 5 + minutes, "{} of {} changes: {failure_events:?}", failure_events.len(), received + left_out);
        // The flapping stops. Regardless of earlier changes, the last one received must be "running".
        std::fs::remove_file(&flaps).unwrap();
        assert_eq!(harness.call("bad", Verb::Probe).await, Outcome::running());
        while last != Outcome::running() || !changes.is_empty() {
            if let Change::Changed { outcome, .. } = changes.recv().await.unwrap() {
                last = outcome;
            }
        }
    });
}
