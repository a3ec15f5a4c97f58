//! Runs the commands of docs/quick-start.md and of the README, with the real package under a real systemd.

// needs-packages-full: curl, haproxy, postgresql

use crate::e2e::cluster::{Cluster, CommandOutput, Node, eventually, wait_for};
use lab::{Distribution, Init};
use std::path::Path;
use std::process::Command;

const PAGE: &str = include_str!("../../../../../docs/quick-start.md");
const README: &str = include_str!("../../../../../README.md");
const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../packaging");

fn shell(node: Node<'_>, script: &str) -> CommandOutput {
    let command =
        node.host().command("timeout").args(["60", "sh", "-ec", &format!("cd /steadfast\n{script}")]);
    CommandOutput::new(format!("{}$ {script}", node.name()), command.output().unwrap())
}

/// Boots systemd on a host without package repositories, and isolates its daemon from this machine's watchdog and
/// installation.
fn prepare(node: Node<'_>, packages: &Path) {
    node.host().reboot_with(Init::Systemd).unwrap();
    node.write_file("/etc/default/steadfast", "");
    let (units, packages) = (Init::UNITS, packages.display());
    let script = format!(
        "rm -rf /etc/apt/sources.list* /var/lib/steadfast /var/lib/man-db/auto-update; ln -s {packages}/*.deb .
         cp {PACKAGING}/*.service {units}"
    );
    shell(node, &script).ok();
}

/// Runs the blocks of a part of the page, each on the hosts that its first line names. Returns the last output.
#[allow(clippy::print_stderr, reason = "a failed test shows the transcript")]
fn run_blocks(cluster: &Cluster, part: &str) -> String {
    let mut printed = String::new();
    for block in part.split("```sh\n").skip(1) {
        let (hosts, script) = block.split("```").next().unwrap().split_once('\n').unwrap();
        let token = printed.split_whitespace().max_by_key(|word| word.len()).unwrap_or_default();
        let script = script
            .replace("10.0.0.", "10.99.0.")
            .replace("steadfast join", &format!("echo {token} | steadfast join"));
        for name in hosts.strip_prefix("# on ").unwrap().split(", ") {
            let node = cluster.nodes().find(|node| node.name() == name).unwrap();
            // The page tells the reader to wait before these blocks.
            let is_final = |ran: &CommandOutput| {
                ran.code == Some(0) || !["SELECT", "group move"].iter().any(|word| script.contains(word))
            };
            let attempt =
                || Some(shell(node, &script)).inspect(|ran| eprint!("{}{}", ran.stdout, ran.stderr));
            printed = wait_for(&script, || attempt().filter(is_final)).ok();
        }
    }
    printed
}

fn has_systemd_apt_and(program: &str) -> bool {
    Init::Systemd.supported().is_ok()
        && [program, "/usr/bin/apt"].iter().all(|path| Distribution::selected().path(path).exists())
}

fn build_package() -> tempfile::TempDir {
    let packages = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let binaries = Path::new(env!("CARGO_BIN_EXE_steadfast")).parent().unwrap();
    let mut build = Command::new(format!("{PACKAGING}/build"));
    assert!(
        build
            .env("PACKAGE_COMPRESSION", "none")
            .arg("deb")
            .args([binaries, packages.path()])
            .status()
            .unwrap()
            .success()
    );
    packages
}

#[test]
#[ignore = "cargo xtask test --full"]
fn quick_start_database_survives_an_upgrade_and_a_node_loss() {
    if !has_systemd_apt_and("/usr/lib/postgresql") {
        return lab::skip(test_name!(), "systemd, apt or PostgreSQL is not installed");
    }
    let packages = build_package();
    let cluster = hosts!(3);
    let [n1, n2, _] = cluster.all();
    for node in cluster.nodes() {
        prepare(node, packages.path());
        let script = "rm -rf /etc/postgresql/* /var/lib/postgresql/*; install -d -o postgres /run/postgresql
             pg_createcluster $(ls /usr/lib/postgresql | tail -n 1) main -- --no-sync";
        shell(node, script).ok();
    }
    let (setup, rest) = PAGE.split_once("## 4.").unwrap();
    let (usage, after_the_loss) = rest.split_once("## 5.").unwrap();
    run_blocks(&cluster, setup);
    run_blocks(&cluster, usage);

    let daemon = || shell(n2, "systemctl show --value -p MainPID steadfast").ok();
    let before = daemon();
    assert!(shell(n2, "dpkg -i steadfast_*.deb").ok().contains("steadfast cluster upgrade"));
    assert_eq!(daemon(), before, "the package must not restart the daemon");
    n1.ok("cluster upgrade");
    assert_ne!(daemon(), before);
    eventually("n2 is primary again", || n1.run("group move db --to n2").code == Some(0));
    eventually("n1 is in sync", || n1.run("status").stdout.matches("protected by n").count() == 2);

    n2.host().kill().unwrap();
    assert!(run_blocks(&cluster, after_the_loss).ends_with("hello\n"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn readme_pair_serves_after_the_loss_of_the_voter() {
    if !has_systemd_apt_and("/usr/sbin/haproxy") {
        return lab::skip(test_name!(), "systemd, apt or HAProxy is not installed");
    }
    let packages = build_package();
    let cluster = hosts!(3);
    let [n1, n2, client] = cluster.all();
    for node in [n1, n2] {
        prepare(node, packages.path());
        // Debian starts HAProxy when it is installed. The hosts have no `/dev/log` for the unit to bind.
        let unit = format!(
            "grep -v BindReadOnlyPaths /lib/systemd/system/haproxy.service > {}/haproxy.service",
            Init::UNITS
        );
        shell(
            node,
            &format!(
                "{unit}; apt install -y ./steadfast_*.deb; mkdir -p /run/haproxy; systemctl start haproxy"
            ),
        )
        .ok();
    }
    let site = "frontend shop\n bind :80\n http-request return status 200";
    shell(n1, &format!("echo '{site}' >> /etc/haproxy/haproxy.cfg; systemctl restart haproxy")).ok();
    let installation = README.split_once("## Installation").unwrap().1;
    run_blocks(&cluster, installation.split_once("HAProxy at").unwrap().0);
    let is_served = || shell(client, "curl -sf -m 1 http://10.99.0.100/").code == Some(0);
    assert!(is_served());
    eventually("web is protected", || n1.run("status").stdout.contains("protected by n"));
    n1.host().kill().unwrap();
    eventually("n2 serves the published site", is_served);
}
