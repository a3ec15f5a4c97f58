//! Virtual IPs and disks are identified by value, not by resource name. A group that takes one over from another group
//! waits until that group has stopped.

use crate::e2e::cluster::{Node, eventually, wait_for};
use crate::e2e::failover::{ADDRESS, online_on};

/// Returns a configuration whose group has a virtual IP and a program that takes three seconds to stop.
fn slow_stop_config(group: &str) -> String {
    format!(
        "[cluster]\nname = \"shop\"\n\n[[group]]\nname = \"{group}\"\n[[group.resource]]\nname = \"ip\"\n\
         type = \"ip-address\"\naddress = \"{ADDRESS}/24\"\n[[group.resource]]\nname = \"app\"\ntype = \"process\"\n\
         command = [\"/bin/sh\", \"-c\", \"trap 'sleep 3; exit 0' TERM; while :; do sleep 0.1; done\"]\n"
    )
}

#[test]
#[ignore = "cargo xtask test"]
fn group_reusing_virtual_ip_waits_for_previous_group_to_stop() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(&slow_stop_config("old")).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_for("the old group to be online", || online_on(n2, "old"));
    // With both names in the file, this is not a rename.
    n1.apply(&(slow_stop_config("new") + "[[group]]\nname = \"old\"\n")).ok();
    eventually("the new group to report what it waits for", || {
        let status = n2.try_status();
        let new = status.and_then(|all| all.groups.into_iter().find(|group| group.name == "new"));
        new.is_some_and(|group| group.reason.contains("is still held by group old"))
    });
    let owner = wait_for("the new group to be online", || online_on(n2, "new"));
    let holders: Vec<&str> =
        [n1, n2, n3].iter().filter(|node| has_address(**node)).map(|node| node.name()).collect();
    assert_eq!(holders, [owner]);
    for node in [n1, n2, n3] {
        let failed = node.events_with_id(events::ResourceFailed::ENTRY.id);
        assert!(!failed.iter().any(|event| event.text.contains("new/")), "{failed:?}");
    }
}

fn has_address(node: Node<'_>) -> bool {
    ip(node, "-brief address").contains(&ADDRESS.to_string())
}

#[test]
#[ignore = "cargo xtask test"]
fn stray_virtual_ip_is_removed_without_affecting_group() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(&slow_stop_config("web")).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    let owner = wait_for("web to be online", || online_on(n2, "web"));
    let generation = |node: Node<'_>| {
        let web = node.group("web");
        (web.owner, web.generation)
    };
    let before = generation(n1);
    let other = [n1, n2, n3].into_iter().find(|node| node.name() != owner).unwrap();
    ip(other, &format!("address add {ADDRESS}/24 dev eth0"));
    eventually("the stray address to be removed", || !has_address(other));
    other.wait_for_event(events::StrayAddress::ENTRY);
    let reports = other.events_with_id(events::StrayAddress::ENTRY.id);
    assert_eq!(reports.len(), 1, "{reports:?}");
    assert!(
        reports[0].text.starts_with(&format!("Node {} has the virtual IP {ADDRESS} of web/ip", other.name())),
        "{reports:?}"
    );
    assert_eq!(generation(n1), before);
    let owner = [n1, n2, n3].into_iter().find(|node| node.name() == owner).unwrap();
    assert!(has_address(owner));
    assert!(owner.events_with_id(events::ResourceFailed::ENTRY.id).is_empty());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn duplicate_address_outside_cluster_is_reported_and_reannounced() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, outsider] = cluster.all();
    n1.apply(&slow_stop_config("web")).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    let owner = wait_for("web to be online", || online_on(n2, "web"));
    let (owners, others): (Vec<_>, Vec<_>) = [n1, n2, n3].into_iter().partition(|node| node.name() == owner);
    let (owner, client) = (owners[0], others[0]);
    ip(outsider, &format!("address add {ADDRESS}/24 dev eth0"));
    // Simulate a client that received the ARP reply of the outside host.
    ip(client, &format!("neighbour replace {ADDRESS} lladdr {} dev eth0 nud reachable", mac(outsider)));
    let event = owner.wait_for_event(events::DuplicateAddress::ENTRY);
    let prefix = format!("Another host uses the virtual IP {ADDRESS} of web/ip");
    assert!(event.text.starts_with(&prefix) && event.text.contains(&mac(outsider)), "{}", event.text);
    eventually("the client to resolve the owner again", || {
        ip(client, &format!("neighbour show {ADDRESS} dev eth0")).contains(&mac(owner))
    });
    let web = n1.group("web");
    assert_eq!((web.owner.as_deref(), web.state.as_str()), (Some(owner.name()), "online"));
    assert!(owner.events_with_id(events::ResourceFailed::ENTRY.id).is_empty());
}

/// Runs `ip` on a host.
fn ip(node: Node<'_>, arguments: &str) -> String {
    let output = node.host().command("ip").args(arguments.split(' ')).output().unwrap();
    assert!(output.status.success(), "ip {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns the MAC address of a host.
fn mac(node: Node<'_>) -> String {
    let link = ip(node, "-brief link show dev eth0");
    link.split_whitespace().nth(2).unwrap().to_owned()
}
