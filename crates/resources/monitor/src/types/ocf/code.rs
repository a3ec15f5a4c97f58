//! Converts an agent's exit code and output into an outcome.

use process::{RunResult, Termination};
use resource_api::{CallVerdict, Failure, Outcome, Role, Verb};

/// The outcome of an agent's action.
///
/// A successful stop is trusted, as OCF specifies. Verifying it would double the time of every failover, and
/// `steadfast type test` finds agents that report it falsely before they are used.
pub(super) fn action_outcome(verb: Verb, action: &str, promotable: bool, ended: &RunResult) -> Outcome {
    let code = match ended.termination {
        Termination::Exited(code) => code,
        Termination::Signalled(signal) => {
            let text = with_reason(format!("`{action}` was killed by signal {signal}"), &ended.output);
            return Outcome::failed(Failure::Crashed, text).with_output(&ended.output);
        }
        Termination::TimedOut => {
            let text = with_reason(format!("`{action}` timed out and was killed"), &ended.output);
            return Outcome::failed(Failure::TimedOut, text).with_output(&ended.output);
        }
    };
    let verdict = exit_verdict(verb, promotable, code);
    let text = match (verdict, describe_exit_code(code)) {
        (CallVerdict::Failed { .. }, meaning) => {
            with_reason(format!("`{action}` exited with code {code} ({meaning})"), &ended.output)
        }
        (CallVerdict::Running { .. }, _) if code >= 190 => {
            let reason = with_reason(format!("`{action}` exited with code {code}"), &ended.output);
            return Outcome::new(verdict).with_degradation(&reason).with_output(&ended.output);
        }
        // The agent may explain why the resource is not running.
        (CallVerdict::NotRunning, _) => exit_reason(&ended.output).unwrap_or_default(),
        _ => String::new(),
    };
    Outcome { text, ..Outcome::new(verdict) }.with_output(&ended.output)
}

fn exit_verdict(verb: Verb, promotable: bool, code: i32) -> CallVerdict {
    let is_check = matches!(verb, Verb::Probe | Verb::LooksAlive | Verb::IsAlive);
    let failed = |failure| CallVerdict::Failed { failure };
    match code {
        // Degraded counts as running: treating it as a failure would stop a service that still works.
        0 | 190 if is_check && promotable => CallVerdict::Running { role: Role::Replica },
        0 | 190 if is_check => CallVerdict::Running { role: Role::Started },
        0 => CallVerdict::Done,
        7 if is_check => CallVerdict::NotRunning,
        // "Not running" is success for `stop`, and "running as primary" is success for `promote`.
        7 if verb == Verb::Offline => CallVerdict::Done,
        8 | 191 if is_check => CallVerdict::Running { role: Role::Primary },
        8 if verb == Verb::Promote => CallVerdict::Done,
        1 | 7 | 8 => failed(Failure::Generic),
        2 => failed(Failure::Arguments),
        3 => failed(Failure::Unimplemented),
        4 => failed(Failure::Permission),
        5 => failed(Failure::NotInstalled),
        6 => failed(Failure::NotConfigured),
        9 => failed(Failure::FailedPrimary),
        _ => failed(Failure::Undefined),
    }
}

/// Returns the meaning of an exit code according to the OCF standard.
pub(super) fn describe_exit_code(code: i32) -> &'static str {
    match code {
        0 => "success",
        1 => "generic error",
        2 => "invalid arguments",
        3 => "unimplemented action",
        4 => "insufficient permissions",
        5 => "a required component is not installed",
        6 => "invalid configuration",
        7 => "not running",
        8 => "running as primary",
        9 => "failed as primary",
        190 => "running, degraded",
        191 => "running as primary, degraded",
        _ => "not defined by OCF",
    }
}

/// Maximum number of characters quoted from a reason. The output contains the full text.
const REASON_MAX: usize = 500;

fn with_reason(what: String, output: &str) -> String {
    let logged = || output.lines().rev().find_map(|line| Some(line.split_once("ERROR: ")?.1.to_owned()));
    let last = || output.lines().rev().find(|line| !line.trim().is_empty()).map(str::to_owned);
    match exit_reason(output).or_else(logged).or_else(last) {
        Some(reason) => {
            let reason: String = reason.trim().chars().filter(|c| !c.is_control()).take(REASON_MAX).collect();
            format!("{what}: {reason}")
        }
        None => what,
    }
}

/// Extracts the last `ocf-exit-reason:` line, which the OCF shell library prints.
fn exit_reason(output: &str) -> Option<String> {
    let reason = output.lines().rev().find_map(|line| line.strip_prefix("ocf-exit-reason:"))?;
    Some(reason.chars().filter(|c| !c.is_control()).take(REASON_MAX).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict_of(verb: Verb, code: i32) -> CallVerdict {
        exit_verdict(verb, true, code)
    }

    #[test]
    fn exit_codes_map_to_verdicts() {
        let failed = |failure| CallVerdict::Failed { failure };
        assert_eq!(verdict_of(Verb::Probe, 0), CallVerdict::Running { role: Role::Replica });
        assert_eq!(exit_verdict(Verb::Probe, false, 0), CallVerdict::Running { role: Role::Started });
        assert_eq!(verdict_of(Verb::IsAlive, 7), CallVerdict::NotRunning);
        assert_eq!(exit_verdict(Verb::IsAlive, false, 190), CallVerdict::Running { role: Role::Started });
        assert_eq!(verdict_of(Verb::IsAlive, 191), CallVerdict::Running { role: Role::Primary });
        assert_eq!(verdict_of(Verb::Online, 190), failed(Failure::Undefined));
        assert_eq!(verdict_of(Verb::LooksAlive, 8), CallVerdict::Running { role: Role::Primary });
        assert_eq!(
            [verdict_of(Verb::Online, 0), verdict_of(Verb::Offline, 7), verdict_of(Verb::Promote, 8)],
            [CallVerdict::Done; 3]
        );
        assert_eq!(
            [verdict_of(Verb::Online, 7), verdict_of(Verb::Offline, 8)],
            [failed(Failure::Generic); 2]
        );
        for (code, failure) in [
            (1, Failure::Generic),
            (2, Failure::Arguments),
            (3, Failure::Unimplemented),
            (4, Failure::Permission),
            (5, Failure::NotInstalled),
            (6, Failure::NotConfigured),
            (9, Failure::FailedPrimary),
            (10, Failure::Undefined),
            (77, Failure::Undefined),
            (255, Failure::Undefined),
        ] {
            for verb in [Verb::Probe, Verb::Online, Verb::Offline, Verb::Validate] {
                assert_eq!(verdict_of(verb, code), failed(failure), "{verb} {code}");
            }
        }
    }

    #[test]
    fn reason_is_taken_from_agent_output() {
        let text_for = |output: &str| {
            let ended = RunResult {
                termination: Termination::Exited(77),
                output: output.to_owned(),
                overflowed: false,
                errors: String::new(),
            };
            action_outcome(Verb::Online, "start", false, &ended).text
        };
        let prefix = "`start` exited with code 77 (not defined by OCF)";
        assert_eq!(text_for(""), prefix);
        assert_eq!(text_for("one\ntwo\n\n"), format!("{prefix}: two"));
        let logged = "x(y)[1]:\tNov 22 23:30:28 ERROR: no such disk\nx: Nov 22 INFO: bye\n";
        assert_eq!(text_for(logged), format!("{prefix}: no such disk"));
        assert_eq!(text_for("ocf-exit-reason:no \u{1b}[2Jroom\nERROR: x"), format!("{prefix}: no [2Jroom"));
    }
}
