//! Builds the response of the API: availability, incidents and timelines for a period.

use crate::periods::{Period, build_periods};
use crate::phases::{QuorumGap, build_phases};
use crate::store::Store;
use crate::to_ms;
use api::{GroupHistory, History, HistoryPeriod, Incident, IncidentCause, PhaseKind};
use model::desired::ExclusiveClaim;
use model::stored::ClusterState;
use model::{GroupName, Timestamp};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;

/// The part of the history to return.
#[derive(Debug, Clone)]
pub struct Selection {
    /// Only this group.
    pub group: Option<GroupName>,
    /// The start of the period.
    pub since: Timestamp,
    /// The end of the period, which must not be in the future.
    pub until: Timestamp,
    /// The positions of the incidents to return; the newest is 0.
    pub incidents: Range<usize>,
    /// The positions of the groups that get a timeline.
    pub timelines: Range<usize>,
}

/// Builds the history. `no_quorum_since` is set while the responding node has no quorum.
pub fn build_history(
    store: &Store,
    state: &ClusterState,
    selection: &Selection,
    now: Timestamp,
    no_quorum_since: Option<Timestamp>,
) -> History {
    let Selection { since, until, .. } = *selection;
    let names: BTreeSet<&GroupName> =
        state.spec.groups.iter().map(|spec| &spec.name).chain(store.group_names()).collect();
    let (mut groups, mut gaps) = (Vec::new(), store.quorum_gaps());
    for name in names.into_iter().filter(|name| selection.group.as_ref().is_none_or(|group| group == *name)) {
        let mut periods = build_periods(store.observations_of(Some(name)), &gaps, now);
        let current = periods.last().map(|period| period_to_api(period, now));
        periods.retain(|period| period.start <= until && period.end.is_none_or(|end| end >= since));
        let summary = GroupHistory { current, ..summarize_group(state, name, &periods, selection) };
        if selection.group.is_some() || summary.incidents > 0 || state.spec.group(name).is_some() {
            groups.push((summary, name, periods));
        }
    }
    groups.sort_by_key(|(summary, ..)| Reverse(summary.downtime_ms));
    let all = groups.iter().flat_map(|(_, name, periods)| periods.iter().map(move |period| (*name, period)));
    let mut outages: Vec<_> = all.filter(|(_, period)| period.outage.is_some()).collect();
    outages.sort_by_key(|(name, period)| (Reverse(period.start), *name));
    gaps.extend(no_quorum_since.map(|lost| (lost, now)));
    let page = outages.iter().skip(selection.incidents.start).take(selection.incidents.len());
    let incidents = page.filter_map(|(name, period)| incident_to_api(name, period, &gaps, now)).collect();
    let incident_count = outages.len() as u64;
    let groups = groups.into_iter().enumerate().map(|(index, (summary, _, periods))| {
        let timeline = periods.iter().filter(|_| selection.timelines.contains(&index));
        GroupHistory { timeline: timeline.map(|period| period_to_api(period, now)).collect(), ..summary }
    });
    History {
        since: since.to_string(),
        until: until.to_string(),
        is_recording: state.supports_protocol(3),
        groups: groups.collect(),
        incidents,
        incident_count,
    }
}

/// The virtual IPs of a group.
pub(crate) fn group_addresses(state: &ClusterState, group: &GroupName) -> Vec<IpAddr> {
    let resources = state.spec.group(group).into_iter().flat_map(|spec| &spec.resources);
    let addresses = resources.filter_map(|resource| match resource.exclusive_claim()? {
        (_, ExclusiveClaim::Address(address)) => Some(address),
        _ => None,
    });
    addresses.collect()
}

fn summarize_group(
    state: &ClusterState,
    name: &GroupName,
    periods: &[Period<'_>],
    selection: &Selection,
) -> GroupHistory {
    let overlap_ms = |period: &Period<'_>| period.overlap_ms(selection.since, selection.until);
    let outages = || periods.iter().filter(|period| period.outage.is_some());
    let uptime_ms: u64 = periods.iter().filter(|period| period.kind.is_online()).map(overlap_ms).sum();
    let downtime_ms: u64 = outages().map(overlap_ms).sum();
    let total_ms = uptime_ms + downtime_ms;
    GroupHistory {
        name: name.to_string(),
        addresses: group_addresses(state, name).iter().map(ToString::to_string).collect(),
        current: None,
        availability_percent: (total_ms > 0).then(|| uptime_ms as f64 * 100.0 / total_ms as f64),
        uptime_ms,
        downtime_ms,
        incidents: outages().count() as u64,
        failovers: outages().filter(|period| period.is_failover()).count() as u64,
        timeline: Vec::new(),
    }
}

fn period_to_api(period: &Period<'_>, now: Timestamp) -> HistoryPeriod {
    HistoryPeriod {
        kind: period.kind,
        start: period.start.to_string(),
        end: period.end.map(|end| end.to_string()),
        duration_ms: to_ms(period.end.unwrap_or(now).since(period.start)),
        node: period.node.map(ToString::to_string),
    }
}

fn incident_to_api(
    group: &GroupName,
    period: &Period<'_>,
    gaps: &[QuorumGap],
    now: Timestamp,
) -> Option<Incident> {
    let outage = period.outage?;
    let HistoryPeriod { start, end, duration_ms, node, .. } = period_to_api(period, now);
    let phases = build_phases(period, &outage, gaps, now);
    let cause = match outage.cause {
        IncidentCause::LeaseExpired if phases.iter().any(|part| part.phase == PhaseKind::NoQuorum) => {
            IncidentCause::NoQuorum
        }
        cause => cause,
    };
    let mut reason = describe_cause(cause, node.as_deref().unwrap_or_default(), outage.detail);
    if let Some(failure) = period.failure.filter(|failure| failure.detail != outage.detail) {
        reason = format!("{reason}; then a failure on {}: {}", failure.node, failure.detail);
    }
    Some(Incident {
        group: group.to_string(),
        start,
        end,
        duration_ms,
        cause,
        reason,
        node,
        recovered_on: period.recovery.map(|(_, node)| node.to_string()),
        is_failover: period.is_failover(),
        is_unconfirmed: outage.is_unconfirmed,
        phases,
    })
}

fn describe_cause(cause: IncidentCause, node: &str, detail: &str) -> String {
    let summary = match cause {
        IncidentCause::NodeLost => format!("node {node} was lost"),
        IncidentCause::NoQuorum => format!("node {node} lost quorum"),
        IncidentCause::LeaseExpired => format!("the lease of {node} expired"),
        IncidentCause::Failure => format!("failure on {node}"),
        IncidentCause::Stopped => format!("stopped on {node}"),
        IncidentCause::Shutdown => format!("the daemon of {node} shut down"),
        IncidentCause::NotStarted => "the group was set online, but did not start promptly".to_owned(),
        IncidentCause::Unknown | IncidentCause::Other(_) => format!("{node} has not reported the cause"),
    };
    if detail.is_empty() { summary } else { format!("{summary}: {detail}") }
}
