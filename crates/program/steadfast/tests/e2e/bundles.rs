//! Bundles: an accepted bundle is installed on all nodes, and a rejected bundle changes none.

// needs-packages: rpm

mod access;

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::components::shelf::{LIBRARY, SHELF, Shelf, findings_on, not_ready, set_up_validated, sh};
use crate::e2e::failover::online_on;
use crate::e2e::guard::build_steadfast_package;
use crate::e2e::rollouts::{first_to_soak, rollout};
use std::process::Command;

/// Sets up a cluster with a baseline, and enrolls the signer `alice`.
fn set_up_with_signer(cluster: &Cluster, shelf: &Shelf) {
    let [n1, ..] = cluster.all::<3>();
    set_up_validated(cluster, shelf);
    n1.ok(&format!("baseline signer new alice --out {SHELF}"));
    let key = String::from_utf8(n1.read_file(&format!("{SHELF}/alice.pub"))).unwrap();
    n1.ok(&format!("baseline signer add alice --public-key {}", key.trim()));
}

/// Creates a bundle source directory and returns its path. `more` is appended to `bundle.toml`; `fill` is a script
/// that runs in the directory.
fn create_source_dir(node: Node<'_>, name: &str, version: &str, more: &str, fill: &str) -> String {
    let dir = format!("{SHELF}/{name}-{version}");
    let manifest = format!("name = \"{name}\"\nversion = \"{version}\"\nreason = \"4.0 loses data\"\n{more}");
    node.write_file(&format!("{dir}/bundle.toml"), manifest);
    sh(
        node,
        &format!(
            "cd {dir}; mkdir -p files/opt/pack packages; echo {version} > files/opt/pack/version; {fill}"
        ),
    );
    dir
}

fn build_bundle(node: Node<'_>, dir: &str, signer: &str) -> String {
    let out = format!("{dir}.bundle");
    node.ok(&format!("bundle build {dir} --key {SHELF}/{signer}.key --out {out}"));
    out
}

#[test]
#[ignore = "cargo xtask test"]
fn bundle_upgrades_all_nodes_and_older_bundle_is_rejected() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_with_signer(&cluster, &shelf);
    let first = build_bundle(
        n1,
        &create_source_dir(n1, "service-pack", "5.0", "", "cp ../helped-5.0-1.deb packages/"),
        "alice",
    );
    let output = n1.ok(&format!("bundle inspect {first}"));
    assert!(output.contains("package helped") && output.contains("/opt/pack/version"), "{output}");
    n1.run(&format!("bundle verify {first}")).exited(0);
    let planned = n1.run(&format!("bundle install {first} --dry-run")).exited(3).stdout;
    assert!(planned.contains(LIBRARY) && planned.contains("newer"), "{planned}");

    n1.run(&format!("bundle install {first} --soak 1s")).exited(0);
    for node in [n1, n2, n3] {
        assert_eq!(
            node.read_file(LIBRARY),
            node.read_file("/steadfast/shelf/libhelper.so.5.0"),
            "{}",
            node.name()
        );
        assert_eq!(node.read_file("/opt/pack/version"), b"5.0\n");
        sh(node, "test \"$(dpkg-query -W -f '${Version}' helped)\" = 5.0-1");
        eventually("the node to match the baseline", || {
            findings_on(n2, node.name()).is_empty() && not_ready(n2, node.name()).is_empty()
        });
    }
    eventually("the node uses baseline 2", || n3.status().baseline.generation == Some(2));
    eventually("db to run", || online_on(n3, "db").is_some());
    assert!(n1.events_with_id(events::ResourceFailed::ENTRY.id).is_empty(), "the resource must not fail");

    n1.run(&format!("bundle install {first}")).refused(&["service-pack 5.0 is already installed"]);
    let older = build_bundle(n1, &create_source_dir(n1, "service-pack", "4.9", "", ""), "alice");
    n1.run(&format!("bundle install {older}"))
        .refused(&["service-pack 5.0 is already installed, and 4.9 is older"]);
}

#[test]
#[ignore = "cargo xtask test"]
fn untrusted_downgrading_or_damaged_bundle_changes_nothing() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, _] = cluster.all();
    set_up_with_signer(&cluster, &shelf);
    n1.ok(&format!("baseline signer new mallory --out {SHELF}"));
    let dir = create_source_dir(n1, "option-pack", "1.0", "", "");
    let untrusted = build_bundle(n1, &dir, "mallory");
    let not_enrolled = "`mallory` is not an enrolled signer";
    n1.run(&format!("bundle verify {untrusted}")).refused(&[not_enrolled]);
    n1.run(&format!("bundle install {untrusted}")).refused(&[not_enrolled, "signer list"]);
    // Like the option pack of 1999, this one has a valid signature but contains an older library.
    let older = create_source_dir(n1, "option-pack", "1.1", "", "cp ../helped-3.0-1.deb packages/");
    let older = build_bundle(n1, &older, "alice");
    n1.run(&format!("bundle install {older}")).refused(&["helped 3.0-1 would replace 4.0-1", "lowers"]);
    let by_file = format!("mkdir -p files/usr/lib/helped; cp ../libhelper.so.3.0 files{LIBRARY}");
    let by_file = build_bundle(n1, &create_source_dir(n1, "option-pack", "1.2", "", &by_file), "alice");
    n1.run(&format!("bundle install {by_file}")).refused(&[LIBRARY, "would downgrade validated components"]);
    let cut = format!(
        "head -c 3000 {by_file} > {SHELF}/cut; cp {by_file} {SHELF}/changed; \
                       printf x | dd of={SHELF}/changed bs=1 seek=$(($(stat -c %s {by_file}) - 1500)) conv=notrunc"
    );
    sh(n1, &cut);
    n1.run(&format!("bundle verify {SHELF}/cut")).refused(&["the file is truncated"]);
    n1.run(&format!("bundle verify {SHELF}/changed")).refused(&["was rejected"]);
    eventually("the node uses baseline 1", || n2.status().baseline.generation == Some(1));
    assert_eq!(n2.read_file(LIBRARY), n2.read_file("/steadfast/shelf/libhelper.so.4.0"));
    assert_eq!(findings_on(n1, "n2"), []);
}

/// The bundle is uploaded over the network in several chunks, so that no node holds all of it in memory. One node is
/// down during the upload.
#[test]
#[ignore = "cargo xtask test --full"]
fn uploaded_bundle_reaches_node_that_was_down() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_with_signer(&cluster, &shelf);
    let large = "head -c 40000000 /dev/urandom > files/opt/pack/large; cp ../helped-5.0-1.deb packages/";
    let bundle = build_bundle(n1, &create_source_dir(n1, "service-pack", "5.0", "", large), "alice");
    n1.ok(&format!("credential create desk --out {SHELF}"));
    let server = format!("--server {} --ca {SHELF}/ca.pem --api-token-file {SHELF}/desk.token", n2.address());
    n3.host().kill().unwrap();
    eventually("n3 to be down", || n1.status().nodes[2].state == api::NodeState::Down);
    n1.run(&format!("bundle install {bundle} --no-wait --soak 1s {server}")).exited(0);
    wait_for("the rollout to wait for n3", || rollout(n1)?.at.filter(|at| at.contains("n3")));
    assert_eq!(n1.read_file(LIBRARY), n1.read_file("/steadfast/shelf/libhelper.so.4.0"));
    n3.host().start().unwrap();
    n3.start();
    eventually("the rollout to finish", || {
        rollout(n1).is_some_and(|rollout| rollout.state.as_str() == "finished")
    });
    let large = n1.read_file("/opt/pack/large");
    for node in [n2, n3] {
        assert!(node.read_file("/opt/pack/large") == large, "{}", node.name());
        sh(node, "test \"$(dpkg-query -W -f '${Version}' helped)\" = 5.0-1");
    }
}

/// Runs rpm on the system database. Debian's `rpm` defaults to a per-user database.
const RPM: &str = "rpm --dbpath /var/lib/rpm";

/// Builds `tool-VERSION.rpm` in the shelf. Records a skip and returns `false` if rpmbuild is not installed.
fn build_rpms(shelf: &Shelf, test: &str) -> bool {
    if Command::new("rpmbuild").arg("--version").output().is_err() {
        lab::skip(test, "rpmbuild is not installed");
        return false;
    }
    for version in ["4.0", "5.0", "6.0"] {
        let spec = format!(
            "Name: tool\nEpoch: 1\nVersion: {version}\nRelease: 1\nSummary: x\nLicense: x\nBuildArch: noarch\n\
             %description\nx\n%install\ncd %{{buildroot}}; mkdir -p opt/tool etc; echo {version} > opt/tool/bin\n\
             echo {version} > opt/tool/of-{version}; echo {version} > etc/tool.conf\n\
             %files\n/opt/tool\n%attr(755,mail,root) /opt/tool/bin\n%config(noreplace) /etc/tool.conf\n"
        );
        std::fs::write(shelf.path("tool.spec"), spec).unwrap();
        let top = format!("_topdir {}", shelf.path("rpms").display());
        shelf.run("rpmbuild", &["--quiet", "-bb", "--define", &top, "tool.spec"]);
        let built = format!("rpms/RPMS/noarch/tool-{version}-1.noarch.rpm");
        std::fs::rename(shelf.path(&built), shelf.path(&format!("tool-{version}.rpm"))).unwrap();
    }
    true
}

#[track_caller]
fn assert_rpm_version(node: Node<'_>, version: &str) {
    let query = format!("{RPM} -q --qf '%{{EPOCH}}:%{{VERSION}}-%{{RELEASE}}' tool");
    sh(node, &format!("test \"$({query})\" = 1:{version}-1"));
}

/// Asserts that only the files of `version` are installed, and that the edited configuration file is preserved.
#[track_caller]
fn assert_tool_files(node: Node<'_>, version: &str) {
    let found = "cat /opt/tool/bin /etc/tool.conf; stat -c %U:%a /opt/tool/bin; ls /opt/tool";
    let wanted = format!("{version}\\nby hand\\nmail:755\\nbin\\nof-{version}");
    sh(node, &format!("test \"$({found})\" = \"$(printf '{wanted}')\""));
}

/// Sets up a cluster with a baseline and a signer, and installs version 4.0 of `tool` with rpm on all nodes.
fn set_up_with_tool(cluster: &Cluster, shelf: &Shelf) {
    set_up_with_signer(cluster, shelf);
    for node in cluster.all::<3>() {
        sh(node, &format!("{RPM} --initdb; {RPM} -U tool-4.0.rpm; echo by hand > /etc/tool.conf"));
        assert_rpm_version(node, "4.0");
        assert_tool_files(node, "4.0");
    }
}

fn build_tool_bundle(node: Node<'_>, version: &str) -> String {
    let fill = format!("cp ../tool-{version}.rpm packages/");
    build_bundle(node, &create_source_dir(node, "service-pack", version, "", &fill), "alice")
}

#[test]
#[ignore = "cargo xtask test --full"]
fn rpm_package_is_installed_and_rolled_back_with_rpm() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    if !build_rpms(&shelf, test_name!()) {
        return;
    }
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_with_tool(&cluster, &shelf);
    let assert_installed = |version: &str| {
        for node in [n1, n2, n3] {
            assert_rpm_version(node, version);
            assert_tool_files(node, version);
        }
    };
    for version in ["5.0", "6.0"] {
        let pack = build_tool_bundle(n1, version);
        let output = n1.ok(&format!("bundle inspect {pack}"));
        assert!(output.contains(&format!("1:{version}-1")), "{output}");
        n1.run(&format!("bundle install {pack} --soak 1s")).exited(0);
        assert_installed(version);
    }
    let older = build_bundle(
        n1,
        &create_source_dir(n1, "option-pack", "1.0", "", "cp ../tool-4.0.rpm packages/"),
        "alice",
    );
    n1.run(&format!("bundle install {older}")).refused(&["tool 1:4.0-1 would replace 1:6.0-1", "lowers"]);
    // Every node has retained the package file of the first bundle.
    n1.run("baseline rollback --reason broken --soak 1s").exited(0);
    assert_installed("5.0");
}

/// The baseline of a node that has been updated contains the bundle, so the guard would refuse the previous version.
#[test]
#[ignore = "cargo xtask test --full"]
fn aborted_rpm_rollout_is_reverted_despite_the_guard() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    if !build_rpms(&shelf, test_name!()) {
        return;
    }
    build_steadfast_package(&shelf.path(""), "rpm");
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_with_tool(&cluster, &shelf);
    for node in [n1, n2, n3] {
        node.write_file("/etc/steadfast/steadfast.toml", node.default_config());
        sh(node, &format!("{RPM} -U --nodeps steadfast.rpm"));
    }
    n1.ok(&format!("bundle install {} --soak 1s", build_tool_bundle(n1, "5.0")));
    n1.ok(&format!("bundle install {} --soak 1h --no-wait", build_tool_bundle(n1, "6.0")));
    let first = first_to_soak(n1, &[n1, n2, n3]);
    assert_rpm_version(first, "6.0");
    eventually("the guard to refuse version 5.0", || {
        first.run(&format!("guard check {SHELF}/tool-5.0.rpm")).stderr.contains("tool 1:5.0-1 is")
    });
    n1.ok("rollout abort");
    eventually("the rollout to end", || {
        rollout(n1).is_some_and(|rollout| rollout.state.as_str() == "aborted")
    });
    assert_rpm_version(first, "5.0");
    assert_tool_files(first, "5.0");
    assert!(first.events_with_id(events::InstallationRefused::ENTRY.id).is_empty());
}

/// No node has the package file of version 4.0, and rpm cannot rebuild it.
#[test]
#[ignore = "cargo xtask test --full"]
fn rollback_restores_files_replaced_by_rpm_package() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    if !build_rpms(&shelf, test_name!()) {
        return;
    }
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_with_tool(&cluster, &shelf);
    // This bundle adds version 4.0 to the baseline.
    let access = "[access.\"/opt/tool/bin\"]\nmode = \"755\"\nuid = 8\n";
    let fill = "mkdir files/opt/tool; echo 4.0 > files/opt/tool/bin";
    let known = build_bundle(n1, &create_source_dir(n1, "option-pack", "1.0", access, fill), "alice");
    n1.run(&format!("bundle install {known} --soak 1s")).exited(0);
    let pack = build_tool_bundle(n1, "5.0");
    n1.run(&format!("bundle install {pack} --soak 1h --no-wait")).exited(0);
    let first = first_to_soak(n1, &[n1, n2, n3]);
    assert_rpm_version(first, "5.0");
    assert_tool_files(first, "5.0");
    n1.run("rollout abort").exited(0);
    eventually("the rollout to abort", || {
        rollout(n1).is_some_and(|rollout| rollout.state.as_str() == "aborted")
    });
    let assert_rolled_back = |node: Node<'_>| {
        assert_tool_files(node, "4.0");
        assert_rpm_version(node, "5.0");
        let remarks = rollout(n1).unwrap().remarks;
        let by_hand =
            |remark: &String| remark.contains(node.name()) && remark.contains("`dnf downgrade tool-1:4.0-1`");
        assert!(remarks.iter().any(by_hand), "{remarks:?}");
    };
    assert_rolled_back(first);
    // Complete the installation, also on the node where rpm already lists the version. Then roll it back.
    n1.run(&format!("bundle install {pack} --soak 1s")).exited(0);
    for node in [n1, n2, n3] {
        assert_rpm_version(node, "5.0");
        assert_tool_files(node, "5.0");
    }
    n1.run("baseline rollback --reason broken --soak 1s").exited(0);
    for node in [n1, n2, n3] {
        assert_rolled_back(node);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn rpm_package_is_rejected_without_rpm_database() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    if !build_rpms(&shelf, test_name!()) {
        return;
    }
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_with_signer(&cluster, &shelf);
    let pack = build_tool_bundle(n1, "5.0");
    let install = format!("bundle install {pack} --dry-run");
    n1.run(&install).refused(&["n1 cannot receive", "has no rpm database", "`files/`"]);
    for node in [n1, n3] {
        sh(node, &format!("{RPM} --initdb"));
    }
    n1.run(&install).refused(&["n2 cannot receive", "has no rpm database", "`files/`"]);
    for node in [n1, n2, n3] {
        sh(node, "test ! -e /opt/tool -a ! -e /opt/pack");
    }
    eventually("the node uses baseline 1", || n2.status().baseline.generation == Some(1));
}
