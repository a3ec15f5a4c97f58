//! Gives the copy the SELinux labels and domains of the node, so that a confined service may do the same in both.
//!
//! Failures are ignored: most nodes have no SELinux, and a service that is denied something fails on every node, which
//! is no verdict.

use resource_api::drill::DrillPlan;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::Path;

const ATTRIBUTE: &str = "security.selinux";
const LABEL_BYTES_MAX: usize = 4 << 10;

const ENFORCING_FLAG: &str = "/sys/fs/selinux/enforce";

const CURRENT_CONTEXT: &str = "/proc/thread-self/attr/current";
const SOCKET_CONTEXT: &str = "/proc/thread-self/attr/sockcreate";

/// The daemon's domain in the reference policy, for which `packaging/steadfast.cil` has the rules of a drill.
const DAEMON_TYPE: &str = "initrc_t";

/// Says why a drill that passed is only partial: Podman must not find SELinux in the copy, so a wrong label goes unnoticed.
pub fn describe_unconfined_drill(plan: &DrillPlan) -> Option<&'static str> {
    describe_for_flag(plan, Path::new(ENFORCING_FLAG))
}

fn describe_for_flag(plan: &DrillPlan, enforcing_flag: &Path) -> Option<&'static str> {
    plan.image_store.as_ref()?;
    let mut mode = [0];
    confined::open_file(enforcing_flag).and_then(|mut file| file.read_exact(&mut mode)).ok()?;
    (mode == *b"1").then_some("the services start, but a drill runs containers without SELinux")
}

/// Labels `copy` like `original`. For a symbolic link, pass the path of a descriptor.
pub(crate) fn copy_label(original: &Path, copy: &Path) {
    if let Some(label) = read_label(original) {
        write_label(copy, &label);
    }
}

/// Moves this process, which must have one thread, to the domain of the node's systemd.
///
/// A transition during `execve` would clear the signal that kills the copy when its supervisor exits.
pub(crate) fn enter_init_domain() {
    if let Some(context) = own_context_with_type("init_t") {
        write_context(CURRENT_CONTEXT, &context);
    }
}

/// Calls `bind`, which creates the sockets at `paths`, and labels them like those of the node's journal.
pub(crate) fn bind_as_journal<T>(paths: &[&str], bind: impl FnOnce() -> T) -> T {
    let Some(context) = own_context_with_type("syslogd_t") else { return bind() };
    write_context(SOCKET_CONTEXT, &context);
    let sockets = bind();
    // An empty line restores the default.
    write_context(SOCKET_CONTEXT, "\n");
    for path in paths.iter().map(Path::new) {
        if let Some(label) = read_label(path) {
            write_label(path, &with_type(&label, "devlog_t"));
        }
    }
    sockets
}

/// Returns `None` unless this process runs in [`DAEMON_TYPE`].
fn own_context_with_type(new_type: &str) -> Option<String> {
    let own = fs::read_to_string(CURRENT_CONTEXT).ok()?;
    (own.split(':').nth(2) == Some(DAEMON_TYPE)).then(|| with_type(&own, new_type))
}

/// `fs::write` would open the file with `O_CREAT`, for which SELinux logs a denial.
fn write_context(path: &str, context: &str) {
    let _ = File::options().write(true).open(path).and_then(|mut file| file.write_all(context.as_bytes()));
}

/// Replaces the type in `user:role:type:level`.
fn with_type(context: &str, new_type: &str) -> String {
    let fields = context.split(':').enumerate();
    fields.map(|(index, field)| if index == 2 { new_type } else { field }).collect::<Vec<_>>().join(":")
}

fn read_label(path: &Path) -> Option<String> {
    let mut label = [0; LABEL_BYTES_MAX];
    let length = getxattr(path, ATTRIBUTE, &mut label[..]);
    String::from_utf8(label.get(..length.ok()?)?.to_vec()).ok()
}

fn write_label(path: &Path, label: &str) {
    let _ = setxattr(path, ATTRIBUTE, label.as_bytes(), XattrFlags::empty());
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::drill::ImageStore;

    #[test]
    fn only_a_drill_of_containers_on_an_enforcing_node_is_partial() {
        let dir = tempfile::tempdir().unwrap();
        let flag = dir.path().join("enforce");
        let services: DrillPlan = serde_json::from_str(
            r#"{"steps": [], "addresses": [], "cluster_mounts": [], "is_owner": false, "is_control": false}"#,
        )
        .unwrap();
        let image_store =
            Some(ImageStore { driver: "overlay".to_owned(), root: "/var/lib/containers".into() });
        let containers = DrillPlan { image_store, ..services.clone() };
        let is_partial = || [&services, &containers].map(|plan| describe_for_flag(plan, &flag).is_some());
        assert_eq!(is_partial(), [false, false]);
        fs::write(&flag, "0").unwrap();
        assert_eq!(is_partial(), [false, false]);
        fs::write(&flag, "1").unwrap();
        assert_eq!(is_partial(), [false, true]);
    }

    #[test]
    fn only_the_type_of_a_context_is_replaced() {
        assert_eq!(with_type("u:r:initrc_t:s0-s0:c0.c1023", "init_t"), "u:r:init_t:s0-s0:c0.c1023");
        assert_eq!(with_type("u:r:initrc_t", "init_t"), "u:r:init_t");
    }
}
