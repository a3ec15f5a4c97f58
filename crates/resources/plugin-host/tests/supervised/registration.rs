//! Types are registered and unregistered with the desired state, which starts and stops their host processes.

use crate::built::{Libraries, example_in_rust};
use crate::supervised::under::{Under, failure, hear, id, kind, with};
use monitor_supervisor::Change;
use resource_api::{Failure, Outcome, Verb};
use tokio::time::{Duration, sleep};

#[test]
fn a_library_is_a_process_for_as_long_as_a_type_is_registered_to_it() {
    let library = example_in_rust();
    with(async |harness| {
        harness.register(&[("flag-file", &library), ("flag-folder", &library)]);
        harness.can_be_used("flag-file").await;
        harness.can_be_used("flag-folder").await;
        let process = Under::process_of(&library).unwrap();
        // Unregistering one of the types does not restart the process.
        harness.register(&[("flag-folder", &library)]);
        harness.can_be_used("flag-folder").await;
        assert!(!harness.monitors.standings().contains_key(&kind("flag-file")));
        assert_eq!(Under::process_of(&library), Some(process));
        harness.register(&[]);
        while Under::process_of(&library).is_some() {
            sleep(Duration::from_millis(10)).await;
        }
        assert!(harness.event_texts(events::MonitorDied::ENTRY).is_empty(), "the exit was intended");
    });
}

#[test]
fn a_type_that_the_library_does_not_have_is_lost_and_its_others_are_not() {
    let library = example_in_rust();
    with(async |harness| {
        harness.register(&[("flag-file", &library), ("flag-pole", &library)]);
        let reason = harness.is_lost("flag-pole").await;
        assert!(reason.ends_with("has no type `flag-pole`; it has: flag-file, flag-folder"), "{reason}");
        harness.can_be_used("flag-file").await;
        assert!(harness.monitors.describe(&kind("flag-pole")).await.unwrap_err().contains("no type"));
    });
}

#[test]
fn a_library_says_what_its_types_are_before_anybody_registers_them() {
    let libraries = Libraries::new();
    let library = example_in_rust();
    with(async |harness| {
        let path = library.to_str().unwrap().parse().unwrap();
        let description = harness.monitors.describe_in(&kind("flag-file"), &path).await.unwrap();
        assert_eq!(description.parameters[0].name, "path");
        let reason = harness.monitors.describe_in(&kind("flag-pole"), &path).await.unwrap_err();
        assert!(reason.contains("has no type `flag-pole`"), "{reason}");
        assert_eq!(Under::process_of(&library), None, "the temporary host has exited");
        let missing = libraries.path("nothing.so");
        let path = missing.to_str().unwrap().parse().unwrap();
        let reason = harness.monitors.describe_in(&kind("a"), &path).await.unwrap_err();
        assert!(reason.contains("nothing.so"), "{reason}");
        let too_old = libraries.unruly(&["-DABI=0"]);
        let path = too_old.to_str().unwrap().parse().unwrap();
        let reason = harness.monitors.describe_in(&kind("unruly"), &path).await.unwrap_err();
        assert!(reason.contains("too old"), "{reason}");
    });
}

#[test]
fn a_resource_whose_type_gets_another_library_is_looked_after_by_that_one() {
    let libraries = Libraries::new();
    let (first, second) = (example_in_rust(), libraries.path("moved.so"));
    std::fs::copy(&first, &second).unwrap();
    let flag = libraries.path("flag");
    with(async |harness| {
        harness.register(&[("flag-file", &first)]);
        harness.open("a", "flag-file", &[("path", flag.to_str().unwrap())]);
        assert_eq!(harness.call("a", Verb::Online).await, Outcome::done());
        let mut changes = harness.monitors.news();
        harness.register(&[("flag-file", &second)]);
        let adopted = hear(&mut changes, |change| matches!(change, Change::Adopted { .. })).await;
        assert_eq!(adopted, Change::Adopted { id: id("a"), outcome: Outcome::running() });
        assert_eq!(harness.call("a", Verb::Offline).await, Outcome::done());
        // After the type is unregistered, no monitor provides it.
        harness.register(&[]);
        let outcome = harness.call_within("a", Verb::Probe, Duration::from_millis(200)).await;
        assert_eq!(failure(&outcome), Some(Failure::NotLoadable), "{outcome}");
    });
}
