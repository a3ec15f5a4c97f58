//! Replaces the cluster configuration.

use super::{Accepted, CommandContext, CommandResult, config_history, needs, ownership};
use continuity::{Edit, Renames};
use events::{ConfigurationApplied, GateUnsafeForStorage};
use model::desired::{ClusterSpec, Exclusive, Profile};
use model::stored::{ClusterState, FormerResource, Rejection};
use model::{ClusterName, Revision};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A proposed cluster configuration.
pub(super) struct NewConfiguration<'a> {
    pub(super) cluster: &'a ClusterName,
    pub(super) spec: &'a ClusterSpec,
    pub(super) text: &'a str,
    pub(super) if_revision: &'a Option<Revision>,
}

pub(super) fn configure(
    state: &mut ClusterState,
    ctx: &CommandContext,
    cluster_name: &ClusterName,
    new: &NewConfiguration,
) -> CommandResult {
    if new.cluster != cluster_name {
        return Err(Rejection::OtherCluster { given: new.cluster.clone(), here: cluster_name.clone() });
    }
    if let Some(expected) = *new.if_revision
        && !state.unchanged_since(expected)
    {
        return Err(Rejection::RevisionMoved { expected, current: state.revision });
    }
    if *state.declaration == *new.text && *state.spec == *new.spec {
        return Ok(Accepted::unchanged());
    }
    super::secrets::require_all(state, new.spec)?;
    let (next, Edit { renames, before }) = continuity::follow_edit(state, new.spec)?;
    let ClusterState { spec: old_spec, runtime_names: old_names, .. } = std::mem::replace(state, next);
    let summary = summarize_changes(&before, new.spec, &renames);
    track_longest_profile(state, before.profile);
    if state.supports_protocol(2) {
        record_former_resources(state, &before);
    }
    if state.supports_protocol(3) {
        super::attributes::initialize(state, &new.spec.added_initial_attributes(&before));
    }
    needs::widen(state);
    super::reservations::follow_configuration(state, &before);
    super::files::release_unlisted_paths(state, &before);
    ownership::prune_groups(state);
    if state.supports_protocol(3) && *state.declaration != *new.text {
        config_history::record_version(state, ctx, new.text, &summary);
    }
    state.declaration = new.text.into();
    let mut accepted = Accepted::changed(ConfigurationApplied { by: ctx.actor_name(), summary });
    accepted.notices.extend(super::withdrawals::follow_configuration(state, &old_spec, &old_names));
    accepted.notices.extend(state.spec.unsafe_gates().map(|(group, resource, problem)| {
        let (group, resource) = (group.name.clone(), resource.name.clone());
        GateUnsafeForStorage { group, resource, problem: problem.to_string() }.into()
    }));
    Ok(accepted)
}

/// Records the exclusive resources that were removed or redefined but may still be running. A group that acquires one
/// of their disks or addresses, including the same resource under another name, must wait until they have stopped.
fn record_former_resources(state: &mut ClusterState, before: &ClusterSpec) {
    let as_of = state.revision.next();
    let after = Arc::clone(&state.spec);
    let owned = state.groups.iter_mut().filter(|(_, record)| !record.ownerships.is_empty());
    for (name, record) in owned {
        let Some(old) = before.group(name) else { continue };
        let new = after.group(name);
        for resource in old.resources.iter().filter(|resource| resource.exclusive != Exclusive::None) {
            let current =
                new.and_then(|new| new.resources.iter().find(|current| current.name == resource.name));
            if !current.is_some_and(|current| current.is_duplicate_of(resource)) {
                record.former.push(FormerResource {
                    spec: resource.clone(),
                    as_of,
                    stopped_on: BTreeSet::new(),
                });
            }
        }
    }
}

/// Records the slowest profile whose leases may still be valid. Takeovers use its delays until those leases expire.
fn track_longest_profile(state: &mut ClusterState, previous: Profile) {
    let next = state.spec.profile;
    let length = |profile: &Profile| match profile {
        Profile::Dedicated => 0,
        Profile::Fast => 1,
        Profile::Default => 2,
        Profile::Patient => 3,
    };
    let known = state.longest_profile.into_iter().chain([previous, next]);
    state.longest_profile = known.max_by_key(length).filter(|longest| *longest != next);
}

/// Clears the recorded slowest profile, once all leases granted under the profiles before `profile` have expired.
pub(super) fn settle_profile(state: &mut ClusterState, profile: Profile) -> Accepted {
    if state.spec.profile != profile || state.longest_profile.take().is_none() {
        return Accepted::unchanged();
    }
    Accepted::without_event()
}

/// Summarizes the differences between two configurations in one line. `before` has the new names.
fn summarize_changes(before: &ClusterSpec, after: &ClusterSpec, renames: &Renames) -> String {
    let mut parts = Vec::new();
    parts.extend(describe_count(renames.renamed_groups().count(), "group", "renamed"));
    parts.extend(describe_count(renames.renamed_resources().count(), "resource", "renamed"));
    summarize_group_changes(before, after, &mut parts);
    if before.nodes != after.nodes {
        parts.push("node settings changed".to_owned());
    }
    if before.types != after.types {
        parts.push("plug-in types changed".to_owned());
    }
    if (&before.notify, &before.checks) != (&after.notify, &after.checks) {
        parts.push("notifications or checks changed".to_owned());
    }
    if before.profile != after.profile {
        parts.push(format!("profile {}", after.profile));
    }
    if before.stall_policy != after.stall_policy {
        parts.push(format!("stall policy {}", after.stall_policy));
    }
    if before.assume_pause_below_ms != after.assume_pause_below_ms {
        parts.push(match after.assume_pause_below_ms {
            Some(ms) => format!("virtual machine pauses assumed to be shorter than {ms} ms"),
            None => "no limit assumed for virtual machine pauses".to_owned(),
        });
    }
    // For example, the groups were reordered or a comment was edited.
    if parts.is_empty() { "only the text changed".to_owned() } else { parts.join(", ") }
}

fn summarize_group_changes(before: &ClusterSpec, after: &ClusterSpec, parts: &mut Vec<String>) {
    let [old, new] = [before, after]
        .map(|spec| spec.groups.iter().map(|group| (&group.name, group)).collect::<BTreeMap<_, _>>());
    let added = new.keys().filter(|name| !old.contains_key(*name)).count();
    let removed = old.keys().filter(|name| !new.contains_key(*name)).count();
    let changed =
        new.iter().filter(|(name, group)| old.get(*name).is_some_and(|previous| previous != *group)).count();
    for (count, verb) in [(added, "added"), (changed, "changed"), (removed, "removed")] {
        parts.extend(describe_count(count, "group", verb));
    }
}

fn describe_count(count: usize, noun: &str, verb: &str) -> Option<String> {
    (count > 0).then(|| format!("{count} {noun}{} {verb}", if count == 1 { "" } else { "s" }))
}
