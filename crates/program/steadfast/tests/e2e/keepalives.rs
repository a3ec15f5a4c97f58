//! Faults and changes that begin while the cluster is quiescent, so that leases are renewed in keepalives.

use super::failover::{FILE, online_on, start_serving, wait_until_group_on};
use crate::e2e::cluster::{Node, eventually};
use events::{GroupLeaseExpired, NodeUnreachable};
use std::time::Duration;

/// The number of TCP segments that the host has sent.
fn sent_segments(node: Node<'_>) -> u64 {
    let snmp =
        String::from_utf8(node.host().command("cat").arg("/proc/net/snmp").output().unwrap().stdout).unwrap();
    let mut lines = snmp.lines().filter(|line| line.starts_with("Tcp:"));
    let mut columns = lines.next().unwrap().split(' ').zip(lines.next().unwrap().split(' '));
    columns.find(|(name, _)| *name == "OutSegs").unwrap().1.parse().unwrap()
}

/// Waits until a follower sends fewer TCP segments than Raft heartbeats alone would need in the default profile.
fn wait_until_quiescent(follower: Node<'_>) {
    eventually("the cluster to become quiescent", || {
        let before = sent_segments(follower);
        std::thread::sleep(Duration::from_secs(1));
        sent_segments(follower) - before < 9
    });
}

fn nft(node: Node<'_>, script: &str) {
    assert!(node.host().command("nft").arg(script).status().unwrap().success());
}

fn block(node: Node<'_>, hook: &str, protocol: &str) {
    let chain = format!("add chain inet firewall rules {{ type filter hook {hook} priority 0; }}");
    nft(
        node,
        &format!("add table inet firewall; {chain}; add rule inet firewall rules {protocol} dport 7400 drop"),
    );
}

#[test]
#[ignore = "cargo xtask test --full"]
fn quiescent_cluster_survives_a_new_leader_and_takes_over_from_a_lost_owner() {
    let cluster = formed!(3 of 4);
    let referee = start_serving(&cluster, FILE);
    let members = [1, 2, 3].map(|number| cluster.node(number));
    for (is_leader_lost, is_owner_lost) in [(true, false), (false, true), (true, true)] {
        let leader = cluster.wait_until_settled(&members);
        let followers: Vec<_> = members.into_iter().filter(|node| node.name() != leader.name()).collect();
        let victim = if is_leader_lost { leader } else { followers[0] };
        let (owner, observer) = (if is_owner_lost { victim } else { followers[0] }, followers[1]);
        leader.ok(&format!("group move web --to {}", owner.name()));
        wait_until_quiescent(followers[0]);
        cluster.lab().isolate(victim.host()).unwrap();
        if is_owner_lost {
            eventually("another node to take over", || {
                online_on(observer, "web").is_some_and(|new| new != owner.name())
            });
        } else {
            cluster.wait_for_leader_among(&followers);
            std::thread::sleep(Duration::from_millis(1_500));
            assert!(
                owner.events_with_id(GroupLeaseExpired::ENTRY.id).is_empty(),
                "the lease must outlast the election"
            );
        }
        cluster.lab().heal().unwrap();
    }
    cluster.wait_until_settled(&members);
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn keepalives_neither_depend_on_udp_nor_hide_broken_tcp() {
    let cluster = formed!(3 of 4);
    let referee = start_serving(&cluster, FILE);
    let members = [1, 2, 3].map(|number| cluster.node(number));
    let leader = cluster.wait_until_settled(&members);
    let owner = members.into_iter().find(|node| node.name() != leader.name()).unwrap();
    leader.ok(&format!("group move web --to {}", owner.name()));
    let has_alarm = |words: &str| {
        let alarms = leader.status().alarms;
        alarms.iter().any(|alarm| alarm.event == NodeUnreachable::ENTRY.id && alarm.text.contains(words))
    };

    // The owner receives no rounds and no grants in datagrams, and must fall back to TCP within its lease.
    wait_until_quiescent(owner);
    block(owner, "input", "udp");
    owner.wait_for_event(events::NodeDown::ENTRY);
    nft(owner, "delete table inet firewall");

    wait_until_quiescent(owner);
    block(owner, "input", "tcp");
    eventually("the alarm about inbound TCP", || has_alarm("cannot replicate"));
    nft(owner, "delete table inet firewall");
    eventually("the alarm to clear", || !has_alarm(""));
    wait_until_group_on(leader, "web", owner.name());
    assert!(owner.events_with_id(GroupLeaseExpired::ENTRY.id).is_empty());

    wait_until_quiescent(owner);
    block(owner, "output", "tcp");
    eventually("the alarm about outbound TCP", || has_alarm("cannot renew its lease"));
    eventually("another node to take over", || {
        online_on(leader, "web").is_some_and(|new| new != owner.name())
    });
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn witness_acknowledges_keepalives_and_elects_the_survivor() {
    let cluster = formed!(2 of 3);
    let [n1, n2, witness] = super::witness::add_witness(&cluster);
    n1.apply(super::witness::FILE).ok();
    n1.run("group move web --to n1").exited(0);
    wait_until_quiescent(witness);
    n1.host().kill().unwrap();
    super::witness::wait_online_on(n2, n2);
}
