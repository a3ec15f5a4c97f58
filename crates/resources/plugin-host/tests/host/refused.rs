//! Unusable libraries: the host reports the reason and exits.

use crate::built::Libraries;
use crate::host::client::Host;
use resource_api::abi::exit;
use resource_api::message::LoadStage;
use resource_api::{FromMonitor, ToMonitor};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, Stdio};

const STARTUP_EXIT_CODE: Option<i32> = Some(exit::STARTUP as i32);

#[test]
fn abi_mismatch_is_rejected_with_both_ranges() {
    let libraries = Libraries::new();
    for (abi, expected) in [("0", "too old"), ("7", "too new")] {
        let library = libraries.build_unruly(&[&format!("-DABI={abi}")]);
        // The library would crash if its startup function were called.
        let (stage, reason, code) =
            Host::start_with(&library, &[("UNRULY", "crash")]).wait_for_load_failure();
        assert_eq!((stage, code), (LoadStage::Startup, STARTUP_EXIT_CODE), "{reason}");
        assert!(
            reason.contains(&format!("versions {abi} to {abi},"))
                && reason.contains("this node supports 1 to 1"),
            "{reason}"
        );
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn failed_startup_and_invalid_tables_are_reported() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    let cases = [
        ("refuse", "the startup function failed (no licence)"),
        ("refuse-silently", "failed without giving a reason"),
        ("abi", "the library supports plug-in ABI versions 9, but this node supports 1 to 1"),
        ("size", "the plug-in table declares a size of 12 bytes, but ABI version 1 requires"),
        ("none", "the plug-in declares 0 types"),
        ("many", "the plug-in declares 18446744073709551615 types"),
        ("name", "the plug-in name is null"),
    ];
    for (mode, expected) in cases {
        let (stage, reason, code) = Host::start_with(&library, &[("UNRULY", mode)]).wait_for_load_failure();
        assert_eq!((stage, code), (LoadStage::Startup, STARTUP_EXIT_CODE), "{mode}: {reason}");
        assert!(reason.contains(expected), "{mode}: {reason}");
    }
    let (_, reason, _) = Host::start_with(&library, &[("UNRULY", "bad")]).wait_for_load_failure();
    let parts = [
        "number 1 declares a size of 8 bytes",
        "number 2 has a name that is null",
        "number 3 has an invalid name",
        "number 4 is null",
        "type `stateless` twice",
    ];
    for part in parts {
        assert!(reason.contains(part), "{part}: {reason}");
    }
}

#[test]
fn startup_crash_kills_host_with_signal() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    let (status, messages) = Host::start_with(&library, &[("UNRULY", "crash")]).wait_for_exit();
    assert_eq!(status.signal(), Some(11));
    assert!(messages.unwrap().is_empty(), "a crashed host sends no messages");
}

#[test]
fn host_handles_ping_and_quit_while_startup_hangs() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    let mut host = Host::start_with(&library, &[("UNRULY", "hang")]);
    host.send(&ToMonitor::List);
    host.send(&ToMonitor::Ping { nonce: 7 });
    host.wait_for_message(|message| matches!(message, FromMonitor::Pong { nonce: 7 }).then_some(()));
    host.send(&ToMonitor::Quit);
    assert_eq!(host.wait_for_exit().0.code(), Some(i32::from(exit::DONE)));
}

#[test]
fn file_that_is_not_a_plugin_is_reported() {
    let libraries = Libraries::new();
    libraries.build_helper(4);
    for (library, expected) in [
        (libraries.path("libvendor.so"), "not a Steadfast plug-in"),
        (libraries.path("nothing.so"), "No such file"),
        ("/etc/hostname".into(), "/etc/hostname"),
    ] {
        let mut host = Host::start(&library);
        let (stage, reason, code) = host.wait_for_load_failure();
        assert_eq!((stage, code), (LoadStage::Load, Some(i32::from(exit::LOAD))), "{reason}");
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn manual_invocation_prints_usage() {
    let run = |arguments: &[&str]| {
        let mut host = Command::new(env!("CARGO_BIN_EXE_steadfast-plugin-host"));
        host.args(arguments).stdin(Stdio::null()).output().unwrap()
    };
    for arguments in [&[][..], &["a", "b"], &["/no/library"]] {
        let output = run(arguments);
        assert_eq!(output.status.code(), Some(i32::from(exit::USAGE)));
        assert!(String::from_utf8_lossy(&output.stderr).contains("socket"), "{output:?}");
    }
}
