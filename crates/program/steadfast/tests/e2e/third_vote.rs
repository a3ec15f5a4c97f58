//! Two nodes with a file share witness: a directory that both mount.

use super::witness::{FILE, boot, wait_online_on};
use crate::e2e::cluster::{Cluster, Node, eventually};
use api::{Phase, Status, TiebreakerStatus};
use lab::Traffic;

/// All hosts of a lab share this directory.
const WITNESS_LOCATION: &str = "dir:/srv/shared";

/// Makes the shared directory the tiebreaker of `n1` and `n2`.
pub(super) fn set_tiebreaker(cluster: &Cluster) -> [Node<'_>; 2] {
    let [n1, n2] = cluster.all();
    n1.run(&format!("quorum set {WITNESS_LOCATION}")).exited(0);
    wait_until_tiebreaker_is_promoted(n1);
    n1.until("three votes", has_three_votes);
    n2.until("three votes", has_three_votes);
    [n1, n2]
}

/// Waits until the first promotion of a storage tiebreaker is committed. `status` already counts its vote during joint
/// consensus, in which a majority of the previous voters is still required.
pub(super) fn wait_until_tiebreaker_is_promoted(node: Node<'_>) {
    eventually("the tiebreaker to be promoted", || {
        let promotions = node.events(&format!("--id {}", events::VoterPromoted::ENTRY.id));
        promotions.iter().any(|event| event.fields["node"] == "third-vote")
    });
}

pub(super) fn has_three_votes(status: &Status) -> bool {
    status.quorum.votes == 3 && status.quorum.present == 3 && status.quorum.has
}

/// Simulates the loss of the file server for one node.
pub(super) fn unmount(node: Node<'_>) {
    node.sh("umount -l /srv/shared");
}

fn has_alarm(status: &Status) -> bool {
    status.alarms.iter().any(|alarm| alarm.event == events::ThirdVoteUnusable::ENTRY.id)
}

#[test]
#[ignore = "cargo xtask test"]
fn survivor_outlasts_the_loss_of_its_peer_and_the_file_share_and_a_restart() {
    let cluster = formed!(2);
    let [n1, n2] = set_tiebreaker(&cluster);
    n1.apply(FILE).ok();
    n1.run("group move web --to n1").exited(0);
    wait_online_on(n1, n1);

    n1.host().kill().unwrap();
    wait_online_on(n2, n2);
    let alone = n2.until("one vote", |status| status.quorum.votes == 1);
    assert!(alone.quorum.witness.is_some_and(|witness| witness.contains("standby")));

    unmount(n2);
    n2.until("the file share is reported unusable", has_alarm);
    n2.wait_for_event(events::ThirdVoteUnusable::ENTRY);
    wait_online_on(n2, n2);
    n2.apply(&FILE.replace("1000", "1001")).ok();
    n2.kill();
    n2.start();
    wait_online_on(n2, n2);

    n2.host().kill().unwrap();
    boot(n2);
    boot(n1);
    n1.until("three votes again", has_three_votes);
    eventually("n1 has caught up", || n1.ok("export") == FILE.replace("1000", "1001"));
}

#[test]
#[ignore = "cargo xtask test"]
fn outdated_node_gets_no_quorum_from_the_file_share_and_the_last_voter_resumes() {
    let cluster = formed!(2);
    let [n1, n2] = set_tiebreaker(&cluster);
    n1.host().kill().unwrap();
    n2.until("one vote", |status| status.quorum.votes == 1);
    n2.apply(FILE).ok();
    n2.host().kill().unwrap();

    boot(n1);
    n1.until("n1 has reached the file share", |status| status.quorum.present == 2);
    for _ in 0..50 {
        let status = n1.status();
        assert!(!status.quorum.has && status.groups.is_empty(), "{status:?}");
    }
    n1.host().kill().unwrap();

    // The file share confirms that n2 was not replaced.
    boot(n2);
    wait_online_on(n2, n2);
    boot(n1);
    n1.until("three votes again", has_three_votes);
    eventually("n1 has caught up", || n1.ok("export") == FILE);
}

#[test]
#[ignore = "cargo xtask test"]
fn leader_continues_when_the_link_between_the_nodes_is_cut() {
    let cluster = formed!(2);
    let [n1, n2] = set_tiebreaker(&cluster);
    let leader = if n1.status().leader.as_deref() == Some("n1") { n1 } else { n2 };
    let other = if leader.name() == "n1" { n2 } else { n1 };
    leader.apply(FILE).ok();
    leader.run(&format!("group move web --to {}", other.name())).exited(0);

    let is_running = || other.try_sh("pgrep -fx 'sleep 1000'").code == Some(0);
    eventually("the program runs on the other node", is_running);
    cluster.lab().cut(Traffic::between(n1.host(), n2.host())).unwrap();
    wait_online_on(leader, leader);
    other.until("the other node has lost quorum", |status| !status.quorum.has);
    eventually("the program has stopped on the other node", || !is_running());
    assert_eq!(leader.status().leader.as_deref(), Some(leader.name()), "the leader must not change");
    cluster.lab().heal().unwrap();
    leader.until("three votes again", has_three_votes);
    wait_online_on(other, leader);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn emptied_file_share_has_no_vote_until_it_is_set_again() {
    let cluster = formed!(2);
    let [n1, n2] = set_tiebreaker(&cluster);
    n1.sh("rm -rf /srv/shared/*");
    let lost = n2.until("the missing record is reported", has_alarm);
    assert!(lost.quorum.has, "both nodes are up");
    let shown: Option<TiebreakerStatus> = serde_json::from_str(&n2.ok("quorum show --json")).unwrap();
    assert!(shown.unwrap().problem.unwrap().contains("the vote record is missing"));
    n2.run(&format!("quorum set {WITNESS_LOCATION}")).exited(0);
    n2.until("three votes again", has_three_votes);

    n1.run("quorum clear").exited(0);
    n1.until("the leader is the only voter", |status| {
        status.quorum.votes == 1 && status.quorum.witness.is_none()
    });
    n1.run("quorum clear").refused(&["no storage or fence tiebreaker is configured"]);
    n1.run("quorum show").exited(0);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn read_only_file_share_raises_an_alarm_on_the_affected_node_until_it_is_repaired() {
    let cluster = formed!(2);
    let [n1, n2] = set_tiebreaker(&cluster);
    let is_read_only = |status: &Status| status.alarms.iter().any(|alarm| alarm.text.contains("read-only"));
    n2.sh("mount -o remount,bind,ro /srv/shared");
    assert!(has_alarm(&n2.until("the failed write is reported", is_read_only)));
    n2.wait_for_event(events::ThirdVoteUnusable::ENTRY);
    assert!(n2.ok("quorum show --json").contains("a write failed"));
    assert!(!is_read_only(&n1.status()), "n1 can write");
    n2.sh("mount -o remount,bind,rw /srv/shared");
    n2.until("the alarm clears", |status| !has_alarm(status));
}

#[test]
#[ignore = "cargo xtask test"]
fn unusable_tiebreaker_location_is_rejected() {
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = cluster.all();
    n1.run("quorum set /mnt/nas").refused(&["must begin with `dir:`, `s3:` or `disk:`"]);
    n1.run("quorum set dir:/not/there").refused(&["/not/there"]);
    n1.run("quorum set s3:http://10.0.0.9/bucket/vote").refused(&["credentials"]);
    unmount(n2);
    n1.run(&format!("quorum set {WITNESS_LOCATION}"))
        .refused(&["on n2", "the location refers to different storage"]);
    n1.sh("mount -o remount,bind,ro /srv/shared");
    n1.run(&format!("quorum set {WITNESS_LOCATION}")).refused(&["ead-only"]);
    n1.sh("mount -o remount,bind,rw /srv/shared");
    assert!(n1.status().quorum.witness.is_none(), "no tiebreaker may be set");

    n3.start_witness();
    n3.join_with(n1, &n1.token("--witness")).ok();
    n1.run(&format!("quorum set {WITNESS_LOCATION}")).refused(&["witness n3", "node evict n3"]);
}

#[test]
#[ignore = "cargo xtask test"]
fn forced_quorum_retires_the_file_share_and_evicts_the_lost_node() {
    let cluster = formed!(2);
    let [n1, n2] = set_tiebreaker(&cluster);
    n1.apply(FILE).ok();
    n2.until("n2 has the configuration", |status| !status.groups.is_empty());
    n2.host().kill().unwrap();
    n1.until("one vote", |status| status.quorum.votes == 1);
    n1.host().kill().unwrap();

    boot(n2);
    n2.until("no quorum", |status| status.quorum.present == 2 && !status.quorum.has);
    n2.run("quorum force --lost n1").exited(0);
    wait_online_on(n2, n2);

    boot(n1);
    n1.until("n1 is evicted", |status| status.membership.phase == Phase::Evicted);
    wait_online_on(n2, n2);
    n1.join(n2);
    n1.run(&format!("quorum set {WITNESS_LOCATION}")).exited(0);
    n2.until("three votes again", has_three_votes);
}
