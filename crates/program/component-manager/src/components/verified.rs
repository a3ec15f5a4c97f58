//! The baseline that applies to this node, with verified signatures.

use model::NodeId;
use model::stored::{Baseline, ClusterState, SignedBaseline, SignerRecord};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

/// A baseline whose signatures are good.
#[derive(Debug, PartialEq)]
pub(crate) struct VerifiedBaseline {
    /// Its contents.
    pub(crate) baseline: Baseline,
    /// The signers with a valid signature.
    pub(crate) signers: BTreeSet<String>,
}

/// The last baseline and signers, and the result for them: verifying takes milliseconds, and the result is needed all the
/// time.
type Cached =
    Option<(Arc<SignedBaseline>, BTreeMap<String, SignerRecord>, Result<Arc<VerifiedBaseline>, String>)>;

/// Verifies a baseline of the database.
///
/// # Errors
/// Why it must not be used.
pub(crate) fn verified_baseline(
    state: &ClusterState,
    signed: &SignedBaseline,
) -> Result<Arc<VerifiedBaseline>, String> {
    let (baseline, signers) =
        baselines::signature::verify(signed, &state.signers).map_err(|error| error.to_string())?;
    if state.cluster.as_ref().is_none_or(|cluster| cluster.id != baseline.cluster) {
        return Err("it is of another cluster".to_owned());
    }
    Ok(Arc::new(VerifiedBaseline { baseline, signers }))
}

/// Verifies the baselines of the database, and remembers the last result.
#[derive(Default)]
pub(super) struct BaselineReader(Mutex<Cached>);

impl BaselineReader {
    /// The baseline that applies to this node. Where it must not be used, the reason comes with the latest one before it
    /// that may.
    pub(super) fn applicable(
        &self,
        state: &ClusterState,
        node: Option<NodeId>,
    ) -> (Option<Arc<VerifiedBaseline>>, Option<String>) {
        let for_node = node.and_then(|node| state.baseline_of(node));
        let Some(last) = for_node.or(state.baselines.last()) else { return (None, None) };
        let mut looked = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = looked
            .as_ref()
            .is_some_and(|(signed, signers, _)| Arc::ptr_eq(signed, last) && *signers == state.signers);
        if !is_known {
            let answer = verified_baseline(state, last);
            *looked = Some((last.clone(), state.signers.clone(), answer));
        }
        match looked.as_ref().map(|(_, _, answer)| answer) {
            Some(Ok(present)) => (Some(present.clone()), None),
            Some(Err(why)) => {
                // The latest before it that is good: nodes go on with what they know.
                let before = state.baselines.iter().rev().filter(|other| !Arc::ptr_eq(other, last));
                let before = before.into_iter().find_map(|signed| verified_baseline(state, signed).ok());
                (before, Some(why.clone()))
            }
            None => (None, None),
        }
    }
}
