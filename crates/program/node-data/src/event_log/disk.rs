//! The database file of the event log.

use super::watermark::Watermark;
use crate::auxiliary_database::{self, DamagedFile};
use crate::clock;
use events::Draft;
use model::stored::EventRecord;
use model::{NodeName, Revision, Timestamp};
use nonpoison::Mutex;
use redb::{Database, Durability, ReadableDatabase as _, ReadableTable, TableDefinition};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const EVENTS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("events");

/// The size of the page cache. Events are written once and rarely read.
const CACHE_BYTES: usize = 256 << 10;

/// A local event, or all events of one change of the cluster database. A change must not be split between transactions,
/// because the watermark would reject its second part.
pub(super) struct PendingEvents {
    pub(super) drafts: Vec<Draft>,
    pub(super) time: Timestamp,
    /// `None` for a local event.
    pub(super) revision: Option<Revision>,
}

impl PendingEvents {
    pub(super) fn local(draft: Draft) -> Self {
        Self { drafts: vec![draft], time: clock::wall(), revision: None }
    }
}

pub(super) struct Disk {
    path: PathBuf,
    /// Not locked during a write, because the thread that sends heartbeats reads the log.
    database: Mutex<Option<Arc<Database>>>,
}

fn open_file(path: &Path) -> Result<Database, redb::Error> {
    auxiliary_database::open(path, CACHE_BYTES, |transaction| {
        let mut watermark = Watermark::load(transaction)?;
        // An earlier release may have recorded changes without updating the watermark's time.
        if let Some(last) = last_event(&transaction.open_table(EVENTS)?)? {
            watermark.raise_time(last.time);
        }
        watermark.store(transaction)
    })
}

/// Opens the log. Also returns events that report a damaged file or an unclean shutdown.
pub(super) fn open(path: &Path) -> Result<(Disk, Vec<Draft>), redb::Error> {
    let (database, damage) = auxiliary_database::open_or_recreate(path, open_file)?;
    let event =
        |DamagedFile { path, aside, problem }| events::EventLogDamaged { path, aside, problem }.into();
    let mut opening_events: Vec<Draft> = damage.into_iter().map(event).collect();
    let database = Arc::new(database);
    if let Some(last) = last_event(&database.begin_read()?.open_table(EVENTS)?)?
        && last.name != events::DaemonStopped::ENTRY.name
    {
        opening_events.push(events::UncleanStop { last_seq: last.seq }.into());
    }
    Ok((Disk { path: path.to_owned(), database: Mutex::new(Some(database)) }, opening_events))
}

fn last_event(events: &impl ReadableTable<u64, &'static [u8]>) -> Result<Option<EventRecord>, redb::Error> {
    Ok(events.last()?.and_then(|(_, bytes)| serde_json::from_slice(bytes.value()).ok()))
}

impl Disk {
    /// Returns a handle, without waiting for a write.
    pub(super) fn reader(&self) -> Option<Arc<Database>> {
        self.database.lock().clone()
    }

    #[cfg(test)]
    pub(super) fn close(&self) {
        *self.database.lock() = None;
    }

    /// Reopens the file, which redb requires after a failed write. Readers wait, so that they see no empty log.
    pub(super) fn reopen(&self) -> Result<(), redb::Error> {
        let mut database = self.database.lock();
        *database = None;
        *database = Some(Arc::new(open_file(&self.path)?));
        Ok(())
    }

    /// Assigns sequence numbers to the events, and writes them atomically.
    pub(super) fn append(
        &self,
        node: &NodeName,
        waiting: &[PendingEvents],
    ) -> Result<Vec<EventRecord>, redb::Error> {
        let Some(database) = self.reader() else {
            return Err(redb::Error::PreviousIo);
        };
        let mut records = Vec::new();
        let mut transaction = database.begin_write()?;
        transaction.set_durability(Durability::Immediate)?;
        {
            let mut events = transaction.open_table(EVENTS)?;
            let mut watermark = Watermark::load(&transaction)?;
            let mut seq = events.last()?.map_or(0, |(seq, _)| seq.value());
            for PendingEvents { drafts, time, revision } in waiting {
                if revision.is_some_and(|revision| !watermark.advance(revision, *time)) {
                    continue;
                }
                for draft in drafts {
                    seq += 1;
                    let record = draft.clone().into_record(seq, node.clone(), *time);
                    let bytes =
                        serde_json::to_vec(&record).map_err(|e| redb::Error::Corrupted(e.to_string()))?;
                    events.insert(seq, bytes.as_slice())?;
                    records.push(record);
                }
            }
            watermark.store(&transaction)?;
            let keep_from = seq.saturating_sub(super::RETAINED_EVENTS_MAX) + 1;
            let surplus: Vec<u64> = events
                .range(..keep_from)?
                .map(|entry| entry.map(|(seq, _)| seq.value()))
                .collect::<Result<_, _>>()?;
            for seq in surplus {
                events.remove(seq)?;
            }
        }
        if records.is_empty() {
            return Ok(records);
        }
        transaction.commit()?;
        Ok(records)
    }
}

/// See [`super::EventLog::query`].
pub(super) fn query(
    reader: &Option<Arc<Database>>,
    after: u64,
    limit: usize,
    filter: impl Fn(&mut EventRecord) -> bool,
) -> Result<Vec<EventRecord>, redb::Error> {
    let Some(database) = reader else { return Ok(Vec::new()) };
    let events = database.begin_read()?.open_table(EVENTS)?;
    let mut found = Vec::new();
    for entry in events.range(after.saturating_add(1)..)?.rev() {
        if found.len() >= limit {
            break;
        }
        let (_, bytes) = entry?;
        if let Ok(mut record) = serde_json::from_slice::<EventRecord>(bytes.value())
            && filter(&mut record)
        {
            found.push(record);
        }
    }
    found.reverse();
    Ok(found)
}
