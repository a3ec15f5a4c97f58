//! [`NodeMask`]: the mask for everything that programs print on this node.

use model::SecretMask;
use model::desired::ClusterSpec;
use model::stored::{ClusterState, Secrets};
use nonpoison::Mutex;
use std::sync::Arc;

/// The mask of the latest database state. It withholds all output until the database has been read, and keeps the
/// secrets when the database closes. Clones share the mask. Real-time threads take its lock.
#[derive(Debug, Clone)]
pub struct NodeMask(Arc<Mutex<Latest>>);

#[derive(Debug, Clone)]
struct Latest {
    mask: Arc<SecretMask>,
    /// The parts of the state that the mask was built from.
    source: Option<(Arc<ClusterSpec>, Arc<Secrets>)>,
}

impl NodeMask {
    pub(crate) fn unknown() -> Self {
        Self(Arc::new(Mutex::new(Latest { mask: Arc::new(SecretMask::unknown()), source: None })))
    }

    /// The mask of the latest state that was passed to [`Self::follow_state`].
    pub fn current(&self) -> Arc<SecretMask> {
        self.0.lock().mask.clone()
    }

    /// Updates the mask if the configuration or the secrets have changed, and returns it.
    pub fn follow_state(&self, state: &ClusterState) -> Arc<SecretMask> {
        let Latest { mask, source } = self.0.lock().clone();
        let is_current = source.is_some_and(|(spec, secrets)| {
            Arc::ptr_eq(&spec, &state.spec) && Arc::ptr_eq(&secrets, &state.secrets)
        });
        if is_current || state.cluster.is_none() {
            return mask;
        }
        let mask = Arc::new(mask.updated(state));
        *self.0.lock() =
            Latest { mask: mask.clone(), source: Some((state.spec.clone(), state.secrets.clone())) };
        mask
    }
}
