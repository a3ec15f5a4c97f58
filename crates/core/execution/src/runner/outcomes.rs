//! Interprets the outcomes of monitor calls, and turns them into the texts of reports.

use resource_api::error_quote::with_error_quote;
use resource_api::{CallVerdict, Failure, Outcome};

/// The maximum length of a reason, in characters. Reasons are shown to users and stored in the database.
const REASON_LEN_MAX: usize = 300;

pub(super) fn is_stopped(outcome: &Outcome) -> bool {
    matches!(outcome.verdict, CallVerdict::Done | CallVerdict::NotRunning)
}

/// The message of a successful outcome.
pub(super) fn status_text(outcome: &Outcome) -> String {
    outcome.text.chars().take(REASON_LEN_MAX).collect()
}

pub(super) fn outcome_text(outcome: &Outcome) -> String {
    with_error_quote(&outcome.to_string(), &outcome.output, REASON_LEN_MAX)
}

/// The failure reason of a resource that has stopped by itself, with the exit status if the monitor reports it.
pub(super) fn exit_reason(outcome: &Outcome) -> String {
    let separator = if outcome.text.is_empty() { "" } else { ": " };
    let reason = format!("the resource is no longer running{separator}{}", outcome.text);
    with_error_quote(&reason, &outcome.output, REASON_LEN_MAX)
}

/// Whether the outcome is a failure that may have an external cause.
pub(super) fn may_be_external(outcome: &Outcome) -> bool {
    matches!(
        outcome.verdict,
        CallVerdict::Failed {
            failure: Failure::Generic
                | Failure::Arguments
                | Failure::Permission
                | Failure::NotInstalled
                | Failure::NotConfigured
                | Failure::NotLoadable
        }
    )
}

/// Whether the resource type rejected the call outright, in which case it would reject every other call too.
pub(super) fn is_rejection(outcome: &Outcome) -> bool {
    matches!(outcome.verdict, CallVerdict::Failed { failure }
        if failure.is_permanent_here() && !matches!(failure, Failure::Corrupt | Failure::Unimplemented))
}

/// Whether the outcome of a check shows no obstacle. A type that does not implement the check reports none.
pub(super) fn shows_no_obstacle(outcome: &Outcome) -> bool {
    let unsupported = CallVerdict::Failed { failure: Failure::Unimplemented };
    outcome.is_success() || outcome.verdict == CallVerdict::NotRunning || outcome.verdict == unsupported
}
