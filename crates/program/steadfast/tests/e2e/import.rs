//! Runs `steadfast import`, applies its result, and compares it with Pacemaker's `crm_simulate`.

// needs-packages-full: pacemaker-cli-utils

use crate::e2e::cluster::{Node, eventually};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

const CIB: &str = include_str!("../../../importer/tests/samples/cib.xml");

#[test]
#[ignore = "cargo xtask test --full"]
fn import_is_compared_with_crm_simulate_or_else_with_the_cib_status() {
    let cluster = hosts!(1);
    let n1 = cluster.node(1);
    let imported = n1.run_with("import -", CIB).exited(0);
    assert!(
        imported.stdout.contains("name = \"web\"") && imported.stderr.contains("line 14"),
        "{}",
        imported.stderr
    );
    n1.run_with("import -", &CIB[..300]).refused(&["cannot import", "line ", "cibadmin -Q"]);
    n1.run_with("import --compare -", "primitive a Dummy").refused(&["requires a CIB"]);
    if !std::path::Path::new("/usr/sbin/crm_simulate").exists() {
        return lab::skip(test_name!(), "crm_simulate is not installed");
    }
    for interval in ["10s", "45s"] {
        assert_eq!(
            n1.run_with("import --compare -", &CIB.replace("10s", interval)).ok(),
            "the placement is the same in 4 of 4 situations\n"
        );
    }
    let with_ticket =
        CIB.replace("</constraints>", "<rsc_ticket id='t' rsc='web' ticket='site'/></constraints>");
    assert!(n1.run_with("import --compare -", &with_ticket).exited(3).stdout.contains("stopped"));

    n1.within(|| std::fs::remove_file("/usr/sbin/crm_simulate").unwrap());
    let without_simulator = n1.run_with("import --compare -", CIB).exited(0);
    assert!(
        without_simulator.stdout.contains("1 of 1")
            && without_simulator.stderr.contains("crm_simulate is not installed"),
        "{}",
        without_simulator.stderr
    );
}

/// An agent that records what it reads at its start, and then changes its attributes. While `/run/slow` exists, the
/// next check takes longer than the default timeout.
const AGENT: &str = r#"#!/bin/sh
name=$OCF_RESOURCE_INSTANCE
case "$1" in
meta-data) cat <<END
<?xml version="1.0"?>
<resource-agent name="Keeper" version="1">
<version>1.0</version><longdesc lang="en">For a test.</longdesc><shortdesc lang="en">For a test</shortdesc>
<parameters><parameter name="password"><longdesc lang="en">x</longdesc><shortdesc lang="en">x</shortdesc>
<content type="string"/></parameter></parameters>
<actions><action name="start" timeout="20s"/><action name="stop" timeout="20s"/>
<action name="monitor" timeout="20s" interval="10s"/><action name="meta-data" timeout="5s"/></actions>
</resource-agent>
END
;;
start)
  echo "$name $(crm_attribute -l forever -n $name-mark -G -q) $(crm_attribute --type crm_config -n ${name}_INFO -G -q)" >>/run/starts
  crm_attribute -l forever -n $name-mark -v current && crm_attribute --type crm_config -n ${name}_INFO -v new || exit 1
  crm_resource -r $name --meta --get-parameter notify && touch /run/$name ;;
stop) rm /run/$name ;;
monitor)
  [ -e /run/$name ] || exit 7
  if [ -e /run/slow ]; then
    sleep 32; rm /run/slow; crm_resource -r $name --locate >/run/located
  fi ;;
esac
"#;

const OLD_CLUSTER: &str = "node 1: n1 attributes ledger-mark=stale
primitive ledger ocf:e2e:Keeper params password=hunter2 op monitor interval=1s timeout=90s
group books ledger
property cluster-name=shop ledger_INFO=old
";

fn text_of(node: Node<'_>, path: &str) -> String {
    node.within(|| fs::read_to_string(path).unwrap_or_default())
}

#[test]
#[ignore = "cargo xtask test --full"]
fn imported_agent_keeps_its_name_attributes_and_monitor_timeout() {
    let cluster = hosts!(1);
    let n1 = cluster.node(1);
    let path = "/usr/lib/ocf/resource.d/e2e/Keeper";
    n1.write_script(path, AGENT);
    cluster.form(1..=1);
    let imported = n1.run_with("import --strict -", OLD_CLUSTER).exited(0).stdout;
    let refused = n1.apply(&imported).exited(1);
    assert!(refused.stderr.contains("`CHANGE-ME` stands for a value"), "{refused:?}");

    let file = imported.replace("CHANGE-ME", "hunter2");
    n1.apply(&file).exited(0);
    let is_online = || n1.status().groups.iter().any(|group| group.state.as_str() == "online");
    eventually("the group to be online", is_online);
    n1.write_file("/run/slow", "");
    eventually("the slow check to finish", || !text_of(n1, "/run/located").is_empty());
    assert_eq!(text_of(n1, "/run/located"), "resource ledger is running on: n1\n");

    // The old name stops the resource, and the initial values are not stored again.
    n1.apply(&file.replace("instance_name = \"ledger\"", "instance_name = \"journal\"")).exited(0);
    eventually("a start under the new name", || n1.within(|| fs::exists("/run/journal").unwrap()));
    assert!(!n1.within(|| fs::exists("/run/ledger").unwrap()));
    n1.apply(&file).exited(0);
    eventually("a third start", || text_of(n1, "/run/starts").lines().count() == 3);
    assert_eq!(text_of(n1, "/run/starts"), "ledger stale old\njournal  \nledger current new\n");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn strict_import_fails_on_a_loss_and_fence_files_are_written() {
    let cluster = hosts!(1);
    let n1 = cluster.node(1);
    let old =
        "node 1: n1\nprimitive off stonith:fence_virsh params password=hunter2 pcmk_host_map=n1:guest1\n";
    let lossy = format!("{old}primitive a Dummy\nrsc_ticket granted site: a\n");
    let lenient = n1.run_with("import -", &lossy).exited(0);
    assert!(
        lenient.stdout.starts_with("# INCOMPLETE") && lenient.stderr.trim_end().ends_with("(line 4)"),
        "{lenient:?}"
    );
    let strict = n1.run_with("import --strict -", &lossy).exited(1);
    assert!(
        strict.stdout == lenient.stdout && strict.stderr.contains("the import is incomplete"),
        "{strict:?}"
    );

    n1.run_with("import --strict --fence-dir /run/fences -", old).exited(0);
    let path = "/run/fences/fence-n1";
    assert_eq!(text_of(n1, path), "agent=fence_virsh\npassword=CHANGE-ME\nplug=guest1\nnodename=n1\n");
    assert_eq!(n1.within(|| fs::metadata(path).unwrap().permissions().mode()) & 0o777, 0o600);
    n1.write_file(path, "edited");
    let again = n1.run_with("import --fence-dir /run/fences -", old).exited(1);
    assert!(again.stderr.contains("cannot write") && text_of(n1, path) == "edited", "{again:?}");
}

#[test]
#[ignore = "cargo xtask test"]
fn import_and_apply_name_a_script_that_cannot_be_run() {
    let cluster = in_process!(1);
    let n1 = cluster.node(1);
    let old = "vrrp_script alive { script /etc/keepalived/removed.sh }\nvrrp_instance front { track_script { alive } }";
    let imported = n1.run_with("import -", old).exited(0);
    assert!(imported.stderr.contains("/etc/keepalived/removed.sh"), "{imported:?}");
    let export = n1.ok("export");
    for (program, warns) in
        [("/etc/keepalived/removed.sh", true), ("/etc/passwd", true), ("/bin/true", false)]
    {
        let file = format!("{export}\n[[check]]\nname = 'alive'\ncommand = ['{program}']\n");
        let dry_run = n1.run_with("apply --file - --dry-run", &file).exited(3);
        assert_eq!(dry_run.stderr.contains("check `alive` fails on n1"), warns, "{dry_run:?}");
    }
}
