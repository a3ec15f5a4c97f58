//! Failed groups recover automatically once the cause is removed, and unaffected groups keep running.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::{FILE, assert_owners, online_on, start_serving, wait_until_group_on};
use api::GroupStatus;
use lab::Network;
use std::fs;

fn web(node: Node<'_>) -> Option<GroupStatus> {
    node.try_group("web")
}

/// The state of a resource of the group `web`.
fn state_of(node: Node<'_>, resource: &str) -> Option<String> {
    web(node)?
        .resources
        .into_iter()
        .find(|member| member.name == resource)
        .map(|member| member.state.to_string())
}

fn set_links(cluster: &Cluster, up: bool) {
    for host in cluster.lab().hosts() {
        match up {
            true => cluster.lab().link_up(host, Network::First).unwrap(),
            false => cluster.lab().link_down(host, Network::First).unwrap(),
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn group_waits_while_no_node_has_a_carrier_and_starts_when_one_has() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_for("the group is online", || online_on(n2, "web"));
    let batch = wait_for("the other group is online", || online_on(n2, "batch"));
    set_links(&cluster, false);
    eventually("the reason names the problem of every node", || {
        web(n2).is_some_and(|group| group.owner.is_none() && group.reason.matches("no carrier").count() == 3)
    });
    assert_eq!(online_on(n2, "batch"), Some(batch), "batch needs no network");
    set_links(&cluster, true);
    wait_for("the group is online again", || online_on(n2, "web"));
    n1.run("group online web").ok();
}

/// The test configuration with an additional resource in `web`.
fn with_member(command: &str) -> String {
    let member = format!(
        "[[group.resource]]\nname = \"extra\"\ntype = \"process\"\ncommand = {command}\n\n[[group]]\nname = \"batch\""
    );
    FILE.replace("[[group]]\nname = \"batch\"", &member)
}

/// Adds the resource `late` to `web`, and waits until the leader lets it wait.
fn add_resource_without_agent(node: Node<'_>) {
    let missing_agent =
        "[[group.resource]]\nname = \"late\"\ntype = \"ocf:e2e:Missing\"\n\n[[group]]\nname = \"batch\"";
    node.apply(&FILE.replace("[[group]]\nname = \"batch\"", missing_agent)).ok();
    wait_until_added_resource_waits(node);
}

fn wait_until_added_resource_waits(node: Node<'_>) {
    eventually("a resource without an agent waits", || {
        web(node).is_some_and(|web| web.reason.contains("the new resource `late` cannot run"))
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn group_with_a_waiting_resource_is_adopted_by_a_restarted_daemon() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, _] = cluster.all();
    let referee = start_serving(&cluster, FILE);
    let generation = n1.group("web").generation;
    add_resource_without_agent(n1);
    n3.kill();
    n3.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_until_added_resource_waits(n3);
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "web", "n3");
    assert_eq!(n1.group("web").generation, generation, "the ownership is unchanged");
    assert_owners(referee, &[3]);
}

#[test]
#[ignore = "cargo xtask test"]
fn new_resource_that_cannot_start_fails_alone_and_recovers_with_a_corrected_configuration() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    let owner = wait_for("the group is online", || online_on(n2, "web"));
    let generation = web(n2).unwrap().generation;
    n1.apply(&with_member(r#"["/bin/false"]"#)).ok();
    eventually("the new resource has failed", || state_of(n2, "extra").as_deref() == Some("failed"));
    n1.run("resource clear web/extra").ok();
    eventually("the resource has failed again", || state_of(n2, "extra").as_deref() == Some("failed"));
    let group = web(n2).unwrap();
    assert_eq!((group.owner.as_ref(), group.generation), (Some(&owner), generation), "{group:?}");
    assert_eq!(state_of(n2, "ip").as_deref(), Some("online"));
    assert_eq!(state_of(n2, "app").as_deref(), Some("online"));
    n1.apply(&with_member(r#"["/bin/sleep", "1000"]"#)).ok();
    wait_until_group_on(n2, "web", &owner);
    // A drill would refuse this change.
    n1.run_with("apply --skip-validation --file -", &with_member(r#"["/bin/false"]"#)).ok();
    eventually("the resource has failed a third time", || state_of(n2, "extra").as_deref() == Some("failed"));
    add_resource_without_agent(n2);
    assert_eq!(state_of(n2, "ip").as_deref(), Some("online"));
    n1.apply(FILE).ok();
    eventually("the resource is removed", || state_of(n2, "extra").is_none());
    wait_until_group_on(n2, "web", &owner);
    assert_eq!(web(n2).unwrap().generation, generation, "nothing else may be interrupted");
}

/// An agent that validates its parameter before every action, as many agents do.
const STRICT: &str = r#"#!/bin/sh
state=/run/strict-$OCF_RESOURCE_INSTANCE
case "$1" in meta-data) cat <<'END'
<?xml version="1.0"?>
<resource-agent name="Strict" version="1.0"><version>1.1</version>
<longdesc lang="en">Needs a directory.</longdesc><shortdesc lang="en">Needs a directory</shortdesc>
<parameters><parameter name="dir" required="1"><longdesc lang="en">The directory</longdesc>
<shortdesc lang="en">The directory</shortdesc><content type="string"/></parameter></parameters>
<actions><action name="start" timeout="20s"/><action name="stop" timeout="20s"/>
<action name="monitor" timeout="20s" interval="10s" depth="0"/><action name="meta-data" timeout="5s"/></actions>
</resource-agent>
END
exit 0;; esac
[ -d "$OCF_RESKEY_dir" ] || { echo "ocf-exit-reason:$OCF_RESKEY_dir is not a directory" >&2; exit 5; }
case "$1" in
start) touch "$state";;
stop) rm -f "$state";;
monitor) [ -e "$state" ] || exit 7;;
*) exit 3;;
esac
"#;

/// Installs an OCF agent of the provider `e2e` on a node, and hides all other agents.
pub(super) fn install_agent(node: Node<'_>, name: &str, script: &str) {
    node.within(|| {
        let dir = "/usr/lib/ocf/resource.d";
        fs::create_dir_all(dir).unwrap();
        let none = rustix::mount::MountFlags::empty();
        rustix::mount::mount("tmpfs", dir, "tmpfs", none, None).unwrap();
    });
    node.write_script(&format!("/usr/lib/ocf/resource.d/e2e/{name}"), script);
}

#[test]
#[ignore = "cargo xtask test"]
fn wrong_parameter_of_a_running_service_is_fixed_by_applying_the_configuration() {
    let cluster = hosts!(3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        install_agent(node, "Strict", STRICT);
    }
    cluster.form(1..=3);
    let file = |dir: &str| {
        format!(
            "[cluster]\nname = \"shop\"\n\n[[group]]\nname = \"web\"\n[[group.resource]]\nname = \"app\"\n\
             type = \"ocf:e2e:Strict\"\n[group.resource.parameters]\ndir = \"{dir}\"\n"
        )
    };
    n1.apply(&file("/usr")).ok();
    wait_for("the group is online", || online_on(n2, "web"));
    n1.apply(&file("/urs")).ok();
    eventually("the reason names the problem of every node", || {
        web(n2).is_some_and(|group| {
            group.owner.is_none() && group.reason.matches("/urs is not a directory").count() == 3
        })
    });
    n1.apply(&file("/usr")).ok();
    wait_for("the group is online again", || online_on(n2, "web"));
}

#[test]
#[ignore = "cargo xtask test"]
fn group_is_never_started_where_its_agent_is_missing() {
    let cluster = hosts!(3);
    let [n1, n2, n3] = cluster.all();
    for node in [n2, n3] {
        install_agent(node, "Strict", STRICT);
    }
    cluster.form(1..=3);
    let file = "[cluster]\nname = \"shop\"\n\n[[group]]\nname = \"web\"\npreferred_owners = [\"n1\"]\n\
                [[group.resource]]\nname = \"app\"\ntype = \"ocf:e2e:Strict\"\n\
                [group.resource.parameters]\ndir = \"/usr\"\n";
    n1.apply(file).ok();
    let owner = wait_for("the group is online", || online_on(n2, "web"));
    assert_ne!(owner, "n1");
    assert_eq!(n1.events_with_id(events::ResourceFailed::ENTRY.id), [], "no start may be attempted");
}
