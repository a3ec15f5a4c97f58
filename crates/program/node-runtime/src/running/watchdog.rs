//! The watchdog of this node, if `steadfast.toml` names one.
//!
//! It is fed by a thread of crate `lease-gate` until the deadline that the runner says ([`execution::Feeding`]), which is
//! moved under the lock under which everything about what runs here is decided, before anything is carried out. So a
//! daemon that is frozen, killed or stuck feeds it no longer than its lease lasts, and one whose monitor is frozen no
//! longer than what the monitor should have stopped may run. docs/design/watchdog.md has the argument.
//!
//! Others count on it only as long as the database says that it is armed. So it is armed first and reported then;
//! and it is disarmed only once the database does not promise it any more, or when nothing here depends on it and
//! nothing is opened any more. A device that cannot be had, or not be fed, is told (event 20912, and an alarm), and
//! the node goes on without it.
//!
//! Deliberately absent: feeding in another process. The daemon knows of everything that runs here whether it was
//! stopped, also of plug-ins; and one that stays away for longer than the time-out is what a watchdog is for.

use super::{gates, lease, with};
use crate::config;
use crate::node::Node;
use execution::Feeding;
use membership::timers::Timers;
use model::stored::WatchdogRecord;
use node_data::clock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Devices count in seconds, and may be late by one.
const GRANULARITY: Duration = Duration::from_secs(1);

/// Beyond a lease, where the administrator says nothing: what the monitor stops when the lease has ended gets half a
/// second to end in order, and then some until it is known to have ended. More only makes takeovers wait, three times
/// as long.
const BEYOND_LEASE: Duration = Duration::from_secs(3);

/// Between two looks at whether all is as it should be.
const LOOK: Duration = Duration::from_millis(100);

/// Between two tries to arm what could not be armed.
const AGAIN: Duration = Duration::from_secs(5);

/// The same where any watchdog will do: a machine seldom gets one while it runs.
const SEARCH_AGAIN: Duration = Duration::from_secs(60);

/// So long after a start it is told what keeps the watchdog from being armed.
const PATIENCE: Duration = Duration::from_secs(10);

/// If the database still promises the watchdog after this time, the daemon exits and leaves it armed.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The watchdog, or why there is none.
pub struct Watchdog {
    is_configured: bool,
    /// Nobody asked for it, so a machine that has none has no problem.
    is_default: bool,
    /// Until when it may be fed, in nanoseconds since boot.
    until_ns: Arc<AtomicU64>,
    state: Mutex<State>,
}

struct State {
    armed: Option<Armed>,
    /// It is to be disarmed, and nobody may count on it any more.
    withdrawn: bool,
    /// The daemon stops: it is not armed again.
    ended: bool,
    feeding: Feeding,
    problem: Option<String>,
    /// The group for which it is not fed any more has been told.
    told_unfed: bool,
}

struct Armed {
    dog: lease_gate::Watchdog,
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
fn matches_promise(wanted: WatchdogRecord, promised: Option<WatchdogRecord>) -> bool {
    promised.is_none_or(|promised| promised == wanted || promised == with_two_expiries(wanted))
}

/// The alarm for an armed watchdog that may not reset this machine.
pub(crate) fn alarms(node: &Node) -> Vec<api::Alarm> {
    let is_emulated_tco =
        node.running.watchdog.state().armed.as_ref().is_some_and(|armed| armed.is_emulated_tco);
    let alarm = is_emulated_tco.then(|| api::Alarm {
        event: events::WatchdogUnreliable::ENTRY.id,
        node: node.name().to_string(),
        text: "its watchdog is the emulated iTCO_wdt, which may never reset this virtual machine; set \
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
            ended: false,
            feeding: Feeding::NOT_YET,
            problem: None,
            told_unfed: false,
        };
        Self {
            is_configured: config.is_some(),
            is_default,
            until_ns: Arc::default(),
            state: Mutex::new(state),
        }
    }

    /// It may be fed until then. Called before anything that follows from it is carried out.
    pub(super) fn follow(&self, feeding: impl FnOnce() -> Feeding) {
        if !self.is_configured {
            return;
        }
        let feeding = feeding();
        self.until_ns.store(u64::try_from(feeding.until.0.as_nanos()).unwrap_or(u64::MAX), Ordering::SeqCst);
        self.state().feeding = feeding;
    }

    /// The time-out on which other nodes may rely.
    pub(super) fn promised(&self) -> Option<WatchdogRecord> {
        let state = self.state();
        let armed = state.armed.as_ref().filter(|armed| !state.withdrawn && armed.dog.trouble().is_none());
        armed.map(|armed| if armed.is_emulated_tco { with_two_expiries(armed.record) } else { armed.record })
    }

    /// Why it is not armed, or not fed.
    pub fn problem(&self) -> Option<String> {
        let state = self.state();
        state.problem.clone().filter(|_| !self.is_default || state.armed.is_some())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn may_be_fed(&self) -> bool {
        self.state().feeding.until > clock::moment()
    }
}

/// The usual time-out for the timers in force.
fn wanted(node: &Node, config: &config::Watchdog) -> Result<WatchdogRecord, String> {
    let timeout = config.timeout.unwrap_or_else(|| usual(&node.timers()));
    let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    match lease::settings(node).watchdog(timeout, GRANULARITY) {
        Ok(_) => Ok(WatchdogRecord { timeout_ms: ms(timeout), granularity_ms: ms(GRANULARITY) }),
        Err(contradiction) => Err(format!("{contradiction}; set `watchdog_timeout` in steadfast.toml")),
    }
}

/// The time-out where none is given: in whole seconds.
fn usual(timers: &Timers) -> Duration {
    let span = timers.lease + BEYOND_LEASE;
    Duration::from_secs(span.as_secs() + u64::from(span.subsec_nanos() > 0))
}

/// Arms the watchdog, and keeps it as it should be, for ever.
pub async fn maintain(node: Arc<Node>) {
    let Some(config) = node.config.watchdog.clone() else { return std::future::pending().await };
    super::restarts::pause_after_restarts(&node).await;
    let began = clock::moment();
    loop {
        let armed = node.running.watchdog.state().armed.as_ref().map(|armed| armed.record);
        let wanted = wanted(&node, &config);
        let again = match (armed, wanted) {
            // Others count on what the database promises: this one is armed once they do not count on another.
            (None, Ok(record)) if !matches_promise(record, promised(&node)) => LOOK,
            (None, Ok(record)) if node.running.watchdog.may_be_fed() => arm(&node, &config, record).await,
            (None, Ok(_)) => {
                if clock::moment().since(began) > PATIENCE {
                    report_problem(&node, &config, what_may_be_left(&node));
                }
                LOOK
            }
            (None, Err(why)) => {
                report_problem(&node, &config, Some(why));
                AGAIN
            }
            (Some(record), Ok(wanted)) if record == wanted => {
                watch(&node, &config);
                LOOK
            }
            (Some(_), _) => {
                withdraw(&node, &config).await;
                LOOK
            }
        };
        clock::beat(again).await;
    }
}

async fn arm(node: &Arc<Node>, config: &config::Watchdog, record: WatchdogRecord) -> Duration {
    let dog = &node.running.watchdog;
    if dog.state().ended {
        return AGAIN;
    }
    let timeout = Duration::from_millis(record.timeout_ms);
    let every = node.timers().heartbeat.max(timeout / 10);
    let (device, until) = (config.device.clone(), dog.until_ns.clone());
    // A driver may take its time.
    let armed = tokio::task::spawn_blocking(move || match device {
        Some(device) => {
            let armed = lease_gate::Watchdog::arm(&device, timeout, every, until)?;
            Ok((device, armed))
        }
        None => lease_gate::Watchdog::arm_any(timeout, every, &until),
    });
    let armed: Result<Result<_, lease_gate::WatchdogError>, _> = armed.await;
    let problem = match armed {
        Ok(Ok((device, armed))) => {
            let (identity, is_emulated_tco) = (armed.identity().to_owned(), armed.is_emulated_tco());
            dog.state().armed = Some(Armed { dog: armed, record, is_emulated_tco });
            report_problem(node, config, None);
            let (device, timeout_s) = (device.display().to_string(), timeout.as_secs());
            node.log.raise(events::WatchdogArmed { device: device.clone(), identity, timeout_s });
            if is_emulated_tco {
                node.log.raise(events::WatchdogUnreliable { device });
            }
            if dog.state().ended {
                release_device(node, config).await;
            }
            return LOOK;
        }
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    report_problem(node, config, Some(problem));
    if config.device.is_some() { AGAIN } else { SEARCH_AGAIN }
}

/// Why it is not armed yet after a start.
fn what_may_be_left(node: &Node) -> Option<String> {
    let group = node.running.watchdog.state().feeding.group.clone();
    let group = group.filter(|_| node.quorum().has)?;
    Some(format!(
        "group {group} may run here since before this daemon was started; `steadfast explain {group}` says what \
         is in the way of stopping it"
    ))
}

/// Of one that is armed: whether it can be fed, and is.
fn watch(node: &Node, config: &config::Watchdog) {
    let (trouble, unfed) = {
        let mut state = node.running.watchdog.state();
        let Some(armed) = &state.armed else { return };
        let (trouble, record) = (armed.dog.trouble(), armed.record);
        let overdue = clock::moment().since(state.feeding.until);
        // Whatever is stopped in order when its lease ends is late for a moment.
        let is_unfed = overdue > Duration::from_millis(record.timeout_ms / 2);
        let was_told = std::mem::replace(&mut state.told_unfed, is_unfed);
        let group = state.feeding.group.clone().filter(|_| is_unfed && !was_told);
        (trouble, group.map(|group| (group, record)))
    };
    report_problem(node, config, trouble);
    if let Some((group, record)) = unfed {
        let within_s = (record.timeout_ms + record.granularity_ms).div_ceil(1_000);
        node.log.raise(events::WatchdogUnfed { group, within_s });
    }
}

/// It is not as it should be any more: nobody may count on it; then it is disarmed, and armed anew.
async fn withdraw(node: &Arc<Node>, config: &config::Watchdog) {
    withhold(node);
    if promised(node).is_none() {
        disarm(node, config).await;
        node.running.watchdog.state().withdrawn = false;
    }
}

/// The time-out that the database promises to other nodes.
fn promised(node: &Node) -> Option<WatchdogRecord> {
    node.state().nodes.get(&node.id()?)?.means.watchdog
}

/// Nobody may count on it any more; and as long as somebody does, nothing is opened here.
fn withhold(node: &Arc<Node>) {
    node.running.watchdog.state().withdrawn = true;
    if let Some(id) = node.id() {
        let keeps = gates::keeps_its_word(node, id, &node.state());
        with(node, |runner| runner.keeps_its_word(keeps));
    }
}

async fn disarm(node: &Arc<Node>, config: &config::Watchdog) {
    let Some(armed) = node.running.watchdog.state().armed.take() else { return };
    let disarmed = tokio::task::spawn_blocking(move || armed.dog.disarm()).await;
    if let Ok(Err(error)) = disarmed {
        report_problem(node, config, Some(error.to_string()));
    }
}

/// Keeps the problem of the watchdog for `status`, and raises an event if it is new.
fn report_problem(node: &Node, config: &config::Watchdog, problem: Option<String>) {
    let before = std::mem::replace(&mut node.running.watchdog.state().problem, problem.clone());
    let Some(problem) = problem.filter(|problem| before.as_ref() != Some(problem)) else { return };
    if node.running.watchdog.problem().is_none() {
        // `apply` says for which groups it matters.
        tracing::info!(problem, "no watchdog is armed");
    } else {
        let device = config.shown_device().display().to_string();
        node.log.raise(events::WatchdogNotArmed { device, problem });
    }
}

/// The daemon stops, and has stopped what it could: with nothing left that depends on the watchdog, it is disarmed.
/// Otherwise it is left armed, and restarts the node.
pub async fn end(node: &Arc<Node>) {
    let Some(config) = &node.config.watchdog else { return };
    node.running.watchdog.state().ended = true;
    withhold(node);
    release_device(node, config).await;
}

/// The daemon exits and leaves groups running. If they depend on the watchdog, it is withdrawn from the database and then
/// disarmed. Otherwise it would reboot the node during the restart grace period.
pub(super) async fn withdraw_for_restart(node: &Arc<Node>) {
    let Some(config) = &node.config.watchdog else { return };
    let is_needed = {
        let mut state = node.running.watchdog.state();
        state.ended = true;
        state.armed.is_some() && state.feeding != Feeding::FOR_EVER
    };
    if !is_needed {
        return;
    }
    withhold(node);
    // The first report writes the withdrawal, and a later one finds it in the database.
    let withdrawn = async {
        while !gates::report(node).await {
            clock::beat(LOOK).await;
        }
    };
    if tokio::time::timeout(WITHDRAWAL_TIMEOUT, withdrawn).await.is_ok() {
        disarm(node, config).await;
    }
}

async fn release_device(node: &Arc<Node>, config: &config::Watchdog) {
    let (feeding, is_armed) = {
        let state = node.running.watchdog.state();
        (state.feeding.clone(), state.armed.is_some())
    };
    if feeding == Feeding::FOR_EVER {
        disarm(node, config).await;
    } else if is_armed {
        let group = feeding.group.map_or_else(|| "something".to_owned(), |group| group.to_string());
        tracing::error!(
            "{group} may still run here, so the watchdog is left armed and restarts this machine"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::desired::{Profile, StallPolicy};

    #[test]
    fn an_emulated_tco_watchdog_is_promised_with_twice_its_timeout_and_rearmed_after_a_restart() {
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
    fn the_usual_time_out_agrees_with_the_timers_of_every_profile() {
        for profile in Profile::ALL {
            let timers = Timers::for_profile(profile);
            let (timeout, settings) =
                (usual(&timers), lease::settings_of(&timers, StallPolicy::Strict, None));
            assert!(settings.watchdog(timeout, GRANULARITY).is_ok(), "{profile}: {timeout:?}");
            // A daemon that is back within its lease has lost nothing, its node neither.
            assert!(timeout > timers.lease && timeout.subsec_nanos() == 0, "{profile}: {timeout:?}");
        }
        assert_eq!(usual(&Timers::for_profile(Profile::Default)), Duration::from_secs(5));
    }
}
