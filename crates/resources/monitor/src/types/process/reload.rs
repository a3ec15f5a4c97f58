//! Tells a program to read its files again.

use super::Program;
use super::workers::Workers;
use crate::kind::{Request, unimplemented};
use model::desired::OnPublish;
use process::WatchedProcess;
use resource_api::{Failure, Outcome, Verb};
use rustix::process::Signal;

/// Sends the signal that a `reload` call names to the main process, and waits for its new workers if it has any.
pub(in crate::types) async fn reload(
    request: &Request,
    program: &Program,
    main: Option<WatchedProcess>,
) -> Outcome {
    let workers = main.as_ref().and_then(|main| Workers::find(main.identity().pid));
    let log_length = program.log_length();
    match (send_signal(request, main), workers) {
        (Err(failure), _) => failure,
        (Ok(()), None) => Outcome::done(),
        (Ok(()), Some(workers)) => match workers.wait_for_new().await {
            Ok(()) => Outcome::done(),
            Err(failure) => failure.with_output(&program.log_since(log_length)),
        },
    }
}

/// Without a signal, the program cannot be reloaded.
fn send_signal(request: &Request, main: Option<WatchedProcess>) -> Result<(), Outcome> {
    let signals = [
        (OnPublish::Sighup, Signal::HUP),
        (OnPublish::Sigusr1, Signal::USR1),
        (OnPublish::Sigusr2, Signal::USR2),
    ];
    let keyword = request.arguments.get(Verb::FILES_ARGUMENT).map(String::as_str);
    let found = signals.into_iter().find(|(action, _)| Some(action.as_str()) == keyword);
    let (action, signal) = found.ok_or_else(|| unimplemented(request.verb))?;
    let main = main.ok_or_else(Outcome::not_running)?;
    main.signal(signal)
        .map_err(|error| Outcome::failed(Failure::Generic, format!("cannot send {action}: {error}")))
}
