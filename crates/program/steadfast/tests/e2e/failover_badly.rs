//! Administrator errors and network faults are rejected or handled with a reason, and never leave a change half done.

use crate::e2e::cluster::{eventually, wait_for};
use crate::e2e::failover::{ADDRESS, FILE, online_on, start_serving, wait_until_group_on};
use lab::Network;

#[test]
#[ignore = "cargo xtask test"]
fn conflicting_concurrent_commands_finish_with_one_owner() {
    let cluster = formed!(3 of 4);
    let referee = start_serving(&cluster, FILE);
    let [n1, n2, n3, _] = cluster.all();
    let commands = [
        (n1, "group move web --to n1"),
        (n2, "group move web --to n2"),
        (n3, "group move web --to n3"),
        (n1, "group offline web"),
        (n2, "group online web"),
        (n3, "node drain n1"),
        (n2, "node resume n1"),
    ];
    let children: Vec<_> = commands.iter().map(|(node, command)| (command, node.spawn(command))).collect();
    for (command, child) in children {
        let output = child.wait_with_output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() || !stderr.is_empty(),
            "{command}: {:?} without a message",
            output.status
        );
    }
    n1.run("node resume n1").ok();
    n1.run("group online web").ok();
    let owner = wait_for("web to be online", || online_on(n1, "web"));
    wait_until_group_on(n2, "web", &owner);
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn move_to_down_node_is_rejected_with_reason() {
    let cluster = formed!(3 of 4);
    let referee = start_serving(&cluster, FILE);
    let [n1, n2, n3, _] = cluster.all();
    let victim = if cluster.wait_until_settled(&[n1, n2, n3]).name() == "n1" { n2 } else { n1 };
    let observer = if victim.name() == "n1" { n2 } else { n1 };
    victim.host().kill().unwrap();
    observer.until("the node is down", |status| {
        status.nodes.iter().any(|node| node.name == victim.name() && node.state == api::NodeState::Down)
    });
    observer.run(&format!("group move web --to {}", victim.name())).refused(&[victim.name(), "down"]);
    wait_until_group_on(n3, "web", "n3");
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn virtual_ip_used_by_other_host_starts_only_after_release() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, outsider] = cluster.all();
    let ip = |action: &str| {
        let address = format!("{ADDRESS}/24");
        let arguments = ["addr", action, &address, "dev", Network::First.interface()];
        assert!(outsider.host().command("ip").args(arguments).status().unwrap().success());
    };
    ip("add");
    n1.apply(FILE).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    let conflict = n1.wait_for_event(events::entry(1049).unwrap());
    assert!(conflict.text.contains(&ADDRESS.to_string()), "{}", conflict.text);
    eventually("web to be reported as not online", || {
        n2.status().groups.iter().any(|group| group.name == "web" && group.state.as_str() != "online")
    });
    wait_for("the unaffected group to be online", || online_on(n2, "batch"));
    ip("del");
    n1.run("resource clear web/ip").ok();
    wait_for("web to be online", || online_on(n2, "web"));
    // Event 1205 (the group has not recovered) must not be logged while other nodes are still being tried.
    assert!(n1.events_with_id(1205).len() <= 1, "{:?}", n1.events_with_id(1205));
}

#[test]
#[ignore = "cargo xtask test"]
fn interface_down_moves_only_affected_group() {
    let cluster = formed!(3 of 4);
    let referee = start_serving(&cluster, FILE);
    let [n1, _, n3, _] = cluster.all();
    let batch = online_on(n1, "batch");
    let arguments = ["link", "set", Network::First.interface(), "down"];
    assert!(n3.host().command("ip").args(arguments).status().unwrap().success());
    let owner = wait_for("the failover", || online_on(n1, "web").filter(|owner| owner != "n3"));
    assert_eq!(online_on(n1, "batch"), batch);
    wait_until_group_on(n1, "web", &owner);
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn isolated_node_releases_group_and_reports_it_as_pending() {
    let cluster = formed!(3 of 4);
    let referee = start_serving(&cluster, FILE);
    let [n1, n2, n3, _] = cluster.all();
    let lost = online_on(n1, "web").unwrap();
    assert_eq!(lost, "n3");
    cluster.lab().isolate(n3.host()).unwrap();
    let alone = n3.until("web is not online", |status| {
        status.groups.iter().any(|group| group.name == "web" && group.state.as_str() != "online")
    });
    let web = alone.groups.iter().find(|group| group.name == "web").unwrap();
    assert!(web.state.as_str() == "pending" && web.reason.contains("no leader"), "{web:?}");
    let id = events::GroupFailed::ENTRY.id;
    assert!(alone.alarms.iter().all(|alarm| alarm.event != id), "{:?}", alone.alarms);
    let others = [n1, n2];
    let owner = wait_for("the takeover", || {
        others.iter().find_map(|node| online_on(*node, "web").filter(|owner| owner != "n3"))
    });
    cluster.lab().heal().unwrap();
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_until_group_on(n3, "web", &owner);
    assert_eq!(referee.end().multiple_owners(), []);
}
