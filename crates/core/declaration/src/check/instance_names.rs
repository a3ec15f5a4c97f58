//! Checks `instance_name`. Agents derive the names of files, containers and attributes from it, so it must be unique.

use crate::findings::Findings;
use crate::read::LocatedGroup;
use resource_api::ResourceId;
use std::collections::BTreeMap;

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let mut users: BTreeMap<String, ResourceId> = BTreeMap::new();
    let mut explicit = Vec::new();
    for group in groups {
        for resource in &group.resources {
            let Some((group, spec)) = group.name.as_ref().zip(resource.spec.as_ref()) else { continue };
            let id = ResourceId { group: group.value.clone(), resource: spec.name.clone() };
            let is_agent = spec.kind.is_agent();
            match spec.policy.instance_name.as_ref().zip(resource.care.instance_name.as_ref()) {
                Some((name, span)) if is_agent => explicit.push((name, span, id)),
                Some((_, span)) => findings.error(
                    span,
                    format!(
                        "`instance_name` applies only to OCF agents, but `{id}` has the type `{}`",
                        spec.kind
                    ),
                ),
                None if is_agent => drop(users.insert(id.agent_name(), id)),
                None => {}
            }
        }
    }
    for (name, span, id) in explicit {
        if let Some(other) = users.insert(name.clone(), id) {
            findings.error(
                span,
                format!("`{name}` is already the instance name of `{other}`; choose another name"),
            );
        }
    }
}
