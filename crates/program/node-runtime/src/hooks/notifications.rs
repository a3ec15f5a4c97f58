//! Sends this node's events to each `[[notify]]` that wants them.
//!
//! Every node logs the changes of the cluster and the loss of a node. Of these, the oldest member that is up sends at
//! once. The others wait until they would have noticed its loss, and send if they have taken its place. So an event may
//! arrive twice, and needs no quorum to arrive.

use super::delivery::deliver;
use crate::node::Node;
use model::HookName;
use model::desired::{ClusterSpec, NotifySpec};
use model::stored::EventRecord;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

/// Events that wait for one recipient.
const QUEUE_MAX: usize = 1_000;

/// The pause before each attempt, in seconds.
const PAUSES_S: [u64; 6] = [0, 1, 5, 30, 120, 600];

/// A recipient, with the task that delivers to it in order. Dropping it ends the task.
struct Queue {
    spec: NotifySpec,
    events: mpsc::Sender<EventRecord>,
    is_full: bool,
    _task: tokio::task::JoinSet<()>,
}

/// Sends events, for ever.
pub(crate) async fn run(node: Arc<Node>) {
    let (mut events, started) = (node.log.subscribe(), node_data::clock::wall());
    let (mut queues, mut held) = (BTreeMap::new(), VecDeque::<(Instant, EventRecord)>::new());
    // Kept while the database is closed, which is worth a notification itself.
    let mut spec = Arc::<ClusterSpec>::default();
    loop {
        let due = held.front().map(|(due, _)| *due);
        let (event, was_held) = tokio::select! {
            received = events.recv() => match received {
                Ok(event) => (event, false),
                Err(RecvError::Lagged(count)) => {
                    spec.notify.iter().for_each(|it| report_failure(&node, it, format!("{count} events came too fast")));
                    continue;
                }
                Err(RecvError::Closed) => return,
            },
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => match held.pop_front() {
                Some((_, event)) => (event, true),
                None => continue,
            },
        };
        spec = node.engine().map_or(spec, |engine| engine.state().spec.clone());
        queues.retain(|_, queue: &mut Queue| spec.notify.contains(&queue.spec));
        // A node that catches up logs old changes.
        let is_old = event.revision.is_some() && event.time < started;
        let recipients: Vec<_> = spec.notify.iter().filter(|it| !is_old && wants(it, &event)).collect();
        let is_shared = event.revision.is_some()
            || [events::NodeDown::ENTRY.id, events::NodeUp::ENTRY.id].contains(&event.id);
        if !is_shared || !node.others().iter().any(|other| Some(other.id) < node.id() && node.is_up(other.id))
        {
            recipients.into_iter().for_each(|recipient| enqueue(&node, &mut queues, recipient, &event));
        } else if !was_held && !recipients.is_empty() {
            held.push_back((Instant::now() + node.timers().silence * 2, event));
        }
    }
}

fn wants(recipient: &NotifySpec, event: &EventRecord) -> bool {
    let rank =
        |level: &str| ["information", "warning", "error", "critical"].iter().position(|it| *it == level);
    let is_chosen = recipient.events.contains(&event.id)
        || recipient.level.as_ref().is_some_and(|it| rank(&event.level) >= rank(it));
    let is_about_them =
        recipient.groups.is_empty() || recipient.groups.iter().any(|it| event.group() == Some(it.as_str()));
    // Two recipients that fail would tell each other of it for ever.
    is_chosen && is_about_them && event.id != events::NotificationFailed::ENTRY.id
}

fn enqueue(
    node: &Arc<Node>,
    queues: &mut BTreeMap<HookName, Queue>,
    recipient: &NotifySpec,
    event: &EventRecord,
) {
    let queue = queues.entry(recipient.name.clone()).or_insert_with(|| {
        let ((events, waiting), mut task) = (mpsc::channel(QUEUE_MAX), tokio::task::JoinSet::new());
        task.spawn(deliver_in_order(node.clone(), recipient.clone(), waiting));
        Queue { spec: recipient.clone(), events, is_full: false, _task: task }
    });
    let is_full = queue.events.try_send(event.clone()).is_err();
    if !std::mem::replace(&mut queue.is_full, is_full) && is_full {
        report_failure(
            node,
            recipient,
            format!("{QUEUE_MAX} events wait already, and further ones are dropped"),
        );
    }
}

async fn deliver_in_order(node: Arc<Node>, recipient: NotifySpec, mut waiting: mpsc::Receiver<EventRecord>) {
    while let Some(event) = waiting.recv().await {
        for (attempt, pause_s) in (1..).zip(PAUSES_S) {
            sleep(Duration::from_secs(pause_s)).await;
            match deliver(&node, &recipient.channel, &event).await {
                Ok(()) => break,
                Err(problem) if attempt == 1 => {
                    report_failure(&node, &recipient, format!("{problem}; it is tried again"));
                }
                Err(problem) if attempt == PAUSES_S.len() => {
                    report_failure(
                        &node,
                        &recipient,
                        format!("{problem}; event {} of {} is given up", event.id, event.time),
                    );
                }
                Err(_) => {}
            }
        }
    }
}

fn report_failure(node: &Node, recipient: &NotifySpec, problem: String) {
    node.log.raise(events::NotificationFailed { recipient: recipient.name.to_string(), problem });
}
