//! Health checks run periodically while a resource is watched, and each change is reported once.

use super::client::{id, with_monitor};
use super::scripted::{Script, registry};
use resource_api::message::NoticedBy;
use resource_api::{CallVerdict, Checks, Failure, FromMonitor, Outcome, ToMonitor, Verb};
use std::sync::Arc;

fn frequent_checks() -> Checks {
    Checks { looks_alive_ms: 5, is_alive_ms: 0, ..Checks::default() }
}

#[test]
fn failure_and_recovery_are_each_reported_once() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", frequent_checks()).await;
        daemon.send(&ToMonitor::Watch { id: id("a"), on: true }).await;
        for _ in 0..3 {
            *script.broken.lock() = true;
            assert_eq!(daemon.wait_for_change("a").await, Outcome::not_running());
            *script.broken.lock() = false;
            assert_eq!(daemon.wait_for_change("a").await, Outcome::running());
        }
    });
}

#[test]
fn check_timeout_is_retried_once_before_failure() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        let checks = Checks { looks_alive_deadline_ms: 50, ..frequent_checks() };
        script.hang.lock().push(Verb::LooksAlive);
        daemon.open("a", "scripted", checks).await;
        daemon.send(&ToMonitor::Watch { id: id("a"), on: true }).await;
        let change = daemon.wait_for_change("a").await;
        assert_eq!(change.verdict, CallVerdict::Failed { failure: Failure::TimedOut }, "{change}");
        assert!(
            script.log().starts_with("+looks-alive -looks-alive +looks-alive -looks-alive"),
            "{}",
            script.log()
        );
        // A single timeout between two completed checks is not reported.
        script.hang.lock().clear();
        assert_eq!(daemon.wait_for_change("a").await, Outcome::running());
        script.log.lock().clear();
        script.hang.lock().push(Verb::LooksAlive);
        script.wait_for_start(Verb::LooksAlive).await;
        script.hang.lock().clear();
        *script.broken.lock() = true;
        assert_eq!(daemon.wait_for_change("a").await, Outcome::not_running());
    });
}

#[test]
fn kernel_notification_is_reported_without_check() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        let never = Checks { looks_alive_ms: 0, is_alive_ms: 0, ..Checks::default() };
        daemon.open("a", "scripted", never).await;
        daemon.send(&ToMonitor::Watch { id: id("a"), on: true }).await;
        assert_eq!(daemon.call("a", Verb::Online).await, Outcome::done());
        script.changed.notify_one();
        let noticed_by = daemon
            .recv_matching(|message| match message {
                FromMonitor::Changed { noticed_by, .. } => Some(*noticed_by),
                _ => None,
            })
            .await;
        assert_eq!(noticed_by, NoticedBy::Event);
        assert_eq!(script.log(), "+online -online", "no check ran");
    });
}

#[test]
fn each_exit_after_restart_is_reported() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        let never = Checks { looks_alive_ms: 0, is_alive_ms: 0, ..Checks::default() };
        daemon.open("a", "scripted", never).await;
        daemon.send(&ToMonitor::Watch { id: id("a"), on: true }).await;
        for _ in 0..3 {
            assert_eq!(daemon.call("a", Verb::Online).await, Outcome::done());
            script.changed.notify_one();
            assert_eq!(daemon.wait_for_change("a").await, Outcome::not_running());
        }
    });
}

#[test]
fn unwatched_resource_is_not_checked() {
    let script = Arc::new(Script::default());
    with_monitor(registry(&script), async |mut daemon| {
        daemon.open("a", "scripted", frequent_checks()).await;
        daemon.send(&ToMonitor::Watch { id: id("a"), on: true }).await;
        *script.broken.lock() = true;
        daemon.wait_for_change("a").await;
        daemon.send(&ToMonitor::Watch { id: id("a"), on: false }).await;
        daemon.call("a", Verb::Offline).await;
        let before = script.log().len();
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        assert_eq!(script.log().len(), before, "{}", script.log());
    });
}
