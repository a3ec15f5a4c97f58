//! Administrator errors and network faults are rejected or handled with a reason, and never leave a change half done.

use crate::e2e::cluster::{eventually, wait_for};
use crate::e2e::failover::{ADDRESS, FILE, is_online_on, online_on, serving};
use lab::Network;

#[test]
#[ignore = "cargo xtask test"]
fn orders_that_contradict_each_other_at_the_same_time_all_end_and_one_of_them_holds() {
    let cluster = formed!(3 of 4);
    let referee = serving(&cluster, FILE);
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
    is_online_on(n2, "web", &owner);
    assert_eq!(referee.end().several(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn a_group_is_not_moved_to_a_node_that_is_gone_and_the_refusal_says_so() {
    let cluster = formed!(3 of 4);
    let referee = serving(&cluster, FILE);
    let [n1, n2, n3, _] = cluster.all();
    let victim = if cluster.settled(&[n1, n2, n3]).name() == "n1" { n2 } else { n1 };
    let observer = if victim.name() == "n1" { n2 } else { n1 };
    victim.host().kill().unwrap();
    observer.until("the node is down", |status| {
        status.nodes.iter().any(|node| node.name == victim.name() && node.state == api::NodeState::Down)
    });
    observer.run(&format!("group move web --to {}", victim.name())).refused(&[victim.name(), "down"]);
    is_online_on(n3, "web", "n3");
    assert_eq!(referee.end().several(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn an_address_that_a_stranger_uses_is_left_to_him_and_taken_when_he_is_gone() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, outsider] = cluster.all();
    let ip = |action: &str| {
        let address = format!("{ADDRESS}/24");
        let arguments = ["addr", action, &address, "dev", Network::First.interface()];
        assert!(outsider.host().command("ip").args(arguments).status().unwrap().success());
    };
    ip("add");
    n1.apply(FILE).ok();
    cluster.settled(&[n1, n2, n3]);
    let conflict = n1.tells(events::entry(1049).unwrap());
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
fn an_interface_that_is_set_down_costs_the_group_its_node_and_nothing_else() {
    let cluster = formed!(3 of 4);
    let referee = serving(&cluster, FILE);
    let [n1, _, n3, _] = cluster.all();
    let batch = online_on(n1, "batch");
    let arguments = ["link", "set", Network::First.interface(), "down"];
    assert!(n3.host().command("ip").args(arguments).status().unwrap().success());
    let owner = wait_for("the failover", || online_on(n1, "web").filter(|owner| owner != "n3"));
    assert_eq!(online_on(n1, "batch"), batch);
    is_online_on(n1, "web", &owner);
    assert_eq!(referee.end().several(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn a_node_that_is_cut_off_lets_go_and_does_not_claim_to_know_what_became_of_the_group() {
    let cluster = formed!(3 of 4);
    let referee = serving(&cluster, FILE);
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
    cluster.settled(&[n1, n2, n3]);
    is_online_on(n3, "web", &owner);
    assert_eq!(referee.end().several(), []);
}
