//! A voter that reports when it last responded to an older leader has not responded to one since, and never does again.

use crate::history::{Exchange, History, Nanos};
use model::NodeId;
use std::collections::BTreeMap;

pub(super) fn check(history: &History) -> Result<(), String> {
    let accepted = || history.exchanges.iter().filter_map(|exchange| Some((exchange, exchange.accepted?)));
    // For each voter and term: the last message of that term's leader that the voter ever accepted.
    let mut last_accepted: BTreeMap<NodeId, BTreeMap<u64, &Exchange>> = BTreeMap::new();
    for (exchange, _) in accepted() {
        let latest = last_accepted.entry(exchange.to).or_default().entry(exchange.term).or_insert(exchange);
        if latest.arrived < exchange.arrived {
            *latest = exchange;
        }
    }
    for (exchange, (at, age)) in accepted() {
        // An accepted message may wait for the disk until its leader has been replaced. Its response has no evidence.
        let Some(age) = age else { continue };
        let reported: Nanos = at.saturating_sub(age);
        let older =
            last_accepted.get(&exchange.to).into_iter().flat_map(|terms| terms.range(..exchange.term));
        if let Some((_, older)) = older.into_iter().find(|(_, older)| older.arrived > reported) {
            return Err(format!(
                "{exchange:?} reports a last contact at {reported}, but the voter accepted {older:?}"
            ));
        }
    }
    Ok(())
}
