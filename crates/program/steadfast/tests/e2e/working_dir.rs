//! A command that would unmount the disk on which it is typed is refused.

// needs-packages-full: e2fsprogs

use crate::e2e::cluster::{CommandOutput, Node};
use crate::e2e::failover::wait_until_group_on;

const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "files"
preferred_owners = ["n1"]
[[group.resource]]
name = "disk"
type = "physical-disk"
device = "/srv/image"
mount_point = "/srv/my files"
[[group.resource]]
name = "app"
type = "dummy"

[[group]]
name = "batch"
[[group.resource]]
name = "job"
type = "dummy"
"#;

/// Runs a script in which `$STEADFAST` is the command line.
fn run_with_cli(node: Node<'_>, script: &str) -> CommandOutput {
    let (config, program) = ("/steadfast/steadfast.toml", env!("CARGO_BIN_EXE_steadfast"));
    node.try_sh(&format!("export STEADFAST_CONFIG={config}; STEADFAST='{program}'\n{script}"))
}

#[test]
#[ignore = "cargo xtask test --full"]
fn command_typed_on_a_clustered_disk_is_refused_if_it_would_unmount_the_disk() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    for node in [n1, n2] {
        node.sh("truncate --size=32M /srv/image; mkfs.ext4 -q -F /srv/image");
    }
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "files", "n1");
    let on_disk =
        |arguments: &str| run_with_cli(n1, &format!("cd '/srv/my files/lost+found'; $STEADFAST {arguments}"));
    for arguments in [
        "node drain n1",
        "group move files",
        "group move files --to n2 --no-wait",
        "group offline files",
        "cluster stop",
        "resource restart disk",
        "resource fail files/disk",
        "repair --node n1",
    ] {
        on_disk(arguments).refused(&["/srv/my files/lost+found", "clustered disk files/disk", "cd /"]);
    }
    on_disk("node drain n1 --dry-run").exited(3);
    on_disk("group move files --to n9").refused(&["n9"]);
    for arguments in ["node drain n2", "node resume n2", "group offline batch", "resource restart files/app"]
    {
        on_disk(arguments).ok();
    }
    wait_until_group_on(n1, "files", "n1");

    let from_subshell = run_with_cli(n1, "cd '/srv/my files'; (cd /; $STEADFAST node drain n1); true");
    assert!(from_subshell.stderr.contains("warning: the parent process"), "{from_subshell:?}");
    wait_until_group_on(n1, "files", "n2");
}
