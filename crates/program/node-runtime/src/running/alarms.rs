//! Alarms for settings that cannot protect their resources.

use api::Alarm;
use model::stored::ClusterState;

/// One alarm for each resource that writes to disks and has `exclusive = "gate"`. It names the owner of the group, or
/// `here` if there is none.
pub fn unsafe_gates(state: &ClusterState, here: &str) -> Vec<Alarm> {
    let alarms = state.spec.unsafe_gates().map(|(group, resource, problem)| {
        let owner = state.groups.get(&group.name).and_then(|record| record.ownerships.keys().next());
        let owner = owner.and_then(|owner| execution::overview::node_name(state, *owner));
        Alarm {
            event: events::GateUnsafeForStorage::ENTRY.id,
            node: owner.map_or_else(|| here.to_owned(), |name| name.to_string()),
            text: format!("{}/{}: {problem}", group.name, resource.name),
        }
    });
    alarms.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gate_on_storage_resource_raises_alarm_until_corrected() {
        let alarms = |exclusive: &str| {
            let resource =
                serde_json::json!({"name": "vg", "type": "ocf:heartbeat:LVM", "exclusive": exclusive});
            let state = serde_json::json!({"spec": {"groups": [{"name": "db", "resources": [resource]}]}});
            unsafe_gates(&serde_json::from_value(state).unwrap(), "n1")
        };
        let [alarm] = &alarms("gate")[..] else { panic!("expected exactly one alarm") };
        assert!(alarm.text.starts_with("db/vg: ") && alarm.text.ends_with("a fence device or a watchdog"));
        assert!(alarms("process").is_empty());
    }
}
