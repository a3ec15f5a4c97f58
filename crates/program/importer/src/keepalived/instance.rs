//! Interprets the instances and sync groups of one host.

use super::addresses::{self, Address};
use super::commands::{self, Hook};
use super::numbers::read_delay_ms;
use super::syntax::Statement;
use super::tracking::{self, Definitions, Track, Weights};
use crate::report::{Origin, Report};
use crate::words::valid_name;
use std::collections::{BTreeMap, BTreeSet};

const DEFAULT_PRIORITY: i32 = 100;
const ADDRESS_OWNER_PRIORITY: i32 = 255;
const PREEMPT_DELAY_SECONDS_MAX: f64 = 1_000.0;

/// A group as one host sees it.
#[derive(Debug, Default)]
pub(super) struct HostGroup {
    pub(super) name: String,
    pub(super) origin: Origin,
    /// The `virtual_router_id` of each instance.
    pub(super) router_ids: Vec<String>,
    pub(super) priority: i32,
    /// The location of the priority, if it is set.
    pub(super) priority_origin: Option<Origin>,
    /// The delay before this host takes the group from a host with a lower priority; `None` if it never does.
    pub(super) preempt_delay_ms: Option<u64>,
    pub(super) addresses: Vec<(Address, Origin)>,
    pub(super) routes: Vec<(String, Origin)>,
    pub(super) tracks: Vec<(Track, Origin)>,
    pub(super) hooks: Vec<(Hook, Origin)>,
}

pub(super) fn read_groups(file: &Statement, report: &mut Report) -> Vec<HostGroup> {
    let synced: BTreeSet<_> = file.all("vrrp_sync_group").flat_map(member_names).collect();
    let instances = file.block.iter().rev().filter(|statement| statement.word(0) == "vrrp_instance");
    let first_by_name: BTreeMap<_, _> = instances.map(|instance| (instance.word(1), instance)).collect();
    let (definitions, mut groups) = (Definitions::new(file), Vec::new());
    for statement in &file.block {
        match statement.word(0) {
            "global_defs" => statement.mark_read(1),
            "vrrp_instance" if synced.contains(statement.word(1)) => {}
            "vrrp_instance" => groups.push(read_group(&definitions, None, &[statement], report)),
            "vrrp_sync_group" => {
                let mut instances = Vec::new();
                for name in member_names(statement) {
                    match first_by_name.get(name) {
                        Some(instance) => instances.push(*instance),
                        None => report.lost(&statement.origin(), format!("instance `{name}` does not exist")),
                    }
                }
                if instances.is_empty() {
                    statement.mark_read(2);
                    let text =
                        "keepalived ignores a sync group without members; list them in a `group` block";
                    report.no_equivalent(&statement.origin(), text);
                } else {
                    groups.push(read_group(&definitions, Some(statement), &instances, report));
                }
            }
            _ => {}
        }
    }
    groups
}

fn member_names(sync_group: &Statement) -> impl Iterator<Item = &str> {
    sync_group.read_entries("group").flat_map(|line| line.read_words_from(0)).map(String::as_str)
}

/// Unlike other numbers, a priority must not be followed by other characters.
fn read_priority(instance: &Statement, report: &mut Report) -> i32 {
    let Some(setting) = instance.read_last("priority") else { return DEFAULT_PRIORITY };
    let given = setting.read_word(1);
    if let Ok(priority @ 1..) = given.parse::<u8>() {
        return priority.into();
    }
    let text = format!("`{given}` is not a number from 1 to 255, so the priority is {DEFAULT_PRIORITY}");
    report.differs(&setting.origin(), text);
    DEFAULT_PRIORITY
}

/// A group with its name, priority and preemption, which the members of a sync group have in common.
fn read_election(head: &Statement, instances: &[&Statement], report: &mut Report) -> HostGroup {
    let read = |instance: &&Statement| {
        let priority = read_priority(instance, report);
        (priority, preempt_delay_ms(instance, priority, report))
    };
    let members: Vec<(i32, Option<u64>)> = instances.iter().map(read).collect();
    let router_ids = instances.iter().filter_map(|instance| instance.peek_setting("virtual_router_id"));
    let group = HostGroup {
        name: valid_name(head.word(1)),
        origin: head.origin(),
        router_ids: router_ids.map(str::to_owned).collect(),
        priority: members.first().map_or(DEFAULT_PRIORITY, |(priority, _)| *priority),
        priority_origin: instances
            .first()
            .and_then(|first| first.all("priority").last())
            .map(Statement::origin),
        preempt_delay_ms: members.iter().try_fold(0_u64, |longest, (_, delay)| Some(longest.max((*delay)?))),
        ..HostGroup::default()
    };
    for (instance, (priority, delay_ms)) in instances.iter().zip(members) {
        if priority != group.priority {
            let text =
                format!("`priority` is {priority}, but that of the first member applies to the sync group");
            report.differs(&instance.origin(), text);
        }
        if delay_ms != group.preempt_delay_ms {
            let text =
                "`nopreempt` or the longest `preempt_delay` of another member applies to the sync group";
            report.differs(&instance.origin(), text);
        }
    }
    group
}

fn read_group(
    definitions: &Definitions<'_>,
    sync_group: Option<&Statement>,
    instances: &[&Statement],
    report: &mut Report,
) -> HostGroup {
    let parts = || sync_group.into_iter().chain(instances.iter().copied());
    let mut group = parts().next().map(|head| read_election(head, instances, report)).unwrap_or_default();
    let keeps_weights = sync_group.is_none_or(|sync_group| {
        sync_group
            .read_last("sync_group_tracking_weight")
            .or(sync_group.read_last("global_tracking"))
            .is_some()
    });
    for part in parts() {
        let is_instance = part.word(0) == "vrrp_instance";
        let weights = match () {
            () if group.priority == ADDRESS_OWNER_PRIORITY => Weights::AddressOwner,
            () if is_instance && !keeps_weights => Weights::SyncMember,
            () => Weights::Apply,
        };
        part.mark_read(2);
        report.same(&part.origin());
        let addresses = addresses::read_addresses(part, report);
        if is_instance && addresses.is_empty() {
            report
                .differs(&part.origin(), "the instance has no valid virtual IP, so no address moves with it");
        }
        group.addresses.extend(addresses);
        group.routes.extend(addresses::read_routes(part, report));
        group.tracks.extend(tracking::read_tracks(definitions, part, weights, report));
        let priority = if is_instance { read_priority(part, report) } else { 0 };
        group.hooks.extend(commands::read_hooks(definitions.file, part, priority, report));
    }
    instances.iter().for_each(|instance| track_own_interface(instance, &mut group, report));
    group
}

fn starts_as_master(instance: &Statement, report: &mut Report) -> bool {
    let Some(setting) = instance.read_last("state") else { return false };
    let state = setting.read_word(1);
    if !["MASTER", "BACKUP"].contains(&state) {
        report.differs(
            &setting.origin(),
            format!("`{state}` is neither MASTER nor BACKUP, and counts as BACKUP"),
        );
    }
    state == "MASTER"
}

/// The preemption delay of an instance; `None` if it does not preempt.
fn preempt_delay_ms(instance: &Statement, priority: i32, report: &mut Report) -> Option<u64> {
    let last = instance.block.iter().rfind(|setting| ["preempt", "nopreempt"].contains(&setting.word(0)));
    instance.all("preempt").chain(instance.all("nopreempt")).for_each(|setting| setting.mark_read(1));
    let delay_ms = read_delay_ms(instance, "preempt_delay", PREEMPT_DELAY_SECONDS_MAX, report);
    if starts_as_master(instance, report) || priority == ADDRESS_OWNER_PRIORITY {
        for setting in instance.all("nopreempt").chain(instance.all("preempt_delay")) {
            report.differs(
                &setting.origin(),
                "keepalived ignores this setting with `state MASTER` or priority 255, so the group fails back immediately",
            );
        }
        return Some(0);
    }
    let preempts = last.is_none_or(|setting| setting.word(0) == "preempt");
    for setting in instance.all("preempt_delay").filter(|_| !preempts) {
        report.differs(&setting.origin(), "this setting has no effect with `nopreempt`");
    }
    preempts.then(|| delay_ms.unwrap_or(0))
}

/// An instance faults when its own interface is down. An address on that interface has the same effect on placement, so
/// a check is needed only without such an address, or for a hook that runs on a fault.
fn track_own_interface(instance: &Statement, group: &mut HostGroup, report: &mut Report) {
    let Some(setting) = instance.read_last("interface") else { return };
    let name = setting.read_word(1);
    let has_address = group.addresses.iter().any(|(address, _)| address.interface.as_deref() == Some(name));
    if let Some(untracked) = instance.read_last("dont_track_primary") {
        if has_address {
            report.differs(&untracked.origin(), "an address fails if its interface is down");
        } else {
            report.differs(&setting.origin(), "this setting is not needed without VRRP");
        }
    } else if !has_address || group.hooks.iter().any(|(hook, _)| hook.state == "fault") {
        group.tracks.push((Track::interface(name), setting.origin()));
    }
}
