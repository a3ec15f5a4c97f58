//! The resources for which nodes are not ready, as `status` shows them.

use api::{NotReady, ReadinessLevel};
use model::stored::{ClusterState, NodeRecord, ReadinessDegree, ReadinessVerdict};

/// The entries that a node is not ready for: each resource whose type is unusable on it, unusable types without
/// resources, and resources whose components differ from the baseline.
pub(super) fn not_ready(state: &ClusterState, record: &NodeRecord) -> Vec<NotReady> {
    let unusable = record.types.iter().filter_map(|(kind, problem)| Some((kind, problem.as_ref()?)));
    let mut all = Vec::new();
    for (kind, problem) in unusable {
        let before = all.len();
        for group in &state.spec.groups {
            for resource in group.resources.iter().filter(|resource| resource.kind == *kind) {
                all.push(NotReady {
                    kind: kind.to_string(),
                    resource: Some(resource.name.to_string()),
                    group: Some(group.name.to_string()),
                    degree: ReadinessLevel::Unable,
                    reason: problem.reason.clone(),
                });
            }
        }
        if all.len() == before {
            let (resource, group, degree) = (None, None, ReadinessLevel::Unable);
            let (kind, reason) = (kind.to_string(), problem.reason.clone());
            all.push(NotReady { kind, resource, group, degree, reason });
        }
    }
    all.extend(component_entries(state, record, |degree| degree > ReadinessDegree::Lowered));
    all
}

/// The resources for which other nodes are preferred to this one.
pub(super) fn deprioritized_resources(state: &ClusterState, record: &NodeRecord) -> Vec<NotReady> {
    component_entries(state, record, |degree| degree == ReadinessDegree::Lowered).collect()
}

fn component_entries(
    state: &ClusterState,
    record: &NodeRecord,
    include: impl Fn(ReadinessDegree) -> bool,
) -> impl Iterator<Item = NotReady> {
    let to_entry = move |(path, verdict): (String, ReadinessVerdict)| {
        let (of_group, name) = path.split_once('/')?;
        let group = state.spec.groups.iter().find(|group| group.name.as_str() == of_group)?;
        let resource = group.resources.iter().find(|resource| resource.name.as_str() == name)?;
        let degree = match verdict.degree {
            degree if !include(degree) => return None,
            ReadinessDegree::Lowered => ReadinessLevel::Lowered,
            ReadinessDegree::NotReady => ReadinessLevel::NotReady,
            ReadinessDegree::Unable => ReadinessLevel::Unable,
        };
        Some(NotReady {
            kind: resource.kind.to_string(),
            resource: Some(name.to_owned()),
            group: Some(of_group.to_owned()),
            degree,
            reason: verdict.reason,
        })
    };
    let images = execution::images::image_verdicts(state, record);
    record.readiness.resources.clone().into_iter().chain(images).filter_map(to_entry)
}
