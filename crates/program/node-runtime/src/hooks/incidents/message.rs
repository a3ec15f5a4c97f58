//! Formats a message about an incident as an email, or as the body of a webhook request.

use super::alert_hold::FIRING_MIN;
use super::incident::{Entry, Incident, Phase, REPEAT_WINDOW};
use super::occurrence::{Occurrence, Severity};
use model::desired::WebhookFormat;
use model::{HumanDuration, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// The maximum number of events that a message lists. Slack accepts 50 blocks, and Teams 28 kB.
const EVENTS_LISTED_MAX: usize = 25;

/// Alertmanager resolves an alert that has not been renewed for this long.
const ALERT_LIFETIME: Duration = Duration::from_secs(3_600);

/// A message about an incident.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Message {
    pub(super) cluster: String,
    pub(super) phase: Phase,
    pub(super) incident: Incident,
    /// The event that names the incident.
    pub(super) main: Occurrence,
    pub(super) time: Timestamp,
}

impl Message {
    pub(super) fn new(cluster: &str, phase: Phase, incident: &Incident, time: Timestamp) -> Option<Self> {
        let main = match phase {
            Phase::Opened | Phase::Updated => incident.main_event(),
            Phase::Repeated | Phase::Resolved => incident.sent.last(),
        };
        Some(Self {
            cluster: cluster.to_owned(),
            phase,
            main: main?.clone(),
            incident: incident.clone(),
            time,
        })
    }

    /// One line of ASCII that consists only of names.
    fn title(&self) -> String {
        let state = match self.phase {
            Phase::Resolved => "resolved",
            _ => self.main.severity.as_str(),
        };
        let suffix = if self.phase == Phase::Updated { " (update)" } else { "" };
        let title = format!("[{}] {state}: {}{suffix}", self.cluster, self.main.headline());
        title.chars().filter(|character| (' '..='~').contains(character)).collect()
    }

    /// The outcome and the events, each on one line.
    fn event_lines(&self) -> Vec<String> {
        let (entries, mut lines) = (&self.incident.entries, Vec::new());
        if let Some(recovered) = self.incident.recovered_at().filter(|_| self.phase == Phase::Resolved) {
            let began = self.incident.opened.min(self.main.time);
            let duration = HumanDuration(Duration::from_secs(recovered.since(began).as_secs().max(1)));
            lines.push(format!(
                "All clear: the incident ended at {recovered}, after {duration}. Its events were:"
            ));
        }
        if self.incident.is_flapping && self.phase != Phase::Resolved {
            lines.push(format!(
                "This failure has recurred since its all-clear. Further repetitions are not reported. The next \
                 all-clear is sent after {} minutes without a failure.",
                REPEAT_WINDOW.as_secs() / 60
            ));
        }
        // Every kind of event is listed before the second event of any kind.
        let position = |index: usize, entry: &Entry| {
            entries[..index]
                .iter()
                .filter(|earlier| earlier.occurrence.event == entry.occurrence.event)
                .count()
        };
        let mut listed: Vec<_> = entries.iter().enumerate().collect();
        listed.sort_by_cached_key(|(index, entry)| {
            (position(*index, entry), Reverse(entry.occurrence.severity))
        });
        listed.truncate(EVENTS_LISTED_MAX);
        listed.sort_by_key(|(index, entry)| (entry.occurrence.time, *index));
        for (_, Entry { occurrence, ended, .. }) in &listed {
            let Occurrence { time, node, name, event, text, .. } = occurrence;
            let state = if ended.is_none() && self.phase != Phase::Opened { ", still active" } else { "" };
            lines.push(match occurrence.affected_node() {
                Some(node) => format!("{time} {node} {name} ({event}{state}): {text}"),
                None => format!("{time} {name} ({event}, reported by {node}{state}): {text}"),
            });
        }
        if listed.len() < entries.len() {
            lines.push("Further events are omitted; `steadfast events` lists them.".to_owned());
        }
        lines
    }

    /// The events, followed by the cause and the remedy of the main event.
    fn all_lines(&self) -> Vec<String> {
        let mut lines = self.event_lines();
        if let Some(entry) = events::entry(self.main.event).filter(|_| self.phase != Phase::Resolved) {
            lines.extend([format!("Cause: {}", entry.cause), format!("Remedy: {}", entry.remedy)]);
        }
        lines
    }

    /// The subject and the body of an email.
    pub(super) fn to_email(&self) -> (String, String) {
        (self.title(), format!("{}\n\nIncident {}.\n", self.all_lines().join("\n\n"), self.incident.id))
    }

    /// The bodies of the webhook requests, in order. Only PagerDuty uses `routing_key` and the cluster's `protocol`.
    pub(super) fn to_requests(&self, format: WebhookFormat, routing_key: &str, protocol: u32) -> Vec<Value> {
        match format {
            WebhookFormat::Alertmanager => vec![self.alertmanager_alerts()],
            WebhookFormat::Pagerduty => self.pagerduty_events(routing_key, protocol),
            WebhookFormat::Teams => vec![self.teams_card()],
            // A recipient of the format `event` receives no incidents.
            WebhookFormat::Slack | WebhookFormat::Event => vec![self.slack_blocks()],
        }
    }

    /// The labels identify an alert. If the main event has changed, the alert of the earlier one is resolved.
    fn alertmanager_alerts(&self) -> Value {
        let labels = |main: &Occurrence| {
            let mut labels = json!({
                "alertname": main.name, "severity": short_severity(main.severity), "cluster": self.cluster,
                "incident": self.incident.id, "service": "steadfast",
            });
            if let Some(node) = main.affected_node() {
                labels["node"] = node.into();
            }
            if let Some(group) = main.group() {
                labels["group"] = group.into();
            }
            labels
        };
        let starts = self.incident.opened.min(self.time);
        let alert = |labels: Value, ends: Timestamp| {
            json!({
                "labels": labels,
                "annotations": { "summary": self.main.text, "description": self.all_lines().join("\n") },
                "startsAt": starts.to_string(),
                "endsAt": ends.to_string(),
            })
        };
        // Alertmanager resolves an alert only if its end is in the past, by a clock that may be behind this node's.
        let ends = match self.phase {
            Phase::Resolved => self.incident.recovered_at().unwrap_or(self.time).max(starts),
            _ if self.main.event == events::NotificationTest::ENTRY.id => self.time.plus(FIRING_MIN),
            _ => self.time.plus(ALERT_LIFETIME),
        };
        let current = labels(&self.main);
        let replaced = self.incident.sent.last().map(labels).filter(|earlier| *earlier != current);
        let replaced = replaced.map(|earlier| alert(earlier, self.main.time.clamp(starts, self.time)));
        replaced.into_iter().chain([alert(current, ends)]).collect()
    }

    /// PagerDuty only logs a trigger for an open alert, so a higher severity opens a new alert, which replaces the earlier
    /// one. That needs protocol 5, because an older sender would not resolve the new alert.
    fn pagerduty_events(&self, routing_key: &str, protocol: u32) -> Vec<Value> {
        let first = self.incident.sent.first().unwrap_or(&self.main).severity;
        let key = |main: &Occurrence| match format!("steadfast/{}/{}", self.cluster, self.incident.id) {
            key if main.severity > first && protocol >= 5 => format!("{key}/{}", main.severity.as_str()),
            key => key,
        };
        // The latest main event may have been delivered by an attempt that failed afterwards.
        let mut obsolete: BTreeSet<String> = self
            .incident
            .sent
            .iter()
            .chain(self.incident.main_event())
            .chain([&self.main])
            .map(key)
            .collect();
        let trigger = (self.phase != Phase::Resolved).then(|| {
            obsolete.remove(&key(&self.main));
            self.pagerduty_trigger(routing_key, &key(&self.main))
        });
        let resolve =
            |key| json!({ "routing_key": routing_key, "dedup_key": key, "event_action": "resolve" });
        trigger.into_iter().chain(obsolete.into_iter().map(resolve)).collect()
    }

    fn pagerduty_trigger(&self, routing_key: &str, dedup_key: &str) -> Value {
        let mut payload = json!({
            "summary": format!("[{}] {}", self.cluster, self.main.text),
            "source": self.main.affected_node().unwrap_or(&self.cluster),
            "severity": short_severity(self.main.severity), "timestamp": self.main.time.to_string(),
            "group": self.cluster, "class": self.main.name, "custom_details": { "events": self.all_lines() },
        });
        if let Some(group) = self.main.group() {
            payload["component"] = group.into();
        }
        json!({ "routing_key": routing_key, "dedup_key": dedup_key, "event_action": "trigger", "payload": payload })
    }

    /// Plain text and escaping keep event text from becoming a mention or a link.
    fn slack_blocks(&self) -> Value {
        let escape = |text: &str| text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let section = |line: String| json!({ "type": "section", "text": { "type": "plain_text", "text": escape(&line), "emoji": false } });
        let blocks: Vec<_> = [self.title()].into_iter().chain(self.all_lines()).map(section).collect();
        json!({ "text": escape(&self.title()), "mrkdwn": false, "blocks": blocks })
    }

    /// A `TextRun` is not interpreted as Markdown, unlike a `TextBlock`.
    fn teams_card(&self) -> Value {
        let block = |text: String, weight: &str| json!({ "type": "RichTextBlock", "inlines": [{ "type": "TextRun", "text": text, "weight": weight }] });
        let mut body = vec![block(self.title(), "bolder")];
        body.extend(self.all_lines().into_iter().map(|line| block(line, "default")));
        let card = json!({ "type": "AdaptiveCard", "version": "1.2", "body": body });
        let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "content": card });
        json!({ "type": "message", "attachments": [attachment] })
    }
}

/// The severity as PagerDuty and the conventions of Prometheus name it.
fn short_severity(severity: Severity) -> &'static str {
    if severity == Severity::Information { "info" } else { severity.as_str() }
}

#[cfg(test)]
crate::golden::formats!("incidents-message": Message);
