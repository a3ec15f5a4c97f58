//! The steps of the resource lifecycle test.

use super::report::Report;
use crate::failure::Failure;
use crate::out::Out;
use monitor_client::Monitor;
use resource_api::{Failure as Reason, Instance, Outcome, Role, TypeDescription, Verb, Verdict};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A deadline that no type can meet, used to test cleanup after an interrupted call.
const TOO_SHORT: Duration = Duration::from_millis(1);

/// The operations that every resource type must implement.
const NEEDED: [Verb; 3] = [Verb::Online, Verb::Offline, Verb::IsAlive];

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
            (Self::Done, Verdict::Done)
            | (Self::Runs, Verdict::Running { .. })
            | (Self::DoesNotRun, Verdict::NotRunning) => true,
            // A type whose health check is a plain call may report only success.
            (Self::Runs, verdict) => verdict == Verdict::Done,
            (Self::RunsAs(wanted), Verdict::Running { role }) => role == wanted,
            (Self::Refused, Verdict::Failed { failure }) => {
                !matches!(failure, Reason::TimedOut | Reason::Crashed | Reason::Undefined)
            }
            _ => false,
        }
    }

    fn words(self) -> &'static str {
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
pub(super) struct Life<A> {
    monitor: Monitor,
    /// Starts a new monitor.
    start_monitor: A,
    /// Whether the monitor must be replaced before the next call.
    changes: bool,
    instance: Instance,
    description: TypeDescription,
    deadline: Duration,
    /// Whether the test may have started the resource.
    started: bool,
}

impl<A: AsyncFn() -> Result<Monitor, Failure>> Life<A> {
    pub(super) fn new(
        monitor: Monitor,
        start_monitor: A,
        instance: Instance,
        description: TypeDescription,
        deadline: Duration,
    ) -> Self {
        monitor.open(instance.clone());
        Self { monitor, start_monitor, changes: false, instance, description, deadline, started: false }
    }

    /// Runs all steps, and stops early if a failed step makes the rest impossible.
    pub(super) async fn whole(&mut self, report: &mut Report, out: &mut Out) -> Result<(), Failure> {
        use Expected::{DoesNotRun, Done, Runs};
        self.describes_itself(report, out)?;
        self.step(report, out, "the parameters are valid", Verb::Validate, Done).await?;
        self.wrong_parameters(report, out).await?;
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
        self.roles(report, out).await?;
        self.changes = true;
        self.step(report, out, "a new monitor reports running", Verb::Probe, Runs).await?;
        self.step(report, out, "offline", Verb::Offline, Done).await?;
        self.step(report, out, "probe reports not running", Verb::Probe, DoesNotRun).await?;
        self.is_seen_to_be_gone(report, out).await?;
        self.step(report, out, "a second offline succeeds", Verb::Offline, Done).await?;
        self.terminate(report, out).await?;
        self.cut_short(report, out).await?;
        Ok(())
    }

    /// Stops the resource if the test may have started it, regardless of the test's result.
    pub(super) async fn clean_up(&mut self, report: &mut Report, out: &mut Out) -> Result<(), Failure> {
        if !self.started {
            return Ok(());
        }
        let offline = self.call(Verb::Offline, self.deadline).await?;
        let mut left = None;
        if !matches!(offline.verdict, Verdict::Done) {
            let terminated = self.call(Verb::Terminate, self.deadline).await?;
            let probed = self.call(Verb::Probe, self.deadline).await?;
            if probed.verdict != Verdict::NotRunning {
                left = Some(format!("offline: {offline}; terminate: {terminated}; probe: {probed}"));
            }
        }
        self.monitor.quit(Duration::from_secs(5)).await;
        let Some(reason) = left else { return Ok(()) };
        let what = "nothing is left behind";
        let printed = report.fell(out, what, reason.clone(), offline.output, Duration::ZERO);
        if printed.is_err() {
            out.say(&format!("{what}: {reason}"));
        }
        printed
    }

    fn open(&mut self, instance: Instance) {
        self.monitor.open(instance.clone());
        self.instance = instance;
    }

    async fn call(&mut self, verb: Verb, deadline: Duration) -> Result<Outcome, Failure> {
        if self.changes {
            // The resource keeps running when its monitor exits.
            self.monitor.quit(Duration::from_secs(5)).await;
            self.monitor = (self.start_monitor)().await?;
            self.monitor.open(self.instance.clone());
            self.changes = false;
        }
        let outcome = self.monitor.call(&self.instance.id, verb, deadline, BTreeMap::new()).await;
        // A hung plug-in is killed together with its monitor. A cluster also continues with a new monitor.
        self.changes =
            matches!(outcome.verdict, Verdict::Failed { failure: Reason::TimedOut | Reason::Crashed });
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
    ) -> Result<bool, Failure> {
        let start = Instant::now();
        let outcome = self.call(verb, self.deadline).await?;
        self.judge(report, out, what, verb, expected, outcome, start.elapsed())
    }

    #[expect(clippy::too_many_arguments, reason = "describes a step and its complete result")]
    fn judge(
        &self,
        report: &mut Report,
        out: &mut Out,
        what: &str,
        verb: Verb,
        expected: Expected,
        outcome: Outcome,
        took: Duration,
    ) -> Result<bool, Failure> {
        let is_unimplemented = outcome.verdict == Verdict::Failed { failure: Reason::Unimplemented };
        if is_unimplemented && !NEEDED.contains(&verb) {
            report.skipped(out, what, &format!("the type does not implement `{verb}`"))?;
            return Ok(true);
        }
        if expected.is_met_by(&outcome) {
            // A successful outcome may carry a note, for example that another service would also start the resource.
            report.noted(out, what, &outcome.text, took)?;
            return Ok(true);
        }
        let reason = format!("expected {} from `{verb}`, but got: {outcome}", expected.words());
        report.fell(out, what, reason, outcome.output, took)?;
        Ok(false)
    }

    fn describes_itself(&self, report: &mut Report, out: &mut Out) -> Result<(), Failure> {
        let what = "the metadata is complete";
        let missing: Vec<_> = NEEDED
            .iter()
            .filter(|verb| !self.description.verbs.contains_key(verb))
            .map(ToString::to_string)
            .collect();
        match (self.description.summary.is_empty(), missing.is_empty()) {
            (false, true) => report.passed(out, what, Duration::ZERO),
            (true, _) => {
                report.fell(out, what, "the summary is missing".to_owned(), String::new(), Duration::ZERO)
            }
            (_, false) => {
                let reason = format!("required operations are not declared: {}", missing.join(", "));
                report.fell(out, what, reason, String::new(), Duration::ZERO)
            }
        }
    }

    /// Checks that validation fails when each required parameter is omitted in turn.
    async fn wrong_parameters(&mut self, report: &mut Report, out: &mut Out) -> Result<(), Failure> {
        let given = |name: &String| self.instance.parameters.contains_key(name);
        let required = self.description.parameters.iter().filter(|parameter| parameter.required);
        let required: Vec<_> = required.map(|parameter| parameter.name.clone()).filter(given).collect();
        if required.is_empty() {
            return report.skipped(out, "invalid parameters are rejected", "no parameter is required");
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

    async fn roles(&mut self, report: &mut Report, out: &mut Out) -> Result<(), Failure> {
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
    async fn is_seen_to_be_gone(&mut self, report: &mut Report, out: &mut Out) -> Result<(), Failure> {
        let start = Instant::now();
        let (what, outcome) =
            ("is-alive fails when stopped", self.call(Verb::IsAlive, self.deadline).await?);
        if outcome.is_good() {
            let reason = format!("`is-alive` on a stopped resource returned: {outcome}");
            return report.fell(out, what, reason, outcome.output, start.elapsed());
        }
        report.passed(out, what, start.elapsed())
    }

    /// Checks that `offline` cleans up after a forced termination. Not every type supports `terminate`, so an
    /// explicit rejection skips the step.
    async fn terminate(&mut self, report: &mut Report, out: &mut Out) -> Result<(), Failure> {
        let (what, done) = ("terminate while running", Expected::Done);
        if !self.step(report, out, "online again", Verb::Online, done).await? {
            return Ok(());
        }
        let start = Instant::now();
        let outcome = self.call(Verb::Terminate, self.deadline).await?;
        if Expected::Refused.is_met_by(&outcome) {
            report.skipped(out, what, &outcome.to_string())?;
        } else {
            self.judge(report, out, what, Verb::Terminate, done, outcome, start.elapsed())?;
        }
        self.step(report, out, "offline succeeds after terminate", Verb::Offline, done).await?;
        let what = "not running after terminate";
        self.step(report, out, what, Verb::Probe, Expected::DoesNotRun).await?;
        Ok(())
    }

    /// Checks that a call that exceeds its deadline returns, and that `offline` cleans up after it.
    async fn cut_short(&mut self, report: &mut Report, out: &mut Out) -> Result<(), Failure> {
        let start = Instant::now();
        let outcome = self.call(Verb::Online, TOO_SHORT).await?;
        let what = "an interrupted online returns";
        let cut = matches!(outcome.verdict, Verdict::Done | Verdict::Failed { failure: Reason::TimedOut });
        match cut {
            true => report.passed(out, what, start.elapsed())?,
            false => report.fell(out, what, outcome.to_string(), outcome.output, start.elapsed())?,
        }
        self.step(report, out, "offline cleans up after the interruption", Verb::Offline, Expected::Done).await?;
        let what = "not running after the cleanup";
        self.step(report, out, what, Verb::Probe, Expected::DoesNotRun).await?;
        Ok(())
    }
}
