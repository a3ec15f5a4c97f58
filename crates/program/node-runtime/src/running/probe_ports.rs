//! Reports a load balancer probe whose port another program uses on a standby.
//!
//! Unlike other obstacles of a standby, this one does harm before any failover: a load balancer that probes with TCP
//! sends clients to that node.

use super::LocalResources;
use api::Alarm;
use execution::Report;
use model::stored::ClusterState;
use nonpoison::Mutex;
use resource_api::{CallVerdict, Failure, Outcome, ResourceId};
use std::collections::BTreeSet;

/// The probes whose port was in use at their latest validation on this node.
#[derive(Default)]
pub(super) struct BusyProbePorts(Mutex<BTreeSet<ResourceId>>);

/// Logs an event when the validation of a probe begins to fail.
pub(super) fn log_validation(running: &LocalResources, id: &ResourceId, outcome: &Outcome) {
    let Ok(state) = running.node.state() else { return };
    let id = &id.to_configured(&state.runtime_names);
    let mut resources = state.spec.group(&id.group).into_iter().flat_map(|group| &group.resources);
    if !resources.any(|resource| resource.name == id.resource && resource.is_load_balancer_probe()) {
        return;
    }
    let mut busy = running.busy_probe_ports.0.lock();
    if outcome.is_success() {
        busy.remove(id);
    } else if outcome.verdict == (CallVerdict::Failed { failure: Failure::Generic })
        && busy.insert(id.clone())
    {
        running
            .node
            .log
            .raise(events::ProbePortInUse { resource: id.to_string(), problem: outcome.text.clone() });
    }
}

/// One alarm for each probe that cannot open its port on the node of this report, unless that node owns the group.
pub(crate) fn busy_port_alarms(state: &ClusterState, report: &Report) -> Vec<Alarm> {
    let Some(member) = state.nodes.get(&report.node) else { return Vec::new() };
    let mut alarms = Vec::new();
    for group in &state.spec.groups {
        let is_owner =
            state.groups.get(&group.name).is_some_and(|it| it.ownerships.contains_key(&report.node));
        let may_own = group.possible_owners.is_empty() || group.possible_owners.contains(&member.name);
        let Some(copy) = report.groups.get(&group.name).filter(|_| may_own && !is_owner) else { continue };
        for probe in group.resources.iter().filter(|resource| resource.is_load_balancer_probe()) {
            let Some(cause) = copy.resources.get(&probe.name).and_then(|it| it.cause()) else { continue };
            alarms.push(Alarm {
                event: events::ProbePortInUse::ENTRY.id,
                node: member.name.to_string(),
                text: format!(
                    "the port of {}/{} is not available, and a load balancer may send clients to this node: {}",
                    group.name,
                    probe.name,
                    cause.reason()
                ),
            });
        }
    }
    alarms
}
