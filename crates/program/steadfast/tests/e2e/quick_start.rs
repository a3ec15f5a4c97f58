//! Runs every command of docs/quick-start.md, with the real package under a real systemd, and then upgrades the package.

// needs-packages-full: postgresql

use crate::e2e::cluster::{Cluster, CommandOutput, Node, eventually, wait_for};
use lab::{Distribution, Init};
use std::path::Path;
use std::process::Command;

const PAGE: &str = include_str!("../../../../../docs/quick-start.md");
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
         cp {PACKAGING}/*.service {units}
         rm -rf /etc/postgresql/* /var/lib/postgresql/*; install -d -o postgres /run/postgresql
         pg_createcluster $(ls /usr/lib/postgresql | tail -n 1) main -- --no-sync"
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

#[test]
#[ignore = "cargo xtask test --full"]
fn quick_start_database_survives_an_upgrade_and_a_node_loss() {
    if Init::Systemd.supported().is_err()
        || !["/usr/lib/postgresql", "/usr/bin/apt"]
            .iter()
            .all(|path| Distribution::selected().path(path).exists())
    {
        return lab::skip(test_name!(), "systemd, apt or PostgreSQL is not installed");
    }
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
    let cluster = hosts!(3);
    let [n1, n2, _] = cluster.all();
    cluster.nodes().for_each(|node| prepare(node, packages.path()));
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
    eventually("n1 is in sync", || n1.run("status").stdout.contains("db and db-address are protected"));

    n2.host().kill().unwrap();
    assert!(run_blocks(&cluster, after_the_loss).ends_with("hello\n"));
}
