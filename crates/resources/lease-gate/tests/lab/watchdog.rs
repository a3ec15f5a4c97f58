//! The watchdog of `n1`, which is fed until a deadline.

use crate::common::*;
use lab::{Lab, WatchdogModel, eventually};
use lease_gate::{Watchdog, WatchdogError};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const PATH: &str = "/run/watchdog";
const TIMEOUT: Duration = Duration::from_secs(1);
const FEED_INTERVAL: Duration = Duration::from_millis(50);

/// Creates a lab with one host that has a watchdog.
fn watchdog_lab(test: &str, config: WatchdogModel) -> Option<(Lab, lab::Watchdog)> {
    let lab = lab::or_skip(test, 1)?;
    match lab.hosts()[0].watchdog(PATH, config) {
        Ok(device) => Some((lab, device)),
        Err(error) => {
            lab::skip(test, &error.to_string());
            None
        }
    }
}

fn arm(lab: &Lab, timeout: Duration, deadline: &Arc<AtomicU64>) -> Result<Watchdog, WatchdogError> {
    let path = Path::new(PATH);
    lab.hosts()[0].within(|| Watchdog::arm(path, timeout, FEED_INTERVAL, deadline.clone())).expect("n1 is up")
}

#[test]
#[ignore = "cargo xtask test"]
fn host_is_reset_only_after_watchdog_deadline() {
    let test = "host_is_reset_only_after_watchdog_deadline";
    let Some((lab, device)) = watchdog_lab(test, WatchdogModel::default()) else { return };
    let deadline = Arc::new(AtomicU64::new(deadline_after(LONG_LEASE)));
    let armed = arm(&lab, TIMEOUT, &deadline).expect("armed");
    assert_eq!(armed.identity(), "lab watchdog");
    let fed = device.feedings();
    // Sixty feeds take longer than the watchdog timeout.
    eventually("the watchdog is fed repeatedly", WAIT_TIMEOUT, || device.feedings() > fed + 60);
    assert!(device.is_armed() && !device.has_fired() && armed.last_feed_error().is_none());
    deadline.store(deadline_after(Duration::ZERO), Ordering::SeqCst);
    eventually("the host is reset", WAIT_TIMEOUT, || device.has_fired());
    eventually("the host is down", WAIT_TIMEOUT, || lab.hosts()[0].command("true").status().is_err());
}

#[test]
#[ignore = "cargo xtask test"]
fn watchdog_stays_armed_for_successor_until_magic_close() {
    let test = "watchdog_stays_armed_for_successor_until_magic_close";
    let Some((lab, device)) = watchdog_lab(test, WatchdogModel::default()) else { return };
    let deadline = Arc::new(AtomicU64::new(deadline_after(LONG_LEASE)));
    let first = arm(&lab, TIMEOUT, &deadline).expect("armed");
    let second = arm(&lab, TIMEOUT, &deadline).expect_err("the device is busy");
    assert!(matches!(second, WatchdogError::Busy { .. }), "{second}");
    drop(first);
    // Closed without the magic character, the watchdog keeps counting until a successor feeds it.
    let mut next = None;
    eventually("the device can be opened again", WAIT_TIMEOUT, || {
        next = arm(&lab, Duration::from_secs(20), &deadline).ok();
        next.is_some()
    });
    assert!(device.is_armed());
    next.expect("armed").disarm().expect("disarmed");
    eventually("the watchdog is disarmed", WAIT_TIMEOUT, || !device.is_armed());
    assert!(!device.has_fired());
}

#[test]
#[ignore = "cargo xtask test"]
fn unsuitable_watchdog_is_rejected_and_disarmed() {
    let test = "unsuitable_watchdog_is_rejected_and_disarmed";
    let deadline = Arc::new(AtomicU64::new(deadline_after(LONG_LEASE)));
    let cases = [
        (
            WatchdogModel { timeout_max_s: 3, ..WatchdogModel::default() },
            "does not support a timeout of 5 s, only 3 s",
        ),
        (WatchdogModel { magic_close: false, ..WatchdogModel::default() }, "does not support magic close"),
    ];
    for (config, expected) in cases {
        let Some((lab, device)) = watchdog_lab(test, config) else { return };
        let message = arm(&lab, Duration::from_secs(5), &deadline).expect_err("refused").to_string();
        assert!(message.contains(expected) && message.contains("lab watchdog"), "{message}");
        eventually("the watchdog is disarmed", WAIT_TIMEOUT, || !device.is_armed());
    }
}
