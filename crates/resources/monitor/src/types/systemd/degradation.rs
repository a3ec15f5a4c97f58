//! Finds the problem of a unit that runs: it is only a wrapper, or the job that it starts has failed.

use super::bus::{Arg, BusError, SERVICE, UNIT};
use super::unit::{self, UnitState};
use super::watch::UnitWatch;

/// Whether the unit starts a job now and then. Nothing but the result of that job shows whether the unit is of any use.
pub(super) fn starts_job(unit: &str) -> bool {
    unit.ends_with(".timer") || unit.ends_with(".path")
}

/// Returns the problem of the unit. `previous` is the last result.
pub(super) async fn find_problem(
    watch: &UnitWatch,
    previous: Option<String>,
) -> Result<Option<String>, BusError> {
    if !starts_job(&watch.id) {
        return find_wrapper_problem(watch).await;
    }
    let job: String = watch.optional_property(&unit::type_interface(&watch.id), "Unit").await?;
    let path = watch.connection.call_manager_for_path("LoadUnit", &[Arg::Text(&job)]).await?;
    let mut state = watch.connection.unit_state(&job).await?;
    watch.connection.read_result(&path, &mut state).await?;
    Ok(judge_job(&state, previous))
}

/// The state of a wrapper says nothing about its servers, and they start at boot on every node.
pub(super) async fn find_wrapper_problem(watch: &UnitWatch) -> Result<Option<String>, BusError> {
    let kind: String = watch.optional_property(SERVICE, "Type").await?;
    if kind != "oneshot" {
        return Ok(None);
    }
    let parts: Vec<String> = watch.optional_property(UNIT, "ConsistsOf").await?;
    Ok(unit::describe_wrapper(&watch.id, &parts))
}

/// systemd forgets a failure when the next run begins, but only its success ends the problem.
fn judge_job(job: &UnitState, previous: Option<String>) -> Option<String> {
    let UnitState { unit, .. } = job;
    match job.describe_failure() {
        Some(cause) => Some(format!(
            "the last run of {unit} failed: {cause}; see `journalctl -u {unit}`, and after a repair run `systemctl \
             start {unit}`"
        )),
        None if job.is_transitioning() || job.sub == "running" => previous,
        None => job.load_failure().map(|failure| failure.text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_of_a_job_lasts_until_a_run_has_succeeded() {
        let mut problem = None;
        for (load, active, sub, result, expected) in [
            ("loaded", "inactive", "dead", "success", None),
            ("loaded", "activating", "start", "success", None),
            ("loaded", "failed", "failed", "exit-code", Some("exited with code 56")),
            ("loaded", "activating", "start", "success", Some("exited with code 56")),
            ("loaded", "active", "running", "", Some("exited with code 56")),
            ("loaded", "activating", "auto-restart", "timeout", Some("failed: timeout")),
            ("loaded", "inactive", "dead", "success", None),
            ("masked", "inactive", "dead", "success", Some("is masked")),
        ] {
            let [unit, load, active, sub, result] =
                ["backup.service", load, active, sub, result].map(str::to_owned);
            let job = UnitState { unit, load, active, sub, result, status: 56, job: String::new() };
            problem = judge_job(&job, problem);
            assert_eq!(problem.is_some(), expected.is_some(), "{job:?}");
            assert!(problem.iter().zip(expected).all(|(text, part)| text.contains(part)), "{problem:?}");
        }
    }
}
