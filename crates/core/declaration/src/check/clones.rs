//! Checks clones, and the keys that are valid only for clones.

use super::links::{Link, Links};
use super::order::group_name;
use super::together::runs_on_one_node;
use crate::findings::Findings;
use crate::read::{LocatedClones, LocatedGroup};
use model::desired::{Exclusive, ExclusiveClaim, OnFail, SeparationScope};

pub(super) fn check(groups: &[LocatedGroup], links: &Links<'_>, findings: &mut Findings<'_>) {
    let is_clone = |index: usize| groups[index].policy.clones.is_some();
    let mut needed_by_a_clone = vec![false; groups.len()];
    let mut kept_apart = vec![false; groups.len()];
    for (index, others) in links.start_after.iter().enumerate() {
        for other in others.iter().filter(|_| is_clone(index)) {
            needed_by_a_clone[other.to] = true;
        }
    }
    let apart = links.never_with.iter().enumerate().chain(links.anti_affinity.iter().enumerate());
    for (index, others) in apart {
        for other in others {
            kept_apart[index] = true;
            kept_apart[other.to] = true;
        }
    }
    for (index, group) in groups.iter().enumerate() {
        check_primary_references(group, findings);
        check_database_address(index, groups, links, findings);
        if let Some(clones) = &group.policy.clones {
            check_instance_counts(group, clones, findings);
            check_exclusive_resources(group, findings);
            check_promote_stale(group, clones, findings);
            check_colocation(group, groups, &links.runs_with[index], findings);
            if let Some(span) = clones.interleave.as_ref().filter(|_| clones.value.interleave)
                && !needed_by_a_clone[index]
            {
                let message = format!(
                    "`interleave` of {} has no effect: no other clone starts after it",
                    group.label()
                );
                findings.warning(span, message);
            }
        } else if let Some(apart) = &group.policy.apart_by
            && apart.value != SeparationScope::Node
            && !kept_apart[index]
        {
            let message = format!(
                "`apart_by` of {} has no effect: the group is not a clone and is not kept apart from another group",
                group.label()
            );
            findings.warning(&apart.span, message);
        }
    }
}

fn check_instance_counts(group: &LocatedGroup, clones: &LocatedClones, findings: &mut Findings<'_>) {
    let value = clones.value;
    let owners = u32::try_from(group.possible.len()).ok().filter(|owners| *owners > 0);
    let most = [value.max, owners].into_iter().flatten().min();
    let describe_limit = |most: u32| {
        if value.max == Some(most) {
            format!("`max` is {most}")
        } else {
            format!("it has {most} possible owners")
        }
    };
    if let (Some(most), Some(max), Some(owners)) = (value.max, &clones.max, owners)
        && most > owners
    {
        let message = format!("`max` is {most}, but {} has only {owners} possible owners", group.label());
        findings.warning(max, message);
    }
    for (key, count, span) in
        [("min", value.min, &clones.min), ("primaries", value.primaries, &clones.primaries)]
    {
        if let Some(most) = most.filter(|most| count > *most) {
            let message = format!("`{key}` of {} is {count}, but {}", group.label(), describe_limit(most));
            findings.error(span.as_ref().unwrap_or(&clones.span), message);
        }
    }
}

fn check_promote_stale(group: &LocatedGroup, clones: &LocatedClones, findings: &mut Findings<'_>) {
    if clones.value.promote_stale
        && group.spec.as_ref().is_some_and(|spec| spec.replicated_resource().is_none())
    {
        let message = format!(
            "`promote_stale` of {} has no effect: the cluster tracks replicas only for one `postgresql`, \
             `ocf:heartbeat:redis` or `ocf:linbit:drbd` resource with one primary",
            group.label()
        );
        findings.warning(&clones.span, message);
    }
}

/// Rejects an address or disk in a clone. Having one active on several nodes is what a cluster must prevent.
fn check_exclusive_resources(group: &LocatedGroup, findings: &mut Findings<'_>) {
    for resource in &group.resources {
        let Some(spec) = &resource.spec else { continue };
        let kind = &spec.kind;
        if kind.facts().is_single_instance && spec.exclusive != Exclusive::None {
            let message = format!(
                "{} (type `{kind}`) can be active on only one node at a time, but {} is a clone: move the \
                 resource to its own group that `runs_with` the clone",
                resource.label(),
                group.label()
            );
            findings.error(&resource.span, message);
        } else if matches!(spec.exclusive_claim(), Some((_, ExclusiveClaim::Disk(_))))
            || kind.facts().has_unclaimed_disks
        {
            let message = format!(
                "{} is a clone, so {} is active on several nodes at once; that destroys its data unless each node has \
                 its own disk for it",
                group.label(),
                resource.label()
            );
            findings.warning(&resource.span, message);
        }
    }
}

/// Warns if a clone is colocated with a target that runs on only one node.
fn check_colocation(
    group: &LocatedGroup,
    groups: &[LocatedGroup],
    others: &[Link<'_>],
    findings: &mut Findings<'_>,
) {
    let single = others.iter().find(|link| runs_on_one_node(&groups[link.to], link.primary));
    if let Some(link) = single {
        let primary = if link.primary { ":primary" } else { "" };
        let message = format!(
            "{} is a clone but runs with `{}{primary}`, which runs on one node: only one instance will run",
            group.label(),
            group_name(groups, link.to)
        );
        findings.warning(link.span, message);
    }
}

/// Warns if a group runs with any instance of a database, and no group follows its primary.
fn check_database_address(
    index: usize,
    groups: &[LocatedGroup],
    links: &Links<'_>,
    findings: &mut Findings<'_>,
) {
    let group = &groups[index];
    for link in links.runs_with[index].iter().filter(|link| !link.primary && group.policy.clones.is_none()) {
        let is_database =
            groups[link.to].spec.as_ref().is_some_and(|spec| spec.replicated_resource().is_some());
        if is_database && !links.runs_with.iter().flatten().any(|other| other.to == link.to && other.primary)
        {
            let name = group_name(groups, link.to);
            let message = format!(
                "{} may run with a read-only replica of `{name}`; to follow the primary, write `{name}:primary`",
                group.label()
            );
            findings.warning(link.span, message);
        }
    }
}

/// Rejects settings that refer to the primary in a group that has none.
fn check_primary_references(group: &LocatedGroup, findings: &mut Findings<'_>) {
    if group.policy.clones.as_ref().is_some_and(|clones| clones.value.primaries > 0) {
        return;
    }
    let why = format!("{} has no `primaries` in `[group.clones]`", group.label());
    for rule in group.policy.rules.iter().filter(|rule| rule.at.value.primary) {
        findings.error(&rule.at.span, format!("{} refers to the primary, but {why}", rule.label));
    }
    for resource in &group.resources {
        if let Some(span) = &resource.care.on_fail
            && resource.care.value.on_fail == OnFail::Demote
        {
            let message = format!("{} cannot be demoted on failure: {why}", resource.label());
            findings.error_with(span, message, Some("\"restart\"".to_owned()));
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn cloned_guest_or_local_file_system_causes_a_warning() {
        let mount = "device = '/dev/sdb'\ndirectory = '/srv'\nfstype";
        for (agent, parameters, is_dangerous) in [
            ("VirtualDomain", "config = '/etc/guest.xml'".to_owned(), true),
            ("Filesystem", format!("{mount} = 'ext4'"), true),
            ("Filesystem", format!("{mount} = 'gfs2'"), false),
        ] {
            let text = format!(
                "[cluster]\nname = 'shop'\n[[group]]\nname = 'g'\n[group.clones]\n[[group.resource]]\nname = 'r'\n\
                 type = 'ocf:heartbeat:{agent}'\n[group.resource.parameters]\n{parameters}\n"
            );
            let warnings = crate::render(&crate::parse(&text).unwrap().warnings, "cluster.toml");
            assert_eq!(warnings.contains("destroys its data"), is_dangerous, "{warnings}");
        }
    }
}
