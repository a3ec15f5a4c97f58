//! The takeover wait for an instance of a group, as a function of the cluster database.

use crate::protection;
use lease::{Bound, Settings, Wait};
use membership::timers::Timers;
use model::desired::{Profile, StallPolicy};
use model::stored::{ClusterState, OwnershipRecord};
use model::{GroupName, NodeId, ResourceName};
use std::time::Duration;

/// The lease settings for these timers. `pause_ms` is the longest hypervisor pause that the administrator assumes.
///
/// Inconsistent timers are replaced by those of the default profile.
///
/// # Panics
/// If the timers of the default profile are inconsistent, which a test in `membership` rules out.
pub fn settings_of(timers: &Timers, stall_policy: StallPolicy, pause_ms: Option<u64>) -> Settings {
    let settings = |timers: &Timers| {
        let Timers { heartbeat, election_max, lease, in_flight, .. } = *timers;
        let pause = pause_ms.map(Duration::from_millis);
        Settings::new(protection::lease_config(
            heartbeat,
            election_max,
            lease,
            in_flight,
            stall_policy,
            pause,
        ))
    };
    settings(timers)
        .or_else(|_| settings(&Timers::for_profile(Profile::Default)))
        .expect("the timers of the default profile are consistent")
}

/// How long a successor waits. During a change of profile, the longer wait of the two profiles applies.
pub fn compute_takeover_wait(
    state: &ClusterState,
    group: &GroupName,
    owner: NodeId,
    copy: &OwnershipRecord,
) -> Wait {
    let profiles = state.longest_profile.into_iter().chain([state.spec.profile]);
    let bounds =
        profiles.map(|profile| bound_for_profile(state, profile, group, owner, copy).takeover_wait());
    bounds.max().unwrap_or(Wait::For(Duration::ZERO))
}

/// The terms that add up to the wait under one profile.
pub fn bound_for_profile(
    state: &ClusterState,
    profile: Profile,
    group: &GroupName,
    owner: NodeId,
    copy: &OwnershipRecord,
) -> Bound {
    // A guest can arrive on the target of a live migration after the monitor's stop, however short the stalls are.
    let migration = state.groups.get(group).and_then(|record| record.migration.as_ref());
    let is_target = migration.is_some_and(|migration| migration.target == owner);
    let stall_policy = if is_target { StallPolicy::Strict } else { state.spec.stall_policy };
    let settings = settings_of(&Timers::for_profile(profile), stall_policy, state.spec.assume_pause_below_ms);
    let spec = state.spec.group(group);
    let former = state.groups.get(group).map_or(&[][..], |record| &record.former);
    let spec_of = |name: &ResourceName| {
        let resource = spec.and_then(|spec| spec.resources.iter().find(|entry| entry.name == *name));
        // Of a group that was removed from the configuration, only disks and addresses are known.
        resource.or_else(|| former.iter().map(|entry| &entry.spec).find(|entry| entry.name == *name))
    };
    protection::compute_takeover_bound(&settings, state, owner, group, copy, spec_of)
}
