//! Deadlines: a stalled monitor reads its renewals first, and reports the groups that it stops.

use super::client::{Client, id, with_monitor};
use super::scripted::{Script, registry};
use crate::deadlines::now_ns;
use model::ResourceName;
use resource_api::{CallVerdict, Checks, Failure, FromMonitor, Outcome, ToMonitor, Verb};
use std::sync::Arc;
use std::time::Duration;

fn lease(until_boot_ns: u64) -> ToMonitor {
    lease_with_kills(until_boot_ns, Vec::new())
}

fn lease_with_kills(until_boot_ns: u64, kills: Vec<ResourceName>) -> ToMonitor {
    ToMonitor::Lease { group: id("a").group, until_boot_ns, stops: vec![vec![id("a").resource]], kills }
}

fn renew(until_boot_ns: u64) -> ToMonitor {
    ToMonitor::Renew { groups: vec![id("a").group], until_boot_ns }
}

async fn wait_for_expiry(daemon: &mut Client) -> u64 {
    let at = |message: &FromMonitor| match message {
        FromMonitor::Expired { group, at_boot_ns } if *group == id("a").group => Some(*at_boot_ns),
        _ => None,
    };
    daemon.recv_matching(at).await
}

#[test]
fn renewals_that_were_queued_during_a_stall_prevent_the_stop() {
    assert_queued_renewals_prevent_the_stop(renew);
    assert_queued_renewals_prevent_the_stop(|until_boot_ns| ToMonitor::RenewAll { until_boot_ns });
}

fn assert_queued_renewals_prevent_the_stop(renew: fn(u64) -> ToMonitor) {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks::default()).await;
        // The monitor runs on this thread, so it reads nothing until the test waits for a response.
        daemon.send(&lease(now_ns() - 2_000_000_000)).await;
        let start = daemon.start_call("a", Verb::Online, Duration::from_secs(60)).await;
        daemon.send(&renew(now_ns() - 1_000_000_000)).await;
        daemon.send(&renew(u64::MAX)).await;
        assert_eq!(daemon.wait_for_outcome(start).await, Outcome::done());
        assert_eq!(script.log(), "+online -online");
    });
}

#[test]
fn expiry_is_reported_and_health_checks_continue() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks { looks_alive_ms: 10, ..Checks::default() }).await;
        daemon.send(&ToMonitor::Watch { id: id("a"), on: true }).await;
        let deadline = now_ns();
        daemon.send(&lease(deadline)).await;
        assert!(wait_for_expiry(&mut daemon).await >= deadline);
        script.wait_for_start(Verb::Offline).await;
        *script.broken.lock() = true;
        assert_eq!(daemon.wait_for_change("a").await, Outcome::not_running());
        daemon.send(&renew(u64::MAX)).await;
        daemon.send(&ToMonitor::RenewAll { until_boot_ns: u64::MAX }).await;
        let refused = daemon.call("a", Verb::Online).await;
        assert_eq!(refused.verdict, CallVerdict::Failed { failure: Failure::Cancelled });
    });
}

#[test]
fn resource_that_is_opened_after_the_expiry_is_stopped() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        daemon.send(&lease(now_ns())).await;
        wait_for_expiry(&mut daemon).await;
        daemon.open("a", "scripted", Checks::default()).await;
        script.wait_for_start(Verb::Offline).await;
    });
}

#[test]
fn kill_precedes_a_graceful_stop_that_the_daemon_requests_after_the_deadline() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks::default()).await;
        daemon.send(&lease_with_kills(now_ns(), vec![id("a").resource])).await;
        assert_eq!(daemon.call("a", Verb::Offline).await, Outcome::done());
        assert!(script.log().starts_with("kill +offline"), "{}", script.log());
    });
}

#[test]
fn stop_that_the_expiry_interrupts_is_repeated_and_does_not_fail() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks::default()).await;
        script.hang.lock().push(Verb::Offline);
        let stop = daemon.start_call("a", Verb::Offline, Duration::from_secs(60)).await;
        script.wait_for_start(Verb::Offline).await;
        script.hang.lock().clear();
        daemon.send(&lease(now_ns())).await;
        assert_eq!(daemon.wait_for_outcome(stop).await, Outcome::done());
    });
}

#[test]
fn start_that_is_read_after_the_daemon_has_exited_is_dropped() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks::default()).await;
        daemon.send(&lease(now_ns() + 500_000_000)).await;
        // The monitor runs on this thread, so it reads nothing before the socket is closed.
        daemon.start_call("a", Verb::Online, Duration::from_secs(60)).await;
        drop(daemon);
        script.wait_for_start(Verb::Offline).await;
        assert!(!script.log().contains("+online"), "{}", script.log());
    });
}

/// The supervision loop of PostgreSQL runs in the watcher. Beside that of the next monitor, it would start a second server.
#[test]
fn monitor_without_daemon_stops_watching_while_it_keeps_the_deadline() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", Checks::default()).await;
        daemon.send(&lease(u64::MAX)).await;
        daemon.send(&ToMonitor::Watch { id: id("a"), on: true }).await;
        script.wait_for_watchers(1).await;
        drop(daemon);
        script.wait_for_watchers(0).await;
        assert!(!script.log().contains("+offline"), "{}", script.log());
    });
}

#[test]
fn renewal_of_all_groups_replaces_their_deadline() {
    with_monitor(registry(&Arc::new(Script::default())), async |mut daemon| {
        let until_boot_ns = now_ns() + 300_000_000;
        daemon.send(&lease(now_ns())).await;
        daemon.send(&ToMonitor::RenewAll { until_boot_ns }).await;
        assert!(wait_for_expiry(&mut daemon).await >= until_boot_ns);
    });
}
