//! The cluster decides by what a running service is observed to do.

// needs-packages: python3

mod catalogue;
mod comparison;
mod drills;
mod gate;
mod listeners;

use crate::e2e::cluster::{Cluster, Node, wait_for};
use crate::e2e::failover::wait_until_group_on;

const SETTINGS: &str = "/opt/app/settings.py";

/// Runs its settings, which are Python code.
const PROGRAM: &str = "#!/usr/bin/python3\nimport os, signal, socket, time\nfrom socket import *\n\
                       exec(open('/opt/app/settings.py').read())\nsignal.pause()\n";

/// A group `web` that prefers n1. `keys` are added to the group, and `more` to its resource `app`.
fn configuration(keys: &str, more: &str) -> String {
    format!(
        "[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\npreferred_owners = [\"n1\", \"n2\"]\n{keys}\n\
         [[group.resource]]\nname = \"app\"\ntype = \"process\"\ncommand = [\"/opt/app/run\", \"/srv/service\", \"batch\"]\n{more}\n"
    )
}

fn start_app<'c>(cluster: &'c Cluster, settings: &str, keys: &str) -> [Node<'c>; 3] {
    for node in cluster.nodes() {
        node.write_file("/opt/app/run", PROGRAM);
        node.write_file(SETTINGS, settings);
        node.sh("chmod 755 /opt/app/run");
    }
    cluster.node(1).apply(&configuration(keys, "")).ok();
    wait_until_group_on(cluster.node(1), "web", "n1");
    cluster.all()
}

#[test]
#[ignore = "cargo xtask test"]
fn state_is_named_by_status_and_by_a_move_until_a_remedy_is_applied() {
    let cluster = formed!(3);
    let settings = "os.makedirs('/var/lib/shop/db', exist_ok=True)\n\
                    files = [open(path, 'a') for path in ['/var/lib/shop/db/orders', '/var/log/shop', '/run/shop']]";
    let [n1, n2, _] = start_app(&cluster, settings, "drill = \"off\"");
    let find_state = || Some(n2.try_group("web")?.resources[0].state_left_behind.clone());
    assert_eq!(wait_for("the state", || find_state().filter(|dirs| !dirs.is_empty())), ["/var/lib/shop"]);
    let note = "web keeps state in /var/lib/shop on n1";
    assert!(n2.ok("status").contains(note));
    assert_eq!(n2.status().alarms, []);
    let moved = n2.run("group move web --to n2").exited(0);
    assert!(moved.stderr.contains(note), "{}", moved.stderr);

    for remedy in ["disposable = [\"/var/lib/shop\"]", "possible_owners = [\"n2\"]"] {
        wait_for("the state", || find_state().filter(|dirs| !dirs.is_empty()));
        let file = |keys: &str| configuration(keys, "").replace("\"n1\", ", "");
        let edited = n1.apply(&file("drill = \"off\"\nrestarts = \"7 in 15m\"")).exited(0);
        assert!(edited.stderr.contains("web keeps state in /var/lib/shop on n2"), "{}", edited.stderr);
        n1.apply(&file(remedy)).ok();
        wait_for("the remedy to work", || find_state().filter(Vec::is_empty));
        n1.apply(&file("")).ok();
    }
    for bad in ["\"/var/lib/shop\"", "[\"shop\"]", "[7]"] {
        n1.apply(&configuration(&format!("disposable = {bad}"), "")).refused(&[bad]);
    }
}
