//! The watchdog of this node, if one is configured.
//!
//! A thread in the crate `lease-gate` feeds the watchdog until the deadline that the runner sets
//! ([`execution::WatchdogDeadline`]). The deadline is updated under the runner's lock, before any effect is applied. A daemon
//! that is frozen, killed or hung therefore feeds the watchdog no longer than its lease lasts. If the monitor is
//! frozen, feeding stops at the deadline of the resources that it should have stopped. See docs/design/watchdog.md for
//! the safety argument.
//!
//! Other nodes rely on the watchdog only while the database records it as armed. It is therefore armed before it is
//! recorded. It is disarmed only after the record has been withdrawn, or when no resource depends on it and no group
//! can be opened any more. If the device cannot be opened or fed, event 20912 and an alarm are raised, and the node
//! continues without it.
//!
//! Feeding from a separate process is deliberately not supported. Only the daemon knows whether each resource,
//! including those of plug-ins, has stopped, and a daemon that is absent for longer than the timeout is exactly the
//! case that the watchdog is for.

use super::{LocalResources, build_lease_settings, gates, with_runner};
use crate::config;
use crate::member::LocalMember;
use execution::WatchdogDeadline;
use membership::timers::Timers;
use model::stored::{ClusterState, WatchdogRecord};
use node_data::clock;
use nonpoison::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// Watchdog devices count in seconds, and may fire up to one second late.
const GRANULARITY: Duration = Duration::from_secs(1);

/// The amount by which the default timeout exceeds the lease. When the lease expires, the monitor gives resources half
/// a second to stop gracefully, and needs more time to confirm that they have stopped. Any larger margin would only
/// delay takeovers, by three times the difference.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(3);

/// The interval at which the watchdog's state is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The delay before another attempt to arm the watchdog.
const ARM_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The retry delay if the device is auto-detected. A running machine rarely gains a watchdog.
const DETECT_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The time after startup at which the reason for a still unarmed watchdog is reported.
const UNARMED_REPORT_DELAY: Duration = Duration::from_secs(10);

/// If the database still promises the watchdog after this time, the daemon exits and leaves it armed.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of the watchdog.
pub struct Watchdog {
    is_configured: bool,
    /// The watchdog was not configured explicitly, so a missing device raises no alarm.
    is_default: bool,
    /// The feeding deadline, in nanoseconds since boot.
    until_ns: Arc<AtomicU64>,
    state: Mutex<State>,
}

struct State {
    armed: Option<Armed>,
    /// The watchdog is about to be disarmed, and other nodes must no longer rely on it.
    withdrawn: bool,
    /// The daemon is shutting down, so the watchdog must not be armed again.
    is_shut_down: bool,
    feeding: WatchdogDeadline,
    problem: Option<String>,
    /// The event about the stopped feeding has been logged.
    unfed_reported: bool,
}

struct Armed {
    device: lease_gate::Watchdog,
    /// The timeout that the device is set to.
    record: WatchdogRecord,
    /// The device resets the machine at its second expiry, if at all.
    is_emulated_tco: bool,
}

/// The record of a watchdog that resets its machine only when its timer has expired twice.
fn with_two_expiries(record: WatchdogRecord) -> WatchdogRecord {
    WatchdogRecord { timeout_ms: record.timeout_ms.saturating_mul(2), ..record }
}

/// Whether a device may be armed with `wanted` while the database promises `promised`. The kind of device is known only
/// once it is open, so the promise that a previous daemon made for an emulated TCO watchdog matches too.
fn matches_promise(desired: WatchdogRecord, promised: Option<WatchdogRecord>) -> bool {
    promised.is_none_or(|promised| promised == desired || promised == with_two_expiries(desired))
}

/// The alarm for an armed watchdog that may not reset this machine.
pub(crate) fn watchdog_alarms(running: &LocalResources) -> Vec<api::Alarm> {
    let is_emulated_tco = running.watchdog.state().armed.as_ref().is_some_and(|armed| armed.is_emulated_tco);
    let alarm = is_emulated_tco.then(|| api::Alarm {
        event: events::WatchdogUnreliable::ENTRY.id,
        node: running.node.name().to_string(),
        text: "the watchdog is an emulated iTCO_wdt, which may never reset this virtual machine; set \
               `watchdog = \"auto\"` in steadfast.toml"
            .to_owned(),
    });
    alarm.into_iter().collect()
}

impl Watchdog {
    pub(super) fn new(config: Option<&config::Watchdog>) -> Self {
        let is_default = config.is_some_and(|config| config.is_default);
        let state = State {
            armed: None,
            withdrawn: false,
            is_shut_down: false,
            feeding: WatchdogDeadline::UNKNOWN,
            problem: None,
            unfed_reported: false,
        };
        Self {
            is_configured: config.is_some(),
            is_default,
            until_ns: Arc::default(),
            state: Mutex::new(state),
        }
    }

    /// Sets the feeding deadline. Must be called before the effects that depend on it are applied.
    pub(super) fn update_deadline(&self, feeding: impl FnOnce() -> WatchdogDeadline) {
        if !self.is_configured {
            return;
        }
        let feeding = feeding();
        self.until_ns.store(u64::try_from(feeding.until.0.as_nanos()).unwrap_or(u64::MAX), Ordering::SeqCst);
        self.state().feeding = feeding;
    }

    /// The timeout on which other nodes may rely.
    pub(super) fn promised_timeout(&self) -> Option<WatchdogRecord> {
        let state = self.state();
        let armed =
            state.armed.as_ref().filter(|armed| !state.withdrawn && armed.device.last_feed_error().is_none());
        armed.map(|armed| if armed.is_emulated_tco { with_two_expiries(armed.record) } else { armed.record })
    }

    /// The reason why the watchdog is not armed or cannot be fed. A missing default watchdog is not a problem.
    pub fn problem(&self) -> Option<String> {
        let state = self.state();
        state.problem.clone().filter(|_| !self.is_default || state.armed.is_some())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn may_be_fed(&self) -> bool {
        self.state().feeding.until > clock::moment()
    }
}

/// A watchdog timeout that contradicts the lease settings.
#[derive(Debug, thiserror::Error)]
#[error("{0}; set `watchdog_timeout` in steadfast.toml")]
struct WatchdogTimeoutError(#[from] ::lease::LeaseConfigError);

/// The configured or default timeout, validated against the lease settings.
fn desired_record(
    running: &LocalResources,
    config: &config::Watchdog,
) -> Result<WatchdogRecord, WatchdogTimeoutError> {
    let timeout = config.timeout.unwrap_or_else(|| default_timeout(&running.node.timers()));
    let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    build_lease_settings(running).validate_watchdog(timeout, GRANULARITY)?;
    Ok(WatchdogRecord { timeout_ms: ms(timeout), granularity_ms: ms(GRANULARITY) })
}

/// The default timeout, rounded up to whole seconds.
fn default_timeout(timers: &Timers) -> Duration {
    let span = timers.lease + TIMEOUT_MARGIN;
    Duration::from_secs(span.as_secs() + u64::from(span.subsec_nanos() > 0))
}

/// Arms the watchdog, monitors it, and re-arms it when its timeout must change. Never returns.
pub async fn maintain_watchdog(running: Arc<LocalResources>) {
    let node = &running.node;
    let Some(config) = node.config.watchdog.clone() else { return std::future::pending().await };
    super::restarts::pause_after_restarts(node).await;
    let started = clock::moment();
    loop {
        let armed = running.watchdog.state().armed.as_ref().map(|armed| armed.record);
        let desired = desired_record(&running, &config);
        let delay = match (armed, desired) {
            // Other nodes rely on the recorded timeout, so wait until a different recorded timeout has been withdrawn.
            (None, Ok(record))
                if node
                    .last_known_state()
                    .is_ok_and(|state| !matches_promise(record, recorded_timeout(node, &state))) =>
            {
                POLL_INTERVAL
            }
            (None, Ok(record)) if running.watchdog.may_be_fed() => arm(&running, &config, record).await,
            (None, Ok(_)) => {
                if clock::moment().since(started) > UNARMED_REPORT_DELAY {
                    report_problem(&running, &config, leftover_group_reason(&running));
                }
                POLL_INTERVAL
            }
            (None, Err(error)) => {
                report_problem(&running, &config, Some(error.to_string()));
                ARM_RETRY_DELAY
            }
            (Some(record), Ok(desired)) if record == desired => {
                check_feeding(&running, &config);
                POLL_INTERVAL
            }
            (Some(_), _) => {
                withdraw_outdated(&running, &config).await;
                POLL_INTERVAL
            }
        };
        node.idle.next_poll(delay).await;
    }
}

/// Tries to arm the watchdog. Returns the delay until the next check.
async fn arm(running: &Arc<LocalResources>, config: &config::Watchdog, record: WatchdogRecord) -> Duration {
    let watchdog = &running.watchdog;
    if watchdog.state().is_shut_down {
        return ARM_RETRY_DELAY;
    }
    let timeout = Duration::from_millis(record.timeout_ms);
    let feed_interval = running.node.timers().heartbeat.max(timeout / 10);
    let (device, until) = (config.device.clone(), watchdog.until_ns.clone());
    // The driver may block.
    let armed = scheduling::spawn_blocking(move || match device {
        Some(device) => {
            let armed = lease_gate::Watchdog::arm(&device, timeout, feed_interval, until)?;
            Ok((device, armed))
        }
        None => lease_gate::Watchdog::arm_any(timeout, feed_interval, &until),
    });
    let armed: Result<Result<_, lease_gate::WatchdogError>, _> = armed.await;
    let problem = match armed {
        Ok(Ok((device, armed))) => {
            let (identity, is_emulated_tco) = (armed.identity().to_owned(), armed.is_emulated_tco());
            watchdog.state().armed = Some(Armed { device: armed, record, is_emulated_tco });
            report_problem(running, config, None);
            let (device, timeout_s) = (device.display().to_string(), timeout.as_secs());
            running.node.log.raise(events::WatchdogArmed { device: device.clone(), identity, timeout_s });
            if is_emulated_tco {
                running.node.log.raise(events::WatchdogUnreliable { device });
            }
            if watchdog.state().is_shut_down {
                release_device(running, config).await;
            }
            return POLL_INTERVAL;
        }
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    report_problem(running, config, Some(problem));
    if config.device.is_some() { ARM_RETRY_DELAY } else { DETECT_RETRY_DELAY }
}

/// The reason why the watchdog is still not armed after startup, if a group is the cause.
fn leftover_group_reason(running: &LocalResources) -> Option<String> {
    let group = running.watchdog.state().feeding.group.clone();
    let group = group.filter(|_| running.node.quorum().has)?;
    Some(format!(
        "group {group} may still be running from before this daemon started; run `steadfast explain {group}` to see \
         why it has not been stopped"
    ))
}

/// Reports feeding errors of an armed watchdog, and logs an event when feeding has stopped.
fn check_feeding(running: &LocalResources, config: &config::Watchdog) {
    let (feed_error, unfed) = {
        let mut state = running.watchdog.state();
        let Some(armed) = &state.armed else { return };
        let (feed_error, record) = (armed.device.last_feed_error(), armed.record);
        let overdue = clock::moment().since(state.feeding.until);
        // A graceful stop at lease expiry always overruns the deadline briefly.
        let is_unfed = overdue > Duration::from_millis(record.timeout_ms / 2);
        let was_reported = std::mem::replace(&mut state.unfed_reported, is_unfed);
        let group = state.feeding.group.clone().filter(|_| is_unfed && !was_reported);
        (feed_error, group.map(|group| (group, record)))
    };
    report_problem(running, config, feed_error);
    if let Some((group, record)) = unfed {
        let within_s = (record.timeout_ms + record.granularity_ms).div_ceil(1_000);
        running.node.log.raise(events::WatchdogUnfed { group, within_s });
    }
}

/// Withdraws a watchdog whose timeout is outdated, and disarms it once the database no longer records it, so that it
/// can be re-armed.
async fn withdraw_outdated(running: &Arc<LocalResources>, config: &config::Watchdog) {
    stop_advertising(running);
    if let Ok(state) = running.node.state()
        && recorded_timeout(&running.node, &state).is_none()
    {
        disarm(running, config).await;
        running.watchdog.state().withdrawn = false;
    }
}

/// The timeout that the database promises to other nodes.
fn recorded_timeout(node: &LocalMember, state: &ClusterState) -> Option<WatchdogRecord> {
    state.nodes.get(&node.id()?)?.capabilities.watchdog
}

/// Stops advertising the watchdog. No group is opened on this node while the database still records it.
fn stop_advertising(running: &Arc<LocalResources>) {
    running.watchdog.state().withdrawn = true;
    if let Some(id) = running.node.id() {
        let matches_record =
            running.node.state().is_ok_and(|state| gates::protection_matches_record(running, id, &state));
        with_runner(running, |runner| runner.set_protection_matches_record(matches_record));
    }
}

async fn disarm(running: &Arc<LocalResources>, config: &config::Watchdog) {
    let Some(armed) = running.watchdog.state().armed.take() else { return };
    let disarmed = scheduling::spawn_blocking(move || armed.device.disarm()).await;
    if let Ok(Err(error)) = disarmed {
        report_problem(running, config, Some(error.to_string()));
    }
}

/// Stores the watchdog's problem for `status`, and logs it if it is new.
fn report_problem(running: &LocalResources, config: &config::Watchdog, problem: Option<String>) {
    let before = std::mem::replace(&mut running.watchdog.state().problem, problem.clone());
    let Some(problem) = problem.filter(|problem| before.as_ref() != Some(problem)) else { return };
    if running.watchdog.problem().is_none() {
        // `apply` warns about the groups that need a watchdog.
        tracing::info!(problem, "no watchdog is armed");
    } else {
        let device = config.device_label().display().to_string();
        running.node.log.raise(events::WatchdogNotArmed { device, problem });
    }
}

/// Called at shutdown, after the groups were stopped. Disarms the watchdog if no group depends on it any more.
/// Otherwise the watchdog stays armed and resets the machine.
pub async fn shut_down(running: &Arc<LocalResources>) {
    let Some(config) = &running.node.config.watchdog else { return };
    running.watchdog.state().is_shut_down = true;
    stop_advertising(running);
    release_device(running, config).await;
}

/// Called when the daemon exits and leaves groups running. If they depend on the watchdog, it is withdrawn from the
/// database and then disarmed, because it would otherwise reset the machine during the restart grace period.
pub(super) async fn withdraw_for_restart(running: &Arc<LocalResources>) {
    let Some(config) = &running.node.config.watchdog else { return };
    let is_needed = {
        let mut state = running.watchdog.state();
        state.is_shut_down = true;
        state.armed.is_some() && state.feeding != WatchdogDeadline::UNLIMITED
    };
    if !is_needed {
        return;
    }
    stop_advertising(running);
    // The first report writes the withdrawal, and a later one finds it in the database.
    let withdrawn = async {
        while !gates::report_capabilities(running).await {
            clock::next_tick(POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(WITHDRAWAL_TIMEOUT, withdrawn).await.is_ok() {
        disarm(running, config).await;
    }
}

async fn release_device(running: &Arc<LocalResources>, config: &config::Watchdog) {
    let (feeding, is_armed) = {
        let state = running.watchdog.state();
        (state.feeding.clone(), state.armed.is_some())
    };
    if feeding == WatchdogDeadline::UNLIMITED {
        disarm(running, config).await;
    } else if is_armed {
        let group = feeding.group.map_or_else(|| "a group".to_owned(), |group| group.to_string());
        tracing::error!(
            "{group} may still be running, so the watchdog stays armed and will reset this machine"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::desired::{Profile, StallPolicy};

    #[test]
    fn emulated_tco_watchdog_records_double_timeout_and_rearms_after_restart() {
        let record = |timeout_ms| WatchdogRecord { timeout_ms, granularity_ms: 1_000 };
        assert_eq!(with_two_expiries(record(5_000)), record(10_000));
        for promised in [None, Some(record(5_000)), Some(record(10_000))] {
            assert!(matches_promise(record(5_000), promised), "{promised:?}");
        }
        assert!(
            !matches_promise(record(10_000), Some(record(5_000))),
            "other nodes would not wait long enough"
        );
    }

    #[test]
    fn default_timeout_is_valid_for_every_profile() {
        for profile in Profile::ALL {
            let timers = Timers::for_profile(profile);
            let (timeout, settings) = (
                default_timeout(&timers),
                execution::takeover_wait::settings_of(&timers, StallPolicy::Strict, None),
            );
            assert!(settings.validate_watchdog(timeout, GRANULARITY).is_ok(), "{profile}: {timeout:?}");
            // A daemon that restarts within its lease must not cause a reset.
            assert!(timeout > timers.lease && timeout.subsec_nanos() == 0, "{profile}: {timeout:?}");
        }
        assert_eq!(default_timeout(&Timers::for_profile(Profile::Default)), Duration::from_secs(5));
    }
}
