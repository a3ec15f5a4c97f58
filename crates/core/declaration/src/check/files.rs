//! Checks that each published path belongs to one group and to no disk, and that `on_publish` can be carried out.
//! Warns of paths that are rarely meant to be the same on all nodes.

use crate::findings::Findings;
use crate::read::LocatedGroup;
use model::desired::OnPublish;
use std::path::Path;

fn overlap(left: &Path, right: &Path) -> bool {
    left.starts_with(right) || right.starts_with(left)
}

/// Paths that configure the node itself, each with its purpose. A service's own files below them are not affected.
const SYSTEM_PATHS: [(&str, &str); 21] = [
    ("/etc/NetworkManager/system-connections", "network configuration"),
    ("/etc/apt", "package sources"),
    ("/etc/cron.d", "scheduled jobs"),
    ("/etc/crypttab", "disk configuration"),
    ("/etc/default", "service defaults"),
    ("/etc/hosts", "name resolution"),
    ("/etc/iscsi/initiatorname.iscsi", "iSCSI identity"),
    ("/etc/netplan", "network configuration"),
    ("/etc/network/interfaces", "network configuration"),
    ("/etc/nsswitch.conf", "name resolution"),
    ("/etc/pam.d", "login rules"),
    ("/etc/resolv.conf", "name resolution"),
    ("/etc/ssh/ssh_host_ed25519_key", "SSH host keys"),
    ("/etc/ssh/sshd_config", "SSH server configuration"),
    ("/etc/ssl/certs", "trust store"),
    ("/etc/sudoers", "sudo rules"),
    ("/etc/sudoers.d", "sudo rules"),
    ("/etc/systemd/network", "network configuration"),
    ("/etc/systemd/system", "systemd units"),
    ("/home", "home directories"),
    ("/root/.ssh/authorized_keys", "SSH keys of root"),
];

/// Returns a warning if a publication of `path` would replace a part of the system on every node.
pub fn describe_system_path(path: &Path) -> Option<String> {
    let (_, purpose) = SYSTEM_PATHS.iter().find(|(own, _)| Path::new(own).starts_with(path))?;
    Some(format!(
        "{} is a system path: a publication replaces the {purpose} of every node; list only the files of the service",
        path.display()
    ))
}

fn check_doubtful_paths(group: &LocatedGroup, findings: &mut Findings<'_>) {
    let mut kinds = group.resources.iter().filter_map(|resource| resource.spec.as_ref()).map(|it| &it.kind);
    let runs_certbot = kinds.any(|kind| kind.as_str().contains("certbot"));
    for located in &group.policy.files {
        let path = located.value.as_path();
        if let Some(warning) = describe_system_path(path) {
            findings.warning(&located.span, warning);
        } else if !runs_certbot && Path::new("/etc/letsencrypt/renewal").starts_with(path) {
            let message = format!(
                "with {}, certbot also tries to renew on the standbys; disable its timer on all nodes, and add a resource of type \"systemd:certbot.timer\" to {}",
                path.display(),
                group.label()
            );
            findings.warning(&located.span, message);
        }
    }
}

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    groups.iter().for_each(|group| check_doubtful_paths(group, findings));
    groups.iter().for_each(|group| check_actions(group, findings));
    let listed = groups.iter().flat_map(|group| group.policy.files.iter().map(move |path| (group, path)));
    let mut listed: Vec<_> = listed.collect();
    if listed.is_empty() {
        return;
    }
    let resources = groups.iter().flat_map(|group| &group.resources);
    let mounts: Vec<_> = resources
        .flat_map(|it| it.spec.iter().flat_map(|spec| spec.mounted_directories()).map(move |path| (it, path)))
        .collect();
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
