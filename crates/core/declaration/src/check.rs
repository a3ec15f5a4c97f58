//! Checks that concern several sections of a file.
//!
//! Each check works on the parts that could be parsed. If any name was invalid, references to unknown names
//! are not reported, because they may refer to that name.

mod addresses;
mod circles;
mod claims;
mod clones;
mod dependencies;
mod drbd;
pub(crate) mod files;
pub(crate) mod former_names;
mod instance_names;
mod links;
pub(crate) mod load_balancer_probes;
pub(crate) mod member_addresses;
mod migration;
mod nfs;
mod order;
mod readers;
mod resource_policy;
mod rules;
mod together;
mod turns;
mod volume_groups;
mod volumes;
mod without_quorum;

use crate::findings::Findings;
use crate::parse::RESOURCES_MAX;
use crate::place::Located;
use crate::read::{LocatedCluster, LocatedGroup, LocatedNode, LocatedType};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt::Display;

/// Runs all checks. Returns the result of [`check_groups`].
pub(crate) fn sections(
    settings: Option<&LocatedCluster>,
    groups: &[LocatedGroup],
    members: &[LocatedNode],
    plugins: &[LocatedType],
    checks: &[model::desired::CheckSpec],
    findings: &mut Findings<'_>,
) -> Vec<claims::GroupIndexPair> {
    let apart = check_groups(groups, members, checks, findings);
    nodes(members, findings);
    types(plugins, findings);
    cluster(settings, groups, findings);
    apart
}

/// Runs all checks within and between groups. Returns the pairs of groups that claim the same node-local item
/// and should therefore be placed on different nodes.
fn check_groups(
    groups: &[LocatedGroup],
    nodes: &[LocatedNode],
    checks: &[model::desired::CheckSpec],
    findings: &mut Findings<'_>,
) -> Vec<claims::GroupIndexPair> {
    check_unique(groups.iter().filter_map(|group| group.name.as_ref()), "group", "in the file", findings);
    // The resources beyond the limit have not been read.
    let is_truncated = groups.iter().map(|group| group.resources.len()).sum::<usize>() >= RESOURCES_MAX;
    for group in groups {
        let names = group.resources.iter().filter_map(|resource| resource.name.as_ref());
        check_unique(names, "resource", &format!("in {}", group.label()), findings);
        dependencies::check(group, groups, findings);
        resource_policy::check(group, findings);
        nfs::check(group, findings);
        if group.resources.is_empty() && !is_truncated {
            findings.warning(&group.span, format!("{} has no resources and no effect", group.label()));
        }
    }
    instance_names::check(groups, findings);
    former_names::check(groups, findings);
    let links = links::resolve_links(groups, findings);
    order::check(groups, &links, findings);
    together::check(groups, nodes, &links, findings);
    clones::check(groups, &links, findings);
    readers::check(groups, &links.reads_from, findings);
    load_balancer_probes::check(groups, findings);
    drbd::check(groups, findings);
    files::check(groups, findings);
    migration::check(groups, findings);
    volume_groups::check(groups, findings);
    volumes::check(groups, findings);
    without_quorum::check(groups, findings);
    rules::check(groups, nodes, checks, findings);
    addresses::check(groups, findings);
    claims::check(groups, findings)
}

/// Checks that node names are unique.
fn nodes(nodes: &[LocatedNode], findings: &mut Findings<'_>) {
    check_unique(nodes.iter().map(|node| &node.name), "node", "in the file", findings);
}

/// Checks that plug-in type names are unique.
fn types(types: &[LocatedType], findings: &mut Findings<'_>) {
    check_unique(types.iter().filter_map(|plugin| plugin.name.as_ref()), "type", "in the file", findings);
}

/// Checks the references to groups in `[cluster]`.
fn cluster(cluster: Option<&LocatedCluster>, groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    if let Some(cluster) = cluster {
        turns::check(cluster, groups, findings);
    }
}

fn check_unique<'p, T: Ord + Display + 'p>(
    names: impl Iterator<Item = &'p Located<T>>,
    kind: &str,
    within: &str,
    findings: &mut Findings<'_>,
) {
    let mut first_of: BTreeMap<&T, &Located<T>> = BTreeMap::new();
    for name in names {
        match first_of.entry(&name.value) {
            Entry::Vacant(vacant) => {
                vacant.insert(name);
            }
            Entry::Occupied(first) => {
                let line = findings.line(&first.get().span);
                let message =
                    format!("duplicate {kind} `{}` {within}; first defined on line {line}", name.value);
                findings.error(&name.span, message);
            }
        }
    }
}
