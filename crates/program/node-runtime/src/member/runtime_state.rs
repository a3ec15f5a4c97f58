//! Caches the database with runtime names, so that each revision is translated once.

use continuity::Translator;
use model::stored::ClusterState;
use nonpoison::Mutex;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct RuntimeStates(Mutex<Latest>);

#[derive(Debug, Clone, Default)]
struct Latest {
    translator: Translator,
    source: Arc<ClusterState>,
    translated: Arc<ClusterState>,
}

impl RuntimeStates {
    /// The lock is not held during a translation, because real-time threads take it too.
    pub(crate) fn translate(&self, state: Arc<ClusterState>) -> Arc<ClusterState> {
        if state.runtime_names.is_empty() {
            return state;
        }
        let mut latest = self.0.lock().clone();
        if !Arc::ptr_eq(&latest.source, &state) {
            latest.translated = Arc::new(latest.translator.runtime_state(&state).into_owned());
            latest.source = state;
            *self.0.lock() = latest.clone();
        }
        latest.translated
    }
}
