//! Builds configurations and databases from short descriptions.

use model::desired::ClusterSpec;
use model::stored::{ClusterState, GroupRecord, NeedRecord, OwnershipRecord, OwnershipStage, Rejection};
use model::{GroupName, NodeId, Timestamp};
use serde_json::{Value, json};

/// Parses `GROUP: RESOURCE RESOURCE; GROUP: …`. A resource is `NAME=KIND:ARGUMENT`, and a name may end with
/// `<FORMER_NAME`. A group with `pg` is a clone with a primary.
pub(crate) fn spec(text: &str) -> ClusterSpec {
    let group = |text: &str| {
        let (name, resources) = text.split_once(':').unwrap();
        let (name, former) = split_former(name.trim());
        let clones = resources.contains("=pg:").then(|| json!({"primaries": 1}));
        let resources: Vec<Value> = resources.split_whitespace().map(resource).collect();
        json!({"name": name, "policy": {"renamed_from": former, "clones": clones}, "resources": resources})
    };
    let groups: Vec<Value> = text.split(';').filter(|text| !text.is_empty()).map(group).collect();
    serde_json::from_value(json!({"groups": groups})).unwrap()
}

fn split_former(name: &str) -> (&str, Option<&str>) {
    name.split_once('<').map_or((name, None), |(name, former)| (name, Some(former)))
}

fn resource(text: &str) -> Value {
    let (name, definition) = text.split_once('=').unwrap();
    let (name, former) = split_former(name);
    let former = former.map(|former| former.parse::<model::desired::FormerName>().unwrap());
    let (kind, argument) = definition.split_once(':').unwrap();
    let (kind, exclusive, parameters) = match kind {
        "ip" => ("ip-address", "gate", json!({"address": format!("10.0.0.{argument}/24")})),
        "dummy" => ("dummy", "none", json!({})),
        "app" => ("process", "process", json!({"command": ["/usr/bin/app", argument]})),
        "redis" => ("process", "process", json!({"command": ["/usr/bin/redis-server", "--dir", argument]})),
        "cache" => ("process", "process", json!({"command": ["/usr/bin/redis-server", "--port", argument]})),
        "pg" | "standalone" => ("postgresql", "process", json!({"data_directory": argument})),
        other => panic!("unknown kind {other}"),
    };
    let policy = json!({"default_exclusive": true, "renamed_from": former});
    json!({"name": name, "type": kind, "exclusive": exclusive, "policy": policy, "parameters": parameters})
}

pub(crate) fn name(text: &str) -> GroupName {
    text.parse().unwrap()
}

/// The database of a cluster of three nodes.
pub(crate) struct Database(pub(crate) ClusterState);

impl Database {
    pub(crate) fn new(text: &str) -> Self {
        Self::with_protocol(text, 4)
    }

    pub(crate) fn with_protocol(text: &str, version: u32) -> Self {
        let node = |number: u64| {
            let record = json!({"name": format!("n{number}"), "endpoints": [], "certificate": "", "confirmed": true,
                "protocol": {"min": version, "max": 4}, "software": "0.4.0", "joined": Timestamp::default()});
            (NodeId(number), serde_json::from_value(record).unwrap())
        };
        Self(ClusterState {
            nodes: (1..=3).map(node).collect(),
            spec: spec(text).into(),
            ..ClusterState::default()
        })
    }

    /// Assigns a group, as the state machine does.
    pub(crate) fn run_on(&mut self, group: &str, node: u64) -> &mut Self {
        let spec = self.0.spec.group(&name(group)).unwrap();
        let needs =
            spec.resources.iter().map(|it| NeedRecord { resource: it.name.clone(), exclusive: it.exclusive });
        self.0.last_generation = self.0.last_generation.next();
        let copy = OwnershipRecord {
            generation: self.0.last_generation,
            stage: OwnershipStage::Held,
            primary: false,
            needs: needs.collect(),
            since: Timestamp::default(),
            follows: false,
        };
        let record = self.0.groups.entry(name(group)).or_default();
        record.ownerships = [(NodeId(node), copy)].into();
        record.data_node = spec.local_database().map(|_| NodeId(node));
        self
    }

    pub(crate) fn try_edit(&mut self, text: &str) -> Result<(), Rejection> {
        self.0 = continuity::follow_edit(&self.0, &spec(text))?.0;
        self.0.revision = self.0.revision.next();
        let ClusterState { spec, groups, .. } = &mut self.0;
        groups.retain(|name, record| spec.group(name).is_some() || !record.ownerships.is_empty());
        Ok(())
    }

    pub(crate) fn edit(&mut self, text: &str) -> &mut Self {
        self.try_edit(text).unwrap();
        self
    }

    /// Releases the ownerships of the removed groups.
    pub(crate) fn finish_stops(&mut self) -> &mut Self {
        let ClusterState { spec, groups, .. } = &mut self.0;
        groups.retain(|name, _| spec.group(name).is_some());
        self
    }

    pub(crate) fn record(&mut self, group: &str) -> &mut GroupRecord {
        self.0.groups.entry(name(group)).or_default()
    }

    pub(crate) fn data_node(&mut self, group: &str) -> Option<u64> {
        self.record(group).data_node.map(|node| node.0)
    }
}
