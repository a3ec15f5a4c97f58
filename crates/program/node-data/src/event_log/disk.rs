//! The database file of the event log.

use crate::auxiliary_database::{self, DamagedFile};
use events::Draft;
use model::stored::EventRecord;
use model::{NodeName, Timestamp};
use nonpoison::Mutex;
use redb::{Database, Durability, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const EVENTS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("events");
const LAST_RECORDED: TableDefinition<'_, &str, u64> = TableDefinition::new("told");
const REVISION_KEY: &str = "revision";

/// The size of the page cache. Events are written once and rarely read.
const CACHE_BYTES: usize = 256 << 10;

/// An event that has not been written yet.
pub(super) struct PendingEvent {
    pub(super) draft: Draft,
    pub(super) time: Timestamp,
}

pub(super) struct Disk {
    path: PathBuf,
    /// Not locked during a write, because the thread that sends heartbeats reads the log.
    database: Mutex<Option<Arc<Database>>>,
}

fn open_file(path: &Path) -> Result<Database, redb::Error> {
    auxiliary_database::open(path, CACHE_BYTES, |transaction| {
        transaction.open_table(EVENTS)?.last()?;
        transaction.open_table(LAST_RECORDED)?;
        Ok(())
    })
}

/// Opens the log. Also returns events that report a damaged file or an unclean shutdown.
pub(super) fn open(path: &Path) -> Result<(Disk, Vec<Draft>), redb::Error> {
    let (database, damage) = auxiliary_database::open_or_recreate(path, open_file)?;
    let event =
        |DamagedFile { path, aside, problem }| events::EventLogDamaged { path, aside, problem }.into();
    let mut opening_events: Vec<Draft> = damage.into_iter().map(event).collect();
    let database = Arc::new(database);
    if let Some(last) = last_event(&database)?
        && last.name != events::DaemonStopped::ENTRY.name
    {
        opening_events.push(events::UncleanStop { last_seq: last.seq }.into());
    }
    Ok((Disk { path: path.to_owned(), database: Mutex::new(Some(database)) }, opening_events))
}

fn last_event(database: &Database) -> Result<Option<EventRecord>, redb::Error> {
    let events = database.begin_read()?.open_table(EVENTS)?;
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
        waiting: &[PendingEvent],
    ) -> Result<Vec<EventRecord>, redb::Error> {
        let Some(database) = self.reader() else {
            return Err(redb::Error::PreviousIo);
        };
        let mut records = Vec::new();
        let mut transaction = database.begin_write()?;
        transaction.set_durability(Durability::Immediate)?;
        {
            let mut events = transaction.open_table(EVENTS)?;
            let mut last_recorded = transaction.open_table(LAST_RECORDED)?;
            let mut revision = last_recorded.get(REVISION_KEY)?.map_or(0, |value| value.value());
            let before = revision;
            let mut seq = events.last()?.map_or(0, |(seq, _)| seq.value());
            for event in waiting {
                if let Some(event_revision) = event.draft.revision {
                    if event_revision.0 <= before {
                        continue;
                    }
                    revision = revision.max(event_revision.0);
                }
                seq += 1;
                let record = event.draft.clone().into_record(seq, node.clone(), event.time);
                let bytes = serde_json::to_vec(&record).map_err(|e| redb::Error::Corrupted(e.to_string()))?;
                events.insert(seq, bytes.as_slice())?;
                records.push(record);
            }
            last_recorded.insert(REVISION_KEY, revision)?;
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
