//! Warns of groups with `live_migration` that are stopped and started nevertheless, because of their storage.

use crate::findings::Findings;
use crate::read::LocatedGroup;
use model::desired::storage_preventing_migration;

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let specs = groups.iter().filter_map(|group| group.spec.as_ref());
    for group in groups {
        let Some(spec) = group.spec.as_ref().filter(|spec| spec.migratable_resource().is_some()) else {
            continue;
        };
        let Some((holder, storage)) = storage_preventing_migration(specs.clone(), spec) else { continue };
        let Some(resource) = group.resources.first() else { continue };
        let limit = if holder.has_primaries() { "has a single primary" } else { "is exclusive to one node" };
        let message = format!(
            "{} will be stopped and started instead of live-migrated: it runs with `{}/{}`, which {limit}; live \
             migration needs storage that both nodes can write to, such as NFS or a cluster file system",
            resource.label(),
            holder.name,
            storage.name
        );
        findings.warning(resource.care.live_migration.as_ref().unwrap_or(&resource.span), message);
    }
}
