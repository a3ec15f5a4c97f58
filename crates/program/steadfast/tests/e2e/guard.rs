//! The package guard with real dpkg and apt, and the Steadfast package as `packaging/build` creates it.

use crate::e2e::cluster::{Cluster, CommandOutput, Node, eventually};
use crate::e2e::components::shelf::{LIBRARY, SHELF, Shelf, findings_on, not_ready, set_up_validated, sh};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Builds `steadfast.FORMAT` in `dir`, with wrapper scripts that run the binaries under test.
pub(crate) fn build_steadfast_package(dir: &Path, format: &str) {
    let binaries = dir.join("binaries");
    std::fs::create_dir_all(&binaries).unwrap();
    let program = Path::new(env!("CARGO_BIN_EXE_steadfast"));
    for name in ["steadfast", "steadfast-plugin-host"] {
        let real = program.with_file_name(name);
        let path = binaries.join(name);
        std::fs::write(&path, format!("#!/bin/sh\nexec {} \"$@\"\n", real.display())).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    let build = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../packaging/build");
    let output = Command::new(build).arg(format).args([&binaries, &dir.join("built")]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let built = PathBuf::from(String::from_utf8(output.stdout).unwrap().trim());
    std::fs::rename(built, dir.join(format!("steadfast.{format}"))).unwrap();
}

/// Sets up a cluster with a baseline, and installs the Steadfast package on all nodes.
fn set_up_guarded(test: &str) -> Option<(Cluster, Shelf)> {
    let shelf = Shelf::or_skip(test)?;
    build_steadfast_package(&shelf.path(""), "deb");
    let cluster = Cluster::prepare_or_skip(test, 3)?;
    cluster.form([1, 2, 3]);
    for node in cluster.all::<3>() {
        node.write_file("/etc/steadfast/steadfast.toml", node.default_config());
    }
    set_up_validated(&cluster, &shelf);
    for node in cluster.all::<3>() {
        // Rebuilding the man page index would take seconds on each host.
        sh(node, "rm -f /var/lib/man-db/auto-update; dpkg -i steadfast.deb");
        eventually("the guard to use baseline 1", || node.run("guard status").stdout.contains("baseline 1"));
    }
    Some((cluster, shelf))
}

/// Runs a shell command non-interactively in the host's shelf directory.
fn run_shell(node: Node<'_>, line: &str) -> Output {
    let line = format!("cd {SHELF}; {line} < /dev/null");
    node.host().command("sh").args(["-c", &line]).output().unwrap()
}

/// Asserts that a shell command fails and leaves the library unchanged. Returns its output.
#[track_caller]
fn assert_refused(node: Node<'_>, line: &str) -> String {
    let before = node.read_file(LIBRARY);
    let output = run_shell(node, line);
    let text =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(!output.status.success(), "{line} was not refused: {text}");
    assert!(node.read_file(LIBRARY) == before, "{line} changed the file: {text}");
    text
}

#[track_caller]
fn assert_succeeds(node: Node<'_>, line: &str) -> String {
    let output = run_shell(node, line);
    let text =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{line}: {text}");
    text
}

/// Creates a local apt repository on the host, with all packages of the shelf and two versions of `other`.
fn create_repository(shelf: &Shelf, node: Node<'_>) {
    for version in ["1.0", "2.0"] {
        let root = shelf.path("other");
        std::fs::create_dir_all(root.join("DEBIAN")).unwrap();
        let control = format!(
            "Package: other\nVersion: {version}\nArchitecture: all\nMaintainer: x <x@x>\nDescription: x\n"
        );
        std::fs::write(root.join("DEBIAN/control"), control).unwrap();
        shelf.run("dpkg-deb", &["-b", "other", &format!("other-{version}.deb")]);
        let name = format!("other-{version}.deb");
        node.write_file(&format!("{SHELF}/{name}"), std::fs::read(shelf.path(&name)).unwrap());
    }
    sh(
        node,
        "rm -f Packages; for deb in *.deb; do dpkg-deb -f $deb >> Packages; \
         printf 'Filename: ./%s\\nSize: %s\\nSHA256: %s\\n\\n' $deb $(stat -c %s $deb) \
         $(sha256sum $deb | cut -d ' ' -f 1) >> Packages; done; \
         rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/* /var/lib/apt/lists/*; \
         echo 'deb [trusted=yes] file:/steadfast/shelf ./' > /etc/apt/sources.list; apt-get update",
    );
}

#[test]
#[ignore = "cargo xtask test --full"]
fn policy_outlasts_an_unusable_database_and_ends_with_an_eviction() {
    let Some((cluster, _shelf)) = set_up_guarded(test_name!()) else { return };
    let [n1, n2, n3] = cluster.all();
    n2.stop();
    let file = n2.data_path("cluster.redb");
    n2.sh(&format!("mount --bind -o ro {file} {file}"));
    n2.start();
    n2.wait_for_event(events::DatabaseStopped::ENTRY);
    assert_refused(n2, "dpkg -i helped-3.0-1.deb");
    // The task that logs the refusal also writes the policy.
    n2.wait_for_event(events::InstallationRefused::ENTRY);
    assert_refused(n2, "dpkg -i helped-3.0-1.deb");

    n2.sh(&format!("umount --lazy {file}"));
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.ok("node evict n2");
    eventually("the policy to be removed", || !n2.run("guard status").stdout.contains("baseline 1"));
}

#[test]
#[ignore = "cargo xtask test"]
fn dpkg_downgrade_is_refused_with_details() {
    let Some((cluster, _shelf)) = set_up_guarded(test_name!()) else { return };
    let [n1, n2, _] = cluster.all();
    let text = assert_refused(n2, "dpkg -i helped-3.0-1.deb");
    for part in [
        "steadfast: refused: helped 3.0-1 is older than 4.0-1, which baseline 1 validated; the installed version is \
         4.0-1",
        "package    helped (helped-3.0-1.deb)",
        "offered    3.0-1",
        "validated  baseline 1 of cluster shop has helped 4.0-1",
        "override   root on n2: steadfast guard allow helped=3.0-1 --reason WHY",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(text.contains("/usr/bin/helped") || text.contains("/usr/lib/helped"), "{text}");
    // The package is also refused among other packages, with other options, and from a directory.
    assert_refused(n2, "dpkg --force-all --install helped-5.0-1.deb ./helped-3.0-1.deb");
    assert_refused(n2, "mkdir d; cp helped-3.0-1.deb d; dpkg --unpack -R d");
    let options = assert_refused(n2, "dpkg -i option-pack-1.0.deb");
    let expected = format!("option-pack 1.0 would replace the validated {LIBRARY} with an older file");
    assert!(options.contains(&expected), "{options}");
    let refusal = n2.wait_for_event(events::InstallationRefused::ENTRY);
    assert_eq!((refusal.fields["installer"].as_str(), refusal.node.as_str()), (Some("dpkg"), "n2"));
    eventually("the event to be visible on another node", || {
        n1.events("--id 21030").iter().any(|event| event.text.contains("option-pack"))
    });
    assert_eq!(findings_on(n1, "n2"), [], "nothing was changed");
    // An upgrade is allowed.
    assert_succeeds(n2, "dpkg -i helped-5.0-1.deb");
    // So is a downgrade to the validated version.
    assert_succeeds(n2, "dpkg -i helped-4.0-1.deb");
    n2.run("guard check /steadfast/shelf/helped-3.0-1.deb").refused(&["helped 3.0-1 is older"]);
    n2.ok("guard check /steadfast/shelf/helped-5.0-1.deb");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn permitted_downgrade_is_logged_and_node_becomes_not_ready() {
    let Some((cluster, _shelf)) = set_up_guarded(test_name!()) else { return };
    let [n1, n2, _] = cluster.all();
    n2.run("guard allow helped=3.0-1").exited(2);
    let allow = |arguments: &[&str]| -> CommandOutput {
        let command = n2.host().command(env!("CARGO_BIN_EXE_steadfast"));
        let output = command.args(["guard", "allow"]).args(arguments).output().unwrap();
        CommandOutput::new(format!("guard allow {arguments:?}"), output)
    };
    allow(&["helped=2.0-1", "--reason", "not this one"]).ok();
    assert_refused(n2, "dpkg -i helped-3.0-1.deb");
    allow(&["helped=3.0-1", "--reason", "the vendor wants it"]).ok();
    let text = assert_succeeds(n2, "dpkg -i helped-3.0-1.deb");
    assert!(text.contains("is allowed by a permit from root on n2 (the vendor wants it)"), "{text}");
    let allowed = n2.wait_for_event(events::InstallationAllowed::ENTRY);
    assert!(allowed.text.contains("root on n2"), "{}", allowed.text);
    n2.wait_for_event(events::InstallationLetThrough::ENTRY);
    eventually("n1 to know that n2 is not ready", || !not_ready(n1, "n2").is_empty());
    assert!(n2.ok("guard status").contains("the vendor wants it"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn guard_works_while_daemon_is_dead_or_hangs() {
    let Some((cluster, _shelf)) = set_up_guarded(test_name!()) else { return };
    let [_, n2, _] = cluster.all();
    n2.daemon().freeze().unwrap();
    assert_refused(n2, "dpkg -i helped-3.0-1.deb");
    assert_succeeds(n2, "dpkg -i helped-4.0-1.deb");
    n2.daemon().thaw().unwrap();
    n2.kill();
    assert_refused(n2, "dpkg -i helped-3.0-1.deb");
    assert_succeeds(n2, "dpkg -i helped-4.0-1.deb");
    n2.start();
    eventually("both refusals to be logged", || n2.events_with_id(21030).len() >= 2);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn broken_or_removed_steadfast_package_leaves_dpkg_and_apt_usable() {
    let Some((cluster, shelf)) = set_up_guarded(test_name!()) else { return };
    let [_, n2, n3] = cluster.all();
    create_repository(&shelf, n2);
    let works = |node| {
        assert_succeeds(node, "dpkg -i helped-4.0-1.deb");
        if node.name() == "n2" {
            assert_succeeds(
                node,
                "apt-get install -y --allow-downgrades other=1.0 && apt-get remove -y other",
            );
        }
    };
    works(n2);
    // dpkg and apt keep working, however the Steadfast binary is broken.
    for broken in ["printf 'no program' >", "chmod 644", "rm"] {
        sh(n2, &format!("{broken} /usr/bin/steadfast"));
        works(n2);
    }
    sh(n2, "ln -s /bin/false /usr/bin/steadfast");
    works(n2);
    sh(n2, "rm /usr/bin/steadfast; dpkg -i steadfast.deb; dpkg -r steadfast");
    works(n2);
    assert_succeeds(n2, "dpkg -i helped-3.0-1.deb");
    sh(n2, "test ! -L /etc/dpkg/dpkg.cfg.d/steadfast; test ! -L /etc/apt/apt.conf.d/20steadfast");
    // With a damaged policy, the guard allows everything and prints a warning.
    sh(n3, "echo damaged > /steadfast/data/guard/policy.json");
    assert!(assert_succeeds(n3, "dpkg -i helped-3.0-1.deb").contains("steadfast: not checked"));
}

#[test]
#[ignore = "cargo xtask test"]
fn apt_downgrade_is_refused_and_other_upgrades_proceed() {
    let Some((cluster, shelf)) = set_up_guarded(test_name!()) else { return };
    let [_, n2, _] = cluster.all();
    create_repository(&shelf, n2);
    let text = assert_refused(n2, "apt-get install -y --allow-downgrades helped=3.0-1");
    assert!(text.contains("steadfast: refused: helped 3.0-1 is older than 4.0-1"), "{text}");
    let text = assert_refused(n2, "apt-get install -y option-pack");
    assert!(text.contains("option-pack 1.0 would replace the validated"), "{text}");
    eventually("the refusal of apt to be logged", || {
        n2.events_with_id(21030).iter().any(|event| event.fields["installer"] == "apt")
    });
    // An interactive user is warned before the confirmation prompt.
    let text = assert_refused(n2, "apt install helped=3.0-1");
    assert!(text.contains("If you continue, the installation will be blocked."), "{text}");
    // The typical cause of a downgrade: a vendor pins the version from its own repository.
    assert_succeeds(n2, "apt-get install -y --allow-downgrades other=1.0");
    sh(
        n2,
        "printf 'Package: helped\\nPin: version 3.0-1\\nPin-Priority: 1001\\n' > /etc/apt/preferences.d/vendor",
    );
    sh(n2, "apt-get update");
    let pins = n2.read_file("/etc/apt/preferences.d/00steadfast");
    assert!(
        String::from_utf8_lossy(&pins).contains("Package: helped:any\nPin: version 3.0-1\nPin-Priority: -1")
    );
    sh(
        n2,
        "echo 'APT::Default-Release \"\";' > /etc/apt/apt.conf.d/99x; dpkg --compare-versions 5.0-1 gt 4.0-1",
    );
    let text =
        assert_succeeds(n2, "apt-get dist-upgrade -y --allow-downgrades -o APT::Get::Allow-Downgrades=true");
    assert!(text.contains("other (2.0)"), "the other packages are upgraded: {text}");
    assert!(!text.contains("steadfast: refused"), "{text}");
    sh(n2, "dpkg -s helped | grep -q '^Version: 5.0-1'");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn shield_blocks_downgrade_without_hooks() {
    let Some((cluster, _shelf)) = set_up_guarded(test_name!()) else { return };
    let [_, n2, _] = cluster.all();
    n2.ok("guard shield --install");
    sh(n2, "rm /etc/dpkg/dpkg.cfg.d/steadfast");
    let text = assert_refused(n2, "dpkg -i helped-3.0-1.deb");
    assert!(text.contains("steadfast-shield conflicts with helped"), "{text}");
    assert_refused(n2, "dpkg -r steadfast-shield");
    assert_succeeds(n2, "dpkg -i helped-5.0-1.deb");
    assert!(n2.ok("guard status").contains("shield    for baseline 1"));
}
