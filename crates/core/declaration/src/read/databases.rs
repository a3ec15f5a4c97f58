//! The rules for groups with a replicated database that implies a clone.

use super::{LocatedClones, LocatedGroup, LocatedResource, placing::LocatedGroupPolicy};
use crate::findings::Findings;
use crate::place::Located;
use model::desired::{Clones, Value};

/// Makes a group with such a resource a clone with one primary.
pub(super) fn complete_group(
    policy: &mut LocatedGroupPolicy,
    resources: &[LocatedResource],
    findings: &mut Findings<'_>,
) {
    let mut typed = resources.iter().filter_map(|resource| Some((resource, &resource.spec.as_ref()?.kind)));
    let Some((server, kind)) = typed.find(|(_, kind)| kind.facts().replicas.implies_clone) else { return };
    let is_replicated =
        |other: &&LocatedResource| other.spec.iter().any(|spec| spec.replica_tracking().is_some());
    for other in resources.iter().filter(is_replicated).filter(|other| other.span != server.span) {
        let message = format!(
            "{} and {} are both replicated databases, but a group can have only one; move one to its own group",
            server.label(),
            other.label()
        );
        findings.error(&other.span, message);
    }
    let clones = policy.clones.get_or_insert_with(|| LocatedClones {
        span: server.span.clone(),
        min: None,
        max: None,
        primaries: None,
        interleave: None,
        value: Clones::default(),
    });
    if let Some(span) = clones.primaries.as_ref().filter(|_| clones.value.primaries != 1) {
        let message = format!("`primaries` must be 1, because {} has type `{kind}`", server.label());
        findings.error_with(span, message, Some("1".to_owned()));
    }
    clones.value.primaries = 1;
    policy.value.clones = Some(clones.value);
}

/// The configured numbers of replicas that a commit waits for, each with the index of its group.
pub(crate) fn find_synchronous_replicas(groups: &[LocatedGroup]) -> Vec<(usize, Located<Value>)> {
    let find_value = |(index, group): (usize, &LocatedGroup)| {
        let (server, key) = group.resources.iter().find_map(|resource| {
            Some((resource, resource.spec.as_ref()?.kind.facts().replicas.synchronous_count?))
        })?;
        let (_, value) = server.parameters.iter().find(|(name, _)| name == key)?;
        Some((index, value.clone()))
    };
    groups.iter().enumerate().filter_map(find_value).collect()
}
