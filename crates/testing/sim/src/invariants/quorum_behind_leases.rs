//! Every lease is confirmed by a majority that acknowledged a message which the leader sent after the lease request.

use crate::history::{History, Nanos, Renewal};
use model::NodeId;
use std::collections::BTreeMap;

/// The messages of one leader that one voter acknowledged, as (response arrival time, send time), sorted.
type Acknowledgements = Vec<(Nanos, Nanos)>;

pub(super) fn check(history: &History) -> Result<(), String> {
    let mut acknowledged: BTreeMap<(u64, NodeId), Acknowledgements> = BTreeMap::new();
    for exchange in &history.exchanges {
        if let (Some(back), Some(_)) = (exchange.response_arrived, exchange.accepted) {
            acknowledged.entry((exchange.term, exchange.to)).or_default().push((back, exchange.sent));
        }
    }
    acknowledged.values_mut().for_each(|times| times.sort_unstable());
    for renewal in &history.renewals {
        for voters in &renewal.electorates {
            let has_confirmed = |voter: &&NodeId| {
                **voter == renewal.leader
                    || acknowledged
                        .get(&(renewal.term, **voter))
                        .is_some_and(|times| confirms_renewal(times, renewal))
            };
            let confirmations = voters.iter().filter(has_confirmed).count();
            if confirmations * 2 <= voters.len() {
                return Err(format!("only {confirmations} of {voters:?} confirmed {renewal:?}"));
            }
        }
    }
    Ok(())
}

/// Returns whether a response that arrived by the time of the grant acknowledges a message sent after the request.
fn confirms_renewal(times: &Acknowledgements, renewal: &Renewal) -> bool {
    let arrived = &times[..times.partition_point(|(back, _)| *back <= renewal.granted)];
    // A response cannot arrive before its message was sent, so earlier responses need not be examined.
    arrived
        .iter()
        .rev()
        .take_while(|(back, _)| *back >= renewal.requested)
        .any(|(_, sent)| *sent >= renewal.requested)
}
