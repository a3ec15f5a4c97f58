//! Interprets the instances and sync groups of one host.

use super::addresses::{self, Address};
use super::commands::{self, Hook};
use super::report_omitted;
use super::syntax::Statement;
use super::tracking::{self, Track, Weights};
use crate::report::{Origin, Report};
use crate::words::valid_name;

const DEFAULT_PRIORITY: i32 = 100;
const ADDRESS_OWNER_PRIORITY: i32 = 255;

/// The keywords of an instance or a sync group that are translated, besides those for tracking and notification.
const TRANSLATED: &str = "virtual_ipaddress virtual_ipaddress_excluded virtual_routes interface priority state nopreempt \
    preempt preempt_delay use_vmac use_vmac_addr dont_track_primary group sync_group_tracking_weight global_tracking";

/// A group as one host sees it.
#[derive(Debug, Default)]
pub(super) struct HostGroup {
    pub(super) name: String,
    pub(super) origin: Origin,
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

/// Reads the groups, and reports the top-level statements that are not translated.
pub(super) fn read_groups(file: &Statement, report: &mut Report) -> Vec<HostGroup> {
    let synced: std::collections::BTreeSet<_> = file.all("vrrp_sync_group").flat_map(member_names).collect();
    let mut groups = Vec::new();
    for statement in &file.block {
        match statement.word(0) {
            "global_defs" => {}
            "vrrp_instance" if synced.contains(statement.word(1)) => {}
            "vrrp_instance" => groups.push(read_group(file, None, &[statement], report)),
            "vrrp_sync_group" => {
                let mut instances = Vec::new();
                for name in member_names(statement) {
                    match file.all("vrrp_instance").find(|instance| instance.word(1) == name) {
                        Some(instance) => instances.push(instance),
                        None => report.lost(&statement.origin(), format!("instance `{name}` does not exist")),
                    }
                }
                groups.push(read_group(file, Some(statement), &instances, report));
            }
            keyword if tracking::DEFINITIONS.contains(&keyword) => report_if_unused(file, statement, report),
            _ => report_omitted(statement, report),
        }
    }
    groups
}

fn member_names(sync_group: &Statement) -> impl Iterator<Item = &str> {
    let lines = sync_group.all("group").flat_map(|statement| &statement.block);
    lines.flat_map(|statement| &statement.words).map(String::as_str)
}

fn report_if_unused(file: &Statement, definition: &Statement, report: &mut Report) {
    let lists =
        file.block.iter().flat_map(|part| &part.block).filter(|list| tracking::LISTS.contains(&list.word(0)));
    if !lists.flat_map(|list| &list.block).any(|line| line.word(0) == definition.word(1)) {
        report.differs(&definition.origin(), "not imported for a host on which no instance tracks it");
    }
}

fn priority(instance: &Statement) -> i32 {
    let given = instance.setting("priority").and_then(|priority| priority.parse::<u8>().ok());
    given.filter(|priority| *priority > 0).map_or(DEFAULT_PRIORITY, i32::from)
}

fn read_group(
    file: &Statement,
    sync_group: Option<&Statement>,
    instances: &[&Statement],
    report: &mut Report,
) -> HostGroup {
    let parts = || sync_group.into_iter().chain(instances.iter().copied());
    let delays: Vec<Option<u64>> =
        instances.iter().map(|instance| preempt_delay_ms(instance, report)).collect();
    let mut group = HostGroup {
        name: parts().next().map(|part| valid_name(part.word(1))).unwrap_or_default(),
        origin: parts().next().map(Statement::origin).unwrap_or_default(),
        priority: instances.first().map_or(DEFAULT_PRIORITY, |instance| priority(instance)),
        priority_origin: instances
            .first()
            .and_then(|instance| instance.all("priority").last())
            .map(Statement::origin),
        preempt_delay_ms: delays.into_iter().try_fold(0_u64, |longest, delay| Some(longest.max(delay?))),
        ..HostGroup::default()
    };
    let keeps_weights = sync_group.is_none_or(|sync_group| {
        sync_group.setting("sync_group_tracking_weight").or(sync_group.setting("global_tracking")).is_some()
    });
    for part in parts() {
        let weights = match part.word(0) {
            _ if group.priority == ADDRESS_OWNER_PRIORITY => Weights::AddressOwner,
            "vrrp_instance" if !keeps_weights => Weights::SyncMember,
            _ => Weights::Apply,
        };
        report.same(&part.origin());
        group.addresses.extend(addresses::read_addresses(part, report));
        group.routes.extend(addresses::read_routes(part, report));
        group.tracks.extend(tracking::read_tracks(file, part, weights, report));
        group.hooks.extend(commands::read_hooks(file, part, priority(part), report));
        let is_translated = |keyword: &str| {
            TRANSLATED.split_whitespace().chain(tracking::LISTS).any(|known| known == keyword)
                || commands::is_notify_keyword(keyword)
        };
        part.block
            .iter()
            .filter(|setting| !is_translated(setting.word(0)))
            .for_each(|setting| report_omitted(setting, report));
    }
    instances.iter().for_each(|instance| track_own_interface(instance, &mut group, report));
    group
}

/// The preemption delay of an instance; `None` if it does not preempt.
fn preempt_delay_ms(instance: &Statement, report: &mut Report) -> Option<u64> {
    if instance.setting("state") == Some("MASTER") || priority(instance) == ADDRESS_OWNER_PRIORITY {
        for setting in instance.all("nopreempt").chain(instance.all("preempt_delay")) {
            report.differs(
                &setting.origin(),
                "keepalived ignores this setting with `state MASTER` or priority 255, so the group fails back immediately",
            );
        }
        return Some(0);
    }
    let last = instance.block.iter().rfind(|setting| ["preempt", "nopreempt"].contains(&setting.word(0)));
    let preempts = last.is_none_or(|setting| setting.word(0) == "preempt");
    preempts.then(|| instance.duration_ms("preempt_delay").unwrap_or(0))
}

/// An instance faults when its own interface is down. An address on that interface has the same effect on placement, so
/// a check is needed only without such an address, or for a hook that runs on a fault.
fn track_own_interface(instance: &Statement, group: &mut HostGroup, report: &mut Report) {
    let Some(setting) = instance.all("interface").last() else { return };
    let has_address =
        group.addresses.iter().any(|(address, _)| address.interface.as_deref() == Some(setting.word(1)));
    if let Some(untracked) = instance.all("dont_track_primary").last() {
        if has_address {
            report.differs(&untracked.origin(), "an address fails if its interface is down");
        }
    } else if !has_address || group.hooks.iter().any(|(hook, _)| hook.state == "fault") {
        group.tracks.push((Track::interface(setting.word(1)), setting.origin()));
    }
}
