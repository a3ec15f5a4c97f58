//! Checks that no two resources claim the same item: an address or disk (cluster-wide), or a mount point, data
//! directory, port or systemd unit (per node).
//!
//! If two groups had the same address, each would run only once, but the address could still be active twice.
//! That is an error. Two groups with the same mount point work on different nodes, so they only get a warning
//! and are placed apart where possible. Two replicated databases cannot be placed apart, because each runs on all of its
//! nodes, so their conflicts are errors. So are those of a load balancer probe.

mod claim;
mod separate;

use crate::findings::Findings;
use crate::place::Span;
use crate::read::{LocatedGroup, LocatedResource};
use claim::{Claim, resource_claims};
use std::collections::BTreeMap;

/// Two groups, identified by their indexes in the file.
pub(crate) type GroupIndexPair = (usize, usize);

/// The maximum number of resources tracked per claim. No cluster keeps more groups than this apart.
const CLAIMANTS_MAX: usize = 8;

/// A resource with a claim.
#[derive(Clone)]
struct Claimant<'g> {
    group_index: usize,
    group: &'g LocatedGroup,
    resource: &'g LocatedResource,
    /// The span of the claimed value.
    span: Span,
}

impl Claimant<'_> {
    fn label(&self) -> String {
        format!("{} of {}", self.resource.label(), self.group.label())
    }

    fn is_probe(&self) -> bool {
        self.resource.spec.as_ref().is_some_and(model::desired::ResourceSpec::is_load_balancer_probe)
    }

    /// If the resource is a database that runs on all of its nodes, the parameter from which `claim` stems.
    fn database_parameter(&self, claim: &Claim) -> Option<&'static str> {
        let facts =
            Some(self.resource.spec.as_ref()?.kind.facts()).filter(|facts| facts.replicas.implies_clone)?;
        match claim {
            Claim::DataDirectory(_) => facts.data_directory,
            _ => facts.port.map(|port| port.parameter).or(facts.listen),
        }
    }
}

/// Reports conflicting claims. Returns the pairs of groups that should be placed on different nodes.
pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) -> Vec<GroupIndexPair> {
    let mut held: BTreeMap<Claim, Vec<Claimant<'_>>> = BTreeMap::new();
    let mut apart = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        for resource in &group.resources {
            for (claim, span) in resource_claims(resource) {
                let claimant = Claimant { group_index: index, group, resource, span };
                let conflicts =
                    claim.conflicting_keys().into_iter().filter_map(|key| held.get(&key)).flatten();
                let conflicts: Vec<_> = conflicts
                    .filter(|existing| separate::can_conflict(&claim, existing, &claimant))
                    .collect();
                if let Some(first) = conflicts.iter().find(|other| other.is_probe()).or(conflicts.first()) {
                    report_conflict(&claim, first, &claimant, findings);
                }
                if !claim.is_cluster_wide() {
                    let others =
                        conflicts.iter().filter(|existing| separate::may_be_kept_apart(existing, &claimant));
                    apart.extend(others.map(|existing| (existing.group_index, index)));
                }
                for key in claim.keys() {
                    let claimants = held.entry(key).or_default();
                    if claimants.len() < CLAIMANTS_MAX {
                        claimants.push(claimant.clone());
                    }
                }
            }
        }
    }
    apart.sort_unstable();
    apart.dedup();
    apart
}

fn report_conflict(claim: &Claim, first: &Claimant<'_>, second: &Claimant<'_>, findings: &mut Findings<'_>) {
    let line = findings.line(&first.span);
    let (label, other) = (second.label(), first.label());
    let message = format!("{label} uses {claim}, which is already used by {other} (line {line})");
    if claim.is_cluster_wide() {
        findings.error(&second.span, message);
    } else if first.is_probe() || second.is_probe() {
        findings.error(&second.span, format!("{message}; give each load balancer probe its own `port`"));
    } else if let Some(key) = first.database_parameter(claim).and(second.database_parameter(claim)) {
        findings.error(&second.span, format!("{message}; give each database its own `{key}`"));
    } else if first.group_index == second.group_index {
        findings.warning(&second.span, format!("{message}; they conflict on the same node"));
    } else {
        let message = format!(
            "{message}; they would conflict on the same node, so the groups are placed on different nodes if \
             possible"
        );
        findings.warning(&second.span, message);
    }
}
