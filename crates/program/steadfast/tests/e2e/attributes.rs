//! Node attributes set by agents such as `pingd`: placement rules use them, and they survive a daemon restart.

use crate::e2e::cluster::{Node, eventually};
use std::fs;

/// An agent that sets `pingd` while the gateway is reachable, which the file `/run/gateway` simulates.
const AGENT: &str = r#"#!/bin/sh
case "$1" in
meta-data) cat <<END
<?xml version="1.0"?>
<resource-agent name="Gateway" version="1">
<version>1.0</version><longdesc lang="en">For a test.</longdesc><shortdesc lang="en">For a test</shortdesc>
<parameters><parameter name="dampen"><longdesc lang="en">x</longdesc><shortdesc lang="en">x</shortdesc>
<content type="integer" default="5s"/></parameter></parameters>
<actions><action name="start" timeout="20s"/><action name="stop" timeout="20s"/>
<action name="monitor" timeout="20s" interval="10s"/><action name="meta-data" timeout="5s"/></actions>
</resource-agent>
END
;;
start) touch /run/watches ;;
stop) rm -f /run/watches ; attrd_updater -D -n pingd -d "$OCF_RESKEY_dampen" ;;
monitor)
  [ -e /run/watches ] || exit 7
  if [ -e /run/gateway ]; then attrd_updater -n pingd -v 1000 -d "$OCF_RESKEY_dampen"
  else attrd_updater -D -n pingd; fi ;;
esac
"#;

const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "ping"
[group.clones]
[[group.resource]]
name = "ping"
type = "ocf:e2e:Gateway"
looks_alive = "1s"
[group.resource.parameters]
dampen = "1s"

[[group]]
name = "vip"
preferred_owners = ["n1", "n2"]
[[group.rule]]
node = { pingd = "not set" }
then = "never"
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.150/24"
"#;

fn install_agent(node: Node<'_>) {
    node.write_script("/usr/lib/ocf/resource.d/e2e/Gateway", AGENT);
    node.write_file("/run/gateway", "");
}

fn owner(node: Node<'_>) -> Option<String> {
    let group = node.try_group("vip")?;
    group.owner.filter(|_| group.state.as_str() == "online")
}

#[test]
#[ignore = "cargo xtask test"]
fn group_placement_follows_agent_attribute() {
    let cluster = hosts!(3);
    cluster.nodes().for_each(install_agent);
    cluster.form(1..=3);
    let [n1, n2, n3] = cluster.all();
    let applied = n1.apply(FILE).exited(0);
    assert!(!applied.stderr.contains("pingd"), "{applied:?}");
    eventually("vip on its preferred owner", || owner(n3).as_deref() == Some("n1"));

    n1.within(|| fs::remove_file("/run/gateway").unwrap());
    eventually("vip on a node that reaches the gateway", || owner(n3).as_deref() == Some("n2"));

    // A restarted daemon restores the attributes, so the group does not move.
    let moves = || n3.ok("events --json").matches("Group vip is ").count();
    eventually("the move to be logged", || n3.ok("events --json").contains("Group vip is now owned by n2"));
    let before = moves();
    for node in [n2, n3] {
        node.kill();
        node.start();
        cluster.wait_until_settled(&[n1, n2, n3]);
        eventually("vip to stay on n2", || owner(n3).as_deref() == Some("n2"));
    }
    assert_eq!(moves(), before);
    eventually("the leader to have the attribute of n3 again", || {
        n3.run("plan --if node:n2=down").stdout.contains("n2 is down; only n3 can run the group")
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn attributes_reach_a_restarted_daemon_whose_first_exchange_failed() {
    let cluster = hosts!(3);
    cluster.nodes().for_each(install_agent);
    cluster.form(1..=3);
    let [n1, n2, n3] = cluster.all();
    // An instance on n3 would cause another exchange when it starts.
    n1.apply(&FILE.replace("[group.clones]", "possible_owners = [\"n1\", \"n2\"]\n[group.clones]")).exited(0);
    let has_attribute = |status: &api::Status, of: Node<'_>| {
        status.nodes.iter().any(|node| node.name == of.name() && node.attributes.contains_key("pingd"))
    };
    let status = n3.until("all attributes", |status| has_attribute(status, n1) && has_attribute(status, n2));
    let (reachable, blocked) = if status.leader.as_deref() == Some("n2") { (n2, n1) } else { (n1, n2) };

    n3.kill();
    let id = blocked.name().trim_start_matches('n').to_owned();
    n3.sh(&format!(
        "nft add table inet t; for hook in input output; do
             nft add chain inet t on_$hook \"{{ type filter hook $hook priority 0; }}\"; done
         nft add rule inet t on_input ip saddr {{ 10.99.0.{id}, 10.99.1.{id} }} tcp dport 7400 reject with tcp reset
         nft add rule inet t on_output ip daddr {{ 10.99.0.{id}, 10.99.1.{id} }} tcp dport 7400 reject with tcp reset"
    ));
    // The first heartbeats can arrive before the database is open, when the cluster's protocol is still unknown.
    let database = n3.data_path("cluster.redb");
    n3.sh(&format!("mv {database} {database}.hidden"));
    n3.start();
    n3.until("a closed database", |status| status.membership.phase == api::Phase::DatabaseUnusable);
    n3.sh(&format!("mv {database}.hidden {database}"));
    let status = n3.until("the notes of one peer", |status| {
        status.quorum.present == 3 && has_attribute(status, reachable)
    });
    assert!(!has_attribute(&status, blocked), "the firewall has not prevented the exchange");
    // The peer still cannot connect, so only n3 can repeat the exchange.
    n3.sh("nft flush chain inet t on_output");
    n3.until("the notes of the other peer", |status| has_attribute(status, blocked));
}
