//! Edits and evictions while a node with an old database may run the group.

use super::{FILE, KEY, find_service_pid, read_history, start_pair, wait_for_alarm, wait_until_protected};
use crate::e2e::cluster::eventually;
use crate::e2e::failover::{assert_owners, online_on, wait_until_group_on};
use crate::e2e::witness::boot;

#[test]
#[ignore = "cargo xtask test"]
fn key_is_removed_and_added_and_the_group_renamed_without_an_interruption() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = cluster.all();
    let referee = start_pair(&cluster, FILE, n2);
    let before = (find_service_pid(n2), read_history(n2).incident_count);
    for file in [FILE.replace(KEY, ""), FILE.replace("\"web\"", "\"front\""), FILE.to_owned()] {
        n1.apply(&file).ok();
        cluster.wait_until_settled(&[n1, n2]);
    }
    wait_until_protected(n1, n2);
    assert_eq!((find_service_pid(n2), read_history(n2).incident_count), before);
    n2.apply(&FILE.replace(KEY, "")).ok();
    n1.host().kill().unwrap();
    eventually("the ordinary group to stop", || !n2.sh("ip -4 address").contains(".200/"));
    assert_owners(referee, &[2]);
}

#[test]
#[ignore = "cargo xtask test"]
fn address_joins_an_ordinary_group_only_when_the_absent_node_has_stored_the_edit() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = cluster.all();
    let referee = start_pair(&cluster, FILE, n1);
    n2.stop();
    let address = "[[group.resource]]\nname = \"ip\"";
    n1.apply(
        &FILE
            .replace(KEY, "")
            .replace(address, &format!("[[group]]\nname = \"other\"\npossible_owners = [\"n1\"]\n{address}")),
    );
    wait_for_alarm(n1, events::WithdrawalPending::ENTRY, "confirm-down n2");
    eventually("the address to be withheld", || n1.group("other").reason.contains("earlier configuration"));
    eventually("n1 to remove the address", || !n1.sh("ip -4 address").contains(".200/"));
    cluster.cut_between(n1, n2);
    n2.start();
    wait_until_group_on(n2, "web", "n2");
    assert_eq!(online_on(n1, "other"), None);
    cluster.lab().heal().unwrap();
    wait_until_group_on(n1, "other", "n1");
    assert_owners(referee, &[1, 2, 1]);

    n2.host().kill().unwrap();
    cluster.cut_between(n1, n2);
    boot(n2);
    n2.until("its database has the edit", |status| status.groups.len() == 3);
}

#[test]
#[ignore = "cargo xtask test"]
fn apply_warns_of_an_address_that_waits_for_an_absent_node_and_a_rollback_restores_it() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = cluster.all();
    let second = |host: u8| {
        format!(
            "[[group]]\nname = 'x'\n{KEY}resource = [{{ name = 'ip', type = 'ip-address', address = '10.99.0.{host}/24' }}]\n"
        )
    };
    drop(start_pair(&cluster, &format!("{FILE}{}", second(201)), n1).end());
    n2.host().kill().unwrap();
    n1.until("n2 is down", |status| status.nodes[1].state == api::NodeState::Down);
    let applied = n1.apply(&(FILE.replace(".200", ".202") + &second(200)));
    assert!(applied.stderr.contains("x/ip cannot start on n1: n2 may still run"), "{}", applied.stderr);
    eventually("the address to be withheld", || !n1.sh("ip -4 address").contains(".200/"));
    n1.ok("config rollback");
    eventually("the address to return", || n1.sh("ip -4 address").contains(".200/"));
}

#[test]
#[ignore = "cargo xtask test"]
fn eviction_of_a_possible_owner_needs_a_confirmation() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = cluster.all();
    let referee = start_pair(&cluster, FILE, n1);
    n2.host().kill().unwrap();
    n1.ok("node evict n2");
    wait_for_alarm(n1, events::WithdrawalPending::ENTRY, "delete its data directory");
    n1.ok("node confirm-down n2");
    n1.until("the alarm ends", |status| {
        status.alarms.iter().all(|it| it.event != events::WithdrawalPending::ENTRY.id)
    });
    assert_owners(referee, &[1]);
}
