//! No database file on a correct disk is rejected, and no internal check of an engine fails.

use crate::history::History;

pub(super) fn check(history: &History) -> Result<(), String> {
    history.alarms.first().map_or(Ok(()), |alarm| Err(format!("{alarm} ({} in total)", history.alarms.len())))
}
