//! Checks that `depends_on` names resources of the same group and has no cycle through any alternative.

use super::circles::{Search, find_cycles, join_truncated};
use crate::findings::Findings;
use crate::place::Located;
use crate::read::{LocatedGroup, LocatedResource};
use model::ResourceName;
use std::collections::BTreeMap;

pub(super) fn check(group: &LocatedGroup, groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let index_of: BTreeMap<&ResourceName, usize> = group
        .resources
        .iter()
        .enumerate()
        .filter_map(|(index, resource)| Some((&resource.name.as_ref()?.value, index)))
        .collect();
    let all_names_known = group.resources.iter().all(|resource| resource.name.is_some());
    let mut needs: Vec<Vec<usize>> = Vec::new();
    for (index, resource) in group.resources.iter().enumerate() {
        let mut found = Vec::new();
        for needed in dependency_names(resource) {
            match index_of.get(&needed.value) {
                Some(other) if *other == index => {
                    let message = format!("resource `{}` cannot depend on itself", needed.value);
                    findings.error(&needed.span, message);
                }
                Some(other) => found.push(*other),
                None if all_names_known => {
                    report_unknown_dependency(group, groups, needed, &index_of, findings);
                }
                None => {}
            }
        }
        needs.push(found);
    }
    report_cycles(&group.resources, needs, findings);
}

/// Returns every resource named in `depends_on`, including alternatives.
pub(super) fn dependency_names(resource: &LocatedResource) -> impl Iterator<Item = &Located<ResourceName>> {
    resource.depends_on.iter().flat_map(|entry| entry.names())
}

fn report_unknown_dependency(
    group: &LocatedGroup,
    groups: &[LocatedGroup],
    needed: &Located<ResourceName>,
    here: &BTreeMap<&ResourceName, usize>,
    findings: &mut Findings<'_>,
) {
    let contains_resource = |other: &&LocatedGroup| {
        let mut names = other.resources.iter().filter_map(|resource| resource.name.as_ref());
        names.any(|name| name.value == needed.value)
    };
    // Search the other groups only for errors that will be shown.
    let elsewhere = if findings.is_full() { None } else { groups.iter().find(contains_resource) };
    let mut message = format!("{} has no resource `{}` to depend on", group.label(), needed.value);
    if let Some(other) = elsewhere {
        message += &format!(": it is in {}, and dependencies cannot cross groups", other.label());
    }
    let valid = here.keys().map(|name| name.as_str());
    findings.error_near(&needed.span, message, needed.value.as_str(), valid);
}

fn report_cycles(resources: &[LocatedResource], needs: Vec<Vec<usize>>, findings: &mut Findings<'_>) {
    find_cycles(needs, |cycle| {
        let name = |index: &usize| {
            resources[*index].name.as_ref().map_or("?".to_owned(), |name| name.value.to_string())
        };
        let path: Vec<String> = cycle.iter().chain(cycle.first()).map(name).collect();
        let next = path.get(1).cloned().unwrap_or_default();
        let at = cycle.first().and_then(|first| {
            dependency_names(&resources[*first]).find(|needed| needed.value.as_str() == next)
        });
        if let Some(at) = at {
            let path = join_truncated(path, " -> ");
            findings.error(&at.span, format!("dependency cycle between resources: {path}"));
        }
        if findings.is_full() { Search::Stop } else { Search::Continue }
    });
}
