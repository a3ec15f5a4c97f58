//! Wrong forecasts: what the client sees after the loss of a member, compared with what `status` predicted.

use std::time::Duration;

use super::{Violation, interruption};
use crate::client::{Acknowledgement, Instance, OUTAGE_THRESHOLD};
use crate::status::{GroupStatus, Loss, Outcome};
use crate::topology::HostId;

/// Added to the predicted wait, for the election, the start of the resources and the client's timeout.
const START_ALLOWANCE: Duration = Duration::from_secs(10);

/// How long a prediction of "no change" is watched: several leases, so that delayed effects are seen.
pub(crate) const WATCH_TIME: Duration = Duration::from_secs(7);

/// The events observed since the loss of a member.
#[derive(Debug)]
pub(crate) struct Observation<'a> {
    pub(crate) lost_at: Duration,
    pub(crate) now: Duration,
    /// The instance that served the client before.
    pub(crate) before: &'a Instance,
    /// The writes that were sent after the loss.
    pub(crate) writes: &'a [Acknowledgement],
    /// The longest time without an ARP reply for the virtual IP.
    pub(crate) address_outage: Duration,
    /// Whether a fault is in force for which the forecast assumes the worst (docs/forecast.md).
    pub(crate) has_partial_fault: bool,
}

/// The forecast for `group` if `member` is lost; `None` if the status has no forecast. That includes a group that runs
/// only in part, although the client may be served.
pub(crate) fn from_status(group: &GroupStatus, member: HostId) -> Option<Loss> {
    let node = member.to_string();
    let protection = group.protection.as_ref().filter(|protection| protection.state != "inactive")?;
    let listed = protection.losses.iter().find(|loss| loss.node == node).cloned();
    Some(listed.unwrap_or(Loss { node, outcome: Outcome::Continues, successor: None, after_ms: None }))
}

/// The forecast of an older program: `planned` is where `plan --if node:MEMBER=down` places the group.
pub(crate) fn from_plan(group: &GroupStatus, member: HostId, planned: Option<&str>) -> Loss {
    let node = member.to_string();
    let after_ms = group.if_lost.as_ref().and_then(|if_lost| if_lost.after_ms);
    let (outcome, successor, after_ms) = match planned.filter(|planned| *planned != node) {
        None => (Outcome::Down, None, None),
        planned if planned == group.owner.as_deref() => (Outcome::Continues, None, None),
        planned => (Outcome::Takeover, planned.map(str::to_owned), after_ms),
    };
    Loss { node, outcome, successor, after_ms }
}

/// A cluster whose status is green must survive the loss of any member.
pub(crate) fn check_green(forecast: &Loss) -> Result<(), Violation> {
    if forecast.outcome != Outcome::Down {
        return Ok(());
    }
    let text =
        format!("the status is green, but the service would not survive the loss of {}", forecast.node);
    Err(Violation::MissingAlarm(text))
}

/// Returns whether the forecast is confirmed; `false` means that it is too early to know.
pub(crate) fn check(forecast: &Loss, seen: &Observation<'_>) -> Result<bool, Violation> {
    let wrong = |actual: String| {
        let text = format!("for the loss of {} it was \"{forecast}\", but {actual}", forecast.node);
        Err(Violation::WrongForecast(text))
    };
    let elapsed = seen.now.saturating_sub(seen.lost_at);
    let serving = seen.writes.last().filter(|write| seen.now.saturating_sub(write.at) < OUTAGE_THRESHOLD);
    let serving = serving.map(|write| &write.instance);
    if forecast.outcome == Outcome::Continues
        && let Some(interruption) = interruption::find(seen.before, seen.writes, seen.address_outage)
    {
        return wrong(interruption);
    }
    if elapsed < WATCH_TIME && forecast.outcome != Outcome::Takeover {
        return Ok(false);
    }
    let deadline = Duration::from_millis(forecast.after_ms.unwrap_or(0)) + START_ALLOWANCE;
    match (forecast.outcome, serving) {
        (Outcome::Down, None) => Ok(true),
        (Outcome::Down, Some(_)) if seen.has_partial_fault => Ok(true),
        (Outcome::Down, Some(instance)) => wrong(format!("{} serves it", instance.node)),
        (_, Some(instance))
            if forecast.successor.as_ref().is_some_and(|node| *node != instance.node.to_string()) =>
        {
            wrong(format!("{} serves it", instance.node))
        }
        (_, Some(_)) => Ok(true),
        (_, None) if elapsed > deadline => wrong(format!("the service is down after {elapsed:.1?}")),
        (_, None) => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::{IfLost, Status};

    fn forecast(outcome: Outcome, successor: Option<&str>) -> Loss {
        Loss {
            node: "n1".to_owned(),
            outcome,
            successor: successor.map(str::to_owned),
            after_ms: Some(1_500),
        }
    }

    /// `Some(confirmed)`, or `None` for a violation. The loss is at second 0, when `n2/a` served.
    fn verdict(forecast: &Loss, now: u64, write: Option<(u64, &str)>, outage_ms: u64) -> Option<bool> {
        let writes = Vec::from_iter(write.map(|(second, instance)| {
            let at = Duration::from_secs(second);
            Acknowledgement { id: 1, sent: at, at, instance: Instance::parse(instance).unwrap() }
        }));
        let seen = Observation {
            lost_at: Duration::ZERO,
            now: Duration::from_secs(now),
            before: &Instance::parse("n2/a").unwrap(),
            writes: &writes,
            address_outage: Duration::from_millis(outage_ms),
            has_partial_fault: false,
        };
        check(forecast, &seen).ok()
    }

    #[test]
    fn takeover_must_match_predicted_time_and_node() {
        let takeover = forecast(Outcome::Takeover, Some("n3"));
        assert_eq!(verdict(&takeover, 2, Some((2, "n3/b")), 1_500), Some(true));
        assert_eq!(verdict(&takeover, 11, None, 0), Some(false));
        assert_eq!(verdict(&takeover, 12, None, 0), None);
        assert_eq!(verdict(&takeover, 2, Some((2, "n2/b")), 1_500), None);
    }

    #[test]
    fn continuing_group_is_neither_restarted_nor_interrupted() {
        let continues = forecast(Outcome::Continues, None);
        assert_eq!(verdict(&continues, 3, Some((3, "n2/a")), 0), Some(false));
        assert_eq!(verdict(&continues, 8, Some((8, "n2/a")), 0), Some(true));
        assert_eq!(verdict(&continues, 3, Some((3, "n2/b")), 0), None);
        assert_eq!(verdict(&continues, 3, Some((3, "n2/a")), 300), None);
        assert_eq!(verdict(&continues, 12, Some((1, "n2/a")), 0), None);
    }

    #[test]
    fn interruption_must_end() {
        let interrupted = forecast(Outcome::Interrupted, None);
        assert_eq!(verdict(&interrupted, 8, Some((8, "n2/b")), 4_000), Some(true));
        assert_eq!(verdict(&interrupted, 12, Some((1, "n2/a")), 0), None);
    }

    #[test]
    fn pessimistic_forecast_is_violation() {
        let down = forecast(Outcome::Down, None);
        assert_eq!(verdict(&down, 8, Some((1, "n2/a")), 0), Some(true));
        assert_eq!(verdict(&down, 8, Some((8, "n3/b")), 0), None);
    }

    #[test]
    fn green_status_promises_a_failover() {
        assert_eq!(check_green(&forecast(Outcome::Takeover, Some("n3"))), Ok(()));
        assert!(check_green(&forecast(Outcome::Down, None)).is_err());
    }

    #[test]
    fn inactive_group_has_no_forecast() {
        let mut group = Status::healthy("n1").groups.remove(0);
        let protection = group.protection.as_mut().unwrap();
        (protection.state, protection.losses) = ("inactive".to_owned(), Vec::new());
        assert_eq!(from_status(&group, HostId(3)), None);
    }

    #[test]
    fn both_kinds_of_program_have_a_forecast() {
        let mut group = Status::healthy("n1").groups.remove(0);
        let takeover = from_status(&group, HostId(2)).unwrap();
        assert_eq!(takeover.to_string(), "takeover by n3 after 1450 ms");
        assert_eq!(from_status(&group, HostId(3)).unwrap().outcome, Outcome::Continues);

        (group.protection, group.if_lost) =
            (None, Some(IfLost { after_ms: Some(1450), reason: String::new() }));
        assert_eq!(from_status(&group, HostId(2)), None);
        assert_eq!(from_plan(&group, HostId(2), Some("n3")), takeover);
        assert_eq!(from_plan(&group, HostId(2), Some("n2")).outcome, Outcome::Down);
        assert_eq!(from_plan(&group, HostId(3), Some("n2")).outcome, Outcome::Continues);
    }
}
