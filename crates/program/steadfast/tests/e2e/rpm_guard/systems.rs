//! Hosts that are managed with rpm, dnf and zypper, and the packages that the tests install on them.

use crate::e2e::cluster::{Cluster, Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use crate::e2e::guard::build_steadfast_package;
use crate::e2e::plugins::Vendor;
use std::process::Command;

/// The directory of the package files on every host. Its subdirectory `repository` is a repository for dnf and zypper.
pub(super) const PACKAGES: &str = "/steadfast/packages";

/// The library that the vendor's plug-in depends on.
pub(super) const LIBRARY: &str = "/usr/lib/vendor/libvendor.so";

/// The vendor's simulated disk. A power failure clears its claim.
pub(super) const ATTACH_DISK: &str = "touch /run/vendor-disk";

/// The group `data` depends on the vendor's plug-in, and the group `idle` does not.
const CONFIG: &str = r#"
[cluster]
name = "shop"
[[type]]
name = "vendor-disk"
library = "/usr/lib/vendor/vendor_disk.so"
[[group]]
name = "idle"
[[group.resource]]
name = "sleep"
type = "process"
exclusive = "none"
command = ["/usr/bin/sleep", "1000000"]
[[group]]
name = "data"
preferred_owners = [OWNERS]
[[group.resource]]
name = "disk"
type = "vendor-disk"
[group.resource.parameters]
device = "/run/vendor-disk"
"#;

/// Builds the packages. `option-pack` and `intruder` contain version 3 of the library; only the first obsoletes
/// `libvendor`.
const BUILD: &str = r#"
package() { # DIRECTORY NAME VERSION SOURCE TARGET [TAG]
    printf '%s\n' "Name: $2" "Version: $3" 'Release: 1' 'Summary: x' 'License: x' 'AutoReqProv: no' "${6-}" \
        '%description' x '%install' "install -D -m 755 $PWD/$4 %{buildroot}/usr/lib/vendor/$5" \
        '%files' "/usr/lib/vendor/$5" > package.spec
    rpmbuild --quiet -bb --define "_topdir $PWD/top" --define "_dbpath $PWD/top/db" --define "_rpmdir $PWD/$1" \
        --define "_build_name_fmt $2-$3.rpm" --define '__os_install_post %{nil}' --define '_build_id_links none' \
        package.spec
}
mkdir -p packages/repository
{ cat libvendor.so.4; echo 5; } > libvendor.so.5
for version in 3 4 5; do package packages/repository libvendor $version.0 libvendor.so.$version libvendor.so; done
for version in 1.0 2.0; do package packages/repository other $version libvendor.so.3 other; done
package packages/repository vendor-disk 1.0 vendor_disk.so vendor_disk.so
package packages option-pack 1.0 libvendor.so.3 libvendor.so 'Obsoletes: libvendor'
package packages intruder 1.0 libvendor.so.3 libvendor.so
createrepo_c --quiet packages/repository
cp libvendor.so.? steadfast.rpm packages
tar -cf packages.tar packages
"#;

/// Turns a Debian host into one that has only an rpm database. Debian's rpm defaults to a per-user database.
const CONFIGURE: &str = r#"
rm -rf /var/lib/dpkg/status /var/lib/rpm /etc/yum.repos.d /etc/zypp/repos.d /etc/zypp/systemCheck*
mkdir -p /etc/rpm /etc/yum.repos.d /etc/zypp/repos.d /etc/dnf/vars
printf '%s\n' '%_dbpath /var/lib/rpm' '%__plugindir /usr/lib64/rpm-plugins' > /etc/rpm/macros
[ -e /usr/bin/dnf ] || ln -s dnf5 /usr/bin/dnf
echo 1 > /etc/dnf/vars/releasever
printf '[local]\nname=local\nbaseurl=file:///steadfast/packages/repository\ngpgcheck=0\n' |
    tee /etc/zypp/repos.d/local.repo > /etc/yum.repos.d/local.repo
tar -C /steadfast -xf /steadfast/packages.tar
cd /steadfast/packages
rpm -U repository/libvendor-4.0.rpm repository/vendor-disk-1.0.rpm
# The system's own libraries are not in the rpm database.
rpm -U --nodeps steadfast.rpm
"#;

/// Forms a cluster of rpm systems with the Steadfast package, starts the groups, and captures a baseline.
pub(super) fn set_up(test: &str, count: u8) -> Option<Cluster> {
    for program in ["rpmbuild", "createrepo_c", "dnf", "zypper"] {
        if !std::path::Path::new("/usr/bin").join(program).exists() {
            lab::skip(test, &format!("{program} is not installed"));
            return None;
        }
    }
    let vendor = Vendor::or_skip(test)?;
    build_steadfast_package(&vendor.path(""), "rpm");
    let built = Command::new("sh").args(["-ec", BUILD]).current_dir(vendor.path("")).output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let cluster = Cluster::prepare_or_skip(test, count.into())?;
    for node in cluster.nodes() {
        node.write_file("/steadfast/packages.tar", std::fs::read(vendor.path("packages.tar")).unwrap());
        node.write_file("/etc/steadfast/steadfast.toml", node.default_config());
        node.sh(CONFIGURE);
        node.sh(ATTACH_DISK);
    }
    cluster.form(1..=count);
    let n1 = cluster.node(1);
    let owners: Vec<String> = cluster.nodes().map(|node| format!("{:?}", node.name())).collect();
    n1.apply(&CONFIG.replace("OWNERS", &owners.join(", "))).ok();
    wait_until_group_on(n1, "data", "n1");
    n1.ok("baseline capture");
    for node in cluster.nodes() {
        wait_for_baseline(node, 1);
        let diff = format!("component diff {} --json", node.name());
        eventually("the node to match the baseline", || n1.run(&diff).stdout.contains("[]"));
    }
    Some(cluster)
}

pub(super) fn wait_for_baseline(node: Node<'_>, generation: u64) {
    let expected = format!("guards    baseline {generation} ");
    eventually(&expected, || node.run("guard status").stdout.contains(&expected));
}

/// Runs a command in [`PACKAGES`] without a terminal. Returns whether it succeeded, and all of its output.
fn run(node: Node<'_>, command: &str) -> (bool, String) {
    let output = node.try_sh(&format!("cd {PACKAGES}; exec < /dev/null 2>&1; {command}"));
    (output.code == Some(0), output.stdout)
}

#[track_caller]
pub(super) fn assert_succeeds(node: Node<'_>, command: &str) -> String {
    let (has_succeeded, text) = run(node, command);
    assert!(has_succeeded, "{command}: {text}");
    text
}

/// Asserts that the guard refuses a command once, for `reason`, and that the files and the rpm database are unchanged.
#[track_caller]
pub(super) fn assert_refused(node: Node<'_>, command: &str, reason: &str) -> String {
    let state = "rpm -qa --qf '%{NEVRA} %{INSTALLTID} %{DBINSTANCE}\\n' | sort; \
                 stat -c '%n %i %y' /usr/lib/vendor/*; cksum /usr/lib/vendor/*";
    let before = node.sh(state);
    let (has_succeeded, text) = run(node, command);
    assert!(!has_succeeded, "{command} was not refused: {text}");
    assert_eq!(text.matches(&format!("steadfast: refused: {reason}")).count(), 1, "{command}: {text}");
    assert_eq!(node.sh(state), before, "{command}: {text}");
    text
}

/// Asserts that the installed library has this major version.
#[track_caller]
pub(super) fn assert_library(node: Node<'_>, version: u8) {
    node.sh(&format!("cmp {LIBRARY} {PACKAGES}/libvendor.so.{version} >&2"));
}
