//! The packaged witness under a real systemd: the migration from the paths of version 0.2.0, and a witness beside a node.

use crate::e2e::cluster::{Cluster, NAME, Node, eventually};
use crate::e2e::mixed_versions::Released;
use crate::e2e::witness::FILE;
use lab::{Init, Network};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
const PROGRAM: &str = env!("CARGO_BIN_EXE_steadfast");
const RELEASED_COMMIT: &str = "00fff8506c49";
const WITNESS_CLI: &str = "steadfast --config /etc/steadfast/witness.toml";

/// Builds the .deb of the source tree of `commit`, or of the working tree, with `program`.
fn build_package(commit: Option<&str>, program: &Path) -> TempDir {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let script = r#"source=$1
        if [ -n "$2" ]; then mkdir source; git -C "$1" archive "$2" | tar -x -C source; source=source; fi
        strip -o steadfast "$3"; cp /bin/false steadfast-plugin-host
        PACKAGE_COMPRESSION=none "$source/packaging/build" deb . ."#;
    let mut build = Command::new("sh");
    build.args(["-ec", script, "sh", WORKSPACE, commit.unwrap_or_default()]).arg(program);
    let output = build.current_dir(dir.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    dir
}

/// Three hosts. The third boots systemd, and is isolated from this machine's watchdog and installation.
fn prepare(test: &str) -> Option<Cluster> {
    if let Err(reason) = Init::Systemd.supported() {
        lab::skip(test, &reason);
        return None;
    }
    let cluster = Cluster::prepare_or_skip(test, 3)?;
    let node = cluster.node(3);
    node.host().reboot_with(Init::Systemd).unwrap();
    node.write_file("/etc/default/steadfast", "");
    node.sh("rm -rf /etc/steadfast /var/lib/steadfast /var/lib/steadfast-witness /var/lib/private/steadfast*
             rm -f /var/lib/man-db/auto-update; install -d -m 700 /var/lib/private");
    let log = "[Service]\nStandardOutput=append:/steadfast/witness.log\nStandardError=inherit\n";
    node.write_file(&format!("{}/steadfast-witness.service.d/log.conf", Init::UNITS), log);
    Some(cluster)
}

fn install(node: Node<'_>, package: &TempDir) {
    let (package, units) = (package.path().display(), Init::UNITS);
    node.sh(&format!(
        "dpkg -i {package}/*.deb; cp /usr/lib/systemd/system/steadfast*.service {units}; systemctl daemon-reload"
    ));
}

fn config(node: Node<'_>, name: &str, port: u16) -> String {
    format!("node = \"{name}\"\nlisten = \"{}:{port}\"\n", node.host().ipv4(Network::First))
}

#[track_caller]
fn restart_witness(node: Node<'_>) {
    node.sh("systemctl restart steadfast-witness || { cat /steadfast/witness.log; exit 1; }");
}

fn main_pid(node: Node<'_>, unit: &str) -> String {
    node.sh(&format!("systemctl is-active {unit}; systemctl show --value -p MainPID {unit}"))
}

/// Forms a cluster of `n1` and `n2`, which run `program`, and the witness that `cli` administers on `n3`.
fn form(cluster: &Cluster, program: &Path, cli: &str) {
    let [n1, n2, n3] = cluster.all();
    n1.start_program(program);
    n2.start_program(program);
    n1.ok(&format!("init --name {NAME}"));
    n2.join(n1);
    n3.sh(&format!("echo {} | {cli} join {} --token -", n1.token("--witness"), n1.address()));
    n1.until("three votes", |status| status.quorum.votes == 3 && status.quorum.present == 3);
}

/// Kills `n1`. `n2` can then accept a write only if the witness votes.
fn assert_witness_votes(cluster: &Cluster) {
    let [n1, n2, _] = cluster.all();
    n2.until("three votes", |status| status.quorum.votes == 3 && status.quorum.present == 3);
    n1.host().kill().unwrap();
    cluster.wait_for_leader_among(&[n2]);
    eventually("n2 accepts a write", || n2.apply(FILE).code == Some(0));
}

fn assert_conflicting_data_stops_the_migration(n3: Node<'_>) {
    n3.sh("mkdir /var/lib/private/steadfast-witness; touch /var/lib/private/steadfast-witness/other");
    n3.try_sh("systemctl restart steadfast-witness").exited(1);
    n3.sh("systemctl stop steadfast-witness; grep 'both .* contain files' /steadfast/witness.log
           ls /etc/steadfast/steadfast.toml /var/lib/steadfast/*/identity.json
           rm /var/lib/private/steadfast-witness/other");
}

/// The commands with which the manual returns a witness to version 0.2.0.
fn downgrade_commands() -> &'static str {
    let page = include_str!("../../../../../docs/two-nodes.md");
    let (_, section) = page.split_once("To return to version 0.2.0").unwrap();
    section.split("```").nth(1).unwrap().trim_start_matches("sh")
}

#[test]
#[ignore = "cargo xtask test --full"]
fn released_witness_is_migrated_at_its_restart_and_then_shares_the_machine_with_a_node() {
    let Some(released) = Released::find_second(test_name!()) else { return };
    let old = build_package(Some(RELEASED_COMMIT), &released.program);
    let new = build_package(None, Path::new(PROGRAM));
    let Some(cluster) = prepare(test_name!()) else { return };
    let n3 = cluster.node(3);
    install(n3, &old);
    let paths = "data_dir = \"/var/lib/steadfast\"\nsocket = '/run/steadfast/steadfast.sock'\n";
    n3.write_file("/etc/steadfast/steadfast.toml", config(n3, "w1", 7401) + paths);
    restart_witness(n3);
    form(&cluster, &released.program, "steadfast");

    let before = main_pid(n3, "steadfast-witness");
    let records = n3.sh("cd /run/steadfast; ls acknowledged-*");
    install(n3, &new);
    assert_eq!(main_pid(n3, "steadfast-witness"), before, "the package must not restart the witness");
    assert!(n3.sh("steadfast status").contains(NAME));

    assert_conflicting_data_stops_the_migration(n3);
    restart_witness(n3);
    assert_eq!(
        n3.sh("ls /etc/steadfast /var/lib/private | grep -e toml -e ^stead"),
        "witness.toml\nsteadfast-witness\n"
    );
    assert_eq!(n3.sh("cd /run/steadfast-witness; ls acknowledged-*"), records);
    assert!(n3.sh("steadfast status").contains(NAME));

    // A run that was interrupted just before it removed the previous configuration is completed.
    n3.write_file("/etc/steadfast/steadfast.toml", config(n3, "w1", 7401) + paths);
    n3.sh("ln -s private/steadfast /var/lib/steadfast");
    restart_witness(n3);
    n3.sh("test ! -e /etc/steadfast/steadfast.toml; test ! -L /var/lib/steadfast");

    n3.sh(downgrade_commands());
    for package in [&old, &new] {
        install(n3, package);
        restart_witness(n3);
        assert!(n3.sh("steadfast status").contains(NAME));
    }

    let witness = main_pid(n3, "steadfast-witness");
    n3.write_file("/etc/steadfast/steadfast.toml", config(n3, "solo", 7400));
    n3.sh("systemctl start steadfast; steadfast init --name other");
    assert_eq!(main_pid(n3, "steadfast-witness"), witness);
    assert!(!n3.sh("cat /steadfast/witness.log").contains("cannot record acknowledged"));
    assert_witness_votes(&cluster);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn witness_unit_leaves_the_node_on_its_machine_alone() {
    let package = build_package(None, Path::new(PROGRAM));
    let Some(cluster) = prepare(test_name!()) else { return };
    let n3 = cluster.node(3);
    install(n3, &package);
    // The setup of version 0.2.0 still works on a machine that is not a node.
    n3.write_file("/etc/steadfast/steadfast.toml", config(n3, "w1", 7401));
    restart_witness(n3);
    n3.sh("steadfast status | grep 'this witness'; systemctl stop steadfast-witness
           mv /etc/steadfast/witness.toml /steadfast");

    n3.write_file("/etc/steadfast/steadfast.toml", config(n3, "solo", 7400));
    n3.sh("systemctl start steadfast; steadfast init --name other");
    let node = main_pid(n3, "steadfast");
    let assert_untouched = || {
        n3.sh("test ! -L /var/lib/steadfast; test -O /var/lib/steadfast/identity.json
               grep solo /etc/steadfast/steadfast.toml; steadfast status | grep other");
        assert_eq!(main_pid(n3, "steadfast"), node);
    };
    n3.try_sh("systemctl start steadfast-witness").exited(1);
    n3.sh("systemctl stop steadfast-witness; grep 'cannot read /etc/steadfast/witness.toml' /steadfast/witness.log");
    assert_untouched();

    n3.sh("mv /steadfast/witness.toml /etc/steadfast");
    restart_witness(n3);
    form(&cluster, Path::new(PROGRAM), WITNESS_CLI);
    assert_untouched();
    assert_witness_votes(&cluster);
}
