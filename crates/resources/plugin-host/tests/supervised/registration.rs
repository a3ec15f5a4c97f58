//! Types are registered and unregistered with the desired state, which starts and stops their host processes.

use crate::built::{Libraries, rust_example_path};
use crate::supervised::harness::{Harness, failure, id, kind, wait_for_change, with_harness};
use monitor_supervisor::Change;
use resource_api::{Failure, Outcome, Verb};
use tokio::time::{Duration, sleep};

#[test]
fn host_runs_while_any_of_its_types_is_registered() {
    let library = rust_example_path();
    with_harness(async |harness| {
        harness.register(&[("flag-file", &library), ("flag-folder", &library)]);
        harness.wait_until_available("flag-file").await;
        harness.wait_until_available("flag-folder").await;
        let process = Harness::host_pid(&library).unwrap();
        // Unregistering one of the types does not restart the process.
        harness.register(&[("flag-folder", &library)]);
        harness.wait_until_available("flag-folder").await;
        assert!(!harness.monitors.type_availability().contains_key(&kind("flag-file")));
        assert_eq!(Harness::host_pid(&library), Some(process));
        harness.register(&[]);
        while Harness::host_pid(&library).is_some() {
            sleep(Duration::from_millis(10)).await;
        }
        assert!(harness.event_texts(events::MonitorDied::ENTRY).is_empty(), "the exit was intended");
    });
}

#[test]
fn unknown_type_is_unavailable_without_affecting_others() {
    let library = rust_example_path();
    with_harness(async |harness| {
        harness.register(&[("flag-file", &library), ("flag-pole", &library)]);
        let reason = harness.wait_until_unavailable("flag-pole").await;
        assert!(
            reason.ends_with("has no type `flag-pole`; available types: flag-file, flag-folder"),
            "{reason}"
        );
        harness.wait_until_available("flag-file").await;
        assert!(
            harness.monitors.describe(&kind("flag-pole")).await.unwrap_err().to_string().contains("no type")
        );
    });
}

#[test]
fn types_can_be_described_before_registration() {
    let libraries = Libraries::new();
    let library = rust_example_path();
    with_harness(async |harness| {
        let path = library.to_str().unwrap().parse().unwrap();
        let description = harness.monitors.describe_in(&kind("flag-file"), &path).await.unwrap();
        assert_eq!(description.parameters[0].name, "path");
        let reason = harness.monitors.describe_in(&kind("flag-pole"), &path).await.unwrap_err().to_string();
        assert!(reason.contains("has no type `flag-pole`"), "{reason}");
        assert_eq!(Harness::host_pid(&library), None, "the temporary host has exited");
        let missing = libraries.path("nothing.so");
        let path = missing.to_str().unwrap().parse().unwrap();
        let reason = harness.monitors.describe_in(&kind("a"), &path).await.unwrap_err().to_string();
        assert!(reason.contains("nothing.so"), "{reason}");
        let too_old = libraries.build_unruly(&["-DABI=0"]);
        let path = too_old.to_str().unwrap().parse().unwrap();
        let reason = harness.monitors.describe_in(&kind("unruly"), &path).await.unwrap_err().to_string();
        assert!(reason.contains("too old"), "{reason}");
    });
}

#[test]
fn resource_is_adopted_when_its_type_changes_library() {
    let libraries = Libraries::new();
    let (first, second) = (rust_example_path(), libraries.path("moved.so"));
    std::fs::copy(&first, &second).unwrap();
    let flag = libraries.path("flag");
    with_harness(async |harness| {
        harness.register(&[("flag-file", &first)]);
        harness.open("a", "flag-file", &[("path", flag.to_str().unwrap())]);
        assert_eq!(harness.call("a", Verb::Online).await, Outcome::done());
        let mut changes = harness.monitors.subscribe();
        harness.register(&[("flag-file", &second)]);
        let adopted = wait_for_change(&mut changes, |change| matches!(change, Change::Adopted { .. })).await;
        assert_eq!(adopted, Change::Adopted { id: id("a"), outcome: Outcome::running() });
        // The change that removes the type also removes its resource, which must still be stopped.
        harness.register(&[]);
        assert_eq!(harness.call("a", Verb::Offline).await, Outcome::done());
        assert!(!flag.exists());
        harness.monitors.close(&id("a"));
        harness.register(&[]);
        harness.open("a", "flag-file", &[("path", flag.to_str().unwrap())]);
        let outcome = harness.call_within("a", Verb::Probe, Duration::from_millis(200)).await;
        assert_eq!(failure(&outcome), Some(Failure::NotLoadable), "{outcome}");
    });
}
