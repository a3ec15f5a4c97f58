//! Missing alarms: a node reports nothing although the service is down or has lost its protection.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Violation;
use crate::names;
use crate::status::{GroupStatus, Status};
use crate::topology::HostId;

pub(crate) const ALARM_DEADLINE: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Problem {
    Outage,
    Unprotected,
}

/// Tracks for how long each node has failed to report a problem of the service.
#[derive(Debug)]
pub(crate) struct AlarmOracle {
    group: &'static str,
    /// The group that `group` follows, or else `group` itself. An alarm may name either.
    leading_group: &'static str,
    unreported_since: BTreeMap<(HostId, Problem), Duration>,
}

impl AlarmOracle {
    pub(crate) fn new(group: &'static str, leading_group: &'static str) -> Self {
        Self { group, leading_group, unreported_since: BTreeMap::new() }
    }

    /// Takes the response of `node` to a status request at `now`. `last_write` is the time of the last
    /// acknowledged write: the outage, if any, began then. For a stalled service it is the time by which the cluster can
    /// know of the outage.
    pub(crate) fn observe(
        &mut self,
        now: Duration,
        node: HostId,
        status: Option<&Status>,
        last_write: Duration,
    ) -> Result<(), Violation> {
        // Without a response or without quorum, the status is not green.
        let status = status.filter(|status| status.is_quorate());
        let unprotected = |status: &Status| {
            let mut groups =
                [self.group, self.leading_group].into_iter().filter_map(|name| status.group(name));
            status.alarms.is_empty() && groups.any(|group| group.unprotected_reason().is_some())
        };
        let problems = [
            (Problem::Outage, status.is_some_and(|status| !self.reports_outage(status)), last_write),
            (Problem::Unprotected, status.is_some_and(unprotected), Duration::ZERO),
        ];
        for (problem, is_unreported, earliest) in problems {
            if !is_unreported {
                self.unreported_since.remove(&(node, problem));
                continue;
            }
            let since = *self.unreported_since.entry((node, problem)).or_insert(now);
            let duration = now.saturating_sub(since.max(earliest));
            if duration > ALARM_DEADLINE {
                if problem == Problem::Outage && status.is_some_and(|status| self.shows_online(status)) {
                    let (group, seconds) = (self.group, duration.as_secs());
                    let text =
                        format!("{group} has been down for {seconds} s, and {node} shows it as online");
                    return Err(Violation::HiddenOutage(text));
                }
                let state = if problem == Problem::Outage { "down" } else { "unprotected" };
                let (group, seconds) = (self.group, duration.as_secs());
                let text =
                    format!("{group} has been {state} for {seconds} s, and {node} shows no alarm for it");
                return Err(Violation::MissingAlarm(text));
            }
        }
        Ok(())
    }

    /// Whether every node reported an outage in its latest status.
    pub(crate) fn is_outage_reported(&self) -> bool {
        self.unreported_since.keys().all(|(_, problem)| *problem != Problem::Outage)
    }

    /// Whether the status says that the service works.
    fn shows_online(&self, status: &Status) -> bool {
        let works = |group: &GroupStatus| {
            let has_problem = group.replication.iter().any(|instance| instance.problem.is_some());
            group.state == "online" && group.degraded.is_none() && !has_problem
        };
        [self.group, self.leading_group].into_iter().all(|name| status.group(name).is_some_and(works))
    }

    /// The leader must name the group, and not show it as online: an alarm about its protection reports no outage.
    /// Another node may be cut off from the leader, so any alarm will do.
    fn reports_outage(&self, status: &Status) -> bool {
        let names_group = |text: &str| {
            text.split(|c: char| !c.is_alphanumeric() && c != '-')
                .map(names::original)
                .any(|word| word == self.group || word == self.leading_group)
        };
        if !status.is_leader() {
            return !status.alarms.is_empty();
        }
        !self.shows_online(status) && status.alarms.iter().any(|alarm| names_group(&alarm.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first second at which the oracle fires, if the last write is acknowledged at second `outage_from`.
    fn fires_at(outage_from: u64, status: impl Fn(u64) -> Option<Status>) -> Option<u64> {
        let mut oracle = AlarmOracle::new("web", "web");
        (0..100).find(|&second| {
            let [now, last_write] = [second, second.min(outage_from)].map(Duration::from_secs);
            oracle.observe(now, HostId(1), status(second).as_ref(), last_write).is_err()
        })
    }

    #[test]
    fn outage_without_alarm_is_violation_after_deadline() {
        assert_eq!(fires_at(10, |_| Some(Status::healthy("n1"))), Some(41));
        assert_eq!(fires_at(10, |_| Some(Status::healthy("n3"))), Some(41));
        assert_eq!(fires_at(100, |_| Some(Status::healthy("n1"))), None);
    }

    #[test]
    fn leader_alarm_must_name_group() {
        let alarm = |node, text| {
            let mut status = Status::healthy(node).with_alarm(text);
            (status.groups[0].name, status.groups[0].state) = ("web-r7".to_owned(), "pending".to_owned());
            fires_at(0, |_| Some(status.clone()))
        };
        assert_eq!(alarm("n1", "group web-r7 is down"), None);
        assert_eq!(alarm("n1", "not heard from; see the website"), Some(31));
        assert_eq!(alarm("n1", "group web is down"), None);
        assert_eq!(alarm("n3", "not heard from"), None);
    }

    #[test]
    fn alarm_does_not_excuse_a_leader_that_shows_the_group_as_online() {
        assert_eq!(
            fires_at(0, |_| Some(Status::healthy("n1").with_alarm("group web is unprotected"))),
            Some(31)
        );
    }

    #[test]
    fn deadline_starts_when_node_responds() {
        assert_eq!(fires_at(0, |second| (second >= 50).then(|| Status::healthy("n1"))), Some(81));
    }

    #[test]
    fn lost_protection_needs_an_alarm() {
        assert_eq!(fires_at(100, |_| Some(Status::healthy("n1").without_protection())), Some(31));
        assert_eq!(fires_at(100, |_| Some(Status::healthy("n1").without_protection().with_alarm("x"))), None);
    }
}
