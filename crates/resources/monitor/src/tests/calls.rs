//! Calls: ordering, deadlines, and cancellation by more urgent calls.

use super::client::{id, with_monitor};
use super::scripted::{Script, registry};
use crate::types::Registry;
use resource_api::{CallVerdict, Checks, Failure, FromMonitor, Outcome, ToMonitor, Verb};
use std::sync::Arc;
use std::time::Duration;

const LONG_TIMEOUT: Duration = Duration::from_secs(60);

fn failure(outcome: &Outcome) -> Option<Failure> {
    match outcome.verdict {
        CallVerdict::Failed { failure } => Some(failure),
        _ => None,
    }
}

#[test]
fn dummy_completes_lifecycle_and_is_found_by_probe() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        daemon.open("a", "dummy", Checks::default()).await;
        assert_eq!(daemon.call("a", Verb::Probe).await, Outcome::not_running());
        assert_eq!(daemon.call("a", Verb::Online).await, Outcome::done());
        assert_eq!(daemon.call("a", Verb::IsAlive).await, Outcome::running());
        daemon.send(&ToMonitor::Close { id: id("a") }).await;
        daemon.open("a", "dummy", Checks::default()).await;
        assert_eq!(daemon.call("a", Verb::Probe).await, Outcome::running());
        assert_eq!(daemon.call("a", Verb::Offline).await, Outcome::done());
        assert_eq!(daemon.call("a", Verb::Offline).await, Outcome::done(), "offline is idempotent");
        assert_eq!(daemon.call("a", Verb::LooksAlive).await, Outcome::not_running());
        assert_eq!(failure(&daemon.call("a", Verb::Promote).await), Some(Failure::Unimplemented));
    });
}

#[test]
fn call_fails_for_unopened_resource_or_unknown_type() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let outcome = daemon.call("nobody", Verb::Online).await;
        assert!(outcome.to_string().contains("g/nobody was not opened"), "{outcome}");
        daemon.open("b", "no-such-type", Checks::default()).await;
        let outcome = daemon.call("b", Verb::Online).await;
        assert_eq!(failure(&outcome), Some(Failure::NotInstalled));
        assert!(outcome.text.contains("`no-such-type`"), "{outcome}");
    });
}

#[test]
fn hung_call_times_out_and_next_call_runs() {
    let script = Arc::new(Script::default());
    script.hang.lock().push(Verb::Online);
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks::default()).await;
        daemon.open("b", "scripted", Checks::default()).await;
        let hangs = daemon.start_call("a", Verb::Online, Duration::from_millis(50)).await;
        let after = daemon.start_call("a", Verb::Offline, LONG_TIMEOUT).await;
        assert_eq!(daemon.call("b", Verb::Offline).await, Outcome::done(), "other resources are not blocked");
        assert_eq!(failure(&daemon.wait_for_outcome(hangs).await), Some(Failure::TimedOut));
        assert_eq!(daemon.wait_for_outcome(after).await, Outcome::done());
        assert!(script.log().contains("-online"), "{}", script.log());
    });
}

#[test]
fn offline_cancels_running_check() {
    let script = Arc::new(Script::default());
    script.hang.lock().push(Verb::IsAlive);
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks::default()).await;
        let check = daemon.start_call("a", Verb::IsAlive, LONG_TIMEOUT).await;
        script.wait_for_start(Verb::IsAlive).await;
        assert_eq!(daemon.call("a", Verb::Offline).await, Outcome::done());
        assert_eq!(failure(&daemon.wait_for_outcome(check).await), Some(Failure::Cancelled));
        assert_eq!(script.log(), "+is-alive -is-alive +offline -offline");
    });
}

#[test]
fn terminate_cancels_running_and_queued_calls() {
    let script = Arc::new(Script::default());
    script.hang.lock().push(Verb::Offline);
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks::default()).await;
        let stop = daemon.start_call("a", Verb::Offline, LONG_TIMEOUT).await;
        script.wait_for_start(Verb::Offline).await;
        let start = daemon.start_call("a", Verb::Online, LONG_TIMEOUT).await;
        assert_eq!(daemon.call("a", Verb::Terminate).await, Outcome::done());
        for superseded in [stop, start] {
            assert_eq!(failure(&daemon.wait_for_outcome(superseded).await), Some(Failure::Cancelled));
        }
        assert_eq!(script.log(), "+offline -offline +terminate -terminate");
    });
}

#[test]
fn cancelled_call_gets_response_whether_running_or_queued() {
    let script = Arc::new(Script::default());
    script.hang.lock().push(Verb::Online);
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks::default()).await;
        let runs = daemon.start_call("a", Verb::Online, LONG_TIMEOUT).await;
        let waits = daemon.start_call("a", Verb::Reload, LONG_TIMEOUT).await;
        for call in [waits, runs] {
            daemon.send(&ToMonitor::Cancel { call }).await;
            assert_eq!(failure(&daemon.wait_for_outcome(call).await), Some(Failure::Cancelled));
        }
        assert_eq!(daemon.call("a", Verb::Offline).await, Outcome::done());
    });
}

#[test]
fn monitor_responds_to_ping_while_call_hangs() {
    let script = Arc::new(Script::default());
    script.hang.lock().push(Verb::Online);
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks::default()).await;
        daemon.start_call("a", Verb::Online, LONG_TIMEOUT).await;
        daemon.send(&ToMonitor::Ping { nonce: 7 }).await;
        daemon.recv_matching(|message| (*message == FromMonitor::Pong { nonce: 7 }).then_some(())).await;
    });
}
