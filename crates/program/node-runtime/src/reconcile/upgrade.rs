//! Finalizes an upgrade by raising the active protocol version once every member supports a newer one.

use super::update_node_command;
use crate::member::LocalMember;
use api::{Problem, ProblemKind, Upgraded};
use model::stored::{Actor, ClusterState, PROTOCOL, ProtocolRange};
use std::time::Duration;
use tokio::time::Instant;

/// The time in which a restarted member's version is recorded. A node writes its own record. A witness sends a hello
/// to each node every 5 s, and the leader then writes for it.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Raises the active protocol version to the newest that every member supports. Does nothing if it is the latest.
///
/// Fails with the names of the members that support no newer version, or if the write fails.
pub async fn upgrade(node: &LocalMember, actor: Actor) -> Result<Upgraded, Problem> {
    let (id, state) = (node.member_id()?, node.state()?);
    let before = state.version();
    let done = |revision, version, text| Upgraded { revision, before, version, text };
    if before >= PROTOCOL.max {
        let text = format!("the cluster already uses protocol {before}; there is nothing to upgrade");
        return Ok(done(state.revision.0, before, text));
    }
    let version = wait_for_common_protocol(node).await?;
    // This node updates its record first; the other nodes then update their own.
    let spoken = ProtocolRange { min: version, ..PROTOCOL };
    let written = node.write(actor, update_node_command(node, id, spoken)).await?;
    node.catch_up(written.revision).await;
    let text = format!("the cluster now uses protocol {version}");
    Ok(done(written.revision.0, version, text))
}

/// A member that has just restarted with a new version still has its old record, so a refusal is final only after
/// [`RECORD_TIMEOUT`].
async fn wait_for_common_protocol(node: &LocalMember) -> Result<u32, Problem> {
    let deadline = Instant::now() + RECORD_TIMEOUT;
    loop {
        let version = newest_common_protocol(&*node.state()?);
        if version.is_ok() || Instant::now() >= deadline {
            return version;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The newest protocol that this software, every node and the witness support, if it is newer than the active one.
///
/// The witness counts because the nodes reject it once it is outdated, and two nodes would lose their tiebreaker. Other
/// tiebreakers run no software.
fn newest_common_protocol(state: &ClusterState) -> Result<u32, Problem> {
    let before = state.version();
    // A concurrent request may have completed the upgrade.
    if before >= PROTOCOL.max {
        return Ok(before);
    }
    let programs = || state.members().filter(|(_, member)| member.place.is_none());
    let behind: Vec<_> = programs().filter(|(_, member)| member.protocol.max <= before).collect();
    let Some((first_id, first)) = behind.first() else {
        let newest = programs().map(|(_, member)| member.protocol.max).min();
        return Ok(newest.unwrap_or(before).min(PROTOCOL.max));
    };
    let names: Vec<&str> = behind.iter().map(|(_, member)| member.name.as_str()).collect();
    let text = format!(
        "the cluster stays at protocol {before}: {} must be upgraded first and restarted",
        names.join(", ")
    );
    let unit = if state.witnesses.contains_key(first_id) { "steadfast-witness" } else { "steadfast" };
    let next = format!(
        "on {}: install this version of Steadfast, then `systemctl restart {unit}`; when all are done: \
         steadfast cluster upgrade",
        first.name
    );
    Err(Problem::new(ProblemKind::Conflict, text).next(next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::NodeId;
    use model::stored::NodeRecord;
    use serde_json::json;

    fn member(name: &str, max: u32) -> NodeRecord {
        let record = json!({
            "name": name, "endpoints": [], "certificate": name, "protocol": { "min": 2, "max": max },
            "software": "1", "joined": model::Timestamp::default(), "confirmed": true,
        });
        serde_json::from_value(record).unwrap()
    }

    fn pair_with(third: NodeRecord) -> ClusterState {
        let nodes = [(NodeId(1), member("n1", 3)), (NodeId(2), member("n2", 3))].into();
        ClusterState { nodes, witnesses: [(NodeId(3), third)].into(), ..ClusterState::default() }
    }

    #[test]
    fn outdated_witness_blocks_upgrade_but_storage_tiebreaker_does_not() {
        assert_eq!(newest_common_protocol(&pair_with(member("w1", 3))).unwrap(), 3);
        let refused = newest_common_protocol(&pair_with(member("w1", 2))).unwrap_err();
        assert!(refused.message.contains("w1 must be upgraded first"), "{refused:?}");
        assert!(refused.next.unwrap().contains("systemctl restart steadfast-witness"));

        let (at, record) = ("dir:/votes".to_owned(), String::new());
        let place = Some(model::stored::VotePlace { at, credentials: None, record, number: 1 });
        let state = pair_with(NodeRecord { place, ..member("third-vote", 2) });
        assert_eq!(newest_common_protocol(&state).unwrap(), 3);
    }
}
