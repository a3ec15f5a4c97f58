//! Runs the example plug-ins through the complete resource lifecycle.

use crate::built::{Libraries, rust_example_path};
use crate::host::client::{Host, WAIT_TIMEOUT, failure, id};
use resource_api::abi::exit;
use resource_api::{Failure, FromMonitor, Outcome, ToMonitor, Verb};
use std::fs;

#[test]
fn rust_example_serves_two_types() {
    let dir = tempfile::tempdir().unwrap();
    let library = rust_example_path();
    let check = elf::check(&library);
    assert!(check.is_loadable(), "{:?}", check.problems);
    let program = std::path::Path::new(env!("CARGO_BIN_EXE_steadfast-plugin-host"));
    let check = elf::check_in(&elf::Search::of_this_machine(), Some(program), &library);
    assert!(check.is_loadable(), "the check must also pass in the host's context: {:?}", check.problems);
    let mut host = Host::start(&library);
    let types = host.list_types();
    assert_eq!(types.keys().collect::<Vec<_>>(), ["flag-file", "flag-folder"]);
    for (kind, name) in [("flag-file", "a"), ("flag-folder", "b")] {
        let path = dir.path().join(name);
        host.open(name, kind, &[("path", path.to_str().unwrap())]);
        assert_eq!(host.call(name, Verb::Validate), Outcome::done());
        assert_eq!(host.call(name, Verb::Probe), Outcome::not_running());
        assert_eq!(host.call(name, Verb::Online), Outcome::done());
        assert_eq!(host.call(name, Verb::IsAlive), Outcome::running());
        assert!(path.exists());
        assert_eq!(host.call(name, Verb::Offline), Outcome::done());
        assert_eq!(host.call(name, Verb::Offline), Outcome::done(), "offline is idempotent");
        assert_eq!(host.call(name, Verb::LooksAlive), Outcome::not_running());
        assert_eq!(failure(&host.call(name, Verb::Reserve)), Some(Failure::Unimplemented));
    }
    host.open("c", "flag-file", &[]);
    let outcome = host.call("c", Verb::Online);
    assert_eq!(failure(&outcome), Some(Failure::NotConfigured));
    assert!(outcome.text.contains("parameter `path` is missing"), "{outcome}");
    host.send(&ToMonitor::Quit);
    assert_eq!(host.wait_for_exit().0.code(), Some(i32::from(exit::DONE)));
}

#[test]
fn c_example_resource_survives_host_restart() {
    let libraries = Libraries::new();
    libraries.build_helper(4);
    let library = libraries.build_c_example();
    let device = libraries.path("disk");
    fs::write(&device, "").unwrap();
    let device = device.to_str().unwrap();
    let mut host = Host::start(&library);
    host.send(&ToMonitor::Describe { kind: "vendor-disk".parse().unwrap() });
    let described = host.wait_for_message(|message| match message {
        FromMonitor::Described { description, .. } => description.clone(),
        _ => None,
    });
    assert_eq!((described.version.as_str(), described.parameters[0].name.as_str()), ("4.0", "device"));
    assert!(described.parameters[0].required && described.verbs.contains_key(&Verb::Control));
    host.open("data", "vendor-disk", &[("device", device)]);
    assert_eq!(host.call("data", Verb::Online), Outcome::done());
    assert_eq!(host.control("data", "device"), Outcome { text: device.to_owned(), ..Outcome::done() });
    // The resource keeps running when the daemon dies.
    assert_eq!(host.disconnect().code(), Some(i32::from(exit::DONE)));
    host.wait_for_output(&format!("{device}: claimed"));
    let mut host = Host::start(&library);
    host.open("data", "vendor-disk", &[("device", device)]);
    assert_eq!(host.call("data", Verb::Probe), Outcome::running());
    assert_eq!(host.call("data", Verb::Offline), Outcome::done());
    assert_eq!(host.call("data", Verb::Probe), Outcome::not_running());
    // Reopen the resource with different parameters.
    host.open("data", "vendor-disk", &[("device", "/no/such/device")]);
    assert_eq!(failure(&host.call("data", Verb::Validate)), Some(Failure::Arguments));
    host.send(&ToMonitor::Close { id: id("data") });
    let call = host.send_call("data", Verb::Online, WAIT_TIMEOUT);
    assert!(host.wait_for_response(call).text.contains("g/data was not opened"));
}

/// Knowledge Base Q218922: a plug-in requires a newer helper library than the one installed on the node.
#[test]
fn static_check_and_loader_both_reject_older_helper() {
    let libraries = Libraries::new();
    libraries.build_helper(4);
    let library = libraries.build_c_example();
    let check = elf::check(&library);
    assert!(check.is_loadable(), "{:?}", check.problems);
    libraries.build_helper(3);
    let problems = elf::check(&library).problems;
    let [problem] = problems.as_slice() else { panic!("{problems:?}") };
    let text = problem.to_string();
    assert!(text.contains("vendor_is_claimed") && text.contains("libvendor.so.3"), "{text}");
    let (_, reason, code) = Host::start(&library).wait_for_load_failure();
    assert!(reason.contains("vendor_is_claimed"), "{reason}");
    assert_eq!(code, Some(i32::from(exit::LOAD)));
}
