//! The steps of the resource lifecycle test.

use super::report::Report;
use crate::failure::CliError;
use crate::out::Out;
use monitor_client::Monitor;
use resource_api::{CallVerdict, Failure as Reason, Instance, Outcome, Role, TypeDescription, Verb};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A deadline that no type can meet, used to test cleanup after an interrupted call.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_millis(1);

/// The operations that every resource type must implement.
const REQUIRED_VERBS: [Verb; 3] = [Verb::Online, Verb::Offline, Verb::IsAlive];

/// The expected outcome of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expected {
    Done,
    Runs,
    RunsAs(Role),
    DoesNotRun,
    /// A failure that the type itself reports; not a timeout, a crash or an undefined result.
    Refused,
}

impl Expected {
    fn is_met_by(self, outcome: &Outcome) -> bool {
        match (self, outcome.verdict) {
            (Self::Done, CallVerdict::Done)
            | (Self::Runs, CallVerdict::Running { .. })
            | (Self::DoesNotRun, CallVerdict::NotRunning) => true,
            // A type whose health check is a plain call may report only success.
            (Self::Runs, verdict) => verdict == CallVerdict::Done,
            (Self::RunsAs(expected), CallVerdict::Running { role }) => role == expected,
            (Self::Refused, CallVerdict::Failed { failure }) => {
                !matches!(failure, Reason::TimedOut | Reason::Crashed | Reason::Undefined)
            }
            _ => false,
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::Done => "success",
            Self::Runs => "a running resource",
            Self::RunsAs(Role::Primary) => "a running primary",
            Self::RunsAs(_) => "a running replica",
            Self::DoesNotRun => "a stopped resource",
            Self::Refused => "a rejection with a reason",
        }
    }
}

/// The state of a lifecycle test of one resource.
pub(super) struct LifecycleTest<A> {
    monitor: Monitor,
    /// Starts a new monitor.
    start_monitor: A,
    /// Whether the monitor must be replaced before the next call.
    replace_monitor: bool,
    instance: Instance,
    description: TypeDescription,
    deadline: Duration,
    /// Whether the test may have started the resource.
    started: bool,
}

impl<A: AsyncFn() -> Result<Monitor, CliError>> LifecycleTest<A> {
    pub(super) fn new(
        monitor: Monitor,
        start_monitor: A,
        instance: Instance,
        description: TypeDescription,
        deadline: Duration,
    ) -> Self {
        monitor.open(instance.clone());
        Self {
            monitor,
            start_monitor,
            replace_monitor: false,
            instance,
            description,
            deadline,
            started: false,
        }
    }

    /// Runs all steps, and stops early if a failed step makes the rest impossible.
    pub(super) async fn run_all(&mut self, report: &mut Report, out: &mut Out) -> Result<(), CliError> {
        use Expected::{DoesNotRun, Done, Runs};
        self.check_metadata(report, out)?;
        self.step(report, out, "the parameters are valid", Verb::Validate, Done).await?;
        self.check_required_parameters(report, out).await?;
        if !self.step(report, out, "not running before the test", Verb::Probe, DoesNotRun).await? {
            // The test did not start this resource, so it must not stop it.
            return Ok(());
        }
        self.step(report, out, "offline succeeds when already stopped", Verb::Offline, Done).await?;
        self.started = true;
        if !self.step(report, out, "online", Verb::Online, Done).await? {
            return Ok(());
        }
        self.step(report, out, "probe reports running", Verb::Probe, Runs).await?;
        self.step(report, out, "looks-alive reports running", Verb::LooksAlive, Runs).await?;
        self.step(report, out, "is-alive reports running", Verb::IsAlive, Runs).await?;
        self.step(report, out, "online succeeds when already running", Verb::Online, Done).await?;
        self.step(report, out, "still running after a second online", Verb::IsAlive, Runs).await?;
        self.check_roles(report, out).await?;
        self.replace_monitor = true;
        self.step(report, out, "a new monitor reports running", Verb::Probe, Runs).await?;
        self.step(report, out, "offline", Verb::Offline, Done).await?;
        self.step(report, out, "probe reports not running", Verb::Probe, DoesNotRun).await?;
        self.check_not_alive(report, out).await?;
        self.step(report, out, "a second offline succeeds", Verb::Offline, Done).await?;
        self.check_terminate(report, out).await?;
        self.check_interrupted_online(report, out).await?;
        Ok(())
    }

    /// Stops the resource if the test may have started it, regardless of the test's result.
    pub(super) async fn clean_up(&mut self, report: &mut Report, out: &mut Out) -> Result<(), CliError> {
        if !self.started {
            return Ok(());
        }
        let offline = self.call(Verb::Offline, self.deadline).await?;
        let mut left = None;
        if !matches!(offline.verdict, CallVerdict::Done) {
            let terminated = self.call(Verb::Terminate, self.deadline).await?;
            let probed = self.call(Verb::Probe, self.deadline).await?;
            if probed.verdict != CallVerdict::NotRunning {
                left = Some(format!("offline: {offline}; terminate: {terminated}; probe: {probed}"));
            }
        }
        self.monitor.quit(Duration::from_secs(5)).await;
        let Some(reason) = left else { return Ok(()) };
        let what = "nothing is left behind";
        let printed = report.add_failure(out, what, reason.clone(), offline.output, Duration::ZERO);
        if printed.is_err() {
            out.message(&format!("{what}: {reason}"));
        }
        printed
    }

    fn open(&mut self, instance: Instance) {
        self.monitor.open(instance.clone());
        self.instance = instance;
    }

    async fn call(&mut self, verb: Verb, deadline: Duration) -> Result<Outcome, CliError> {
        if self.replace_monitor {
            // The resource keeps running when its monitor exits.
            self.monitor.quit(Duration::from_secs(5)).await;
            self.monitor = (self.start_monitor)().await?;
            self.monitor.open(self.instance.clone());
            self.replace_monitor = false;
        }
        let outcome = self.monitor.call(&self.instance.id, verb, deadline, BTreeMap::new()).await;
        // A hung plug-in is killed together with its monitor. A cluster also continues with a new monitor.
        self.replace_monitor =
            matches!(outcome.verdict, CallVerdict::Failed { failure: Reason::TimedOut | Reason::Crashed });
        Ok(outcome)
    }

    /// Makes one call. Returns `true` if the outcome is as expected or an optional operation is not implemented.
    async fn step(
        &mut self,
        report: &mut Report,
        out: &mut Out,
        what: &str,
        verb: Verb,
        expected: Expected,
    ) -> Result<bool, CliError> {
        let start = Instant::now();
        let outcome = self.call(verb, self.deadline).await?;
        self.evaluate(report, out, what, verb, expected, outcome, start.elapsed())
    }

    #[expect(clippy::too_many_arguments, reason = "describes a step and its complete result")]
    fn evaluate(
        &self,
        report: &mut Report,
        out: &mut Out,
        what: &str,
        verb: Verb,
        expected: Expected,
        outcome: Outcome,
        took: Duration,
    ) -> Result<bool, CliError> {
        let is_unimplemented = outcome.verdict == CallVerdict::Failed { failure: Reason::Unimplemented };
        if is_unimplemented && !REQUIRED_VERBS.contains(&verb) {
            report.add_skip(out, what, &format!("the type does not implement `{verb}`"))?;
            return Ok(true);
        }
        if expected.is_met_by(&outcome) {
            // A successful outcome may carry a note, for example that another service would also start the resource.
            report.add_note(out, what, &outcome.text, took)?;
            return Ok(true);
        }
        let reason = format!("expected {} from `{verb}`, but got: {outcome}", expected.description());
        report.add_failure(out, what, reason, outcome.output, took)?;
        Ok(false)
    }

    fn check_metadata(&self, report: &mut Report, out: &mut Out) -> Result<(), CliError> {
        let what = "the metadata is complete";
        let missing: Vec<_> = REQUIRED_VERBS
            .iter()
            .filter(|verb| !self.description.verbs.contains_key(verb))
            .map(ToString::to_string)
            .collect();
        match (self.description.summary.is_empty(), missing.is_empty()) {
            (false, true) => report.add_pass(out, what, Duration::ZERO),
            (true, _) => report.add_failure(
                out,
                what,
                "the summary is missing".to_owned(),
                String::new(),
                Duration::ZERO,
            ),
            (_, false) => {
                let reason = format!("required operations are not declared: {}", missing.join(", "));
                report.add_failure(out, what, reason, String::new(), Duration::ZERO)
            }
        }
    }

    /// Checks that validation fails when each required parameter is omitted in turn.
    async fn check_required_parameters(
        &mut self,
        report: &mut Report,
        out: &mut Out,
    ) -> Result<(), CliError> {
        let given = |name: &String| self.instance.parameters.contains_key(name);
        let required = self.description.parameters.iter().filter(|parameter| parameter.required);
        let required: Vec<_> = required.map(|parameter| parameter.name.clone()).filter(given).collect();
        if required.is_empty() {
            return report.add_skip(out, "invalid parameters are rejected", "no parameter is required");
        }
        let complete = self.instance.clone();
        for name in required {
            let mut instance = complete.clone();
            instance.parameters.remove(&name);
            self.open(instance);
            let what = format!("validation fails without `{name}`");
            self.step(report, out, &what, Verb::Validate, Expected::Refused).await?;
        }
        self.open(complete);
        Ok(())
    }

    async fn check_roles(&mut self, report: &mut Report, out: &mut Out) -> Result<(), CliError> {
        if !self.description.promotable {
            return Ok(());
        }
        let primary = Expected::RunsAs(Role::Primary);
        let replica = Expected::RunsAs(Role::Replica);
        self.step(report, out, "starts as a replica", Verb::Probe, replica).await?;
        self.step(report, out, "promote", Verb::Promote, Expected::Done).await?;
        self.step(report, out, "probe reports a primary", Verb::Probe, primary).await?;
        self.step(report, out, "promote succeeds on a primary", Verb::Promote, Expected::Done).await?;
        self.step(report, out, "demote", Verb::Demote, Expected::Done).await?;
        self.step(report, out, "probe reports a replica", Verb::Probe, replica).await?;
        self.step(report, out, "demote succeeds on a replica", Verb::Demote, Expected::Done).await?;
        Ok(())
    }

    /// Checks that `is-alive` does not report a stopped resource as healthy. Any negative outcome is accepted.
    async fn check_not_alive(&mut self, report: &mut Report, out: &mut Out) -> Result<(), CliError> {
        let start = Instant::now();
        let (what, outcome) = ("is-alive fails when stopped", self.call(Verb::IsAlive, self.deadline).await?);
        if outcome.is_success() {
            let reason = format!("`is-alive` on a stopped resource returned: {outcome}");
            return report.add_failure(out, what, reason, outcome.output, start.elapsed());
        }
        report.add_pass(out, what, start.elapsed())
    }

    /// Checks that `offline` cleans up after a forced termination. Not every type supports `terminate`, so an
    /// explicit rejection skips the step.
    async fn check_terminate(&mut self, report: &mut Report, out: &mut Out) -> Result<(), CliError> {
        let (what, done) = ("terminate while running", Expected::Done);
        if !self.step(report, out, "online again", Verb::Online, done).await? {
            return Ok(());
        }
        let start = Instant::now();
        let outcome = self.call(Verb::Terminate, self.deadline).await?;
        if Expected::Refused.is_met_by(&outcome) {
            report.add_skip(out, what, &outcome.to_string())?;
        } else {
            self.evaluate(report, out, what, Verb::Terminate, done, outcome, start.elapsed())?;
        }
        self.step(report, out, "offline succeeds after terminate", Verb::Offline, done).await?;
        let what = "not running after terminate";
        self.step(report, out, what, Verb::Probe, Expected::DoesNotRun).await?;
        Ok(())
    }

    /// Checks that a call that exceeds its deadline returns, and that `offline` cleans up after it.
    async fn check_interrupted_online(&mut self, report: &mut Report, out: &mut Out) -> Result<(), CliError> {
        let start = Instant::now();
        let outcome = self.call(Verb::Online, UNREACHABLE_TIMEOUT).await?;
        let what = "an interrupted online returns";
        let cut =
            matches!(outcome.verdict, CallVerdict::Done | CallVerdict::Failed { failure: Reason::TimedOut });
        match cut {
            true => report.add_pass(out, what, start.elapsed())?,
            false => report.add_failure(out, what, outcome.to_string(), outcome.output, start.elapsed())?,
        }
        self.step(report, out, "offline cleans up after the interruption", Verb::Offline, Expected::Done)
            .await?;
        let what = "not running after the cleanup";
        self.step(report, out, what, Verb::Probe, Expected::DoesNotRun).await?;
        Ok(())
    }
}
