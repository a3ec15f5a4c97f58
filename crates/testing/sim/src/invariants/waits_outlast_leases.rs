//! A leader's wait for the leases of its predecessors ends after all of them expire, including those granted later.

use crate::history::{History, Renewal};
use std::collections::BTreeMap;

pub(super) fn check(history: &History) -> Result<(), String> {
    // For each term: the lease that expires last.
    let mut last: BTreeMap<u64, &Renewal> = BTreeMap::new();
    for renewal in &history.renewals {
        let latest = last.entry(renewal.term).or_insert(renewal);
        if latest.until < renewal.until {
            *latest = renewal;
        }
    }
    for wait in &history.waits {
        if let Some((_, lease)) = last.range(..wait.term).find(|(_, lease)| lease.until > wait.ends) {
            return Err(format!("{wait:?} ends before {lease:?}"));
        }
    }
    Ok(())
}
