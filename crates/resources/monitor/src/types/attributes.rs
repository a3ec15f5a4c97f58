//! The node attributes through which the instances of a group learn of each other.

use crate::kind::MonitorContext;
use model::GroupName;
use resource_api::replication::attribute_name;
use resource_api::{FromMonitor, Note};
use std::sync::Arc;

/// The attributes of one group. They end with their node.
pub(super) struct Attributes {
    context: Arc<MonitorContext>,
    group: GroupName,
}

impl Attributes {
    pub(super) fn new(context: Arc<MonitorContext>, group: GroupName) -> Self {
        Self { context, group }
    }

    /// The value that the instance on `node` has announced about `subject`.
    pub(super) fn read_value(&self, node: &str, subject: &str) -> Option<String> {
        let name = attribute_name(subject, &self.group);
        self.context.cluster_facts().notes.attribute(node, &name).map(str::to_owned)
    }

    pub(super) fn announce_value(&self, subject: &str, value: String) {
        self.send_change(subject, Some(value));
    }

    /// Deletes an attribute of this node, and returns whether it was set.
    pub(super) fn take_flag(&self, subject: &str) -> bool {
        self.send_change(subject, None)
    }

    fn send_change(&self, subject: &str, value: Option<String>) -> bool {
        let (node, name) = (self.context.place.node.clone(), attribute_name(subject, &self.group));
        let note = Note::Attribute { node, name, value, lasting: false, dampening: None };
        let has_changed = self.context.cluster_facts().notes.apply(note.clone()) == Ok(true);
        if has_changed {
            self.context.send(FromMonitor::Note { note });
        }
        has_changed
    }
}
