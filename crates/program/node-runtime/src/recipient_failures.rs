//! The notification recipients to which this node's latest delivery has failed, and their alarms.

use model::HookName;
use model::desired::{ClusterSpec, NotifySpec};
use nonpoison::Mutex;
use std::collections::BTreeMap;

/// The error of each recipient, with the configuration that caused it.
#[derive(Default)]
pub(crate) struct RecipientFailures(Mutex<BTreeMap<HookName, (NotifySpec, String)>>);

impl RecipientFailures {
    /// Records the result of a delivery.
    pub(crate) fn record_result(&self, recipient: &NotifySpec, result: Result<(), String>) {
        match result {
            Ok(()) => self.0.lock().remove(&recipient.name),
            Err(error) => self.0.lock().insert(recipient.name.clone(), (recipient.clone(), error)),
        };
    }

    /// The errors of the recipients that have not been removed or given another destination since.
    pub(crate) fn current_errors(&self, spec: &ClusterSpec) -> BTreeMap<HookName, String> {
        let is_configured = |failed: &NotifySpec| {
            spec.notify.iter().any(|to| to.name == failed.name && to.channel == failed.channel)
        };
        let failures = self.0.lock();
        let current = failures.values().filter(|(failed, _)| is_configured(failed));
        current.map(|(failed, error)| (failed.name.clone(), error.clone())).collect()
    }
}

/// The alarms for the errors of one node.
pub(crate) fn recipient_alarms(node: &str, errors: &BTreeMap<HookName, String>) -> Vec<api::Alarm> {
    let alarm = |(name, error): (&HookName, &String)| api::Alarm {
        event: events::NotificationFailed::ENTRY.id,
        node: node.to_owned(),
        text: format!(
            "notifications for {name} are not delivered: {error}; fix the cause, then run `steadfast notify test {name}`"
        ),
    };
    errors.iter().map(alarm).collect()
}
