//! Delivers the messages that are due, with retries. One recipient never delays another.

use super::alert_hold::AlertHold;
use super::incident::{Incident, Phase};
use super::message::Message;
use super::occurrence::Occurrence;
use super::{DELIVER_NOTIFICATION, Notifier, is_pager, webhook_format};
use crate::hooks::delivery::{
    DELIVERY_TIMEOUT, cluster_name, record_result, report_failure, retry_delay, send_email,
};
use crate::hooks::{HookError, webhook};
use crate::member::LocalMember;
use model::HookName;
use model::desired::{Channel, NotifySpec, WebhookFormat, WebhookSpec};
use model::stored::EventRecord;
use node_data::clock;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The interval at which the alerts in Alertmanager are renewed.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

/// The number of other nodes that are asked to deliver a message that this node could not deliver.
const RELAYS_MAX: usize = 2;

/// The state of the deliveries to one recipient. Dropping it cancels a delivery in progress.
#[derive(Default)]
pub(super) struct Outbound {
    /// At most one task.
    running: JoinSet<Result<(), HookError>>,
    failures: usize,
    retry_at: Option<Instant>,
    renewed_at: Option<Instant>,
    hold: AlertHold,
}

impl Outbound {
    /// Collects the result of the previous delivery, and starts the next one.
    pub(super) fn send_due(&mut self, notifier: &Arc<Notifier>, recipient: &NotifySpec) {
        let finished = self.running.try_join_next();
        if let Some(Ok(result)) = &finished {
            record_result(&notifier.node, recipient, result);
        }
        match finished {
            Some(Ok(Err(error))) => {
                if self.failures == 0 {
                    report_failure(&notifier.node, recipient, format!("{error}; retrying"));
                }
                let delay = retry_delay(self.failures, &error);
                (self.failures, self.retry_at) = (self.failures + 1, Some(Instant::now() + delay));
            }
            Some(_) => self.failures = 0,
            None => {}
        }
        if !self.running.is_empty() || self.retry_at.is_some_and(|at| Instant::now() < at) {
            return;
        }
        let mut messages = self.due_messages(notifier, recipient);
        // A message that is always rejected must not block the others.
        let Some(first) = self.failures.checked_rem(messages.len()) else { return };
        messages.rotate_left(first);
        if matches!(webhook_format(&recipient.channel), Some(WebhookFormat::Slack | WebhookFormat::Teams)) {
            // These services limit the request rate. The next message follows in a second.
            messages.truncate(1);
        }
        self.running.spawn(deliver_all(notifier.clone(), recipient.clone(), messages));
    }

    /// Clears the alarm of a node that is no longer the sender, and therefore does not retry.
    pub(super) fn hand_over(&mut self, node: &LocalMember, recipient: &NotifySpec) {
        if std::mem::take(&mut self.failures) > 0 {
            record_result(node, recipient, &Ok(()));
        }
    }

    fn due_messages(&mut self, notifier: &Notifier, recipient: &NotifySpec) -> Vec<Message> {
        let is_alertmanager = webhook_format(&recipient.channel) == Some(WebhookFormat::Alertmanager);
        let renews = is_alertmanager && self.renewed_at.is_none_or(|at| at.elapsed() >= RENEWAL_INTERVAL);
        if renews {
            self.renewed_at = Some(Instant::now());
        }
        let (cluster, now, shared) = (cluster_name(&notifier.node), clock::wall(), notifier.lock_shared());
        let open = shared.ledgers.get(&recipient.name).map_or(&[][..], |ledger| &ledger.open);
        self.hold.observe(open, Instant::now());
        let message = |incident: &Incident| {
            let is_held = is_alertmanager && !self.hold.may_resolve(incident, Instant::now());
            let due = incident.due_phase(is_pager(recipient), now);
            let due = due.filter(|phase| !(is_held && *phase == Phase::Resolved));
            Message::new(&cluster, due.or(renews.then_some(Phase::Repeated))?, incident, now)
        };
        open.iter().filter_map(message).collect()
    }
}

async fn deliver_all(
    notifier: Arc<Notifier>,
    recipient: NotifySpec,
    messages: Vec<Message>,
) -> Result<(), HookError> {
    for message in messages {
        if let Err(error) = deliver_message(&notifier, &recipient.channel, &message).await {
            // The limit applies to the recipient, so a request from another node would exceed it too.
            if matches!(error, HookError::RateLimited { .. }) {
                return Err(error);
            }
            let Some(relay) = relay_message(&notifier.node, &recipient.name, &message).await else {
                return Err(error);
            };
            report_failure(&notifier.node, &recipient, format!("{error}; node {relay} delivered it instead"));
        }
        if let Some(ledger) = notifier.lock_shared().ledgers.get_mut(&recipient.name) {
            ledger.record_delivery(message.phase, &message.incident, clock::wall());
        }
    }
    Ok(())
}

/// Asks other nodes to deliver a message, because the incident may affect this node's uplink. Returns the one that did.
async fn relay_message(
    node: &LocalMember,
    recipient: &HookName,
    message: &Message,
) -> Option<model::NodeName> {
    let request = (recipient.to_string(), message.clone());
    let timeout = DELIVERY_TIMEOUT + Duration::from_secs(5);
    let relays: Vec<_> = node.other_nodes().into_iter().filter(|other| node.is_up(other.id)).collect();
    for relay in relays.into_iter().take(RELAYS_MAX) {
        if node.call(relay.id, DELIVER_NOTIFICATION, &request, timeout).await.is_ok() {
            return Some(relay.name);
        }
    }
    None
}

/// Makes one attempt to deliver a message from this node.
///
/// Fails if the delivering program fails, or if the recipient does not accept the message.
pub async fn deliver_message(
    notifier: &Notifier,
    channel: &Channel,
    message: &Message,
) -> Result<(), HookError> {
    match channel {
        Channel::Mail(to) => {
            let (subject, body) = message.to_email();
            send_email(&notifier.node, to, &subject, &body).await
        }
        Channel::ExtendedWebhook(spec) => post_message(notifier, spec, message).await,
        Channel::Command(_) | Channel::Webhook(_) => Err(HookError::NoIncidents),
    }
}

async fn post_message(notifier: &Notifier, spec: &WebhookSpec, message: &Message) -> Result<(), HookError> {
    let secrets = notifier.current_settings().secrets;
    let routing_key = spec.routing_key.as_ref().map(|key| key.resolve(&secrets)).unwrap_or_default();
    let protocol = notifier.node.advertised_protocol().min;
    for body in message.to_requests(spec.format, &routing_key, protocol) {
        webhook::post_json(&notifier.node, spec, &secrets, &body).await?;
    }
    Ok(())
}

/// Delivers a test event as an incident of its own. It is resolved immediately in PagerDuty, where it would not expire.
pub(in crate::hooks) async fn post_test(
    notifier: &Notifier,
    spec: &WebhookSpec,
    test: &EventRecord,
) -> Result<(), HookError> {
    let (main, time) = (Occurrence::from_event(test), test.time);
    let mut incident =
        Incident::new(format!("test-{}-{}", test.node, time.unix_ms()), test.node.as_str(), time);
    incident.add_event(main.clone(), time);
    let message =
        Message { cluster: cluster_name(&notifier.node), phase: Phase::Opened, incident, main, time };
    post_message(notifier, spec, &message).await?;
    if spec.format == WebhookFormat::Pagerduty {
        post_message(notifier, spec, &Message { phase: Phase::Resolved, ..message }).await?;
    }
    Ok(())
}
