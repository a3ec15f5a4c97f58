//! Renders the outage history: the availability of each group, the incidents, and the state changes of one group.

use super::{labelled_lines, or_dash};
use crate::paint::{Tone, sanitize, tone};
use crate::table::table;
use api::{GroupHistory, History, HistoryPeriod, Incident};
use model::HumanDuration;

/// Renders page `page` of a history with `limit` incidents on a page.
pub(crate) fn render_history(history: &History, page: u32, limit: u32, width: Option<u16>) -> String {
    let mut parts = vec![format!("From {} to {}\n", sanitize(&history.since), sanitize(&history.until))];
    if page == 1 && !history.groups.is_empty() {
        let header = ["GROUP", "AVAILABILITY", "DOWNTIME", "INCIDENTS", "FAILOVERS", "NOW"];
        parts.push(table(&header, history.groups.iter().map(availability_row).collect(), width));
    }
    parts.extend(history.incidents.iter().map(|incident| render_incident(incident, width)));
    let pages = history.incident_count.div_ceil(u64::from(limit.max(1)));
    if pages == 0 {
        parts.push("No incidents.\n".to_owned());
    } else if u64::from(page) < pages {
        parts.push(format!(
            "Page {page} of {pages}. For older incidents, add `--page {}`.\n",
            u64::from(page) + 1
        ));
    } else if u64::from(page) > pages {
        parts.push(format!("There is no page {page}. The oldest incidents are on `--page {pages}`.\n"));
    } else if page > 1 {
        parts.push(format!("Page {page} of {pages}.\n"));
    }
    let timeline = history.groups.first().map(|group| group.timeline.as_slice()).unwrap_or_default();
    if page == 1 && !timeline.is_empty() {
        let latest = timeline.iter().rev().take(limit as usize);
        parts.push(table(&["TIME", "CHANGE", "NODE", "DURATION"], latest.map(change_row).collect(), width));
    }
    parts.join("\n")
}

fn availability_row(group: &GroupHistory) -> Vec<String> {
    let current = group.current.as_ref().map(|now| format!("{} since {}", now.kind.state_name(), now.start));
    vec![
        sanitize(&group.name),
        group.describe_availability(),
        HumanDuration::from_ms(group.downtime_ms).to_string(),
        group.incidents.to_string(),
        group.failovers.to_string(),
        or_dash(current.as_deref()),
    ]
}

fn render_incident(incident: &Incident, width: Option<u16>) -> String {
    let duration = HumanDuration::from_ms(incident.duration_ms);
    let title = sanitize(&format!("{}  {} down for {duration}", incident.start, incident.group));
    let facts = [
        ("  cause", sanitize(&incident.reason)),
        ("  phases", sanitize(&incident.describe_phases())),
        ("  outcome", sanitize(&incident.describe_outcome())),
    ];
    let emphasis = if incident.end.is_some() { Tone::Strong } else { Tone::Bad };
    format!("{}\n{}", tone(&title, emphasis), labelled_lines(&facts, width))
}

fn change_row(period: &HistoryPeriod) -> Vec<String> {
    vec![
        sanitize(&period.start),
        sanitize(period.kind.as_str()),
        or_dash(period.node.as_deref()),
        HumanDuration::from_ms(period.duration_ms).to_string(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paint::paint;

    #[test]
    fn history_shows_phases_and_next_page_and_escapes_control_characters() {
        let history = serde_json::json!({"since": "A", "until": "B", "is_recording": true, "incident_count": 2,
            "groups": [{"name": "web", "addresses": [], "availability_percent": 99.999_99, "uptime_ms": 1,
                "downtime_ms": 1500, "incidents": 2, "failovers": 1, "timeline": []}],
            "incidents": [{"group": "web", "start": "S", "end": "E", "duration_ms": 1500, "cause": "failure",
                "reason": "bad\u{1b}[2J", "node": "n1", "recovered_on": "n2", "is_failover": true,
                "is_unconfirmed": false, "phases": [{"phase": "lease-wait", "duration_ms": 1500}]}]});
        let history: History = serde_json::from_value(history).unwrap();
        let past_end = render_history(&History { incidents: Vec::new(), ..history.clone() }, 9, 1, None);
        assert!(
            past_end.ends_with("There is no page 9. The oldest incidents are on `--page 2`.\n"),
            "{past_end}"
        );
        let text = paint(&render_history(&history, 1, 1, None), false);
        for expected in
            ["99.9999%", "web down for 1.5 s", "lease wait 1.5 s", "failed over to n2", "--page 2"]
        {
            assert!(text.contains(expected), "{expected}: {text}");
        }
        assert!(!text.contains('\u{1b}'), "{text:?}");
    }
}
