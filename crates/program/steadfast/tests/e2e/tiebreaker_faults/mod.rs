//! A passive tiebreaker that stops meeting its requirements, and the recovery from the split brain that can follow.

mod object_store;

use super::forecast::has_forecast;
use super::third_vote::{has_three_votes, set_tiebreaker, unmount, wait_until_tiebreaker_is_promoted};
use super::witness::{FILE, wait_online_on};
use crate::e2e::cluster::{Cluster, Node, eventually};
use api::{Phase, ProtectionState, Status};
use object_store::{ObjectStore, PORT};

fn ip_of(node: Node<'_>) -> String {
    node.address().rsplit_once(':').unwrap().0.to_owned()
}

fn write_keys(node: Node<'_>, name: &str) {
    node.sh(&format!("umask 077; printf 'access_key = a\\nsecret_key = b\\n' > /steadfast/{name}"));
}

fn set_command(server: Node<'_>, key: &str, keys: &str) -> String {
    format!("quorum set s3:http://{}:{PORT}/bucket/{key} --credentials /steadfast/{keys}", ip_of(server))
}

fn wait_until_protected(node: Node<'_>) {
    node.until("protection", |status| {
        has_three_votes(status) && has_forecast(status, ProtectionState::Protected, "")
    });
}

/// Makes a store on `n3` the tiebreaker of `n1` and `n2`, which run a group.
fn set_object_store(cluster: &Cluster) -> ObjectStore {
    let ([n1, n2, n3], mut store) = (cluster.all(), ObjectStore::default());
    store.listen_on(n3);
    write_keys(n1, "keys");
    write_keys(n2, "keys");
    n1.apply(FILE).ok();
    n1.ok(&set_command(n3, "vote", "keys"));
    wait_until_tiebreaker_is_promoted(n1);
    wait_until_protected(n2);
    store
}

fn has_alarm(status: &Status, words: &str) -> bool {
    status
        .alarms
        .iter()
        .any(|alarm| alarm.event == events::ThirdVoteUnusable::ENTRY.id && alarm.text.contains(words))
}

fn leader_and_follower<'c>(cluster: &'c Cluster, [n1, n2]: [Node<'c>; 2]) -> [Node<'c>; 2] {
    if cluster.wait_for_leader_among(&[n1, n2]).name() == n1.name() { [n1, n2] } else { [n2, n1] }
}

/// Returns a script that rolls the file share back to its current content.
fn take_snapshot(node: Node<'_>) -> String {
    format!(
        "cd /srv/shared; rm $(ls -r vote-0* | head -n -{})",
        node.sh("ls /srv/shared/vote-0* | wc -l").trim()
    )
}

#[test]
#[ignore = "cargo xtask test"]
fn refused_quorum_set_leaves_the_working_record() {
    let cluster = formed!(2 of 3);
    let ([n1, n2, n3], store) = (cluster.all(), set_object_store(&cluster));
    write_keys(n1, "new-keys");
    for key in ["vote", "other"] {
        n1.run(&set_command(n3, key, "new-keys")).refused(&["the test on n2 failed", "/steadfast/new-keys"]);
    }
    // The database refuses this command after all tests have passed.
    write_keys(n2, "new-keys");
    n1.run(&format!("{} --if-revision 1", set_command(n3, "vote", "new-keys"))).refused(&["revision"]);
    assert_eq!(store.keys(), ["/bucket/vote"]);
    let shown = n2.ok("quorum show --json");
    assert!(!shown.contains("replaced"), "{shown}");

    let [leader, follower] = leader_and_follower(&cluster, [n1, n2]);
    leader.host().kill().unwrap();
    wait_online_on(follower, follower);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn store_that_stops_honouring_if_match_is_noticed_by_the_next_probe() {
    let cluster = formed!(2 of 3);
    let ([n1, n2, n3], store) = (cluster.all(), set_object_store(&cluster));
    store.ignore_conditions(true);
    n1.until("no protection", |status| has_forecast(status, ProtectionState::Unprotected, "tiebreaker"));
    store.ignore_conditions(false);
    for node in [n1, n2] {
        node.until("the alarm outlasts the repair", |status| {
            has_alarm(status, "`steadfast quorum set` again")
        });
    }
    n1.ok(&set_command(n3, "vote", "keys"));
    wait_until_protected(n1);
}

#[test]
#[ignore = "cargo xtask test"]
fn store_that_has_just_stopped_honouring_if_match_gives_no_vote() {
    let cluster = formed!(2 of 3);
    let ([n1, n2, _], store) = (cluster.all(), set_object_store(&cluster));
    let [leader, follower] = leader_and_follower(&cluster, [n1, n2]);
    store.ignore_conditions(true);
    leader.host().kill().unwrap();
    eventually("the record to be invalidated", || follower.ok("quorum show --json").contains("invalidated"));
    follower.until("no quorum", |status| !status.quorum.has && status.quorum.votes == 3);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn forecast_notices_that_the_address_of_the_store_has_moved_to_a_node() {
    let cluster = formed!(2 of 3);
    let ([n1, n2, n3], mut store) = (cluster.all(), set_object_store(&cluster));
    let address = ip_of(n3);
    for node in [n1, n2] {
        store.listen_on(node);
        node.sh(&format!("ip address add {address}/32 dev lo"));
        let cause = format!("the tiebreaker is on {}, at its address {address}", node.name());
        n1.until("no protection", |status| has_forecast(status, ProtectionState::Unprotected, &cause));
        node.sh(&format!("ip address del {address}/32 dev lo"));
        wait_until_protected(n1);
    }
    let printed = n1.run(&set_command(n2, "second", "keys")).exited(0);
    assert!((printed.stdout + &printed.stderr).contains("is an address of n2"));
    n1.until("no protection", |status| {
        has_forecast(status, ProtectionState::Unprotected, "tiebreaker is on n2")
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn record_that_is_rolled_back_during_a_partition_gives_no_vote() {
    let cluster = formed!(2);
    let [leader, follower] = leader_and_follower(&cluster, set_tiebreaker(&cluster));
    let roll_back = take_snapshot(leader);
    cluster.cut_between(leader, follower);
    follower.until("the follower has read the newer record", |status| {
        status.membership.text.contains("is alive")
    });
    unmount(leader);
    follower.sh(&roll_back);
    eventually("the rollback to be noticed", || follower.ok("quorum show --json").contains("rolled back"));
    let status = follower.until("an alarm", |status| has_alarm(status, "rolled back"));
    assert!(!status.quorum.has && leader.status().quorum.has, "{status:?}");
}

/// Lets the nodes diverge in the case that no check prevents: `n2` has never read the newer record, and `n1` cannot reach
/// the file share. Each stores a configuration with its name. Returns the nodes, the one that has stopped first.
fn diverge(cluster: &Cluster) -> [Node<'_>; 2] {
    let [n1, n2] = set_tiebreaker(cluster);
    let roll_back = take_snapshot(n1);
    n2.kill();
    n1.until("one vote", |status| status.quorum.has && status.quorum.votes == 1);
    n1.apply(&format!("{FILE}# n1\n")).ok();
    cluster.cut_between(n1, n2);
    n1.sh("mount -t tmpfs none /srv/shared");
    n2.sh(&roll_back);
    n2.start();
    n2.until("one vote", |status| status.quorum.has && status.quorum.votes == 1);
    n2.apply(&format!("{FILE}# n2\n")).ok();

    // The record shows one of the leaders that it is superseded, although the partition lasts.
    n1.sh("umount /srv/shared");
    eventually("a node to stop", || has_diverged(&n1.status()) || has_diverged(&n2.status()));
    cluster.lab().heal().unwrap();
    if has_diverged(&n1.status()) { [n1, n2] } else { [n2, n1] }
}

fn has_diverged(status: &Status) -> bool {
    status.membership.phase == Phase::DatabaseUnusable
}

fn recover_after_both_have_stopped(cluster: &Cluster, keeps_first: bool) {
    let [first, second] = diverge(cluster);
    first.stop();
    first.start();
    first.until("the node stays stopped after a restart", has_diverged);
    let force = |lost: Node<'_>| format!("quorum force --lost {}", lost.name());
    first.run(&force(second)).refused(&["is running, and its database has not diverged"]);
    first.run("quorum force").refused(&[&force(second)]);
    // Both nodes stop only if their messages cross, which a test cannot arrange.
    second.stop();
    first.run(&force(second)).refused(&["--will-be-wiped"]);
    let marker = |node: Node<'_>| {
        let identity = node.identity();
        node.data_path(&format!("diverged-{}-{}", identity.cluster, identity.node))
    };
    second.write_file(&marker(second), first.read_file(&marker(first)));
    second.start();

    let [kept, other] = if keeps_first { [first, second] } else { [second, first] };
    other.until("the other node has stopped", has_diverged);
    let status = kept.until("the node has stopped", has_diverged);
    assert!(status.membership.next.unwrap().contains(&force(other)));
    kept.ok(&force(other));
    let configuration = format!("{FILE}# {}\n", kept.name());
    assert_eq!(kept.ok("export"), configuration);
    wait_online_on(kept, kept);
    assert_ne!(other.run(&force(kept)).code, Some(0), "only one side can be recovered");

    other.join(kept);
    kept.ok("quorum set dir:/srv/shared");
    wait_until_protected(other);
    assert_eq!(other.ok("export"), configuration);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn quorum_force_recovers_the_data_of_the_superseded_leader() {
    recover_after_both_have_stopped(&formed!(2), true);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn quorum_force_recovers_the_data_of_the_later_leader() {
    recover_after_both_have_stopped(&formed!(2), false);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn copy_of_the_share_on_one_node_loses_its_vote_until_the_tiebreaker_is_set_again() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.apply(FILE).ok();
    n1.ok("quorum set dir:/srv/shared");
    wait_until_tiebreaker_is_promoted(n1);
    wait_until_protected(n2);
    let versions = || n1.sh("ls /srv/shared/vote-0* | tail -n 1");
    let before = versions();
    wait_for_comparison("a comparison", || versions() != before);
    wait_until_protected(n2);

    n2.sh("mkdir /root/copy; cp /srv/shared/vote-0* /root/copy; mount --bind /root/copy /srv/shared");
    let is_reported = |node: Node<'_>| has_alarm(&node.status(), "do not use the same storage");
    wait_for_comparison("the alarm", || is_reported(n1) || is_reported(n2));
    n1.until("no protection", |status| has_forecast(status, ProtectionState::Unprotected, ""));
    // Either node may have disabled its record. The other one can still read its own.
    n1.run("quorum set dir:/srv/shared").refused(&["n2"]);
    n2.run("quorum set dir:/srv/shared").refused(&["n1"]);
    n2.sh("umount /srv/shared");
    // If the copy was disabled, the command changes nothing, and the next comparison ends the alarm.
    n1.ok("quorum set dir:/srv/shared");
    wait_until_tiebreaker_is_promoted(n1);
    for node in [n1, n2] {
        wait_until_protected(node);
        node.until("no alarm", |status| status.alarms.is_empty());
    }
}

/// A node compares the storage at its first check after a minute, which is longer than other waits may take.
fn wait_for_comparison(what: &str, condition: impl Fn() -> bool) {
    crate::e2e::cluster::wait_for_within(std::time::Duration::from_secs(180), what, || {
        condition().then_some(())
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn repeated_quorum_set_names_a_node_that_has_lost_the_share() {
    const SET: &str = "quorum set dir:/srv/shared";
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.ok(SET);
    wait_until_tiebreaker_is_promoted(n1);
    n2.until("three votes", |status| status.quorum.votes == 3);

    n2.sh("mount -t tmpfs none /srv/shared");
    n1.run(SET).refused(&["n2 cannot use it", "give n2 the same storage as n1"]);
    n2.sh("umount /srv/shared");
    let stderr = n1.run(SET).exited(0).stderr;
    assert!(stderr.contains("is already the tiebreaker"), "{stderr}");

    // The command does not wait for the periodic comparison to find a copy.
    n2.sh("mkdir /root/copy; cp /srv/shared/vote-0* /root/copy; mount --bind /root/copy /srv/shared");
    n1.run(SET).refused(&["n2"]);
    n2.run(SET).refused(&["n1"]);
}
