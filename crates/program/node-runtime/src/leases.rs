//! The leader's side of leases, which drives `execution::leader::grants`. [`renewal`] is the requesting side.
//!
//! The state machine receives lease requests with their arrival times, the marks of the Raft rounds that a majority has
//! acknowledged, the voters' evidence about earlier leaders, and the database state with the term of its latest entry.

pub mod renewal;

use crate::heartbeat_sender::{HeartbeatSender, send_keepalive};
use crate::leader_state::LeaderState;
use crate::member::{LocalMember, NodeEngine};
use crate::running::LocalResources;
use execution::leader::grants::Grantor;
use execution::{Clock, takeover_wait};
use lease::{PeerClocks, RoundMark, Voter, Wait};
use membership::profile::ProfileSettlement;
use model::stored::{Actor, ClusterState, Heartbeat, LeaseGrant, LeaseRequest};
use model::{GroupName, Moment, NodeId};
use node_data::clock;
use nonpoison::Mutex;
use planner::Takeover;
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use store::engine::{LeadingTerm, LeaseHooks};
use tokio::sync::watch;

/// The leases that this node grants while it leads, and its record of leaders as a voter.
///
/// `inner` is locked before `voter` or `clocks`.
pub struct Leases {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    heartbeat_sender: Arc<HeartbeatSender>,
    running: Arc<LocalResources>,
    /// Lives as long as the process, so it survives a restart of the engine.
    voter: Mutex<Voter>,
    inner: Mutex<Inner>,
    /// Counts the grants for requests that arrived over HTTP.
    granted: watch::Sender<u64>,
    /// The clocks of the other members. Every node tracks them, in case it becomes the leader.
    clocks: Mutex<PeerClocks>,
    pending_requests: renewal::PendingRequests,
}

#[derive(Default)]
struct Inner {
    grantor: Grantor,
    /// The latest grant of each node in the current term.
    latest: BTreeMap<NodeId, LeaseGrant>,
    /// The way in which each node's latest request in the current term arrived. Its grant takes the same way.
    routes: BTreeMap<NodeId, Route>,
    /// The time of the latest round that was sent early for a node's first request.
    early_round_at: Option<Moment>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route {
    /// The request of the leader itself.
    Local,
    Http,
    Keepalive,
}

impl Leases {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        leading: &Arc<LeaderState>,
        heartbeat_sender: &Arc<HeartbeatSender>,
        running: &Arc<LocalResources>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            leading: leading.clone(),
            heartbeat_sender: heartbeat_sender.clone(),
            running: running.clone(),
            voter: Mutex::new(Voter::new(clock::moment())),
            inner: Mutex::default(),
            granted: watch::Sender::default(),
            clocks: Mutex::new(PeerClocks::new(lease::settings::DRIFT_PPM)),
            pending_requests: renewal::PendingRequests::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    fn voter(&self) -> MutexGuard<'_, Voter> {
        self.voter.lock()
    }

    fn lock_clocks(&self) -> MutexGuard<'_, PeerClocks> {
        self.clocks.lock()
    }

    fn set_term(&self, me: NodeId, leading: Option<LeadingTerm>) {
        let mut inner = self.lock();
        if inner.grantor.term() != leading.as_ref().map(|leading| leading.term) {
            inner.latest.clear();
            inner.routes.clear();
        }
        match leading {
            Some(LeadingTerm { term, electorates }) => {
                inner.grantor.begin_term(clock::moment(), me, term, electorates, &mut self.voter());
            }
            None => inner.grantor.step_down(),
        }
    }

    /// Records the sender's clock from a heartbeat.
    pub fn observe_heartbeat(&self, now: Moment, beat: &Heartbeat) {
        self.lock_clocks().record_heartbeat(now, beat.node, beat.incarnation, beat.boot);
    }

    /// Passes the locally applied database state to the grantor.
    pub fn apply_database(&self, engine: &NodeEngine) {
        let (state, entry_term) = engine.applied_state_and_term();
        self.lock().grantor.apply_database(&state, entry_term.unwrap_or(0));
    }

    /// Whether this node is the leader and knows the owners of all groups.
    pub fn knows_all_owners(&self) -> bool {
        let term = self.node.engine().map(|engine| engine.term());
        term.is_some() && self.lock().grantor.known_term() == term
    }

    /// The earliest time at which another node may take over the group from `owner`.
    pub fn earliest_takeover(&self, state: &ClusterState, group: &GroupName, owner: NodeId) -> Takeover {
        let Some(copy) = state.groups.get(group).and_then(|record| record.ownerships.get(&owner)) else {
            return Takeover::Now;
        };
        self.takeover_after(
            state.runtime_names.runtime_group(group),
            owner,
            takeover_wait::compute_takeover_wait(state, group, owner, copy),
        )
    }

    /// As [`Self::earliest_takeover`], for a given bound. `group` is the runtime name.
    pub(crate) fn takeover_after(&self, group: &GroupName, owner: NodeId, wait: Wait) -> Takeover {
        let peers: Vec<NodeId> = self.node.peers(|peers| peers.up_nodes().collect());
        let now = Clock { boot: clock::moment(), wall: clock::wall() };
        self.lock().grantor.earliest_takeover(now, (group, owner), wait, &self.lock_clocks(), &peers)
    }
}

impl LeaseHooks for Leases {
    fn admit_leader_message(&self, term: u64) -> bool {
        self.voter().record_leader_message(clock::moment(), term).is_ok()
    }

    fn older_leader_response_age(&self, term: u64) -> Option<Duration> {
        self.voter().report_evidence(clock::moment(), term)
    }

    fn record_voter_evidence(&self, term: u64, voter: NodeId, age: Duration) {
        let now = clock::moment();
        self.lock().grantor.record_evidence(now, term, voter, age);
    }
}

/// Queues a request until a majority has acknowledged a later round. Returns `false` if it will not be granted.
fn queue_request(leases: &Leases, engine: &NodeEngine, request: LeaseRequest, route: Route) -> bool {
    if !leases.leading.reachability().admit_lease_request(request.node) {
        return false;
    }
    // A round for the first request of each node would cost a large cluster a quadratic number of messages.
    let round_interval =
        if leases.node.is_in_large_cluster() { leases.node.timers().heartbeat } else { Duration::ZERO };
    let (mut inner, now) = (leases.lock(), clock::moment());
    if !inner.grantor.queue_request(now, RoundMark(engine.mark_now()), request) {
        return false;
    }
    if inner.routes.insert(request.node, route).is_none()
        && inner.early_round_at.is_none_or(|at| now.since(at) >= round_interval)
    {
        // After an election, little remains of the node's lease, so do not wait for the next regular round.
        inner.early_round_at = Some(now);
        let engine = engine.clone();
        scheduling::spawn(async move { engine.send_heartbeat_now().await });
    }
    true
}

/// Grants the requests that a majority has confirmed, and delivers the grants.
fn issue_grants(leases: &Arc<Leases>, engine: &NodeEngine) {
    let mut inner = leases.lock();
    let Some(term) = inner.grantor.term() else { return };
    let Some(mark) = engine.quorum_mark(term) else { return };
    let grants = inner.grantor.grant(clock::moment(), RoundMark(mark), &mut leases.voter());
    let routed: Vec<_> =
        grants.into_iter().map(|grant| (grant, inner.routes.get(&grant.request.node).copied())).collect();
    for (grant, _) in &routed {
        inner.latest.insert(grant.request.node, *grant);
    }
    drop(inner);
    for (grant, route) in routed {
        match route {
            Some(Route::Local) => renewal::apply_grant(&leases.running, &grant),
            Some(Route::Keepalive) => {
                if let Some(sealed) = engine.seal_grant(term, grant) {
                    send_keepalive(&leases.heartbeat_sender, grant.request.node, sealed);
                }
            }
            Some(Route::Http) | None => leases.granted.send_modify(|count| *count += 1),
        }
    }
}

/// Handles the acknowledgement of a keepalive round, which may complete a majority and may carry a lease request.
pub(crate) fn handle_keepalive_ack(leases: &Arc<Leases>, engine: &NodeEngine, request: Option<LeaseRequest>) {
    if let Some(request) = request {
        queue_request(leases, engine, request, Route::Keepalive);
    }
    issue_grants(leases, engine);
}

/// Responds to a lease request once a majority has acknowledged a round that began after the request arrived.
pub async fn handle_lease_request(leases: &Arc<Leases>, request: LeaseRequest) -> Option<LeaseGrant> {
    let engine = leases.node.engine()?;
    let mut granted = leases.granted.subscribe();
    if !queue_request(leases, &engine, request, Route::Http) {
        return None;
    }
    issue_grants(leases, &engine);
    let wait_for_grant = async {
        loop {
            let latest = leases.lock().latest.get(&request.node).copied();
            let is_same_incarnation = |grant: &LeaseGrant| grant.request.incarnation == request.incarnation;
            if let Some(grant) =
                latest.filter(is_same_incarnation).filter(|grant| grant.request.number >= request.number)
            {
                return Some(grant);
            }
            granted.changed().await.ok()?;
        }
    };
    tokio::time::timeout(leases.node.timers().lease, wait_for_grant).await.ok()?
}

/// Completes a change of profile: once all leases of the former profile have expired, the waits of the new one apply.
pub async fn settle_profile(node: Arc<LocalMember>) {
    let mut settlement = ProfileSettlement::default();
    loop {
        clock::next_tick(ProfileSettlement::POLL_INTERVAL).await;
        let (Ok(state), is_leader) = (node.state(), node.is_leader()) else { continue };
        if let Some(command) = settlement.next_command(clock::moment(), &state, is_leader) {
            let actor = Actor::Node(node.name().clone());
            // A failed write is repeated at the next poll.
            let _ = node.write(actor, command).await;
        }
    }
}

/// Grants leases whenever a majority has acknowledged a round or the database has changed. Never returns.
pub async fn run(leases: Arc<Leases>) {
    let node = &leases.node;
    loop {
        let Some(engine) = node.engine() else {
            tokio::time::sleep(node.timers().heartbeat).await;
            continue;
        };
        let mut moves = engine.watch_quorum();
        let (mut leader, mut knows_owners) = (None, false);
        loop {
            if let Some(id) = node.id() {
                leases.set_term(id, engine.leading_term());
            }
            leases.apply_database(&engine);
            issue_grants(&leases, &engine);
            // After an election, neither the lease request nor the first plan waits for its next tick.
            let current = engine.leader();
            if std::mem::replace(&mut leader, current) != current && current.is_some() {
                renewal::on_heartbeat(&leases, false);
            }
            let knows = leases.knows_all_owners();
            if !std::mem::replace(&mut knows_owners, knows) && knows {
                leases.leading.wake();
            }
            tokio::select! {
                moved = moves.next() => if moved.is_none() { break },
                () = node.idle.next_poll(node.timers().heartbeat) => {}
            }
            if node.engine().is_none() {
                break;
            }
        }
        tokio::time::sleep(node.timers().heartbeat).await;
    }
}
