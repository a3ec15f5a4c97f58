//! Distinguishes a new change of the cluster database from one that is applied again after a restart.
//!
//! The revision alone is not enough. The event log outlives the database, and revisions decrease when the node enters
//! another cluster, or one whose quorum was forced without it. A change that was proposed after all recorded changes is
//! therefore new, whatever its revision.

use model::{Revision, Timestamp};
use redb::{ReadableTable as _, TableDefinition, WriteTransaction};

const TABLE: TableDefinition<'_, &str, u64> = TableDefinition::new("told");
const REVISION_KEY: &str = "revision";
/// Releases before 0.5.0 neither read nor update this key.
const TIME_KEY: &str = "time";

/// An upper bound of the recorded changes that the current database can apply again.
pub(super) struct Watermark {
    /// The revision of the last recorded change.
    revision: Revision,
    /// At least the latest time of all recorded changes. Each has the clock of the node that proposed it.
    time: Timestamp,
}

impl Watermark {
    pub(super) fn load(transaction: &WriteTransaction) -> Result<Self, redb::Error> {
        let table = transaction.open_table(TABLE)?;
        let get = |key: &str| table.get(key).map(|value| value.map_or(0, |value| value.value()));
        Ok(Self { revision: Revision(get(REVISION_KEY)?), time: Timestamp::from_unix_ms(get(TIME_KEY)?) })
    }

    pub(super) fn store(&self, transaction: &WriteTransaction) -> Result<(), redb::Error> {
        let mut table = transaction.open_table(TABLE)?;
        table.insert(REVISION_KEY, self.revision.0)?;
        table.insert(TIME_KEY, self.time.unix_ms())?;
        Ok(())
    }

    /// Advances to a change if it is new, and returns whether it is.
    pub(super) fn advance(&mut self, revision: Revision, time: Timestamp) -> bool {
        let is_new = revision > self.revision || time > self.time;
        if is_new {
            self.revision = revision;
            self.raise_time(time);
        }
        is_new
    }

    pub(super) fn raise_time(&mut self, time: Timestamp) {
        self.time = self.time.max(time);
    }
}

/// Changes a closed log to the format of the releases before 0.5.0.
#[cfg(test)]
pub(super) fn remove_time(path: &std::path::Path) {
    let database = redb::Database::open(path).unwrap();
    let transaction = database.begin_write().unwrap();
    assert!(transaction.open_table(TABLE).unwrap().remove(TIME_KEY).unwrap().is_some());
    transaction.commit().unwrap();
}
