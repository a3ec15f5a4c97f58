//! Records the outage history of groups and copies it to the other nodes: the I/O layer around the crate `history`.
//!
//! No failover waits for any of this. The runner only appends to a queue in memory. Everything else runs at normal
//! priority, and no real-time thread takes the locks of the store or the file.
//!
//! * `recording`: observes the other nodes and the quorum, and runs the recorder. `traffic`: counts received packets.
//! * `saving`: writes the file. `replication`: sends observations to the other nodes.

pub(crate) mod recording;
pub mod replication;
pub(crate) mod saving;
mod traffic;

use crate::member::LocalMember;
use crate::running::LocalResources;
use continuity::NameMap;
use history::{Recorder, Selection, Store};
use model::stored::ClusterState;
use model::{ClusterId, Timestamp};
use node_data::{HistoryFile, clock};
use nonpoison::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The time for which a shutdown waits until the last observations are saved and sent.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The outage history on this node.
pub struct OutageHistory {
    node: Arc<LocalMember>,
    running: Arc<LocalResources>,
    /// The state of the recording task.
    observer: tokio::sync::Mutex<recording::Observer>,
    /// Since when this node has had no quorum, in Unix milliseconds; 0 while it has.
    no_quorum_since_ms: AtomicU64,
    /// `None` until the history is first used.
    loaded: Mutex<Option<Loaded>>,
    /// Serializes the access to `loaded`, so that waiting callers do not occupy the threads that planning needs.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Serializes the writes of the file.
    save_turn: tokio::sync::Mutex<()>,
    /// A copy of `Store::addition_count`.
    additions: AtomicU64,
}

/// The history of the cluster to which this node belongs.
struct Loaded {
    cluster: ClusterId,
    store: Store,
    recorder: Recorder,
    /// Has its own lock, so that a slow disk delays no query.
    file: Arc<Mutex<HistoryFile>>,
    /// The last time at which the previous daemon is known to have run.
    previous_alive: Option<Timestamp>,
}

impl OutageHistory {
    pub(crate) fn new(node: &Arc<LocalMember>, running: &Arc<LocalResources>) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            running: running.clone(),
            observer: tokio::sync::Mutex::default(),
            no_quorum_since_ms: AtomicU64::default(),
            loaded: Mutex::default(),
            turn: Arc::default(),
            save_turn: tokio::sync::Mutex::default(),
            additions: AtomicU64::default(),
        })
    }

    /// A number that changes whenever the history changes.
    pub fn change_count(&self) -> u64 {
        self.additions.load(Ordering::Relaxed)
    }
}

fn load_history(node: &LocalMember, cluster: ClusterId) -> Loaded {
    let (file, saved) = HistoryFile::open(node.dir.outage_history(), cluster);
    let store = Store::new(node.incarnation(), clock::wall(), saved, file.is_damaged());
    let previous_alive = file.last_alive();
    Loaded { cluster, store, recorder: Recorder::default(), file: Arc::new(Mutex::new(file)), previous_alive }
}

/// Runs `work` on the history at normal priority. Returns `None` if this node is not a member of a cluster.
///
/// `work` must not call methods of the node that take a lock.
async fn with_history<R: Send + 'static>(
    outages: &Arc<OutageHistory>,
    work: impl FnOnce(&mut Loaded) -> R + Send + 'static,
) -> Option<R> {
    let cluster = outages.node.identity.borrow().as_ref()?.cluster;
    let (outages, turn) = (outages.clone(), outages.turn.clone().lock_owned().await);
    let result = scheduling::run_at_normal_priority(move || {
        let _turn = turn;
        let mut loaded = outages.loaded.lock();
        loaded.take_if(|loaded| loaded.cluster != cluster);
        let loaded = loaded.get_or_insert_with(|| load_history(&outages.node, cluster));
        let result = work(loaded);
        outages.additions.store(loaded.store.addition_count(), Ordering::Relaxed);
        result
    });
    match result.await.map_err(tokio::task::JoinError::try_into_panic) {
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        result => result.ok(),
    }
}

/// The history as this node knows it; `None` without a cluster or its state. It makes no remote request.
pub async fn query_history(outages: &Arc<OutageHistory>, mut selection: Selection) -> Option<api::History> {
    let (state, names) = state_and_names(&outages.node).ok()?;
    selection.group = selection.group.map(|group| names.to_inverse().map_group(&group));
    let since_ms = outages.no_quorum_since_ms.load(Ordering::Relaxed);
    let no_quorum_since = (since_ms > 0).then(|| Timestamp::from_unix_ms(since_ms));
    with_history(outages, move |loaded| {
        let mut found =
            history::build_history(&loaded.store, &state, &selection, clock::wall(), no_quorum_since);
        let groups = found.groups.iter_mut().map(|group| &mut group.name);
        rename_groups(&names, groups.chain(found.incidents.iter_mut().map(|incident| &mut incident.group)));
        found
    })
    .await
}

/// The counters of all groups since this daemon started.
pub async fn group_counters(outages: &Arc<OutageHistory>) -> Vec<api::GroupCounters> {
    let Ok((state, names)) = state_and_names(&outages.node) else { return Vec::new() };
    let counters = with_history(outages, move |loaded| {
        let mut all = loaded.recorder.group_counters(&mut loaded.store, &state, clock::wall());
        rename_groups(&names, all.iter_mut().map(|counters| &mut counters.group));
        all
    });
    counters.await.unwrap_or_default()
}

/// The database with runtime names, which the history uses so that it outlasts renames, and the mapping from these to
/// the configured names.
fn state_and_names(
    node: &LocalMember,
) -> Result<(Arc<ClusterState>, NameMap), crate::member::DatabaseClosed> {
    let state = node.last_known_state()?;
    let names = NameMap::to_configured(&state.runtime_names);
    Ok((node.runtime_states.translate(state), names))
}

fn rename_groups<'g>(names: &NameMap, groups: impl Iterator<Item = &'g mut String>) {
    for text in groups.filter(|_| !names.is_empty()) {
        if let Ok(group) = text.parse() {
            *text = names.map_group(&group).into();
        }
    }
}

/// Records, saves and sends the last observations before the daemon exits.
pub(crate) async fn flush_history(outages: &Arc<OutageHistory>) {
    let flush = async {
        recording::record_once(outages).await;
        futures::future::join(saving::save_once(outages, true), replication::send_to_all(outages)).await
    };
    // After a timeout, the next daemon records the end of the instances from the time at which this one last ran.
    let _ = tokio::time::timeout(FLUSH_TIMEOUT, flush).await;
}
