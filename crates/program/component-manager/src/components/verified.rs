//! The baseline that applies to this node, with verified signatures.

use model::NodeId;
use model::stored::{Baseline, ClusterState, SignedBaseline, SignerRecord};
use nonpoison::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A baseline whose signatures have been verified.
#[derive(Debug, PartialEq)]
pub(crate) struct VerifiedBaseline {
    /// The decoded baseline.
    pub(crate) baseline: Baseline,
    /// The signers with a valid signature.
    pub(crate) signers: BTreeSet<String>,
}

/// The last baseline and signers with their verification result. Verification takes milliseconds, and the result is
/// needed constantly.
type Cached =
    Option<(Arc<SignedBaseline>, BTreeMap<String, SignerRecord>, Result<Arc<VerifiedBaseline>, String>)>;

/// Verifies a baseline from the cluster database.
pub(crate) fn verified_baseline(
    state: &ClusterState,
    signed: &SignedBaseline,
) -> Result<Arc<VerifiedBaseline>, String> {
    let (baseline, signers) =
        baselines::signature::verify(signed, &state.signers).map_err(|error| error.to_string())?;
    if !state.own_and_former_ids().any(|id| id == baseline.cluster) {
        return Err("the baseline belongs to another cluster".to_owned());
    }
    Ok(Arc::new(VerifiedBaseline { baseline, signers }))
}

/// Verifies baselines from the cluster database, and caches the last result.
#[derive(Default)]
pub(super) struct BaselineReader(Mutex<Cached>);

impl BaselineReader {
    /// Returns the baseline that applies to this node. If that baseline fails verification, returns the latest valid
    /// one instead, together with the reason.
    pub(super) fn applicable_baseline(
        &self,
        state: &ClusterState,
        node: Option<NodeId>,
    ) -> (Option<Arc<VerifiedBaseline>>, Option<String>) {
        let for_node = node.and_then(|node| state.baseline_of(node));
        let Some(last) = for_node.or(state.baselines.last()) else { return (None, None) };
        let mut cached = self.0.lock();
        let is_known = cached
            .as_ref()
            .is_some_and(|(signed, signers, _)| Arc::ptr_eq(signed, last) && *signers == state.signers);
        if !is_known {
            let result = verified_baseline(state, last);
            *cached = Some((last.clone(), state.signers.clone(), result));
        }
        match cached.as_ref().map(|(_, _, result)| result) {
            Some(Ok(present)) => (Some(present.clone()), None),
            Some(Err(why)) => {
                // Fall back to the latest valid baseline.
                let before = state.baselines.iter().rev().filter(|other| !Arc::ptr_eq(other, last));
                let before = before.into_iter().find_map(|signed| verified_baseline(state, signed).ok());
                (before, Some(why.clone()))
            }
            None => (None, None),
        }
    }
}
