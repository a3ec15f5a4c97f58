//! The cache of recent request outcomes, which makes retries idempotent.
//!
//! The cache is part of the replicated state. A cached outcome is only ever returned, never evaluated, so the
//! explanatory text of a rejection can differ between software versions without affecting any decision.

use model::RequestId;
use model::stored::{ClusterState, Outcome};

/// The number of cached outcomes. A retry arrives within seconds, and a cluster applies at most a few thousand changes
/// per second. In a real cluster, the cache covers days.
pub(super) const CACHED_OUTCOMES_MAX: usize = 1024;

/// Returns the outcome of `request` if it is still cached.
pub(super) fn cached_outcome(state: &ClusterState, request: RequestId) -> Option<&Outcome> {
    // Search from the end, because a retry is most likely to match a recent request.
    state.recent.iter().rev().find(|(id, _)| *id == request).map(|(_, outcome)| outcome)
}

/// Caches an outcome, and evicts the oldest one if the cache is full.
pub(super) fn cache_outcome(state: &mut ClusterState, request: RequestId, outcome: Outcome) {
    state.recent.push_back((request, outcome));
    while state.recent.len() > CACHED_OUTCOMES_MAX {
        state.recent.pop_front();
    }
}
