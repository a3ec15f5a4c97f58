//! Libraries that cannot be loaded, from the start or after a change: event 1058, and recovery.

use crate::built::{Libraries, rust_example_path};
use crate::supervised::harness::{Harness, failure, with_harness};
use resource_api::{Failure, Outcome, Verb};
use std::fs;

/// Knowledge Base Q218922: an older helper library overwrites the newer one. The process that has loaded the newer
/// one keeps running. An event reports immediately that a new process could not start, and another reports the fix.
#[test]
fn helper_downgrade_and_repair_are_reported_with_missing_symbol() {
    let libraries = Libraries::new();
    libraries.build_helper(4);
    let library = libraries.build_c_example();
    let device = libraries.path("disk");
    fs::write(&device, "").unwrap();
    with_harness(async |harness| {
        harness.register(&[("vendor-disk", &library)]);
        harness.wait_until_available("vendor-disk").await;
        harness.open("data", "vendor-disk", &[("device", device.to_str().unwrap())]);
        assert_eq!(harness.call("data", Verb::Online).await, Outcome::done());
        let process = Harness::host_pid(&library);

        libraries.build_helper(3);
        let event = harness.wait_for_event(events::PluginNotLoadable::ENTRY, 1).await;
        for part in [
            "The resource types vendor-disk cannot be used on this node",
            &format!("Library: {}", libraries.path("libvendor.so.3").display()),
            "Missing symbol: vendor_is_claimed",
            "Expected: a version that defines vendor_is_claimed",
            "libvendor.so.3 (libvendor.so)",
            "Fix: ",
        ] {
            assert!(event.contains(part), "{part}: {event}");
        }
        let reason = harness.wait_until_unavailable("vendor-disk").await;
        assert!(reason.contains("vendor_is_claimed"), "{reason}");
        assert_eq!(harness.call("data", Verb::Probe).await, Outcome::running(), "the resource keeps running");
        assert_eq!(Harness::host_pid(&library), process);

        libraries.build_helper(4);
        harness.wait_for_event(events::PluginLoadable::ENTRY, 1).await;
        harness.wait_until_available("vendor-disk").await;
        assert_eq!(harness.call("data", Verb::Offline).await, Outcome::done());
        assert_eq!(harness.event_texts(events::PluginNotLoadable::ENTRY).len(), 1);
    });
}

#[test]
fn missing_library_is_retried_and_does_not_block_others() {
    let libraries = Libraries::new();
    let (missing, other) = (libraries.path("late.so"), rust_example_path());
    let flag = libraries.path("flag");
    with_harness(async |harness| {
        harness.register(&[("flag-file", &missing), ("flag-folder", &other)]);
        harness.wait_until_available("flag-folder").await;
        let event = harness.wait_for_event(events::PluginNotLoadable::ENTRY, 1).await;
        assert!(event.contains(&format!("Library: {}", missing.display())), "{event}");
        assert!(event.contains("No such file"), "{event}");
        harness.open("a", "flag-file", &[("path", flag.to_str().unwrap())]);
        let outcome = harness.call("a", Verb::Online).await;
        assert_eq!(failure(&outcome), Some(Failure::NotLoadable), "{outcome}");
        assert!(outcome.text.contains("late.so"), "{outcome}");

        fs::copy(&other, &missing).unwrap();
        harness.wait_until_available("flag-file").await;
        let event = harness.wait_for_event(events::PluginLoadable::ENTRY, 1).await;
        assert!(event.contains("flag-file") && event.contains("late.so"), "{event}");
        assert_eq!(harness.call("a", Verb::Online).await, Outcome::done());

        // The library is deleted while in use, so a new process could not start.
        fs::remove_file(&missing).unwrap();
        harness.wait_for_event(events::PluginNotLoadable::ENTRY, 2).await;
        assert_eq!(harness.call("a", Verb::Probe).await, Outcome::running());
    });
}

#[test]
fn missing_dependency_is_named_in_event() {
    let libraries = Libraries::new();
    libraries.build_helper(4);
    let library = libraries.build_c_example();
    fs::remove_file(libraries.path("libvendor.so")).unwrap();
    with_harness(async |harness| {
        harness.register(&[("vendor-disk", &library)]);
        let event = harness.wait_for_event(events::PluginNotLoadable::ENTRY, 1).await;
        assert!(
            event.contains("Library: libvendor.so. Missing symbol: none. Expected: libvendor.so"),
            "{event}"
        );
        assert!(event.contains("`apt-file search libvendor.so`"), "{event}");
        libraries.build_helper(4);
        harness.wait_until_available("vendor-disk").await;
    });
}

#[test]
fn valid_library_that_is_not_a_plugin_is_reported() {
    let libraries = Libraries::new();
    libraries.build_helper(4);
    let library = libraries.path("libvendor.so.4");
    with_harness(async |harness| {
        harness.register(&[("vendor-disk", &library)]);
        let event = harness.wait_for_event(events::PluginNotLoadable::ENTRY, 1).await;
        assert!(event.contains("not a Steadfast plug-in"), "{event}");
        assert_eq!(Harness::host_pid(&library), None);
    });
}

#[test]
fn failed_startup_is_reported_once_and_retried_when_file_changes() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&["-DHOW=\"refuse\""]);
    let other = rust_example_path();
    with_harness(async |harness| {
        harness.register(&[("unruly", &library), ("flag-file", &other)]);
        let event = harness.wait_for_event(events::PluginStartupFailed::ENTRY, 1).await;
        assert!(event.contains("the startup function failed (no licence)"), "{event}");
        harness.wait_until_available("flag-file").await;
        assert!(harness.wait_until_unavailable("unruly").await.contains("no licence"));
        libraries.build_unruly(&[]);
        harness.wait_until_available("unruly").await;
        harness.wait_for_event(events::PluginLoadable::ENTRY, 1).await;
        assert_eq!(
            harness.event_texts(events::PluginStartupFailed::ENTRY).len(),
            1,
            "retries raise no event"
        );
    });
}

#[test]
fn startup_crash_is_reported_as_startup_failure() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&["-DHOW=\"crash\""]);
    with_harness(async |harness| {
        harness.register(&[("unruly", &library)]);
        let event = harness.wait_for_event(events::PluginStartupFailed::ENTRY, 1).await;
        assert!(event.contains("was killed by signal 11 during startup"), "{event}");
    });
}
