//! Drives `execution::forecast::paths`: sends the probes of a voter, and logs their faults.

use super::Forecaster;
use crate::member::LocalMember;
use execution::forecast::paths::{Outcome, Path, Probe, Transition};
use model::NodeId;
use node_data::clock;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The delay between rounds. Most rounds send nothing.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);

/// The timeout of a probe, unless the profile's elections may take longer. It ends before the kernel's own detection of
/// black holes (`tcp_mtu_probing`) begins, for which no election waits.
const PROBE_TIMEOUT: Duration = Duration::from_millis(2_500);

/// Probes the paths to the other members while this node is a voter. Never returns.
pub(crate) async fn run(forecaster: Arc<Forecaster>) {
    let node = &forecaster.node;
    loop {
        clock::next_tick(ROUND_INTERVAL).await;
        let voters = node.raft_status().map(|raft_status| raft_status.voters).unwrap_or_default();
        let is_active = node.id().is_some_and(|id| voters.contains(&id))
            && node.engine().is_some_and(|engine| engine.state().supports_protocol(5));
        let members = if is_active { node.other_members() } else { Vec::new() };
        let mut paths: BTreeSet<Path> = BTreeSet::new();
        for member in &members {
            let working =
                member.endpoints.iter().enumerate().filter(|(at, _)| node.is_network_up(member.id, *at));
            paths.extend(working.map(|(_, endpoint)| (member.id, *endpoint)));
        }
        let witnesses: Vec<NodeId> = members.iter().filter(|it| it.witness).map(|it| it.id).collect();
        let is_learner = |id: NodeId| !voters.contains(&id) && !witnesses.contains(&id);
        let due = forecaster.lock_shared().paths.due_probes(clock::moment(), &paths, is_learner);
        futures::future::join_all(due.into_iter().map(|probe| probe_and_record(&forecaster, probe))).await;
    }
}

async fn probe_and_record(forecaster: &Forecaster, probe: Probe) {
    let node = &forecaster.node;
    let Some(outcome) = send_probe(node, probe).await else { return };
    let transition = forecaster.lock_shared().paths.record_outcome(probe.path, outcome);
    match transition {
        Some(Transition::Raised(problem)) => {
            node.log.raise(events::PathProbeFailed { node: node.name().clone(), problem });
        }
        Some(Transition::Cleared) => {
            node.log.raise(events::PathProbePassed { address: probe.path.1 });
        }
        None => {}
    }
}

/// Returns `None` if the member was evicted or went down meanwhile.
async fn send_probe(node: &LocalMember, Probe { path: (id, at), needs_diagnosis }: Probe) -> Option<Outcome> {
    let (member, timeout) = (node.members.member(id)?, PROBE_TIMEOUT.max(node.timers().election_max));
    let result = match needs_diagnosis {
        true => node.links.diagnose_path(&member, at, timeout).await,
        false => node.links.probe_path(&member, at, timeout).await,
    };
    node.is_up(id).then(|| match result {
        Ok(()) => Outcome::Passed,
        Err(error) if needs_diagnosis => Outcome::Diagnosed(format!(
            "new connections from {} to {} at {at} {error}",
            node.name(),
            member.name
        )),
        Err(_) => Outcome::Failed,
    })
}
