//! Checks the references to the current replicas of a database.

use super::links::Link;
use crate::findings::Findings;
use crate::read::LocatedGroup;
use model::catalogue::describe_types;
use model::desired::GroupSpec;

/// The reason why a group never has a current replica to read from, as the end of a sentence about a reference to it.
pub(super) fn describe_unreadable(database: &GroupSpec) -> Option<String> {
    let name = &database.name;
    if !database.has_readable_replicas() {
        let types = describe_types(|facts| facts.replicas.are_readable);
        return Some(format!("refers to group `{name}`, which has no resource of type {types}"));
    }
    database.is_asynchronous().then(|| {
        format!(
            "refers to group `{name}`, which has `synchronous_replicas = 0`, so no replica is ever current"
        )
    })
}

/// Checks `reads_from`. `links` has those references of each group.
pub(super) fn check(groups: &[LocatedGroup], links: &[Vec<Link<'_>>], findings: &mut Findings<'_>) {
    for (group, link) in groups.iter().zip(links).filter_map(|(group, own)| Some((group, own.first()?))) {
        let follows_primary = |database: &GroupSpec| {
            group.policy.value.runs_with.iter().any(|target| target.primary && target.group == database.name)
        };
        let problem = match &groups[link.to].spec {
            _ if group.policy.value.clones.is_some_and(|clones| clones.primaries > 0) => Some(
                "is not allowed in a group with a primary; move it to the group of the address".to_owned(),
            ),
            Some(database) if follows_primary(database) => {
                Some(format!("conflicts with `{}:primary` in `runs_with`; remove one of them", database.name))
            }
            database => database.as_ref().and_then(describe_unreadable),
        };
        if let Some(problem) = problem {
            findings.error(link.span, format!("`reads_from` of {} {problem}", group.label()));
        }
    }
}
