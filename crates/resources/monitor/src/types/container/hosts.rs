//! The host name of a container, and the names under which it reaches the other containers of its group.
//!
//! A container gets a new address at each start, and Podman's default network has no DNS. The monitor therefore keeps
//! an entry for each running container of the group in the `/etc/hosts` of the others.

use super::endpoint::Endpoint;
use super::podman::Podman;
use crate::kind::MonitorContext;
use resource_api::ResourceId;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::net::Ipv4Addr;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The end of each line that the monitor maintains.
const MARKER: &str = " # steadfast";

/// A container can write to its `/etc/hosts`. A larger file is left unchanged.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The maximum length of a DNS label.
const LABEL_LEN_MAX: usize = 63;

/// The address of each name.
pub(super) type Names = BTreeMap<String, Ipv4Addr>;

/// A running container of the group.
struct Member {
    id: ResourceId,
    configured_name: String,
    endpoint: Endpoint,
}

/// `GROUP-RESOURCE`, and `-NODE` for an instance of a clone. The runtime names keep it stable across renames.
pub(super) fn default_host_name(id: &ResourceId, context: &MonitorContext) -> String {
    let is_clone = context.cluster_facts().cluster.clones.contains_key(&id.group);
    let node = if is_clone { context.place.node.as_str() } else { "" };
    to_label(&format!("{}-{}-{node}", id.group, id.resource))
}

/// Converts an ASCII name to a valid DNS label. Stored data depends on the result, which must therefore never change.
fn to_label(name: &str) -> String {
    let label = name.to_ascii_lowercase().replace(['_', '.'], "-");
    let label = label.trim_end_matches('-');
    match label.len() {
        ..=LABEL_LEN_MAX => label.to_owned(),
        _ => format!("{label:.54}-{:.8}", blake3::hash(label.as_bytes()).to_hex().as_str()),
    }
}

/// The names that a container resolves from its start.
pub(super) fn peer_names(id: &ResourceId, host_name: &str, context: &MonitorContext) -> Names {
    collect_names(&find_members(id, context), id, host_name)
}

/// Updates the `/etc/hosts` of the running containers in the group of `id`, and writes only those that change.
pub(super) fn update_group(id: &ResourceId, context: &MonitorContext) {
    let members = find_members(id, context);
    for Member { id, endpoint, .. } in &members {
        let names = collect_names(&members, id, &endpoint.host_name);
        match update_file(&endpoint.hosts_file, &names) {
            // The container has just exited, or has no such file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tracing::debug!(%error, %id, "could not update /etc/hosts of a container"),
            Ok(()) => {}
        }
    }
}

fn find_members(id: &ResourceId, context: &MonitorContext) -> Vec<Member> {
    let names = context.cluster_facts().cluster.names.clone();
    let endpoints = Podman::endpoints_of_group(&id.group, &context.place.run_dir).into_iter();
    let to_member = |(id, endpoint): (ResourceId, Endpoint)| {
        let configured_name = id.to_configured(&names).resource.to_string();
        Member { id, configured_name, endpoint }
    };
    endpoints.map(to_member).collect()
}

/// A configured name takes precedence over a host name, and that over the first name of a renamed resource.
fn collect_names(members: &[Member], own: &ResourceId, own_host_name: &str) -> Names {
    let peers = || members.iter().filter(|member| member.id != *own);
    let all = (peers().map(|peer| (peer.id.resource.as_str(), peer)))
        .chain(peers().map(|peer| (peer.endpoint.host_name.as_str(), peer)))
        .chain(peers().map(|peer| (peer.configured_name.as_str(), peer)));
    let mut names: Names =
        all.map(|(name, peer)| (name.to_ascii_lowercase(), peer.endpoint.address)).collect();
    names.retain(|name, _| name != own_host_name && name != "localhost");
    names
}

/// The file is a mount point in the container, so it cannot be replaced. It is not truncated first, because a lookup
/// would then find it empty.
fn update_file(path: &Path, names: &Names) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    let mut before = String::new();
    if (&file).take(FILE_BYTES_MAX).read_to_string(&mut before)? as u64 == FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let after = with_names(&before, names);
    if after != before {
        file.write_all_at(after.as_bytes(), 0)?;
        file.set_len(after.len() as u64)?;
    }
    Ok(())
}

/// Puts `names` first, and removes their earlier entries, including those that `--add-host` has written.
fn with_names(hosts: &str, names: &Names) -> String {
    let is_replaced = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [address, name] => !address.starts_with('#') && names.contains_key(name),
        _ => line.ends_with(MARKER),
    };
    let entries = names.iter().map(|(name, address)| format!("{address}\t{name}{MARKER}\n"));
    entries.chain(hosts.lines().filter(|line| !is_replaced(line)).map(|line| format!("{line}\n"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_host_name_is_a_label_that_never_changes() {
        assert_eq!(to_label("web-app-"), "web-app");
        assert_eq!(to_label("My_Shop-db.1-n2"), "my-shop-db-1-n2");
        let [one, other] = ["a", "b"].map(|last| to_label(&format!("{}-{last}", "g".repeat(64))));
        assert_eq!((one.len(), other.len()), (LABEL_LEN_MAX, LABEL_LEN_MAX));
        assert_ne!(one, other);
    }

    #[test]
    fn peers_have_their_configured_first_and_host_names() {
        let member = |first: &str, configured: &str, last: u8, host_name: &str| Member {
            id: ResourceId { group: "web".parse().unwrap(), resource: first.parse().unwrap() },
            configured_name: configured.to_owned(),
            endpoint: Endpoint::parse(&format!("true 10.88.0.{last} 16 {host_name} /hosts")).unwrap(),
        };
        let members = [
            member("app", "app", 2, "shop"),
            member("db", "old", 3, "web-db"),
            member("next", "DB", 4, "shop"),
            member("localhost", "localhost", 5, "old"),
        ];
        let names = collect_names(&members, &members[0].id, "shop");
        let found: Vec<_> =
            names.iter().map(|(name, address)| (name.as_str(), address.octets()[3])).collect();
        assert_eq!(found, [("db", 4), ("next", 4), ("old", 3), ("web-db", 3)]);
    }

    #[test]
    fn only_the_entries_of_peers_change() {
        let others = "# db\n127.0.0.1\tlocalhost\n10.88.0.3\tweb-app steadfast-web-app\n";
        let names = Names::from([("db".to_owned(), Ipv4Addr::new(10, 88, 0, 9))]);
        let updated = with_names(&format!("10.88.0.2\tdb\n{others}"), &names);
        assert_eq!(updated, format!("10.88.0.9\tdb # steadfast\n{others}"));
        assert_eq!(with_names(&updated, &names), updated);
        assert_eq!(with_names(&updated, &Names::new()), others);
    }
}
