//! Samples of the records that outlast edits.

use super::Samples;
use model::NodeId;
use model::stored::{
    ClusterState, Outcome, Rejection, RemovedData, ReplicaRecord, RuntimeGroup, RuntimeNames,
};
use serde_json::json;

impl Samples for RuntimeGroup {
    fn samples() -> Vec<Self> {
        serde_json::from_value(json!([{"name": "db"}, {"name": "web", "resources": {"vip": "ip"}}])).unwrap()
    }
}

impl Samples for RuntimeNames {
    fn samples() -> Vec<Self> {
        let names = ["orders", "web"].map(|name| name.parse().unwrap());
        vec![Self::default(), Self(names.into_iter().zip(RuntimeGroup::samples()).collect())]
    }
}

impl Samples for RemovedData {
    fn samples() -> Vec<Self> {
        let spec = json!({"name": "data", "type": "ocf:heartbeat:redis", "exclusive": "process"});
        let (group, spec) = ("cache".parse().unwrap(), serde_json::from_value(spec).unwrap());
        let local = Self { group, spec, data_node: Some(NodeId(1)), replicas: None };
        vec![
            local.clone(),
            Self { data_node: None, replicas: ReplicaRecord::samples().into_iter().nth(1), ..local },
        ]
    }
}

/// A database with everything that protocol 4 adds for edits.
pub(crate) fn cluster_state() -> ClusterState {
    let resource = |name: &str, former| json!({"name": name, "type": "dummy", "exclusive": "none", "policy": {"renamed_from": former}});
    let resources =
        [resource("a", json!({"resource": "b"})), resource("c", json!({"group": "web", "resource": "c"}))];
    let state = json!({
        "spec": {"groups": [{"name": "orders", "policy": {"renamed_from": "db"}, "resources": resources}]},
        "groups": {"orders": {"replacements": {"c": 7}}},
    });
    let conflict = Rejection::DataConflict { group: "orders".parse().unwrap(), why: "a reason".to_owned() };
    ClusterState {
        runtime_names: RuntimeNames::samples().remove(1).into(),
        removed_data: RemovedData::samples().into(),
        recent: [(model::RequestId([1; 16]), Outcome::Refused(conflict))].into(),
        ..serde_json::from_value(state).unwrap()
    }
}
