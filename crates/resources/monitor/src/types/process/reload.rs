//! Tells a program to read its files again.

use super::Program;
use super::workers::Workers;
use crate::kind::{Request, unimplemented};
use model::desired::OnPublish;
use process::{ProcessIdentity, WatchedProcess};
use resource_api::{Failure, Outcome, Verb};
use rustix::process::Signal;
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// The time after its start in which a program may still install its signal handlers. An older one receives the signal
/// at once, because `/proc` shows no handler for a program that uses `sigwait`.
const INITIALIZATION_PERIOD: Duration = Duration::from_secs(5);

const HANDLER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The unit of start times in `/proc`.
const CLOCK_TICK_MS: u64 = 10;

/// Sends the signal that a `reload` call names to the main process, and waits for its new workers if it has any.
pub(in crate::types) async fn reload(
    request: &Request,
    program: &Program,
    main: Option<WatchedProcess>,
) -> Outcome {
    // Without a signal, the program cannot be reloaded.
    let Some((action, signal)) = requested_signal(request) else { return unimplemented(request.verb) };
    let Some(main) = main else { return Outcome::not_running() };
    // The default action of the signal would kill the program.
    while is_initializing(main.identity()) && has_handler(main.identity().pid, signal) == Some(false) {
        tokio::time::sleep(HANDLER_POLL_INTERVAL).await;
    }
    let (workers, log_length) = (Workers::find(main.identity().pid), program.log_length());
    match (main.signal(signal), workers) {
        (Err(error), _) => Outcome::failed(Failure::Generic, format!("cannot send {action}: {error}")),
        (Ok(()), None) => Outcome::done(),
        (Ok(()), Some(workers)) => match workers.wait_for_new().await {
            Ok(()) => Outcome::done(),
            Err(failure) => failure.with_output(&program.log_since(log_length)),
        },
    }
}

fn requested_signal(request: &Request) -> Option<(OnPublish, Signal)> {
    let signals = [
        (OnPublish::Sighup, Signal::HUP),
        (OnPublish::Sigusr1, Signal::USR1),
        (OnPublish::Sigusr2, Signal::USR2),
    ];
    let keyword = request.arguments.get(Verb::FILES_ARGUMENT)?;
    signals.into_iter().find(|(action, _)| action.as_str() == keyword)
}

fn is_initializing(process: ProcessIdentity) -> bool {
    let started = Duration::from_millis(process.start_ticks.saturating_mul(CLOCK_TICK_MS));
    Duration::try_from(clock_gettime(ClockId::Boottime))
        .is_ok_and(|now| now < started + INITIALIZATION_PERIOD)
}

/// Whether the process catches the signal; `None` if it is gone.
fn has_handler(pid: i32, signal: Signal) -> Option<bool> {
    let status = std::fs::read(format!("/proc/{pid}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:"))?;
    Some(u64::from_str_radix(mask.trim(), 16).ok()? & (1 << (signal.as_raw() - 1)) != 0)
}
