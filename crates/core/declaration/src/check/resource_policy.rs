//! Checks the health checks and failure policies of resources against each other and against their group.

use crate::findings::Findings;
use crate::place::Located;
use crate::read::{LocatedGroup, LocatedResource};
use model::ResourceName;
use model::desired::{AnyOf, OnFail};
use std::collections::BTreeSet;

/// The default health check intervals, which apply unless the type specifies others.
const DEFAULT_LOOKS_ALIVE_MS: u64 = 5_000;
const DEFAULT_IS_ALIVE_MS: u64 = 60_000;

pub(super) fn check(group: &LocatedGroup, findings: &mut Findings<'_>) {
    for resource in &group.resources {
        check_intervals(resource, findings);
        check_live_migration(group, resource, findings);
        check_failure_policy(resource, findings);
        check_unmanaged(group, resource, findings);
    }
    check_optional_dependencies(group, findings);
}

fn check_intervals(resource: &LocatedResource, findings: &mut Findings<'_>) {
    let care = &resource.care;
    let (quick_ms, thorough_ms) = (care.value.looks_alive_ms, care.value.is_alive_ms);
    let (Some(span), true) = (
        care.looks_alive.as_ref().or(care.is_alive.as_ref()),
        quick_ms.unwrap_or(DEFAULT_LOOKS_ALIVE_MS) > thorough_ms.unwrap_or(DEFAULT_IS_ALIVE_MS),
    ) else {
        return;
    };
    let label = resource.label();
    match (quick_ms, thorough_ms) {
        (Some(_), Some(_)) => {
            let message = format!(
                "`looks_alive` of {label} is longer than its `is_alive`: the quick check must run at least as \
                 often as the thorough check"
            );
            findings.error(span, message);
        }
        (Some(_), None) => {
            let message = format!(
                "`looks_alive` of {label} is longer than the default `is_alive` interval of 60s, so the quick \
                 check has no effect"
            );
            findings.warning(span, message);
        }
        (None, _) => {
            let message = format!(
                "`is_alive` of {label} is shorter than the default `looks_alive` interval of 5s, so the quick \
                 check has no effect"
            );
            findings.warning(span, message);
        }
    }
}

/// A group moves as a unit, so a resource that uses live migration must be the only one in its group.
fn check_live_migration(group: &LocatedGroup, resource: &LocatedResource, findings: &mut Findings<'_>) {
    let Some(span) = resource.care.live_migration.as_ref().filter(|_| resource.care.value.live_migration)
    else {
        return;
    };
    let label = resource.label();
    if group.policy.clones.is_some() {
        let message = format!(
            "{label} cannot use live migration: {} is a clone, and clone instances do not move",
            group.label()
        );
        findings.error(span, message);
    } else if group.resources.len() > 1 {
        let message = format!(
            "{label} cannot use live migration: a group moves as a unit, and {} has {} resources; move the \
             resource to its own group and start the other group after it",
            group.label(),
            group.resources.len()
        );
        findings.error(span, message);
    } else if let Some(spec) = &resource.spec
        && (spec.kind.built_in().is_some() || spec.kind.unit().is_some())
    {
        let message = format!(
            "{label} cannot use live migration: type `{}` does not support it; use an agent that implements \
             `migrate_to`",
            spec.kind
        );
        findings.error(span, message);
    }
}

fn check_failure_policy(resource: &LocatedResource, findings: &mut Findings<'_>) {
    let care = &resource.care;
    let (label, on_fail) = (resource.label(), care.value.on_fail);
    let word = on_fail.as_str();
    if let Some(span) = &care.optional
        && care.value.optional
        && matches!(on_fail, OnFail::Failover | OnFail::Stop | OnFail::Drain)
    {
        let message = format!(
            "{label} is optional, so its group keeps running when it fails, but on_fail = \"{word}\" \
             contradicts this: remove one of the two keys"
        );
        findings.error(span, message);
    }
    if let Some(span) = &care.restarts
        && !matches!(on_fail, OnFail::Restart | OnFail::Demote)
    {
        let message =
            format!("`restarts` of {label} has no effect: on_fail = \"{word}\" never restarts the resource");
        findings.warning(span, message);
    }
}

fn check_unmanaged(group: &LocatedGroup, resource: &LocatedResource, findings: &mut Findings<'_>) {
    let care = &resource.care;
    let group_unmanaged = group.policy.value.unmanaged;
    let label = resource.label();
    match &care.unmanaged {
        Some(at) if group_unmanaged && !at.value => {
            let message = format!("{label} cannot be managed: {} is unmanaged", group.label());
            findings.error(&at.span, message);
        }
        _ if !group_unmanaged && !care.value.unmanaged => {}
        _ => {
            if let Some(span) = &care.on_fail
                && care.value.on_fail != OnFail::Ignore
            {
                let message = format!(
                    "`on_fail` of {label} has no effect: no action is taken when an unmanaged resource fails"
                );
                findings.warning(span, message);
            }
        }
    }
}

/// Warns if a required resource depends on an optional one, which effectively makes that one required too.
fn check_optional_dependencies(group: &LocatedGroup, findings: &mut Findings<'_>) {
    let (optional, needed): (Vec<_>, Vec<_>) =
        group.resources.iter().partition(|resource| resource.care.value.optional);
    let names: BTreeSet<&ResourceName> =
        optional.iter().filter_map(|resource| Some(&resource.name.as_ref()?.value)).collect();
    for resource in needed {
        let is_optional = |entry: &&AnyOf<Located<ResourceName>>| {
            entry.names().iter().all(|needed| names.contains(&needed.value))
        };
        let entry = resource.depends_on.iter().find(is_optional);
        if let Some(needed) = entry.and_then(|entry| entry.names().first()) {
            let message = format!(
                "{} depends on the optional resource `{}`: if that resource cannot be kept running, the group \
                 fails too, unless both resources are optional",
                resource.label(),
                needed.value
            );
            findings.warning(&needed.span, message);
        }
    }
}
