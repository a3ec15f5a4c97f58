//! Live migration: `faults` uses a simulated guest, and `libvirt` a real one.

mod faults;
mod libvirt;

use crate::e2e::cluster::{Node, eventually};
use api::{GroupStatus, History, IncidentCause, PeriodKind};

/// The name of the group in all tests, and in the example.
const GROUP: &str = "guest";

fn guest_status(node: Node<'_>) -> GroupStatus {
    node.group(GROUP)
}

fn guest_history(node: Node<'_>) -> History {
    serde_json::from_str(&node.ok("history guest --json")).unwrap()
}

/// Waits until the history ends with a move to `owner`, and has no outage after the guest's first start.
fn assert_no_outage(owner: Node<'_>) {
    eventually("the history to show the move without an outage", || {
        let history = guest_history(owner);
        let last = history.groups[0].timeline.last();
        history.incidents.iter().all(|incident| incident.cause == IncidentCause::NotStarted)
            && last.is_some_and(|last| {
                last.kind == PeriodKind::Moved && last.node.as_deref() == Some(owner.name())
            })
    });
}
