//! The oracle for shared storage: tracks in true time which nodes write to it.
//!
//! It shares no code with the product. A program counts as writing to all shared storage of its machine from the
//! beginning of its start until its last process has exited, even if its gate is closed, its machine is isolated, or
//! its daemon is frozen or dead. Programs of one group must never write to the same storage from two nodes.

use crate::tests::cluster::equipment::SharedStorage;
use std::collections::BTreeSet;

/// A resource that writes to shared storage. The group, node and resource are indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Writer {
    storage: SharedStorage,
    group: usize,
    node: usize,
    resource: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Writers {
    attached: BTreeSet<(usize, SharedStorage)>,
    /// The running programs, as (node, group, resource).
    running: BTreeSet<(usize, usize, usize)>,
    writing: BTreeSet<Writer>,
}

impl Writers {
    pub(crate) fn attach(&mut self, node: usize, storage: SharedStorage) {
        self.attached.insert((node, storage));
    }

    pub(crate) fn detach(&mut self, node: usize, storage: SharedStorage) {
        self.attached.remove(&(node, storage));
        self.writing.retain(|writer| (writer.node, writer.storage) != (node, storage));
    }

    /// Records the start of a program. Returns the violation, if any.
    pub(crate) fn record_start(&mut self, node: usize, group: usize, resource: usize) -> Option<String> {
        self.running.insert((node, group, resource));
        self.add_writers(node, group, resource)
    }

    pub(crate) fn record_exit(&mut self, node: usize, resource: usize) {
        self.running.retain(|(runs_on, _, running)| (*runs_on, *running) != (node, resource));
        self.writing.retain(|writer| (writer.node, writer.resource) != (node, resource));
    }

    /// Records that a node's running programs begin to use newly attached storage. Returns the violation, if any.
    pub(crate) fn record_storage_use(&mut self, node: usize) -> Option<String> {
        let running: Vec<_> = self.running.iter().filter(|(runs_on, ..)| *runs_on == node).copied().collect();
        running.into_iter().find_map(|(_, group, resource)| self.add_writers(node, group, resource))
    }

    /// Records the power loss of a machine, which ends all of its programs.
    pub(crate) fn record_power_loss(&mut self, node: usize) {
        self.running.retain(|(runs_on, ..)| *runs_on != node);
        self.writing.retain(|writer| writer.node != node);
    }

    fn add_writers(&mut self, node: usize, group: usize, resource: usize) -> Option<String> {
        let reached = self.attached.iter().filter(|(reached_from, _)| *reached_from == node);
        let writers: Vec<_> =
            reached.map(|(_, storage)| Writer { storage: *storage, group, node, resource }).collect();
        self.writing.extend(&writers);
        let conflicts = |writer: &Writer, other: &Writer| {
            (writer.storage, writer.group) == (other.storage, other.group) && writer.node != other.node
        };
        writers.iter().find_map(|writer| {
            let other = self.writing.iter().find(|other| conflicts(writer, other))?;
            let storage = writer.storage;
            Some(format!(
                "group {group}: nodes {node} and {} both write to the shared {storage:?}",
                other.node
            ))
        })
    }
}
