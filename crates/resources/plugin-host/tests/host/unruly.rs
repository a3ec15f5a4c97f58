//! Plug-ins that crash, hang, return invalid results or write garbage affect only their own process.

use crate::built::Libraries;
use crate::host::client::{HANG_TIMEOUT, Host, WAIT_TIMEOUT, failure, id};
use resource_api::abi::exit;
use resource_api::message::NoticedBy;
use resource_api::{Checks, Failure, FromMonitor, Outcome, ToMonitor, Verb};
use std::os::unix::process::ExitStatusExt as _;

const HUNG_EXIT_CODE: Option<i32> = Some(exit::HUNG as i32);
const NO_PERIODIC_CHECKS: Checks = Checks {
    looks_alive_ms: 0,
    looks_alive_deadline_ms: 60_000,
    is_alive_ms: 0,
    is_alive_deadline_ms: 60_000,
};

#[test]
fn crash_in_any_entry_point_kills_only_its_own_host() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    let mut other = Host::start(&library);
    other.open("good", "unruly", &[]);
    let verbs = [
        ("open", Verb::Online),
        ("online", Verb::Online),
        ("offline", Verb::Offline),
        ("looks-alive", Verb::LooksAlive),
        ("is-alive", Verb::IsAlive),
        ("is-alive", Verb::Probe),
        ("terminate", Verb::Terminate),
    ];
    for (entry, verb) in verbs {
        let mut host = Host::start(&library);
        host.open("bad", "unruly", &[("crash", entry)]);
        host.send_call("bad", verb, WAIT_TIMEOUT);
        let (status, messages) = host.wait_for_exit();
        assert_eq!(status.signal(), Some(11), "{entry}");
        assert!(messages.unwrap().is_empty(), "{entry}: a crashed host sends no messages");
        assert_eq!(other.call("good", Verb::Online), Outcome::done());
    }
    let mut host = Host::start(&library);
    host.open("bad", "unruly", &[("crash", "close")]);
    assert_eq!(host.call("bad", Verb::Online), Outcome::done());
    host.send(&ToMonitor::Close { id: id("bad") });
    assert_eq!(host.wait_for_exit().0.signal(), Some(11));
}

#[test]
fn hung_call_times_out_once_and_host_exits() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    for (entry, verb) in [("open", Verb::Probe), ("online", Verb::Online), ("is-alive", Verb::IsAlive)] {
        let mut host = Host::start(&library);
        host.open("bad", "unruly", &[("hang", entry)]);
        host.open("good", "unruly", &[]);
        host.open("worse", "unruly", &[("hang", "online")]);
        let hung_call = host.send_call("bad", verb, HANG_TIMEOUT);
        let queued_call = host.send_call("bad", Verb::Offline, WAIT_TIMEOUT);
        let other = host.send_call("worse", Verb::Online, WAIT_TIMEOUT);
        assert_eq!(host.call("good", Verb::Online), Outcome::done(), "other resources are not blocked");
        let timed_out = host.wait_for_response(hung_call);
        assert_eq!(failure(&timed_out), Some(Failure::TimedOut));
        assert!(timed_out.text.contains(verb.as_str()), "{timed_out}");
        // Calls that can no longer complete also get a response.
        for call in [queued_call, other] {
            let outcome = host.wait_for_response(call);
            assert_eq!(failure(&outcome), Some(Failure::Crashed));
            assert!(outcome.text.contains("g/bad"), "the message must name the hung resource: {outcome}");
        }
        let (status, messages) = host.wait_for_exit();
        assert_eq!((status.code(), messages.unwrap()), (HUNG_EXIT_CODE, vec![]));
    }
}

#[test]
fn terminate_runs_concurrently_with_hung_call() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    let state = libraries.path("state");
    let mut host = Host::start(&library);
    host.open("bad", "unruly", &[("hang", "online"), ("state", state.to_str().unwrap())]);
    let hung_call = host.send_call("bad", Verb::Online, WAIT_TIMEOUT);
    let queued_call = host.send_call("bad", Verb::IsAlive, WAIT_TIMEOUT);
    let deadline = std::time::Instant::now() + WAIT_TIMEOUT;
    while !state.exists() {
        assert!(std::time::Instant::now() < deadline, "{}", host.stderr_text());
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    assert_eq!(host.call("bad", Verb::Terminate), Outcome::done());
    assert!(!state.exists());
    assert_eq!(failure(&host.wait_for_response(queued_call)), Some(Failure::Cancelled));
    host.send(&ToMonitor::Cancel { call: hung_call });
    assert_eq!(failure(&host.wait_for_response(hung_call)), Some(Failure::Cancelled));
}

#[test]
fn hung_health_check_is_reported_and_host_exits() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    let mut host = Host::start(&library);
    let checks = Checks { looks_alive_ms: 10, looks_alive_deadline_ms: 100, ..NO_PERIODIC_CHECKS };
    host.open_with_checks("bad", "unruly", &[("hang", "looks-alive")], checks);
    host.send(&ToMonitor::Watch { id: id("bad"), on: true });
    let (status, messages) = host.wait_for_exit();
    let messages = messages.unwrap();
    let [FromMonitor::Changed { outcome, noticed_by: NoticedBy::LooksAlive, .. }] = messages.as_slice()
    else {
        panic!("{messages:?}")
    };
    assert_eq!((failure(outcome), status.code()), (Some(Failure::TimedOut), HUNG_EXIT_CODE));
}

#[test]
fn changes_are_reported_once_and_failure_callback_triggers_check() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    let state = libraries.path("state");
    let mut host = Host::start(&library);
    let changed = |message: &FromMonitor| match message {
        FromMonitor::Changed { outcome, noticed_by, .. } => Some((outcome.clone(), *noticed_by)),
        _ => None,
    };
    let checks = Checks { looks_alive_ms: 10, ..NO_PERIODIC_CHECKS };
    host.open_with_checks("a", "unruly", &[("state", state.to_str().unwrap())], checks);
    assert_eq!(host.call("a", Verb::Online), Outcome::done());
    host.send(&ToMonitor::Watch { id: id("a"), on: true });
    std::fs::remove_file(&state).unwrap();
    assert_eq!(host.wait_for_message(changed), (Outcome::not_running(), NoticedBy::LooksAlive));
    std::fs::write(&state, "").unwrap();
    assert_eq!(host.wait_for_message(changed), (Outcome::running(), NoticedBy::LooksAlive));
    // With periodic checks disabled, only the `failed` callback, called from another thread, triggers a check.
    host.open_with_checks("a", "unruly", &[("state", state.to_str().unwrap())], NO_PERIODIC_CHECKS);
    host.send(&ToMonitor::Watch { id: id("a"), on: true });
    assert_eq!(host.control("a", "fail").text, "received request fail");
    assert_eq!(host.wait_for_message(changed), (Outcome::not_running(), NoticedBy::Event));
    host.wait_for_output("(string is null)");
}

#[test]
fn undefined_statuses_and_invalid_strings_are_bounded_and_reported() {
    let libraries = Libraries::new();
    let library = libraries.build_unruly(&[]);
    let mut host = Host::start(&library);
    host.open("a", "unruly", &[("answer", "undefined")]);
    let outcome = host.call("a", Verb::Online);
    assert_eq!(failure(&outcome), Some(Failure::Undefined));
    assert!(outcome.text.contains("4711") && outcome.text.contains("caf\u{fffd}"), "{outcome}");
    // `open` fails but stores an invalid handle, which the host must neither use nor close.
    host.open("b", "unruly", &[("answer", "no-open")]);
    let outcome = host.call("b", Verb::Online);
    assert_eq!(failure(&outcome), Some(Failure::Arguments));
    assert!(outcome.text.len() < 5_000, "{}", outcome.text.len());
    host.send(&ToMonitor::Close { id: id("b") });
    host.open("c", "stateless", &[]);
    assert_eq!(host.call("c", Verb::Online), Outcome::done(), "a null handle is passed back unchanged");
    assert_eq!(failure(&host.call("c", Verb::Terminate)), Some(Failure::Unimplemented));
    host.open("d", "unruly", &[("answer", "a\0b")]);
    let outcome = host.call("d", Verb::Online);
    assert!(outcome.text.contains("answer contains a null byte"), "{outcome}");
}

#[test]
fn broken_type_does_not_affect_other_types() {
    let libraries = Libraries::new();
    let mut host = Host::start(&libraries.build_unruly(&[]));
    let types = host.list_types();
    assert_eq!((types["unruly"].as_deref(), types["stateless"].as_deref()), (None, None));
    let problem = types["without-online"].clone().unwrap();
    for part in ["no function for `online`", "the type's version is not UTF-8", "1073741824 parameters"] {
        assert!(problem.contains(part), "{problem}");
    }
    host.open("a", "without-online", &[]);
    assert_eq!(failure(&host.call("a", Verb::Probe)), Some(Failure::NotLoadable));
    host.open("b", "no-such-type", &[]);
    assert_eq!(failure(&host.call("b", Verb::Probe)), Some(Failure::NotInstalled));
}

#[test]
fn plugin_output_goes_to_standard_error() {
    let libraries = Libraries::new();
    let mut host = Host::start(&libraries.build_unruly(&[]));
    host.open("a", "unruly", &[]);
    assert_eq!(host.call("a", Verb::Online), Outcome::done());
    host.wait_for_output("printed by online of a\n");
}

#[test]
fn garbage_on_socket_is_detected_as_invalid_frame() {
    let libraries = Libraries::new();
    let mut host = Host::start(&libraries.build_unruly(&[]));
    host.open("bad", "unruly", &[("garbage", "online")]);
    host.send_call("bad", Verb::Online, WAIT_TIMEOUT);
    assert!(host.receives_invalid_frame(), "expected an invalid frame");
}
