//! Decides which instances of a replicated group may serve the groups that read from it.

use model::NodeId;
use model::stored::{ReplicaRecord, ReplicationReport, ReplicationState};
use planner::ReadObstacle;

/// `None` for the primary, and for a current replica without a problem.
pub(super) fn find_read_obstacle(
    record: &ReplicaRecord,
    node: NodeId,
    report: Option<&ReplicationReport>,
) -> Option<ReadObstacle> {
    let Some(report) = report else { return Some(ReadObstacle::Unknown) };
    let is_member = record.in_sync.contains(&node) && !record.is_distrusted;
    // Nobody waits for the copy of an outside primary, so it is never in sync.
    let is_current = is_member || report.source.is_some();
    match report.state {
        _ if !is_current => Some(ReadObstacle::Unusable),
        ReplicationState::Primary if !report.cannot_serve => None,
        ReplicationState::Streaming if report.problem.is_none() => None,
        ReplicationState::Primary | ReplicationState::Streaming | ReplicationState::Disconnected => {
            Some(ReadObstacle::Impaired)
        }
        _ => Some(ReadObstacle::Unusable),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ReadObstacle::{Impaired, Unknown, Unusable};
    use serde_json::{from_value, json};

    #[test]
    fn only_an_instance_with_every_acknowledged_write_serves_reads() {
        let mut record = ReplicaRecord { in_sync: [NodeId(1)].into(), ..ReplicaRecord::default() };
        for (node, report, expected) in [
            (1, json!({"state": "streaming"}), None),
            (1, json!({"state": "primary", "problem": "the archive fails"}), None),
            (2, json!({"state": "streaming", "source": "running"}), None),
            (1, json!({"state": "streaming", "problem": "replay is paused"}), Some(Impaired)),
            (1, json!({"state": "primary", "cannot_serve": true}), Some(Impaired)),
            (1, json!({"state": "disconnected"}), Some(Impaired)),
            (2, json!({"state": "disconnected", "source": "unknown"}), Some(Impaired)),
            (2, json!({"state": "streaming"}), Some(Unusable)),
            (2, json!({"state": "primary"}), Some(Unusable)),
            (1, json!({"state": "recovering"}), Some(Unusable)),
            (2, json!({"state": "cloning", "source": "unknown"}), Some(Unusable)),
        ] {
            let found = find_read_obstacle(&record, NodeId(node), Some(&from_value(report.clone()).unwrap()));
            assert_eq!(found, expected, "{report}");
        }
        assert_eq!(find_read_obstacle(&record, NodeId(1), None), Some(Unknown));
        record.is_distrusted = true;
        let streaming = from_value(json!({"state": "streaming"})).unwrap();
        assert_eq!(find_read_obstacle(&record, NodeId(1), Some(&streaming)), Some(Unusable));
    }
}
