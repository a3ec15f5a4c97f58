//! Combines events into incidents, so that a recipient gets one message, at most one update, and one all-clear.
//!
//! Events open an incident, and conditions keep it open. The oldest node that is up is the *sender*. Every other node
//! periodically passes its events and conditions to the sender, and receives a copy of the incidents, so that it can
//! continue if the sender fails. The database is not used, because a lost quorum must be reported too. During a network
//! partition, each side has a sender.
//!
//! `occurrence`, `incident` and `ledger` make the decisions, without I/O. Since protocol 3.

mod alert_hold;
mod conditions;
mod file;
mod incident;
mod ledger;
mod message;
mod occurrence;
mod sending;
#[cfg(test)]
mod tests;

pub use message::Message;
pub(super) use occurrence::{Occurrence, Severity};
pub use sending::deliver_message;
pub(super) use sending::post_test;

use crate::forecast::Forecaster;
use crate::member::LocalMember;
use crate::reachability::ReachabilityWatch;
use crate::running::LocalResources;
use crate::status::StatusSources;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use conditions::Conditions;
use ledger::Ledger;
use model::desired::{Channel, ClusterSpec, NotifySpec, WebhookFormat};
use model::stored::{EventRecord, Secrets};
use model::{HookName, NodeId};
use node_data::clock;
use nonpoison::Mutex;
use occurrence::Subject;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

/// The interval at which a node contacts the sender, and at which the sender checks for due messages.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout of one request to the sender.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(3);

/// A node that is up, but has not taken part in an exchange for this long, is passed over.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A new sender waits at least this long for heartbeats, and then for the copies of the nodes that are up.
const TAKEOVER_DELAY: Duration = Duration::from_secs(2);

/// For this long after it had no quorum, a node ignores database changes that are older than this.
const CATCH_UP_PERIOD: Duration = Duration::from_secs(30);

/// The maximum number of events that wait for the sender, and of events in one request.
const OUTBOX_MAX: usize = 10_000;
const BATCH_MAX: usize = 500;

/// A message about the quorum names at most this many groups.
const GROUPS_NAMED_MAX: usize = 4;

/// The incidents of each recipient.
type Ledgers = BTreeMap<HookName, Ledger>;

/// The notification state of one node.
pub struct Notifier {
    pub(super) node: Arc<LocalMember>,
    reachability: Arc<ReachabilityWatch>,
    running: Arc<LocalResources>,
    forecaster: Arc<Forecaster>,
    overview: Arc<StatusSources>,
    shared: Mutex<Shared>,
}

#[derive(Default)]
struct Shared {
    settings: Settings,
    ledgers: Ledgers,
    /// This node's events that no ledger has recorded yet.
    outbox: VecDeque<Occurrence>,
    /// The latest conditions of each other node, with the time of their arrival.
    reports: BTreeMap<NodeId, (Instant, Conditions)>,
    without_quorum_at: Option<Instant>,
}

/// The part of the database that notifications need. It is cached, so that a closed database can be reported.
#[derive(Clone, Default)]
pub(super) struct Settings {
    pub(super) spec: Arc<ClusterSpec>,
    pub(super) secrets: Arc<Secrets>,
    /// Whether all nodes take part. Until then, each event is sent as one email.
    supports_incidents: bool,
}

impl Settings {
    pub(super) fn receives_incidents(&self, recipient: &NotifySpec) -> bool {
        let has_format =
            webhook_format(&recipient.channel).is_some_and(|format| format != WebhookFormat::Event);
        self.supports_incidents && (has_format || matches!(recipient.channel, Channel::Mail(_)))
    }

    fn incident_recipients(&self) -> impl Iterator<Item = &NotifySpec> {
        self.spec.notify.iter().filter(|recipient| self.receives_incidents(recipient))
    }
}

fn webhook_format(channel: &Channel) -> Option<WebhookFormat> {
    match channel {
        Channel::ExtendedWebhook(webhook) => Some(webhook.format),
        Channel::Command(_) | Channel::Mail(_) | Channel::Webhook(_) => None,
    }
}

/// Whether the recipient keeps an alert open until it is resolved.
fn is_pager(recipient: &NotifySpec) -> bool {
    matches!(webhook_format(&recipient.channel), Some(WebhookFormat::Alertmanager | WebhookFormat::Pagerduty))
}

/// A node's request to the sender.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExchangeRequest {
    from: NodeId,
    events: Vec<Occurrence>,
    conditions: Conditions,
    ledgers: Ledgers,
}

/// The sender's incidents, which include the events of the request.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExchangeResponse {
    ledgers: Ledgers,
}

impl Notifier {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        reachability: &Arc<ReachabilityWatch>,
        running: &Arc<LocalResources>,
        forecaster: &Arc<Forecaster>,
        overview: &Arc<StatusSources>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            reachability: reachability.clone(),
            running: running.clone(),
            forecaster: forecaster.clone(),
            overview: overview.clone(),
            shared: Mutex::default(),
        })
    }

    fn lock_shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock()
    }

    pub(super) fn current_settings(&self) -> Settings {
        let (state, mut shared) = (self.node.engine().map(|engine| engine.state()), self.lock_shared());
        if let Some(state) = state {
            let supports_incidents = state.supports_protocol(3);
            shared.settings =
                Settings { spec: state.spec.clone(), secrets: state.secrets.clone(), supports_incidents };
        }
        shared.settings.clone()
    }

    /// Queues an event of this node for the recipients of incidents.
    pub(super) fn submit_event(&self, settings: &Settings, event: &EventRecord) {
        let occurrence = Occurrence::from_event(event);
        let mut shared = self.lock_shared();
        let is_catching_up = shared.without_quorum_at.is_some_and(|at| at.elapsed() < CATCH_UP_PERIOD);
        let is_old = event.revision.is_some() && clock::wall().since(event.time) > CATCH_UP_PERIOD;
        let is_wanted = settings.incident_recipients().any(|recipient| occurrence.is_for(recipient));
        if is_wanted && !(is_catching_up && is_old) && shared.outbox.len() < OUTBOX_MAX {
            shared.outbox.push_back(occurrence);
        }
    }
}

impl Shared {
    fn merge_ledgers(&mut self, ledgers: Ledgers) {
        for (recipient, ledger) in ledgers {
            self.ledgers.entry(recipient).or_default().merge_copy(ledger);
        }
    }

    fn record_events(&mut self, events: &[Occurrence], origin: &str) {
        let now = clock::wall();
        for recipient in self.settings.incident_recipients() {
            for event in events.iter().filter(|event| event.is_for(recipient)) {
                let mut event = event.clone();
                if event.subject == Subject::Quorum {
                    event.text += &describe_affected_groups(&self.settings.spec, recipient);
                }
                self.ledgers.entry(recipient.name.clone()).or_default().record_event(event, origin, now);
            }
        }
    }

    fn next_batch(&self) -> Vec<Occurrence> {
        self.outbox.iter().take(BATCH_MAX).cloned().collect()
    }

    fn recent_report(&self, from: NodeId) -> Option<&Conditions> {
        self.reports.get(&from).filter(|(at, _)| at.elapsed() < SILENCE_MAX).map(|(_, conditions)| conditions)
    }
}

/// The sentence that tells a recipient what a lost quorum means for its groups.
fn describe_affected_groups(spec: &ClusterSpec, recipient: &NotifySpec) -> String {
    let names = spec.groups.iter().map(|group| group.name.as_str());
    let names: Vec<_> = names.filter(|name| super::selects_group(recipient, Some(name))).collect();
    let subject = match names.as_slice() {
        [] => return String::new(),
        [name] => format!("Group {name} is"),
        few if few.len() <= GROUPS_NAMED_MAX => format!("Groups {} are", few.join(", ")),
        many => format!("{} groups are", many.len()),
    };
    format!(" {subject} down, unless the unreachable nodes are running and have quorum.")
}

/// Handles the request of a node that considers this node the sender.
pub fn handle_exchange(notifier: &Notifier, request: ExchangeRequest) -> ExchangeResponse {
    notifier.current_settings();
    let mut shared = notifier.lock_shared();
    shared.merge_ledgers(request.ledgers);
    shared.record_events(&request.events, notifier.node.name().as_str());
    shared.reports.insert(request.from, (Instant::now(), request.conditions));
    ExchangeResponse { ledgers: shared.ledgers.clone() }
}

/// Takes part in the exchange, and sends the messages while this node is the sender. Never returns.
pub(crate) async fn run(notifier: Arc<Notifier>) {
    let node = &notifier.node;
    let mut file = file::LedgerFile::load_from(node.dir.path()).await;
    notifier.lock_shared().merge_ledgers(file.saved.clone());
    let (mut failing_since, mut sender_since) = (BTreeMap::new(), None);
    let mut outbound = BTreeMap::<HookName, sending::Outbound>::new();
    loop {
        clock::next_tick(EXCHANGE_INTERVAL).await;
        let settings = notifier.current_settings();
        let Some(own) = node.id().filter(|_| settings.supports_incidents) else { continue };
        let is_configured = |name: &HookName| settings.incident_recipients().any(|to| to.name == *name);
        outbound.retain(|name, _| is_configured(name));
        let has_quorum = node.quorum().has;
        {
            let mut shared = notifier.lock_shared();
            shared.ledgers.retain(|name, _| is_configured(name));
            shared.without_quorum_at = (!has_quorum).then(Instant::now).or(shared.without_quorum_at);
            file.save_if_changed(&shared.ledgers);
        }
        if settings.incident_recipients().next().is_none() {
            continue;
        }
        let conditions = observe_if_needed(&notifier).await;
        if report_to_sender(&notifier, own, &conditions, &mut failing_since).await {
            sender_since = None;
            for recipient in settings.incident_recipients() {
                outbound.entry(recipient.name.clone()).or_default().hand_over(node, recipient);
            }
        } else if is_ready_to_send(&notifier, own, *sender_since.get_or_insert_with(Instant::now)) {
            advance_incidents(&notifier, &settings, conditions);
            for recipient in settings.incident_recipients() {
                outbound.entry(recipient.name.clone()).or_default().send_due(&notifier, recipient);
            }
        }
    }
}

/// This node's conditions, if there is an incident that they could keep open.
async fn observe_if_needed(notifier: &Arc<Notifier>) -> Conditions {
    if notifier.lock_shared().ledgers.values().all(|ledger| ledger.open.is_empty()) {
        return Conditions::default();
    }
    let observer = notifier.clone();
    let observed = scheduling::run_at_low_real_time(move || Conditions::observe(&observer));
    // The observation reads the free space of the data directory, whose disk may have stalled.
    let observed = tokio::time::timeout(SILENCE_MAX, observed).await;
    observed.ok().and_then(Result::ok).unwrap_or_default()
}

/// Contacts the oldest node that is up. Returns `false` if this node is the sender.
async fn report_to_sender(
    notifier: &Notifier,
    own: NodeId,
    conditions: &Conditions,
    failing_since: &mut BTreeMap<NodeId, Instant>,
) -> bool {
    let node = &notifier.node;
    let mut older: Vec<_> = node.other_nodes().iter().map(|other| other.id).collect();
    older.retain(|id| *id < own && node.is_up(*id));
    older.sort_unstable();
    failing_since.retain(|id, _| older.contains(id));
    for sender in older {
        let request = {
            let shared = notifier.lock_shared();
            let (events, ledgers) = (shared.next_batch(), shared.ledgers.clone());
            ExchangeRequest { from: own, events, conditions: conditions.clone(), ledgers }
        };
        let response = node.call(sender, INCIDENTS, &request, EXCHANGE_TIMEOUT).await;
        if let Ok(response) = response {
            failing_since.remove(&sender);
            let mut shared = notifier.lock_shared();
            shared.outbox.drain(..request.events.len());
            shared.merge_ledgers(response.ledgers);
            return true;
        }
        if failing_since.entry(sender).or_insert_with(Instant::now).elapsed() < SILENCE_MAX {
            return true;
        }
    }
    false
}

/// Whether this node, which became the sender at `since`, knows what its predecessor has sent.
fn is_ready_to_send(notifier: &Notifier, own: NodeId, since: Instant) -> bool {
    let mut younger = notifier.node.other_nodes();
    younger.retain(|other| other.id > own && notifier.node.is_up(other.id));
    let shared = notifier.lock_shared();
    let has_all_copies = younger.iter().all(|other| shared.recent_report(other.id).is_some());
    since.elapsed() >= if has_all_copies { TAKEOVER_DELAY } else { SILENCE_MAX }
}

fn advance_incidents(notifier: &Notifier, settings: &Settings, mut conditions: Conditions) {
    let (origin, mut shared) = (notifier.node.name().as_str(), notifier.lock_shared());
    let events = shared.next_batch();
    shared.outbox.drain(..events.len());
    shared.record_events(&events, origin);
    for report in shared.reports.keys().filter_map(|from| shared.recent_report(*from)) {
        conditions.extend_with(report);
    }
    for recipient in settings.incident_recipients() {
        if let Some(ledger) = shared.ledgers.get_mut(&recipient.name) {
            ledger.advance_to(clock::wall(), &conditions, recipient, origin);
        }
    }
}

/// Passes events to the node that sends notifications. Since protocol 3.
pub const INCIDENTS: PeerEndpoint<Peer, ExchangeRequest, ExchangeResponse> =
    PeerEndpoint::new("/peer/v1/incidents");

/// Makes the peer deliver a message to the named recipient. Since protocol 3.
pub const DELIVER_NOTIFICATION: PeerEndpoint<Peer, (String, Message), ()> =
    PeerEndpoint::new("/peer/v1/deliver-notification");

#[cfg(test)]
crate::golden::formats!("incidents": ExchangeRequest, ExchangeResponse);
