//! Checks `renamed_from`: a former name differs from the current one, and has one successor.

use crate::findings::Findings;
use crate::place::Located;
use crate::read::LocatedGroup;
use model::{GroupName, ResourceName};
use std::collections::BTreeMap;

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let mut successors: BTreeMap<String, String> = BTreeMap::new();
    for group in groups {
        let Some(name) = group.name.as_ref().map(|name| &name.value) else { continue };
        let of_group = group.policy.value.renamed_from.as_ref().zip(group.policy.renamed_from.as_ref());
        let of_group = of_group.map(|(former, span)| (former.to_string(), name.to_string(), span));
        let of_resources = group.resources.iter().filter_map(|resource| {
            let (former, span) =
                resource.care.value.renamed_from.as_ref().zip(resource.care.renamed_from.as_ref())?;
            let former = format!("{}/{}", former.group.as_ref().unwrap_or(name), former.resource);
            Some((former, format!("{name}/{}", resource.name.as_ref()?.value), span))
        });
        for (former, current, span) in of_group.into_iter().chain(of_resources) {
            if former == current {
                findings.error(
                    span,
                    format!("`renamed_from` of `{current}` is its current name; give the previous one"),
                );
            } else if let Some(other) = successors.insert(former.clone(), current) {
                findings.error(
                    span,
                    format!("`{former}` is already the previous name of `{other}`; remove one key"),
                );
            }
        }
    }
}

/// The span of every `renamed_from`, with the group and the resource that have the key.
pub(crate) fn locate_keys(groups: &[LocatedGroup]) -> Vec<Located<(GroupName, Option<ResourceName>)>> {
    let mut keys = Vec::new();
    for (name, group) in groups.iter().filter_map(|group| Some((&group.name.as_ref()?.value, group))) {
        let of_resources = group.resources.iter().filter_map(|resource| {
            Some((Some(resource.name.as_ref()?.value.clone()), resource.care.renamed_from.clone()?))
        });
        let all = group.policy.renamed_from.clone().map(|span| (None, span)).into_iter().chain(of_resources);
        keys.extend(all.map(|(resource, span)| Located { value: (name.clone(), resource), span }));
    }
    keys
}
