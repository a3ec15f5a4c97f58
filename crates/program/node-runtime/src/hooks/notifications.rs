//! Sends this node's events to each matching `[[notify]]` recipient, or passes them to `incidents`.
//!
//! Every node logs database changes and node failures. For these events, the oldest member that is up sends
//! immediately. The others wait long enough to detect that member's failure, and send if they are then the oldest.
//! An event may therefore be delivered twice, and delivery does not require quorum.

use super::delivery::{deliver_event, record_result, report_failure, retry_delay};
use super::incidents::{Notifier, Severity};
use super::{selects_event, selects_group};
use model::HookName;
use model::desired::NotifySpec;
use model::stored::EventRecord;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

/// The maximum number of queued events per recipient.
const QUEUE_MAX: usize = 1_000;

/// The time after which an undelivered event is dropped in favour of the next one.
const RETRY_PERIOD: Duration = Duration::from_secs(13 * 60);

/// A recipient's queue, with the task that delivers its events in order. Dropping the queue aborts the task.
struct Queue {
    spec: NotifySpec,
    events: mpsc::Sender<EventRecord>,
    is_full: bool,
    _task: tokio::task::JoinSet<()>,
}

/// Dispatches events to their recipients until the event log is closed.
pub(crate) async fn run(notifier: Arc<Notifier>) {
    let node = &notifier.node;
    let (mut events, started) = (node.log.subscribe(), node_data::clock::wall());
    let (mut queues, mut held) = (BTreeMap::new(), VecDeque::<(Instant, EventRecord)>::new());
    loop {
        let due = held.front().map(|(due, _)| *due);
        let (event, was_held) = tokio::select! {
            received = events.recv() => match received {
                Ok(event) => (event, false),
                Err(RecvError::Lagged(count)) => {
                    let problem = format!("{count} events were dropped because they arrived too fast");
                    let spec = notifier.current_settings().spec;
                    spec.notify.iter().for_each(|to| report_failure(node, to, problem.clone()));
                    continue;
                }
                Err(RecvError::Closed) => return,
            },
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => match held.pop_front() {
                Some((_, event)) => (event, true),
                None => continue,
            },
        };
        let settings = notifier.current_settings();
        let spec = &settings.spec;
        queues.retain(|_, queue: &mut Queue| spec.notify.contains(&queue.spec));
        // A node that is catching up logs old changes, which must not be sent.
        if spec.notify.is_empty() || (event.revision.is_some() && event.time < started) {
            continue;
        }
        if !was_held {
            notifier.submit_event(&settings, &event);
        }
        let recipients: Vec<_> = spec
            .notify
            .iter()
            .filter(|to| !settings.receives_incidents(to) && matches_filter(to, &event))
            .collect();
        let is_shared = event.revision.is_some()
            || [events::NodeDown::ENTRY.id, events::NodeUp::ENTRY.id].contains(&event.id);
        if !is_shared
            || !node.other_nodes().iter().any(|other| Some(other.id) < node.id() && node.is_up(other.id))
        {
            recipients.into_iter().for_each(|recipient| enqueue(&notifier, &mut queues, recipient, &event));
        } else if !was_held && !recipients.is_empty() {
            held.push_back((Instant::now() + node.timers().silence * 2, event));
        }
    }
}

fn matches_filter(recipient: &NotifySpec, event: &EventRecord) -> bool {
    selects_event(recipient, event.id, Severity::from_level(&event.level))
        && selects_group(recipient, event.group())
}

fn enqueue(
    notifier: &Arc<Notifier>,
    queues: &mut BTreeMap<HookName, Queue>,
    recipient: &NotifySpec,
    event: &EventRecord,
) {
    let queue = queues.entry(recipient.name.clone()).or_insert_with(|| {
        let ((events, waiting), mut task) = (mpsc::channel(QUEUE_MAX), tokio::task::JoinSet::new());
        task.spawn(deliver_in_order(notifier.clone(), recipient.clone(), waiting));
        Queue { spec: recipient.clone(), events, is_full: false, _task: task }
    });
    let is_full = queue.events.try_send(event.clone()).is_err();
    if !std::mem::replace(&mut queue.is_full, is_full) && is_full {
        report_failure(
            &notifier.node,
            recipient,
            format!("the queue is full ({QUEUE_MAX} events), and further events are dropped"),
        );
    }
}

async fn deliver_in_order(
    notifier: Arc<Notifier>,
    recipient: NotifySpec,
    mut waiting: mpsc::Receiver<EventRecord>,
) {
    while let Some(event) = waiting.recv().await {
        let began = Instant::now();
        for attempt in 0_usize.. {
            let result = deliver_event(&notifier, &recipient.channel, &event).await;
            record_result(&notifier.node, &recipient, &result);
            let Err(problem) = result else { break };
            if attempt == 0 {
                report_failure(&notifier.node, &recipient, format!("{problem}; retrying"));
            }
            sleep(retry_delay(attempt, &problem)).await;
            // The latest event is retried indefinitely, because only a delivery clears the alarm.
            if began.elapsed() >= RETRY_PERIOD && !waiting.is_empty() {
                let problem = format!("{problem}; giving up on event {} of {}", event.id, event.time);
                report_failure(&notifier.node, &recipient, problem);
                break;
            }
        }
    }
}
