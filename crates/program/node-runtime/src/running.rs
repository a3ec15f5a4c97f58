//! The resources on this node: the shell around `execution::Runner`.
//!
//! One lock holds the runner, the gate, and what the monitors were told; whoever has news for the runner takes
//! it, gives the news, and carries out what follows before letting go. So gates are written in the order in
//! which they were decided, and nothing is started before its gate is open. What takes time (a monitor's call, a write to the
//! database) goes on beside it, and its end is news again.
//!
//! * `agents`: what agents ask of the cluster, and note for it.
//! * `alarms`: settings that cannot protect their resources.
//! * `units`: the cgroups in which systemd services are gated.
//! * `gates`: the lease gate of this node, and `keeper`: who holds it while there is no daemon.
//! * `reporting`: telling the leader what runs here.
//! * `restarts`: the pause of a node that is restarted again and again.
//! * `lifetimes`: what is beneath the gate.
//! * `storage`: the storage that programs here can write to.
//! * `start_notes`: the parameters with which resources were started, for the next life of this daemon.
//! * `strays`: clustered addresses that somebody has given to this node by hand.
//! * `leaving`: the daemon is asked to stop.
//! * `notify`: copies of what has roles hear of each other.
//! * `watchdog`: what ends this machine where nothing else ends what runs here.
//! * `awake`: the machine is asked not to sleep.

pub mod agents;
pub mod alarms;
pub mod awake;
pub mod gates;
mod keeper;
pub mod leaving;
pub mod lifetimes;
pub mod link_watch;
pub mod notes;
pub mod notify;
pub mod reporting;
mod restarts;
mod start_notes;
mod storage;
pub mod strays;
mod units;
pub mod watchdog;

use crate::config::Config;
use crate::leading::fencing::target::{FenceTarget, unfence};
use crate::leases::renewal as lease;
use crate::node::Node;
use api::Problem;
use execution::{Clock, Effect, FailureSeen, Notice, Order, Report, Runner};
use gates::Gates;
use lifetimes::Lifetimes;
use model::stored::{Actor, ClusterState, Command, NodeMeans, Outcome, Proposal};
use model::{ClusterId, GroupName, Incarnation, Moment, NodeId, RequestId, Revision};
use monitor_supervisor::Change;
use node_data::clock;
use resource_api::{ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::task::AbortHandle;
use watchdog::Watchdog;

/// A write of this node about itself that found no majority is tried again so much later.
const AGAIN: Duration = Duration::from_millis(500);

/// The resources that run here.
pub struct Running {
    inner: Mutex<Inner>,
    /// The number of the latest report.
    pub changes: watch::Sender<u64>,
    /// Restarts this node where nothing else helps.
    pub watchdog: Watchdog,
    pub(crate) fence_target: FenceTarget,
    /// Limits the writes about this node that are under way.
    turns: Semaphore,
}

/// Writes about this node that are under way at a time. Each has a connection to the leader for itself, and a new
/// connection costs more than a write.
const WRITES_AT_A_TIME: usize = 4;

struct Inner {
    /// None before this node belongs to a cluster.
    runner: Option<Runner>,
    /// The membership for which the runner was made. It changes if the node joins again after an eviction.
    membership: Option<(ClusterId, NodeId)>,
    gates: Gates,
    /// Calls that go on.
    calls: BTreeMap<u64, AbortHandle>,
    /// What agents here were told of the attributes in the database.
    attributes: notes::KeptAttributes,
    /// The nodes that have told what agents noted about them, since they are up.
    heard: BTreeSet<NodeId>,
}

/// The present time, by both clocks.
pub fn now() -> Clock {
    Clock { boot: clock::moment(), wall: clock::wall() }
}

impl Running {
    /// Nothing runs yet.
    #[must_use]
    pub fn new(config: &Config) -> Self {
        let (runner, calls) = (None, BTreeMap::new());
        let gates = Gates::new(config.node.as_str(), &config.socket);
        let watchdog = Watchdog::new(config.watchdog.as_ref());
        let (attributes, heard) = (BTreeMap::new(), BTreeSet::new());
        let inner = Mutex::new(Inner { runner, membership: None, gates, calls, attributes, heard });
        Self {
            inner,
            changes: watch::Sender::new(0),
            watchdog,
            fence_target: FenceTarget::default(),
            turns: Semaphore::new(WRITES_AT_A_TIME),
        }
    }

    async fn propose_in_turn(&self, node: &Node, proposal: Proposal) -> Result<Outcome, Problem> {
        let _turn = self.turns.acquire().await;
        node.propose(proposal).await
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The report of this node, with the changes since an earlier one; none before there is a cluster.
    pub fn report(&self, since: u64) -> Option<Report> {
        self.lock().runner.as_ref().map(|runner| runner.report(since))
    }

    /// Whether what runs here follows the database as of then.
    pub fn has_applied(&self, revision: Revision) -> bool {
        self.lock().runner.as_ref().is_some_and(|runner| runner.revision() >= revision)
    }

    /// How much is left of this node's lease.
    pub fn remaining(&self) -> Option<Duration> {
        self.lock().runner.as_ref().map(|runner| runner.remaining(now()))
    }

    /// The means that keep resources from running here without a lease.
    pub fn means(&self) -> NodeMeans {
        let watchdog = self.watchdog.promised();
        let sbd = self.fence_target.runs_sbd.load(std::sync::atomic::Ordering::Relaxed);
        NodeMeans { watchdog, sbd, ..self.lock().gates.means() }
    }

    /// Whether nothing of the cluster is open here.
    pub fn is_empty(&self) -> bool {
        self.lock().runner.as_ref().is_none_or(Runner::is_empty)
    }

    /// The lifetimes of addresses, beneath the gate.
    pub fn lifetimes(&self) -> Lifetimes {
        self.lock().gates.lifetimes().clone()
    }
}

/// Gives news to the runner, and carries out what follows.
pub fn with<R>(node: &Arc<Node>, news: impl FnOnce(&mut Runner) -> R) -> Option<R> {
    let mut inner = node.running.lock();
    let inner = &mut *inner;
    let runner = inner.runner.as_mut()?;
    let result = news(runner);
    let mut renewed = BTreeMap::new();
    loop {
        // First of all: what is opened now depends on it.
        node.running.watchdog.follow(|| runner.feeding(&inner.gates.means()));
        let effects = runner.effects();
        if effects.is_empty() {
            break;
        }
        for effect in effects {
            carry_out(node, runner, &mut inner.gates, &mut inner.calls, &mut renewed, effect);
        }
    }
    // All of them have the lease of the node: one message, however many they are.
    for (until, groups) in renewed {
        node.monitors.renew(groups, until);
    }
    let number = runner.number();
    node.running.changes.send_if_modified(|known| std::mem::replace(known, number) != number);
    Some(result)
}

/// Other timers are in force.
pub fn set_settings(node: &Arc<Node>) {
    let settings = lease::settings(node);
    with(node, |runner| runner.set_settings(settings));
}

/// The database has changed here.
pub fn applied(node: &Arc<Node>, id: NodeId, state: &ClusterState) {
    begin(node, id);
    if let Some(cluster) = &state.cluster {
        follow_membership(node, cluster.id, id);
        // First of all: whoever is started now asks for it.
        agents::update_monitors(node);
        notes::follow_database(node, state);
        let settings = lease::settings(node);
        let keeps_its_word = gates::keeps_its_word(node, id, state);
        let owns_first_group = with(node, |runner| {
            runner.keeps_its_word(keeps_its_word);
            // What is vouched for of pauses may be otherwise.
            runner.set_settings(settings);
            execution::member::apply_database(runner, now(), id, state)
        });
        if owns_first_group == Some(true) {
            lease::beat(node);
        }
    }
}

/// A runner from the moment on at which this node belongs to a cluster.
fn begin(node: &Arc<Node>, id: NodeId) {
    let settings = lease::settings(node);
    let mut inner = node.running.lock();
    if inner.runner.is_none() {
        notes::restore(node);
        inner.gates.put_cgroups(node.monitors.resources_cgroup(), node.monitors.run_dir());
        inner.gates.open();
        let mut runner = Runner::new(id, node.incarnation(), settings, clock::moment());
        runner.started_before(start_notes::read(node));
        inner.runner = Some(runner);
    }
}

/// Resets the runner if this node has joined again: the leader ignores reports and lease requests with the old node ID.
fn follow_membership(node: &Node, cluster: ClusterId, id: NodeId) {
    let settings = lease::settings(node);
    let Inner { runner, membership, .. } = &mut *node.running.lock();
    let has_changed = *membership.get_or_insert((cluster, id)) != (cluster, id);
    if let Some(runner) = runner.as_mut().filter(|runner| has_changed && runner.is_empty()) {
        runner.rejoin(id, settings, clock::moment());
        *membership = Some((cluster, id));
    }
}

/// Follows the leader's order; this report and later ones tell of it.
pub fn order(node: &Arc<Node>, order: &Order) -> Result<(Incarnation, u64), String> {
    if let Some(why) = unusable(node, order) {
        return Err(why);
    }
    let done = with(node, |runner| runner.order(now(), order));
    tracing::debug!(?order, ?done, "ordered");
    match done {
        None => Err("this node belongs to no cluster".to_owned()),
        Some(Ok(number)) => Ok((node.incarnation(), number)),
        Some(Err(refused)) => Err(refused.to_string()),
    }
}

/// As [`order`], several. Whoever else has to do something has his turn between them.
pub async fn orders(node: &Arc<Node>, orders: &[&Order]) -> Vec<Result<(Incarnation, u64), String>> {
    let mut answers = Vec::new();
    for one in orders {
        answers.push(order(node, one));
        tokio::task::yield_now().await;
    }
    answers
}

/// Why nothing of a type can be started here. What the database says of a type may be older than its last change, and a
/// start that cannot be tried leaves something that can be neither started nor stopped.
fn unusable(node: &Node, order: &Order) -> Option<String> {
    let resource = order.resource.as_ref().filter(|_| order.action == planner::Action::Start)?;
    let state = node.state();
    let group = state.spec.group(&order.group)?;
    let kind = &group.resources.iter().find(|one| one.name == *resource)?.kind;
    state.spec.library(kind)?;
    match node.monitors.standings().remove(kind) {
        Some(Ok(())) => None,
        Some(Err(problem)) => Some(format!("{kind} cannot be used here: {}", problem.reason)),
        None => Some(format!("{kind} is being loaded")),
    }
}

/// Hears what monitors notice, for ever.
pub async fn listen(node: Arc<Node>) {
    let mut news = node.monitors.news();
    loop {
        match news.recv().await {
            Ok(Change::Changed { id, outcome, .. } | Change::Adopted { id, outcome }) => {
                with(&node, |runner| runner.noticed(now(), &id, &outcome));
            }
            Ok(Change::Noted(note)) => notes::share(&node, &note),
            // It is an event, and changes nothing here.
            Ok(Change::DuplicateAddress(_)) => {}
            Err(tokio::sync::broadcast::error::RecvError::Lagged(_)) => {}
            Err(tokio::sync::broadcast::error::RecvError::Closed) => return,
        }
    }
}

fn carry_out(
    node: &Arc<Node>,
    runner: &mut Runner,
    gates: &mut Gates,
    calls: &mut BTreeMap<u64, AbortHandle>,
    renewed: &mut BTreeMap<Moment, Vec<GroupName>>,
    effect: Effect,
) {
    match effect {
        Effect::Open(instance) => {
            // Its type may have been registered by the same change of the file, and a resource of a type that
            // nobody serves would fail. `reconcile::types` sees to it too, a little later.
            node.monitors.register(&node.state().spec.types);
            let id = instance.id.clone();
            node.monitors.open(instance);
            if let Some(score) = notes::score(node, &id) {
                runner.scored(&id, Some(score));
            }
        }
        Effect::Forget(id) => node.monitors.close(&id),
        Effect::NoteStart(id, spec) => start_notes::write(node, &id, spec),
        Effect::NoteEnd(id) => start_notes::remove(node, &id),
        Effect::StrayAddress(id, address) => strays::raise(node, id, address),
        Effect::Watch(id, on) => node.monitors.watch(&id, on),
        Effect::Call { call, id, verb, within, arguments } => {
            let takes_away = matches!(verb, Verb::Offline | Verb::Terminate | Verb::Demote);
            let cancelled = takes_away.then(|| gates.lifetimes().cancel_extensions());
            let node = node.clone();
            let task = tokio::spawn(async move {
                if let Some(cancelled) = cancelled {
                    cancelled.await;
                }
                call_monitor(&node, call, &id, verb, within, arguments).await;
            });
            calls.insert(call, task.abort_handle());
        }
        Effect::Cancel(call) => {
            if let Some(task) = calls.remove(&call) {
                task.abort();
            }
        }
        Effect::OpenGate { pair, targets, until, found, stops: order } => {
            node.monitors.lease(&pair.group, until, &order);
            let opened = gates.open_for(&targets, until, found);
            runner.gate_opened(now(), &pair, opened);
        }
        Effect::Renew { group, targets, up, until } => {
            gates.renew(&targets, &up, until);
            renewed.entry(until).or_default().push(group);
        }
        Effect::CloseGate(targets) => gates.close(&targets),
        Effect::Closed { group, targets } => {
            gates.remove(&targets);
            node.monitors.unlease(&group);
        }
        Effect::StopOrder { group, until, stops } => node.monitors.lease(&group, until, &stops),
        Effect::RemoveGates(targets) => gates.remove(&targets),
        Effect::Release(pair) => release(node, pair),
        Effect::Record(group, failure) => record_failure(node, group, failure),
        Effect::Propose(command) => propose_once(node, command),
        Effect::Notify(notice) => raise(node, notice),
    }
}

async fn call_monitor(
    node: &Arc<Node>,
    call: u64,
    id: &ResourceId,
    verb: Verb,
    within: Duration,
    arguments: BTreeMap<String, String>,
) {
    let unfenced = if verb == Verb::Online { unfence(node).await } else { Ok(()) };
    let outcome = match unfenced {
        Ok(()) => notify::call(node, id, verb, within, arguments).await,
        Err(problem) => resource_api::Outcome::failed(resource_api::Failure::Generic, problem),
    };
    tracing::debug!(%id, %verb, %outcome, "answered");
    node.running.lock().calls.remove(&call);
    with(node, |runner| runner.outcome(now(), call, &outcome));
}

fn release(node: &Arc<Node>, pair: ::lease::Pair) {
    let Some(id) = node.id() else { return };
    let copies = vec![(pair.group, pair.generation)];
    write_down(node, clock::wall(), Command::Release { node: id, copies }, |_| {});
}

fn record_failure(node: &Arc<Node>, group: GroupName, failure: FailureSeen) {
    let Some(id) = node.id() else { return };
    let FailureSeen { resource, at, at_start, reason } = failure.clone();
    let command = Command::RecordFailure { group: group.clone(), resource, node: id, at_start, reason };
    write_down(node, at, command, move |node| {
        with(node, |runner| runner.recorded(&group, &failure));
    });
}

fn propose_once(node: &Arc<Node>, command: Command) {
    let node = node.clone();
    tokio::spawn(async move {
        if let Err(problem) = node.write(Actor::Node(node.name().clone()), command).await {
            tracing::debug!(%problem, "a record of this node was not updated; the runner proposes it again");
        }
    });
}

fn raise(node: &Node, notice: Notice) {
    match notice {
        Notice::Restarting(ResourceId { group, resource }, reason) => {
            node.log.raise(events::ResourceRestarting { group, resource, reason });
        }
        Notice::LeaseExpired(group) => node.log.raise(events::GroupLeaseExpired { group }),
        Notice::StoppedWithoutDaemon(ResourceId { group, resource }) => {
            node.log.raise(events::ResourceStoppedWithoutDaemon { group, resource });
        }
    }
}

/// Writes something about this node into the database, as soon as there is a majority.
fn write_down(
    node: &Arc<Node>,
    at: model::Timestamp,
    command: Command,
    then: impl FnOnce(&Arc<Node>) + Send + 'static,
) {
    let node = node.clone();
    let (request, actor) = (RequestId(clock::random()), Actor::Node(node.name().clone()));
    let proposal = Proposal { request, at, actor, command };
    tokio::spawn(async move {
        while node.running.propose_in_turn(&node, proposal.clone()).await.is_err() {
            tokio::time::sleep(AGAIN).await;
        }
        then(&node);
    });
}
