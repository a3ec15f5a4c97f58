//! Delivers one event by command, email or webhook.
//!
//! Email uses `sendmail` and webhooks use `curl`, so the site's relays, CA certificates and name resolution apply.

use super::{HookError, build_job, run_to_success};
use crate::node::Node;
use model::desired::Channel;
use model::stored::{Actor, EventRecord};
use std::time::Duration;

/// The timeout of one delivery attempt.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// Delivers a test event once.
///
/// # Errors
/// Fails if the delivering program fails, with its exit status and last line of output.
pub async fn deliver_test(node: &Node, channel: &Channel, by: &Actor) -> Result<(), HookError> {
    let draft = events::Draft::from(events::NotificationTest { by: by.to_string() });
    deliver(node, channel, &draft.into_record(0, node.name().clone(), node_data::clock::wall())).await
}

pub(super) async fn deliver(node: &Node, channel: &Channel, event: &EventRecord) -> Result<(), HookError> {
    let cluster =
        node.identity.borrow().as_ref().map(|identity| identity.cluster_name.to_string()).unwrap_or_default();
    let about = event.fields.get("node").and_then(|name| name.as_str()).unwrap_or(event.node.as_str());
    let payload = serde_json::json!({
        "cluster": cluster, "event": event.id, "name": event.name, "level": event.level, "time": event.time.to_string(),
        "group": event.group().unwrap_or_default(), "node": about, "reporter": event.node, "text": event.text,
    });
    let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let (mut job, input) = match channel {
        Channel::Command(command) => (build_job(command), format!("{payload}\n")),
        Channel::Mail(to) => (
            build_job(&[words("/usr/sbin/sendmail -i --"), to.clone()].concat()),
            format_email(&cluster, to, about, event),
        ),
        // The URL is passed on standard input, where other users cannot read it.
        Channel::Webhook(url) => {
            let body = payload.to_string().replace('\\', "\\\\").replace('"', "\\\"");
            let options = format!(
                "url = \"{url}\"\nheader = \"Content-Type: application/json\"\ndata-raw = \"{body}\"\n"
            );
            (
                build_job(&words(
                    "/usr/bin/curl --silent --show-error --fail --globoff --output /dev/null --config -",
                )),
                options,
            )
        }
    };
    for (name, value) in payload.as_object().into_iter().flatten() {
        let value = value.as_str().map_or_else(|| value.to_string(), |text| text.replace('\0', ""));
        job = job.env(format!("STEADFAST_{}", name.to_uppercase()), value);
    }
    job.input = Some(input.into_bytes());
    run_to_success(&job, DELIVERY_TIMEOUT).await
}

/// Formats an email. The headers contain only names, so event text cannot inject a header.
fn format_email(cluster: &str, to: &[String], about: &str, event: &EventRecord) -> String {
    let EventRecord { id, name, level, time, node, text, .. } = event;
    let subject = format!(
        "[{cluster}] {level}: {name} {}{about}",
        event.group().map(|group| format!("{group} on ")).unwrap_or_default()
    );
    let subject: String = subject.chars().filter(|char| (' '..='~').contains(char)).collect();
    let advice = events::entry(*id)
        .map(|entry| format!("Cause: {}\n\nRemedy: {}\n\n", entry.cause, entry.remedy))
        .unwrap_or_default();
    format!(
        "To: {}\nSubject: {subject}\nAuto-Submitted: auto-generated\nMIME-Version: 1.0\n\
         Content-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: 8bit\n\n\
         {text}\n\n{advice}Event {id} at {time}, reported by {node}.\n",
        to.join(", ")
    )
}
