//! A lost node whose group waits for confirmation: it is confirmed at once, or evicted and replaced under its name.

use crate::e2e::cluster::eventually;
use crate::e2e::failover::{online_on, wait_until_group_on};
use api::NodeState;
use events::{NodeConfirmedDown, TakeoverNotSafe};
use std::time::Duration;

/// Long enough for a daemon to notice that it has stalled, and shorter than the lease.
const STALL: Duration = Duration::from_millis(600);

/// Nothing protects `db`, so it is not taken over automatically.
const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "db"
preferred_owners = ["n3"]
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/sleep", "1000"]
exclusive = "process"

[[group]]
name = "batch"
[[group.resource]]
name = "job"
type = "dummy"
"#;

#[test]
#[ignore = "cargo xtask test"]
fn confirm_down_releases_the_groups_of_the_former_member_but_not_of_the_new_one() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "db", "n3");
    let wait_for_alarm = |name: &str| {
        n1.until(&format!("db waits for {name}"), |status| {
            status.alarms.iter().any(|alarm| alarm.event == TakeoverNotSafe::ENTRY.id && alarm.node == name)
        });
    };
    n3.host().kill().unwrap();
    wait_for_alarm("n3");
    n1.ok("node evict n3");
    wait_for_alarm("n3");

    n3.host().start().unwrap();
    n3.within(|| std::fs::remove_dir_all(n3.data_path("")).unwrap());
    n3.start();
    n3.join(n1);
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_for_alarm("n3-former-3");
    n1.ok("group move batch --to n3");
    let generation = || n1.group("batch").generation;
    let before = generation();
    assert_eq!(online_on(n1, "db"), None);
    assert!(n1.ok("explain db").contains("n3-former-3"));
    assert!(n1.ok("preview confirm-down n3-former-3").contains("db"));

    let stderr = n2.run("node confirm-down n3").exited(0).stderr;
    assert!(stderr.contains("n3-former-3") && stderr.contains("released groups: db"), "{stderr}");
    wait_until_group_on(n1, "db", "n3");
    assert_eq!(n2.wait_for_event(NodeConfirmedDown::ENTRY).fields["groups"], "db");
    assert_eq!((online_on(n1, "batch").as_deref(), generation()), (Some("n3"), before));
    // Until n2 has applied the release, it resolves the name to the former member.
    cluster.wait_until_settled(&[n1, n2, n3]);
    n2.run("node confirm-down n3").refused(&["it is sending heartbeats"]);
    n2.ok("node confirm-down n3-former-3");
}

/// A leader that still counts the node as up would give the released group back to it.
#[test]
#[ignore = "cargo xtask test"]
fn confirm_down_on_a_follower_waits_until_the_leader_has_noticed_the_loss() {
    let cluster = formed!(3);
    let [leader, follower, owner] = cluster.all();
    leader.apply(FILE).ok();
    wait_until_group_on(follower, "db", "n3");
    cluster.cut_between(follower, owner);
    follower.until("the follower has lost the owner", |status| {
        status.nodes.iter().any(|it| it.state == NodeState::Down)
    });
    owner.host().kill().unwrap();
    // A stall restarts the leader's failure detection timeout. The follower stalls too, so that it starts no election.
    [follower, leader].iter().for_each(|node| node.host().freeze().unwrap());
    std::thread::sleep(STALL);
    [leader, follower].iter().for_each(|node| node.host().thaw().unwrap());
    eventually("the confirmation to be accepted", || follower.run("node confirm-down n3").code == Some(0));
    eventually("the takeover", || online_on(follower, "db").is_some_and(|node| node != "n3"));
}
