//! `steadfast events --follow`: streams events, and reconnects when the node restarts.

use super::Format;
use super::events::name_silent;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::out::Out;
use crate::render::events::line;
use api::EventQuery;
use api::client::{Client, ClientError, EventStream};
use model::stored::EventRecord;
use model::{NodeName, Revision, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

/// The default number of past events to print first, as in `tail -f`.
const FIRST: usize = 10;

/// The delay before each reconnection attempt. A daemon restarts in less time than this.
const RETRY: Duration = Duration::from_secs(1);

/// The stream resumes this long before the last event. Events are ordered by the clocks of their nodes,
/// which may differ by this much unnoticed.
const OVERLAP: Duration = Duration::from_secs(60);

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
) -> Result<Exit, Failure> {
    let mut seen = Seen::since(now());
    // Open the stream before querying past events, so that no event is missed in between.
    let mut stream = client.events_stream(&EventQuery { limit: None, ..query.clone() }).await?;
    if query.since.is_none() {
        // Fetch more than is printed and mark the rest as seen, so that older events are not printed later.
        let mut past = client.events(&EventQuery { limit: None, ..query.clone() }).await?;
        name_silent(&past, out);
        let printed = query.limit.map_or(FIRST, |limit| limit as usize);
        let latest = past.events.split_off(past.events.len().saturating_sub(printed));
        for event in &past.events {
            seen.is_new(event);
        }
        show(latest, &mut seen, format, out)?;
    }
    loop {
        while let Some(event) = next(&mut stream).await? {
            show(vec![event], &mut seen, format, out)?;
        }
        out.say("connection lost; reconnecting");
        stream = reconnect(client, &seen.resume(&query)).await?;
    }
}

async fn reconnect(client: &Client, query: &EventQuery) -> Result<EventStream, Failure> {
    loop {
        tokio::time::sleep(RETRY).await;
        match client.events_stream(query).await {
            Ok(stream) => return Ok(stream),
            Err(error @ (ClientError::Problem(_) | ClientError::Foreign { .. })) => return Err(error.into()),
            Err(_) => {}
        }
    }
}

/// Returns the next event, or `None` once the connection has closed or failed.
async fn next(stream: &mut EventStream) -> Result<Option<EventRecord>, Failure> {
    match stream.next().await {
        Ok(event) => Ok(event),
        Err(error @ ClientError::Foreign { .. }) => Err(error.into()),
        Err(_) => Ok(None),
    }
}

/// Prints the events that have not been printed yet.
fn show(events: Vec<EventRecord>, seen: &mut Seen, format: Format, out: &mut Out) -> Result<(), Failure> {
    for event in events {
        match seen.is_new(&event) {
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
struct Seen {
    /// The highest sequence number seen from each node.
    last: BTreeMap<NodeName, u64>,
    /// The most recent cluster changes, each of which is logged by every node.
    revisions: BTreeSet<(Revision, u32, String)>,
    /// The time of the first connection.
    began: Timestamp,
    /// The time of the latest event.
    until: Option<Timestamp>,
}

impl Seen {
    fn since(began: Timestamp) -> Self {
        Self { last: BTreeMap::new(), revisions: BTreeSet::new(), began, until: None }
    }

    /// Records `event` and returns whether it had not been seen before.
    fn is_new(&mut self, event: &EventRecord) -> bool {
        let last = self.last.entry(event.node.clone()).or_default();
        let mut record_change = |at| self.revisions.insert((at, event.id, event.text.clone()));
        let is_new = event.seq > *last && event.revision.is_none_or(&mut record_change);
        *last = event.seq.max(*last);
        self.until = self.until.max(Some(event.time));
        if self.revisions.len() > REVISIONS_MAX {
            self.revisions.pop_first();
        }
        is_new
    }

    /// Returns the query that resumes the stream after a reconnection.
    fn resume(&self, query: &EventQuery) -> EventQuery {
        let overlap_ms = u64::try_from(OVERLAP.as_millis()).unwrap_or(0);
        let from = self.until.unwrap_or(self.began).unix_ms().saturating_sub(overlap_ms);
        let since = Some(Timestamp::from_unix_ms(from).to_string());
        EventQuery { since, limit: None, ..query.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::samples;

    #[test]
    fn after_a_lost_connection_nothing_is_printed_twice() {
        let mut seen = Seen::since("2026-11-22T12:01:00Z".parse().unwrap());
        let query = EventQuery { limit: Some(10), ..EventQuery::default() };
        assert_eq!(
            seen.resume(&query).since.as_deref(),
            Some("2026-11-22T12:00:00.000Z"),
            "nothing was seen"
        );
        let first = samples::event("n1", 1, Some(7));
        assert!(seen.is_new(&first));
        assert!(!seen.is_new(&first));
        assert!(!seen.is_new(&samples::event("n2", 9, Some(7))), "same change, logged by another node");
        assert!(seen.is_new(&samples::event("n2", 10, None)));
        let query = seen.resume(&query);
        assert_eq!((query.limit, query.since.as_deref()), (None, Some("2026-11-22T18:29:00.000Z")));
    }
}
