//! Validates event queries, matches events against them, and divides the results into pages.

use api::{EventQuery, Problem, ProblemKind, is_about_node};
use events::Level;
use model::desired::parse_duration;
use model::stored::EventRecord;
use model::{NodeName, Timestamp};
use node_data::clock;

/// The number of events that are returned if the query has no limit.
const DEFAULT_LIMIT: u32 = 1_000;
/// The maximum number of events in one response.
pub(super) const EVENTS_MAX: u32 = 10_000;
/// The maximum length of a search text.
const TEXT_CHARS_MAX: usize = 200;

/// A position in the merged log. Its text form is `TIME,NODE,SEQ`.
type Cursor = (Timestamp, NodeName, u64);

/// A parsed and validated event query.
#[derive(Debug, Clone)]
pub(crate) struct EventFilter {
    pub(super) since: Option<Timestamp>,
    pub(super) until: Option<Timestamp>,
    level: Option<Level>,
    lowercase_text: Option<String>,
    before: Option<Cursor>,
    pub(super) query: EventQuery,
}

fn bad_request(text: String) -> Problem {
    Problem::new(ProblemKind::BadRequest, text)
}

fn parse_level(text: &str) -> Option<Level> {
    [Level::Information, Level::Warning, Level::Error, Level::Critical]
        .into_iter()
        .find(|level| level.as_str() == text)
}

fn parse_time(text: &str, now: Timestamp) -> Result<Timestamp, Problem> {
    let Some(ago) = parse_duration(text) else {
        return text.parse().or_else(|_| format!("{text}T00:00:00Z").parse()).map_err(|_| {
            bad_request(format!(
                "`{text}` is neither a time such as 2026-11-22T18:30:00Z, a date such as 2026-11-22, nor a duration \
                 such as 15m"
            ))
        });
    };
    let ago_ms = u64::try_from(ago.as_millis()).unwrap_or(u64::MAX);
    Ok(Timestamp::from_unix_ms(now.unix_ms().saturating_sub(ago_ms)))
}

/// Parses the bounds of a period. Each is a timestamp, a date (midnight UTC), or a duration before `now`.
pub(crate) fn parse_period(
    since: Option<&str>,
    until: Option<&str>,
    now: Timestamp,
) -> Result<(Option<Timestamp>, Option<Timestamp>), Problem> {
    let parse = |text: Option<&str>| text.map(|text| parse_time(text, now)).transpose();
    match (parse(since)?, parse(until)?) {
        (Some(since), Some(until)) if since > until => {
            Err(bad_request(format!("the period is empty: `since` ({since}) is after `until` ({until})")))
        }
        period => Ok(period),
    }
}

fn parse_cursor(text: &str) -> Option<Cursor> {
    let (time, rest) = text.split_once(',')?;
    let (node, seq) = rest.split_once(',')?;
    Some((time.parse().ok()?, node.parse().ok()?, seq.parse().ok()?))
}

impl EventFilter {
    pub(crate) fn new(query: EventQuery) -> Result<Self, Problem> {
        let (since, until) = parse_period(query.since.as_deref(), query.until.as_deref(), clock::wall())?;
        let level = query.level.as_deref().map(|text| {
            parse_level(text).ok_or_else(|| {
                bad_request(format!(
                    "`{text}` is not a level: expected information, warning, error or critical"
                ))
            })
        });
        let before = query.before.as_deref().map(|text| {
            parse_cursor(text).ok_or_else(|| {
                bad_request("`before` is not a cursor: expected the TIME,NODE,SEQ of an event".to_owned())
            })
        });
        let (level, before) = (level.transpose()?, before.transpose()?);
        if query.text.as_ref().is_some_and(|text| text.chars().count() > TEXT_CHARS_MAX) {
            return Err(bad_request(format!("the search text is longer than {TEXT_CHARS_MAX} characters")));
        }
        if let Some(node) = &query.about {
            api_server::body::parse::<NodeName>(node)?;
        }
        let lowercase_text = query.text.as_deref().map(str::to_lowercase);
        Ok(Self { since, until, level, lowercase_text, before, query })
    }

    pub(crate) fn matches(&self, event: &EventRecord) -> bool {
        // The events of one node are listed in log order, and merged events by time.
        let precedes = |(time, node, seq): &Cursor| match self.query.node {
            Some(_) => event.seq < *seq,
            None => (event.time, &event.node, event.seq) < (*time, node, *seq),
        };
        let contains =
            |text: &str| [&event.text, &event.name].iter().any(|field| field.to_lowercase().contains(text));
        self.since.is_none_or(|since| event.time >= since)
            && self.until.is_none_or(|until| event.time <= until)
            && self.before.as_ref().is_none_or(precedes)
            && self.query.id.is_none_or(|id| event.id == id)
            && self.query.node.as_ref().is_none_or(|node| event.node.as_str() == node)
            && self.query.group.as_ref().is_none_or(|group| event.group() == Some(group))
            && self.query.about.as_ref().is_none_or(|node| is_about_node(event, node))
            && self.level.is_none_or(|level| parse_level(&event.level).is_some_and(|other| other >= level))
            && self.lowercase_text.as_deref().is_none_or(contains)
    }

    pub(super) fn limit(&self) -> usize {
        self.query.limit.unwrap_or(DEFAULT_LIMIT).min(EVENTS_MAX) as usize
    }

    /// The number of events to fetch: one more than a page shows whether there is another page.
    pub(super) fn fetch_limit(&self) -> u32 {
        self.query.limit.unwrap_or(DEFAULT_LIMIT).saturating_add(1).min(EVENTS_MAX)
    }

    /// Keeps the last page of the sorted `events`. Returns the cursor of the preceding page, if there is one.
    pub(crate) fn keep_last_page(&self, events: &mut Vec<EventRecord>) -> Option<String> {
        let has_older = events.len() >= self.fetch_limit() as usize;
        events.drain(..events.len().saturating_sub(self.limit()));
        let oldest = events.first().filter(|_| has_older)?;
        Some(format!("{},{},{}", oldest.time, oldest.node, oldest.seq))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn filter(query: Value) -> Result<EventFilter, Problem> {
        EventFilter::new(serde_json::from_value(query).unwrap())
    }

    fn event(seq: u64, text: &str, fields: &Value) -> EventRecord {
        let record = json!({"seq": seq, "node": "n1", "time": "2026-11-22T18:30:00Z", "id": 1, "name": "NODE_DOWN",
            "level": "error", "text": text, "fields": fields});
        serde_json::from_value(record).unwrap()
    }

    #[test]
    fn event_search_matches_text_time_and_subject_node() {
        let lost = event(1, "Node n2 is DOWN (Größe).", &json!({"node": "n2"}));
        for (query, expected) in [
            (json!({"text": "is down (grÖ"}), true),
            (json!({"text": "node_down"}), true),
            (json!({"text": ".*"}), false),
            (json!({"about": "n2"}), true),
            (json!({"about": "n1"}), false),
            (json!({"until": "2026-11-22T19:30:00+01:00"}), true),
            (json!({"since": "2026-11-22", "until": "2026-11-23"}), true),
            (json!({"until": "2026-11-22"}), false),
            (json!({"until": "2026-11-22T18:29:59Z"}), false),
        ] {
            assert_eq!(filter(query.clone()).unwrap().matches(&lost), expected, "{query}");
        }
        assert!(filter(json!({"about": "n1"})).unwrap().matches(&event(2, "Quorum lost.", &json!({}))));
    }

    #[test]
    fn event_pages_cover_events_with_equal_times_exactly_once() {
        let (mut before, mut pages) = (None::<String>, Vec::new());
        while pages.is_empty() || before.is_some() {
            let filter = filter(json!({"limit": 2, "before": before})).unwrap();
            let all = (1..=4).map(|seq| event(seq, "", &json!({})));
            let mut page: Vec<_> = all.filter(|event| filter.matches(event)).collect();
            before = filter.keep_last_page(&mut page);
            pages.push(page.iter().map(|event| event.seq).collect::<Vec<_>>());
        }
        assert_eq!(pages, [[3, 4], [1, 2]]);
    }

    #[test]
    fn invalid_event_searches_are_refused() {
        for query in [
            json!({"until": "noon"}),
            json!({"since": "1h", "until": "2h"}),
            json!({"before": "7"}),
            json!({"about": "a b"}),
            json!({"text": "x".repeat(201)}),
        ] {
            assert_eq!(filter(query.clone()).unwrap_err().kind, ProblemKind::BadRequest, "{query}");
        }
    }
}
