//! Libraries that cannot be loaded, from the start or after a change: event 1058, and recovery.

use crate::built::{Libraries, example_in_rust};
use crate::supervised::under::{Under, failure, with};
use resource_api::{Failure, Outcome, Verb};
use std::fs;

/// Knowledge Base Q218922: an older helper library overwrites the newer one. The process that has loaded the newer
/// one keeps running. An event reports immediately that a new process could not start, and another reports the fix.
#[test]
fn an_older_helper_put_over_the_newer_one_is_told_with_its_symbol_and_so_is_its_return() {
    let libraries = Libraries::new();
    libraries.helper(4);
    let library = libraries.example_in_c();
    let device = libraries.path("disk");
    fs::write(&device, "").unwrap();
    with(async |harness| {
        harness.register(&[("vendor-disk", &library)]);
        harness.can_be_used("vendor-disk").await;
        harness.open("data", "vendor-disk", &[("device", device.to_str().unwrap())]);
        assert_eq!(harness.call("data", Verb::Online).await, Outcome::done());
        let process = Under::process_of(&library);

        libraries.helper(3);
        let event = harness.tells(events::PluginNotLoadable::ENTRY, 1).await;
        for part in [
            "The resource types vendor-disk cannot be used on this node",
            &format!("Library: {}", libraries.path("libvendor.so.3").display()),
            "Missing symbol: vendor_is_claimed",
            "Expected: a version that defines vendor_is_claimed",
            "libvendor.so.3 (libvendor.so)",
            "To mend it: ",
        ] {
            assert!(event.contains(part), "{part}: {event}");
        }
        let reason = harness.is_lost("vendor-disk").await;
        assert!(reason.contains("vendor_is_claimed"), "{reason}");
        assert_eq!(harness.call("data", Verb::Probe).await, Outcome::running(), "the resource keeps running");
        assert_eq!(Under::process_of(&library), process);

        libraries.helper(4);
        harness.tells(events::PluginLoadable::ENTRY, 1).await;
        harness.can_be_used("vendor-disk").await;
        assert_eq!(harness.call("data", Verb::Offline).await, Outcome::done());
        assert_eq!(harness.event_texts(events::PluginNotLoadable::ENTRY).len(), 1);
    });
}

#[test]
fn a_library_that_is_not_there_is_tried_again_when_it_comes_and_others_do_not_wait() {
    let libraries = Libraries::new();
    let (missing, other) = (libraries.path("late.so"), example_in_rust());
    let flag = libraries.path("flag");
    with(async |harness| {
        harness.register(&[("flag-file", &missing), ("flag-folder", &other)]);
        harness.can_be_used("flag-folder").await;
        let event = harness.tells(events::PluginNotLoadable::ENTRY, 1).await;
        assert!(event.contains(&format!("Library: {}", missing.display())), "{event}");
        assert!(event.contains("No such file"), "{event}");
        harness.open("a", "flag-file", &[("path", flag.to_str().unwrap())]);
        let outcome = harness.call("a", Verb::Online).await;
        assert_eq!(failure(&outcome), Some(Failure::NotLoadable), "{outcome}");
        assert!(outcome.text.contains("late.so"), "{outcome}");

        fs::copy(&other, &missing).unwrap();
        harness.can_be_used("flag-file").await;
        let event = harness.tells(events::PluginLoadable::ENTRY, 1).await;
        assert!(event.contains("flag-file") && event.contains("late.so"), "{event}");
        assert_eq!(harness.call("a", Verb::Online).await, Outcome::done());

        // The library is deleted while in use, so a new process could not start.
        fs::remove_file(&missing).unwrap();
        harness.tells(events::PluginNotLoadable::ENTRY, 2).await;
        assert_eq!(harness.call("a", Verb::Probe).await, Outcome::running());
    });
}

#[test]
fn a_needed_library_that_is_missing_is_named() {
    let libraries = Libraries::new();
    libraries.helper(4);
    let library = libraries.example_in_c();
    fs::remove_file(libraries.path("libvendor.so")).unwrap();
    with(async |harness| {
        harness.register(&[("vendor-disk", &library)]);
        let event = harness.tells(events::PluginNotLoadable::ENTRY, 1).await;
        assert!(
            event.contains("Library: libvendor.so. Missing symbol: none. Expected: libvendor.so"),
            "{event}"
        );
        assert!(event.contains("`apt-file search libvendor.so`"), "{event}");
        libraries.helper(4);
        harness.can_be_used("vendor-disk").await;
    });
}

#[test]
fn what_is_no_plug_in_is_told_though_it_is_a_sound_library() {
    let libraries = Libraries::new();
    libraries.helper(4);
    let library = libraries.path("libvendor.so.4");
    with(async |harness| {
        harness.register(&[("vendor-disk", &library)]);
        let event = harness.tells(events::PluginNotLoadable::ENTRY, 1).await;
        assert!(event.contains("not a Steadfast plug-in"), "{event}");
        assert_eq!(Under::process_of(&library), None);
    });
}

#[test]
fn a_start_up_that_fails_is_told_once_and_tried_again_when_the_file_changes() {
    let libraries = Libraries::new();
    let library = libraries.unruly(&["-DHOW=\"refuse\""]);
    let other = example_in_rust();
    with(async |harness| {
        harness.register(&[("unruly", &library), ("flag-file", &other)]);
        let event = harness.tells(events::PluginStartupFailed::ENTRY, 1).await;
        assert!(event.contains("the startup function failed (no licence)"), "{event}");
        harness.can_be_used("flag-file").await;
        assert!(harness.is_lost("unruly").await.contains("no licence"));
        libraries.unruly(&[]);
        harness.can_be_used("unruly").await;
        harness.tells(events::PluginLoadable::ENTRY, 1).await;
        assert_eq!(harness.event_texts(events::PluginStartupFailed::ENTRY).len(), 1, "retries raise no event");
    });
}

#[test]
fn a_start_up_that_crashes_is_told_as_one_that_fails() {
    let libraries = Libraries::new();
    let library = libraries.unruly(&["-DHOW=\"crash\""]);
    with(async |harness| {
        harness.register(&[("unruly", &library)]);
        let event = harness.tells(events::PluginStartupFailed::ENTRY, 1).await;
        assert!(event.contains("was ended by signal 11 during its start-up"), "{event}");
    });
}
