//! `steadfast events --follow`: streams events, and reconnects when the node restarts.

use super::Format;
use super::events::{note_unknown_names, warn_unresponsive};
use crate::exit::Exit;
use crate::failure::CliError;
use crate::out::Out;
use crate::render::events::line;
use api::client::{Client, ClientError, EventStream};
use api::{ChangeEventKey, EventQuery};
use model::stored::EventRecord;
use model::{NodeName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

/// The default number of past events to print first, as in `tail -f`.
const INITIAL_EVENT_COUNT: usize = 10;

/// The delay before each reconnection attempt. A daemon restarts in less time than this.
const RECONNECT_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The stream resumes this long before the last event. Events are ordered by the clocks of their nodes,
/// which may differ by this much unnoticed.
const RESUME_OVERLAP: Duration = Duration::from_secs(60);

/// The number of cluster changes remembered for deduplication across nodes. It exceeds the number that can
/// occur within `RESUME_OVERLAP`.
const REVISIONS_MAX: usize = 10_000;

/// Prints events until interrupted. A failure of the first connection is an error; later connection losses
/// are retried.
pub(crate) async fn run(
    client: &Client,
    query: EventQuery,
    format: Format,
    out: &mut Out,
) -> Result<Exit, CliError> {
    let mut seen = SeenEvents::new(now());
    // Open the stream before querying past events, so that no event is missed in between.
    let mut stream = client.events_stream(&EventQuery { limit: None, ..query.clone() }).await?;
    if query.since.is_none() {
        // Fetch more than is printed and mark the rest as seen, so that older events are not printed later.
        let mut past = client.events(&EventQuery { limit: None, ..query.clone() }).await?;
        warn_unresponsive(&past, out);
        if past.events.is_empty() {
            note_unknown_names(client, &query, out).await;
        }
        let printed = query.limit.map_or(INITIAL_EVENT_COUNT, |limit| limit as usize);
        let latest = past.events.split_off(past.events.len().saturating_sub(printed));
        for event in &past.events {
            seen.insert(event);
        }
        print_new_events(latest, &mut seen, format, out)?;
    }
    loop {
        while let Some(event) = next_event(&mut stream).await? {
            print_new_events(vec![event], &mut seen, format, out)?;
        }
        out.message("connection lost; reconnecting");
        stream = reconnect(client, &seen.resume_query(&query)).await?;
    }
}

async fn reconnect(client: &Client, query: &EventQuery) -> Result<EventStream, CliError> {
    loop {
        tokio::time::sleep(RECONNECT_RETRY_DELAY).await;
        match client.events_stream(query).await {
            Ok(stream) => return Ok(stream),
            Err(error @ (ClientError::Problem(_) | ClientError::InvalidResponse { .. })) => {
                return Err(error.into());
            }
            Err(_) => {}
        }
    }
}

/// Returns the next event, or `None` once the connection has closed or failed.
async fn next_event(stream: &mut EventStream) -> Result<Option<EventRecord>, CliError> {
    match stream.next().await {
        Ok(event) => Ok(event),
        Err(error @ ClientError::InvalidResponse { .. }) => Err(error.into()),
        Err(_) => Ok(None),
    }
}

/// Prints the events that have not been printed yet.
fn print_new_events(
    events: Vec<EventRecord>,
    seen: &mut SeenEvents,
    format: Format,
    out: &mut Out,
) -> Result<(), CliError> {
    for event in events {
        match seen.insert(&event) {
            true if format.json => out.json_line(&event)?,
            true => out.data(&line(&event))?,
            false => {}
        }
    }
    Ok(())
}

/// The local wall-clock time. It is used only until the first event arrives.
fn now() -> Timestamp {
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_unix_ms(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX))
}

/// Tracks the events already seen, to suppress duplicates.
struct SeenEvents {
    /// The highest sequence number seen from each node.
    last_seq: BTreeMap<NodeName, u64>,
    /// The most recent cluster changes, each of which is logged by every node.
    revisions: BTreeSet<ChangeEventKey>,
    /// The time of the first connection.
    connected_at: Timestamp,
    /// The time of the latest event.
    latest_time: Option<Timestamp>,
}

impl SeenEvents {
    fn new(began: Timestamp) -> Self {
        Self { last_seq: BTreeMap::new(), revisions: BTreeSet::new(), connected_at: began, latest_time: None }
    }

    /// Records `event` and returns whether it had not been seen before.
    fn insert(&mut self, event: &EventRecord) -> bool {
        let last = self.last_seq.entry(event.node.clone()).or_default();
        let is_new =
            event.seq > *last && ChangeEventKey::of(event).is_none_or(|key| self.revisions.insert(key));
        *last = event.seq.max(*last);
        self.latest_time = self.latest_time.max(Some(event.time));
        if self.revisions.len() > REVISIONS_MAX {
            self.revisions.pop_first();
        }
        is_new
    }

    /// Returns the query that resumes the stream after a reconnection.
    fn resume_query(&self, query: &EventQuery) -> EventQuery {
        let overlap_ms = u64::try_from(RESUME_OVERLAP.as_millis()).unwrap_or(0);
        let from = self.latest_time.unwrap_or(self.connected_at).unix_ms().saturating_sub(overlap_ms);
        let since = Some(Timestamp::from_unix_ms(from).to_string());
        EventQuery { since, limit: None, ..query.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::samples;

    #[test]
    fn reconnection_prints_no_duplicates() {
        let mut seen = SeenEvents::new("2026-11-22T12:01:00Z".parse().unwrap());
        let query = EventQuery { limit: Some(10), ..EventQuery::default() };
        assert_eq!(
            seen.resume_query(&query).since.as_deref(),
            Some("2026-11-22T12:00:00.000Z"),
            "nothing was seen"
        );
        let first = samples::event("n1", 1, Some(7));
        assert!(seen.insert(&first));
        assert!(!seen.insert(&first));
        assert!(!seen.insert(&samples::event("n2", 9, Some(7))), "same change, logged by another node");
        assert!(seen.insert(&samples::event("n2", 10, None)));
        let query = seen.resume_query(&query);
        assert_eq!((query.limit, query.since.as_deref()), (None, Some("2026-11-22T18:29:00.000Z")));
    }

    #[test]
    fn equal_changes_of_two_clusters_are_both_printed() {
        let mut seen = SeenEvents::new("2026-11-22T12:01:00Z".parse().unwrap());
        assert!(seen.insert(&samples::event("n1", 1, Some(7))));
        let time = "2026-11-23T09:00:00Z".parse().unwrap();
        assert!(seen.insert(&EventRecord { time, ..samples::event("n1", 2, Some(7)) }));
    }
}
