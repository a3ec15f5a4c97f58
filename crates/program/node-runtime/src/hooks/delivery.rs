//! Delivers one event by command, email or webhook. Email uses `sendmail`, so the site's relays apply.

use super::incidents::{self, Notifier};
use super::{HookError, build_job, run_to_success, webhook};
use crate::member::LocalMember;
use model::desired::{Channel, NotifySpec, WebhookFormat, WebhookSpec};
use model::stored::{Actor, EventRecord};
use std::time::Duration;

/// The timeout of one delivery attempt.
pub(super) const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// The delay after each consecutive failure, in seconds. The last one repeats.
const RETRY_DELAYS_S: [u64; 4] = [1, 5, 30, 60];

/// The delay after a failed attempt that was preceded by `earlier_failures`.
pub(super) fn retry_delay(earlier_failures: usize, error: &HookError) -> Duration {
    let delay = Duration::from_secs(RETRY_DELAYS_S[earlier_failures.min(RETRY_DELAYS_S.len() - 1)]);
    match error {
        HookError::RateLimited { pause, .. } => delay.max(*pause),
        _ => delay,
    }
}

/// Delivers a test event once. The result raises or clears the recipient's alarm.
pub async fn deliver_test(notifier: &Notifier, recipient: &NotifySpec, by: &Actor) -> Result<(), HookError> {
    let draft = events::Draft::from(events::NotificationTest { by: by.to_string() });
    let event = draft.into_record(0, notifier.node.name().clone(), node_data::clock::wall());
    let result = match &recipient.channel {
        Channel::ExtendedWebhook(spec) if spec.format != WebhookFormat::Event => {
            incidents::post_test(notifier, spec, &event).await
        }
        channel => deliver_event(notifier, channel, &event).await,
    };
    record_result(&notifier.node, recipient, &result);
    result
}

/// Raises or clears the alarm of a recipient.
pub(super) fn record_result(node: &LocalMember, recipient: &NotifySpec, result: &Result<(), HookError>) {
    node.recipients.record_result(recipient, result.as_ref().copied().map_err(ToString::to_string));
}

pub(super) fn cluster_name(node: &LocalMember) -> String {
    node.identity.borrow().as_ref().map(|identity| identity.cluster_name.to_string()).unwrap_or_default()
}

pub(super) fn report_failure(node: &LocalMember, recipient: &NotifySpec, problem: String) {
    node.log.raise(events::NotificationFailed { recipient: recipient.name.to_string(), problem });
}

pub(super) async fn deliver_event(
    notifier: &Notifier,
    channel: &Channel,
    event: &EventRecord,
) -> Result<(), HookError> {
    let node = &notifier.node;
    let (cluster, secrets) = (cluster_name(node), notifier.current_settings().secrets);
    let about = event.fields.get("node").and_then(|name| name.as_str()).unwrap_or(event.node.as_str());
    let payload = serde_json::json!({
        "cluster": cluster, "event": event.id, "name": event.name, "level": event.level, "time": event.time.to_string(),
        "group": event.group().unwrap_or_default(), "node": about, "reporter": event.node, "text": event.text,
    });
    match channel {
        Channel::Command(command) => run_command(node, command, &payload).await,
        Channel::Mail(to) => {
            let (subject, body) = format_email(&cluster, event);
            send_email(node, to, &subject, &body).await
        }
        Channel::Webhook(url) => {
            webhook::post_json(node, &WebhookSpec::from_url(url), &secrets, &payload).await
        }
        Channel::ExtendedWebhook(spec) => webhook::post_json(node, spec, &secrets, &payload).await,
    }
}

async fn run_command(
    node: &LocalMember,
    command: &[String],
    payload: &serde_json::Value,
) -> Result<(), HookError> {
    let mut job = build_job(command);
    for (name, value) in payload.as_object().into_iter().flatten() {
        let value = value.as_str().map_or_else(|| value.to_string(), |text| text.replace('\0', ""));
        job = job.env(format!("STEADFAST_{}", name.to_uppercase()), value);
    }
    job.input = Some(format!("{payload}\n").into_bytes());
    run_to_success(node, &job, DELIVERY_TIMEOUT).await
}

/// Sends an email. The subject is reduced to printable ASCII, so that it cannot inject a header.
pub(super) async fn send_email(
    node: &LocalMember,
    to: &[String],
    subject: &str,
    body: &str,
) -> Result<(), HookError> {
    let subject: String = subject.chars().filter(|char| (' '..='~').contains(char)).collect();
    let email = format!(
        "To: {}\nSubject: {subject}\nAuto-Submitted: auto-generated\nMIME-Version: 1.0\n\
         Content-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: 8bit\n\n{body}",
        to.join(", ")
    );
    let mut job = build_job(&[&["/usr/sbin/sendmail", "-i", "--"].map(str::to_owned)[..], to].concat());
    job.input = Some(email.into_bytes());
    run_to_success(node, &job, DELIVERY_TIMEOUT).await
}

/// The subject and the body of the email for one event.
fn format_email(cluster: &str, event: &EventRecord) -> (String, String) {
    let EventRecord { id, level, time, node, text, .. } = event;
    let advice = events::entry(*id)
        .map(|entry| format!("Cause: {}\n\nRemedy: {}\n\n", entry.cause, entry.remedy))
        .unwrap_or_default();
    let body = format!("{text}\n\n{advice}Event {id} at {time}, reported by {node}.\n");
    (format!("[{cluster}] {level}: {}", incidents::Occurrence::from_event(event).headline()), body)
}
