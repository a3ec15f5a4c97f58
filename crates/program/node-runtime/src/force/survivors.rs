//! Compares the logs of the nodes that survive `quorum force`, and explains a wrong list of lost nodes.
//!
//! `membership::force` has the rules.

use super::QuorumForcing;
use crate::member::LocalMember;
use crate::peer_endpoints;
use api::{Problem, ProblemKind};
use membership::force::procedure::{LostListError, OtherNodes};
use membership::force::{self, ForceQuorumError, Survivor};
use model::{NodeId, NodeName};
use std::time::Duration;
use store::engine::LogSummary;

/// The timeout for a survivor's response.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

fn conflict_problem(text: impl Into<String>) -> Problem {
    Problem::new(ProblemKind::Conflict, text)
}

/// The names, separated by commas as in the option `--lost`.
pub(super) fn comma_separated(nodes: &[(NodeId, NodeName)]) -> String {
    nodes.iter().map(|(_, name)| name.as_str()).collect::<Vec<_>>().join(",")
}

pub(super) fn lost_list_problem(nodes: &OtherNodes, error: LostListError) -> Problem {
    let lost = comma_separated(&nodes.lost);
    let command = format!("steadfast quorum force --lost {lost}");
    match error {
        LostListError::NodeIsUp(up) => {
            conflict_problem(format!("node {up} is not lost: it is up")).next("steadfast status")
        }
        LostListError::AllNodesAreUp => {
            conflict_problem("no node is lost: all nodes are up").next("steadfast status")
        }
        LostListError::UnknownNode(unknown) => {
            let text = format!("`{unknown}` is not another node of this cluster; do not list witnesses");
            conflict_problem(text).next(command.trim_end_matches(" --lost "))
        }
        LostListError::Incomplete => {
            let text = format!(
                "forcing quorum evicts the unreachable nodes ({lost}) and discards changes that only they have. Start \
                 those that survive, and list each node that is permanently lost and powered off in --lost"
            );
            conflict_problem(text).next(command)
        }
    }
}

/// Checks that quorum may be forced on this node. The caller holds `Bootstrap::lock` until the database is
/// rewritten. `witness` is a tiebreaker that may still vote.
pub(super) async fn check_survivors(
    node: &LocalMember,
    nodes: &OtherNodes,
    witness: Option<NodeId>,
) -> Result<(), Problem> {
    let lost = nodes.lost_ids();
    let mut others = Vec::new();
    for (id, name) in &nodes.survivors {
        let summary = node.call(*id, peer_endpoints::LOG_SUMMARY, &lost, QUERY_TIMEOUT).await.map_err(|error| {
            let text = format!("quorum was not forced because the log of {name} cannot be compared: {error}");
            conflict_problem(text).next(format!(
                "on {name}: steadfast status. If {name} runs an older release, upgrade and restart it. To continue \
                 without it, power it off and add it to --lost"
            ))
        })?;
        others.push(survivor(*id, summary));
    }
    let own = survivor(node.member_id()?, own_summary(node)?);
    force::check(&own, &others, witness).map_err(|refusal| match refusal {
        ForceQuorumError::NewerLog(id) => {
            let name = node.members.name(id);
            conflict_problem(format!("quorum was not forced: {name} has changes that this node lacks"))
                .next(format!("run the same command on {name}"))
        }
        ForceQuorumError::CouldBeElected(id) => {
            let name = node.members.name(id);
            conflict_problem(format!(
                "quorum was not forced: {name} could be elected without this node (split brain)"
            ))
            .next(format!(
                "start the witness if there is one, and wait for the election. If there is still no quorum, \
                     run the same command on {name}, or power off {name} and add it to --lost"
            ))
        }
    })
}

fn survivor(id: NodeId, LogSummary { last_entry, voters }: LogSummary) -> Survivor {
    Survivor { id, last_entry, voters }
}

fn own_summary(node: &LocalMember) -> Result<LogSummary, Problem> {
    let no_engine = || Problem::new(ProblemKind::Unavailable, node.unavailable_reason().0);
    Ok(node.engine().ok_or_else(no_engine)?.log_summary())
}

/// Returns this node's log summary to a node that is about to force quorum without `lost`.
///
/// Fails if this node is being forced itself, has quorum, receives heartbeats from one of `lost`, or has no database.
pub fn log_summary(forcing: &QuorumForcing, lost: &[NodeId]) -> Result<LogSummary, Problem> {
    let node = &forcing.node;
    let name = node.name();
    let Ok(_not_being_forced) = forcing.bootstrap.lock.try_lock() else {
        return Err(conflict_problem(format!(
            "`steadfast quorum force` or `steadfast join` is running on {name}"
        )));
    };
    if node.quorum().has {
        return Err(conflict_problem(format!("{name} has quorum")));
    }
    if let Some(up) = lost.iter().find(|id| node.is_up(**id)) {
        return Err(conflict_problem(format!(
            "{} is not lost: {name} sees it as up",
            node.members.name(*up)
        )));
    }
    own_summary(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs on `n1` of four nodes.
    fn divide(up: &[u64], named: &[&str]) -> Result<OtherNodes, Problem> {
        let others = (2..=4).map(|id| (NodeId(id), format!("n{id}").parse().unwrap())).collect();
        let named: Vec<String> = named.iter().map(ToString::to_string).collect();
        let nodes = OtherNodes::new(others, |id| up.contains(&id.0));
        nodes.check_lost_list(&named).map_err(|error| lost_list_problem(&nodes, error))?;
        Ok(nodes)
    }

    #[test]
    fn nodes_are_partitioned_into_survivors_and_lost() {
        let divided = divide(&[2], &["n4", "n3", "n4"]).unwrap();
        assert_eq!(
            (comma_separated(&divided.survivors), comma_separated(&divided.lost)),
            ("n2".to_owned(), "n3,n4".to_owned())
        );
    }

    #[test]
    fn wrong_lists_of_lost_nodes_are_refused() {
        let command = "steadfast quorum force --lost n3,n4";
        for (up, named, message, next) in [
            (&[2][..], &[][..], "list each node that is permanently lost", command),
            (&[2], &["n3"], "list each node that is permanently lost", command),
            (&[2], &["n1", "n3", "n4"], "`n1` is not another node", command),
            (&[2], &["n3", "n4", "w1"], "`w1` is not another node", command),
            (&[2], &["n2", "n3", "n4"], "n2 is not lost", "steadfast status"),
            (&[2, 3, 4], &[], "no node is lost", "steadfast status"),
        ] {
            let refused = divide(up, named).unwrap_err();
            assert!(refused.message.contains(message), "{named:?}: {refused:?}");
            assert_eq!(refused.next.as_deref(), Some(next), "{named:?}");
        }
    }
}
