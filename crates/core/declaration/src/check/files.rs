//! Checks that each published path belongs to one group and to no disk, and that `on_publish` can be carried out.

use crate::findings::Findings;
use crate::read::LocatedGroup;
use model::desired::OnPublish;
use std::path::Path;

fn overlap(left: &Path, right: &Path) -> bool {
    left.starts_with(right) || right.starts_with(left)
}

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    groups.iter().for_each(|group| check_actions(group, findings));
    let listed = groups.iter().flat_map(|group| group.policy.files.iter().map(move |path| (group, path)));
    let mut listed: Vec<_> = listed.collect();
    if listed.is_empty() {
        return;
    }
    let resources = groups.iter().flat_map(|group| &group.resources);
    let mounts: Vec<_> =
        resources.filter_map(|it| Some((it, it.spec.as_ref()?.mounted_directory()?))).collect();
    // The paths below a directory follow it directly.
    listed.sort_by(|left, right| left.1.value.as_path().cmp(right.1.value.as_path()));
    let mut outer: Option<(&LocatedGroup, &Path)> = None;
    for (group, located) in listed {
        let path = located.value.as_path();
        let (owner, root) =
            *outer.insert(outer.filter(|(_, root)| path.starts_with(root)).unwrap_or((group, path)));
        let conflict = match mounts.iter().find(|(_, mount)| overlap(path, mount)) {
            Some((disk, mount)) => {
                format!("{}, which {} mounts; its files move with the disk", mount.display(), disk.label())
            }
            None if std::ptr::eq(owner, group) => continue,
            None => format!("{} of {}; a file can belong to only one group", root.display(), owner.label()),
        };
        findings.error(
            &located.span,
            format!("{} in `files` of {} overlaps {conflict}", path.display(), group.label()),
        );
    }
}

fn check_actions(group: &LocatedGroup, findings: &mut Findings<'_>) {
    for resource in &group.resources {
        let Some(spec) = resource.spec.as_ref().filter(|spec| spec.policy.on_publish != OnPublish::Auto)
        else {
            continue;
        };
        let (action, label) = (spec.policy.on_publish, resource.label());
        if action.is_signal() && !spec.kind.facts().receives_signals {
            let message = format!(
                "`on_publish` of {label} cannot be \"{action}\": only a process or a container receives signals; use \"reload\""
            );
            findings.error(&resource.span, message);
        } else if group.policy.files.is_empty() {
            findings.warning(
                &resource.span,
                format!("`on_publish` of {label} has no effect, because {} has no `files`", group.label()),
            );
        }
    }
}
