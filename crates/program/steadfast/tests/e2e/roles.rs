//! Promotable clones: groups that run on several nodes, with one primary instance.

use crate::e2e::cluster::{Node, eventually, wait_for};
use std::fs;

/// A promotable agent. A file holds its role, and its promotion score is its node's number.
const AGENT: &str = r#"#!/bin/sh
state=/run/stateful.$OCF_RESOURCE_INSTANCE
rate() { crm_master -Q -l reboot -v "$1"; }
case "$1" in
meta-data) cat <<END
<?xml version="1.0"?>
<resource-agent name="Stateful" version="1">
<version>1.0</version><longdesc lang="en">For a test.</longdesc><shortdesc lang="en">For a test</shortdesc>
<parameters><parameter name="rank"><longdesc lang="en">x</longdesc><shortdesc lang="en">x</shortdesc>
<content type="integer" default="1"/></parameter></parameters>
<actions><action name="start" timeout="20s"/><action name="stop" timeout="20s"/>
<action name="promote" timeout="20s"/><action name="demote" timeout="20s"/>
<action name="monitor" timeout="20s" interval="10s" role="Slave"/>
<action name="monitor" timeout="20s" interval="9s" role="Master"/>
<action name="notify" timeout="20s"/><action name="validate-all" timeout="5s"/><action name="meta-data" timeout="5s"/></actions>
</resource-agent>
END
;;
start) echo replica > $state; rate "$(hostname | tr -dc 0-9)" ;;
stop) rm -f $state; crm_master -Q -l reboot -D ;;
promote) echo primary > $state ;;
demote) ip -o address | grep -c 10.99.0.201/ >/run/addresses-at-demotion; echo replica > $state ;;
monitor)
  [ -e $state ] || exit 7
  [ "$(cat $state)" = primary ] && exit 8 ;;
notify)
  told="$OCF_RESKEY_CRM_meta_notify_type $OCF_RESKEY_CRM_meta_notify_operation"
  echo $told $OCF_RESKEY_CRM_meta_notify_promote_uname $OCF_RESKEY_CRM_meta_notify_stop_uname >>/run/notified ;;
validate-all) ;;
*) exit 3 ;;
esac
exit 0
"#;

const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "db"
[group.clones]
primaries = 1
[[group.resource]]
name = "data"
type = "ocf:e2e:Stateful"
exclusive = "none"

[[group]]
name = "db-address"
runs_with = ["db:primary"]
start_after = ["db:primary"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.201/24"
"#;

/// Installs the agent on a host and hides all other agents. This must be repeated after a reboot.
fn install_agent(node: Node<'_>) {
    super::recovery::install_agent(node, "Stateful", AGENT);
}

/// The nodes on which the agent is primary, and those on which it is a replica.
fn roles(nodes: &[Node<'_>]) -> (Vec<String>, Vec<String>) {
    let role = |node: &Node<'_>| {
        let files = node.within(|| {
            let files = fs::read_dir("/run").unwrap().filter_map(Result::ok);
            let of_agent = files.filter(|file| file.file_name().to_string_lossy().starts_with("stateful."));
            of_agent.filter_map(|file| fs::read_to_string(file.path()).ok()).collect::<Vec<_>>()
        });
        (node.name().to_owned(), files.concat())
    };
    let all: Vec<(String, String)> = nodes.iter().filter(|node| node.host().is_up()).map(role).collect();
    let named = |word: &str| {
        all.iter().filter(|(_, role)| role.trim() == word).map(|(name, _)| name.clone()).collect()
    };
    (named("primary"), named("replica"))
}

/// Whether the agent on `node` has received this notification.
fn was_notified(node: Node<'_>, notification: &str) -> bool {
    let log = node.within(|| fs::read_to_string("/run/notified").unwrap_or_default());
    log.lines().any(|line| line == notification)
}

fn address_on(node: Node<'_>) -> Option<String> {
    let groups = node.try_status()?.groups;
    let group = groups.into_iter().find(|group| group.name == "db-address")?;
    group.owner.filter(|_| group.state.as_str() == "online")
}

#[test]
#[ignore = "cargo xtask test"]
fn address_follows_the_primary_and_a_replica_is_promoted_when_it_is_lost() {
    let cluster = hosts!(3);
    cluster.nodes().for_each(install_agent);
    cluster.form(1..=3);
    let nodes = cluster.all::<3>();
    let [n1, n2, _] = nodes;
    n1.apply(FILE).ok();
    eventually("every node has an instance and one is primary", || {
        let (primary, replicas) = roles(&nodes);
        primary.len() == 1 && replicas.len() == 2
    });
    let primary = wait_for("the address is on the primary's node", || {
        address_on(n2).filter(|owner| roles(&nodes).0 == [owner.clone()])
    });
    let lost = nodes.into_iter().find(|node| node.name() == primary).unwrap();
    let rest: Vec<Node<'_>> = nodes.into_iter().filter(|node| node.name() != primary).collect();
    lost.host().kill().unwrap();
    let next = wait_for("another instance is promoted and has the address", || {
        let owner = address_on(rest[0]).filter(|owner| *owner != primary)?;
        (roles(&rest).0 == [owner.clone()]).then_some(owner)
    });
    rest[0].until("the clone is degraded", |status| {
        let db = status.groups.iter().find(|group| group.name == "db");
        db.is_some_and(|db| {
            db.state.as_str() == "online" && db.degraded.as_deref() == Some("2 of 3 instances running")
        })
    });
    for node in &rest {
        for notification in
            [format!("pre promote {next}"), format!("post promote {next}"), format!("post stop {primary}")]
        {
            eventually(&format!("{} is notified of {notification}", node.name()), || {
                was_notified(*node, &notification)
            });
        }
    }
    lost.host().start().unwrap();
    install_agent(lost);
    lost.start();
    eventually("the lost node returns as a replica", || {
        let (primary, replicas) = roles(&nodes);
        primary == [next.clone()] && replicas.len() == 2
    });
    let (old, new) = if rest[0].name() == next { (rest[0], rest[1]) } else { (rest[1], rest[0]) };
    assert_address_outlasts_demotion(old, new);
}

fn assert_address_outlasts_demotion(primary: Node<'_>, replica: Node<'_>) {
    primary.ok(&format!("group move db --to {}", replica.name()));
    eventually("the address has moved", || address_on(primary).as_deref() == Some(replica.name()));
    assert_eq!(primary.read_file("/run/addresses-at-demotion"), b"1\n");
}

#[test]
#[ignore = "cargo xtask test"]
fn move_of_the_primary_waits_for_a_late_promotion_score() {
    let cluster = hosts!(2);
    let [n1, n2] = cluster.all();
    cluster.nodes().for_each(install_agent);
    // The score is set at the sixth health check, long after everything else has settled.
    let late = AGENT
        .replace("; rate \"$(hostname | tr -dc 0-9)\"", "")
        .replace("|| exit 7", "|| exit 7; echo >>/run/checks; [ $(wc -l </run/checks) -lt 6 ] || rate 1");
    n2.write_file("/usr/lib/ocf/resource.d/e2e/Stateful", late);
    cluster.form(1..=2);
    let file = FILE.replace("primaries = 1", "primaries = 1\nmax = 1");
    n1.apply(&file.replace("exclusive =", "looks_alive = '1s'\nexclusive =")).ok();
    eventually("n1 is primary", || address_on(n1).as_deref() == Some("n1"));
    n1.ok("group move db --to n2");
    assert_eq!(roles(&[n1, n2]).0, ["n2"]);
}
