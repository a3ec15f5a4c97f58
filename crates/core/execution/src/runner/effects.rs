//! The actions that the runner asks its caller to execute, and the queue in which they wait.

#[cfg(doc)]
use super::Runner;
use super::{Enforcer, StartNote, Target};
use lease::GroupGeneration;
use model::stored::Command;
use model::{GroupName, Moment, ResourceName};
use resource_api::{Instance, ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// An action for the caller to execute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Register a resource with the monitors, or update the parameters of a registered one.
    RegisterResource(Instance),
    /// Unregister a resource. No further calls are made for it.
    UnregisterResource(ResourceId),
    /// Save a start note: the resource may run with this configuration from now on. Write it before executing any later
    /// effect, to storage that a reboot clears. The next incarnation loads it with [`Runner::load_saved_state`].
    SaveStartNote(ResourceId, Box<StartNote>),
    /// Delete the start note, because the resource is confirmed stopped.
    DeleteStartNote(ResourceId),
    /// Save which resources of an open group are no newcomers, like a start note. An empty set deletes the record. The next
    /// incarnation loads it with [`Runner::load_saved_state`].
    SaveEstablishedResources(GroupName, BTreeSet<ResourceName>),
    /// Report that a resource's address was assigned to this node externally, although it does not own the group.
    StrayAddress(ResourceId, IpAddr),
    /// Enable (`true`) or disable health checks for a resource.
    SetHealthChecks(ResourceId, bool),
    /// Call the resource's monitor, and pass the result to [`Runner::on_call_finished`].
    Call {
        /// The id that matches the result to the call.
        call: u64,
        /// The resource to call.
        id: ResourceId,
        /// The operation to perform.
        verb: Verb,
        /// The timeout of the call.
        timeout: Duration,
        /// Additional arguments for the operation.
        arguments: BTreeMap<String, String>,
    },
    /// Cancel this call. Its result is no longer needed.
    CancelCall(u64),
    /// Send the deadline to the monitors, terminate the existing connections of the addresses, and open the gates until
    /// the deadline. Pass the result to [`Runner::on_gate_opened`].
    OpenGate {
        /// The group and the generation of its ownership.
        ownership: GroupGeneration,
        /// The gates to write.
        targets: Vec<Target>,
        /// Deadline, on CLOCK_BOOTTIME.
        until: Moment,
        /// The group was found running, so a previous incarnation had opened it in this generation. Connections are
        /// terminated only if the gate has closed since then.
        found_running: bool,
        /// The order in which the monitors stop the resources at the deadline. Each inner list is stopped in parallel.
        stop_order: Vec<Vec<ResourceName>>,
    },
    /// Extend the deadline of the gates and monitors.
    ExtendDeadline {
        group: GroupName,
        /// The group's gates.
        targets: Vec<Target>,
        /// The addresses that are up and are not being removed. Their kernel lifetime may be extended to the deadline.
        /// An address that is being removed must not be listed: the kernel adds a missing address when asked to update
        /// it, which would restore the address on a node that has just given it up.
        addresses_up: Vec<IpAddr>,
        /// Deadline, on CLOCK_BOOTTIME.
        until: Moment,
    },
    /// The resources of an open group have changed. Send the monitors the new order for stopping them at the deadline.
    UpdateStopOrder {
        group: GroupName,
        /// Deadline, on CLOCK_BOOTTIME.
        until: Moment,
        /// As in [`Self::OpenGate`].
        stop_order: Vec<Vec<ResourceName>>,
    },
    /// Remove these gates. Their resources are stopped, and no longer configured with them.
    RemoveGates(Vec<Target>),
    /// Propose this command once. The runner repeats it until the database shows the result.
    Propose(Box<Command>),
    /// Raise an event.
    Notify(Notice),
    /// Close these gates, but leave them installed.
    CloseGate(Vec<Target>),
    /// The group is closed on this node. Remove its gates and the monitors' deadline.
    GroupClosed {
        group: GroupName,
        /// The group's gates.
        targets: Vec<Target>,
    },
    /// Record in the database that this node has released the ownership.
    Release(GroupGeneration),
    /// Record a failure in the database, then call [`Runner::on_failure_recorded`].
    RecordFailure(GroupName, crate::order::ObservedFailure),
}

/// An interruption of service that must appear in the event log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// A resource that ran in this ownership is started again, after it was stopped for this reason.
    Restarting(ResourceId, String),
    /// A group is stopped because its lease expired or its ownership was revoked.
    LeaseExpired(GroupName),
    /// A group was interrupted under a valid lease, because a renewal came too late.
    DeadlineMissed(GroupName, Enforcer),
    /// A resource that a previous daemon had started is no longer running.
    StoppedWithoutDaemon(ResourceId),
}

/// The effects that the caller has not taken yet, and the calls whose results have not arrived.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    effects: Vec<Effect>,
    calls: BTreeMap<u64, (ResourceId, Verb)>,
    /// Never decreases, so that a late result is not mistaken for that of a new call.
    last_call_id: u64,
}

impl Outbox {
    /// An empty outbox whose call ids follow those of this one.
    pub(super) fn create_successor(&self) -> Self {
        Self { last_call_id: self.last_call_id, ..Self::default() }
    }

    pub(super) fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    pub(super) fn reserve(&mut self, additional: usize) {
        self.effects.reserve(additional);
    }

    pub(super) fn effects(&self) -> &[Effect] {
        &self.effects
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Returns the id for an [`Effect::Call`].
    pub(super) fn register_call(&mut self, id: ResourceId, verb: Verb) -> u64 {
        self.last_call_id += 1;
        self.calls.insert(self.last_call_id, (id, verb));
        self.last_call_id
    }

    pub(super) fn find_call(&self, call: u64) -> Option<&(ResourceId, Verb)> {
        self.calls.get(&call)
    }

    pub(super) fn finish_call(&mut self, call: u64) -> Option<(ResourceId, Verb)> {
        self.calls.remove(&call)
    }
}
