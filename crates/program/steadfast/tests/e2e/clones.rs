//! Two daemons with the same node identity: the cluster keeps the original and rejects the clone.

use super::third_vote::{has_three_votes, wait_until_tiebreaker_is_promoted};
use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use api::{NodeState, Phase};
use events::{
    DaemonStarted, DataDirectoryOutdated, DuplicateIdentity, DuplicateIdentityHere, Entry,
    OutdatedNodeRejected,
};

/// Copies the data directory of `from` to `to`, as cloning its disk would; `to` keeps its own addresses. The daemon of
/// `from` must be frozen or stopped, so that the copy is consistent.
fn clone_data_dir(from: Node<'_>, to: Node<'_>) {
    let files = ["identity.json", "incarnations.json", "cluster.redb", "events.redb"];
    for file in files {
        to.write_file(&to.data_path(file), from.read_file(&from.data_path(file)));
    }
    let own_name = format!("\"{}\"", to.name());
    to.configure(&to.default_config().replace(&own_name, &format!("\"{}\"", from.name())));
}

/// Asserts that the clone reports that it is a duplicate, responds to requests, and does not participate. The
/// events are those of the clone and of a member.
fn assert_clone_rejected(copy: Node<'_>, members: &[Node<'_>], [own_event, member_event]: [&Entry; 2]) {
    let status = copy.until("a duplicate", |status| status.membership.phase == Phase::Duplicate);
    assert!(!status.quorum.has, "{status:?}");
    // The clone logs its events under the name of the original node.
    eventually("the clone to log its rejection", || {
        !copy.events(&format!("--id {}", own_event.id)).is_empty()
    });
    copy.run("token create").refused(&["this daemon was rejected by"]);
    let has_reported = |member: &Node<'_>| !member.events_with_id(member_event.id).is_empty();
    eventually("a member to report the duplicate", || members.iter().any(has_reported));
    assert!(copy.daemon().is_running());
}

#[test]
#[ignore = "cargo xtask test"]
fn clone_of_running_node_is_rejected_without_disruption() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, copy] = cluster.all();
    cluster.wait_until_settled(&[n1, n2, n3]);
    // Freeze the daemon during the copy, as a snapshot of a virtual machine does.
    n2.daemon().freeze().unwrap();
    clone_data_dir(n2, copy);
    n2.daemon().thaw().unwrap();
    cluster.wait_until_settled(&[n1, n2, n3]);
    let calm = cluster.stability_snapshot();

    copy.start();
    assert_clone_rejected(copy, &[n1, n3], [DuplicateIdentityHere::ENTRY, DuplicateIdentity::ENTRY]);
    cluster.wait_until_settled(&[n1, n2, n3]);
    calm.assert_undisturbed();
    n2.apply("[cluster]\nname = \"shop\"\n# by the one that was first\n").ok();
    let seen = n1.status().nodes;
    assert_eq!(seen.len(), 3);
    assert_eq!(seen[1].networks[0].address, "10.99.0.2", "the clone's address must not be recorded");
}

#[test]
#[ignore = "cargo xtask test"]
fn outdated_clone_is_rejected_while_original_is_down() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, copy] = cluster.all();
    let previous = n2.wait_for_event(DaemonStarted::ENTRY).seq;
    n2.stop();
    clone_data_dir(n2, copy);
    n2.start();
    let started = wait_for("n2 to log its new start", || {
        n2.events_with_id(DaemonStarted::ENTRY.id).pop().filter(|event| event.seq > previous)
    });
    let incarnation = started.fields["incarnation"].as_str().expect("a string").as_bytes();
    eventually("the other nodes to store the new incarnation", || {
        [n1, n3].iter().all(|node| {
            let database = node.read_file(&node.data_path("cluster.redb"));
            database.windows(incarnation.len()).any(|window| window == incarnation)
        })
    });
    n2.host().kill().unwrap();
    n1.until("n2 is down", |status| status.nodes[1].state == NodeState::Down);

    copy.start();
    assert_clone_rejected(copy, &[n1, n3], [DataDirectoryOutdated::ENTRY, OutdatedNodeRejected::ENTRY]);
    let status = copy.status();
    assert!(status.membership.text.contains("the data directory is outdated"), "{}", status.membership.text);
    assert_eq!(n1.status().nodes[1].state, NodeState::Down, "the clone must not count as the node");
    n2.host().start().unwrap();
    n2.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
}

#[test]
#[ignore = "cargo xtask test"]
fn second_daemon_on_data_directory_fails_and_names_first() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let socket = n1.default_config().replace("steadfast.sock", "second.sock").replace("7400", "7401");
    n1.write_file("/steadfast/second.toml", socket);
    let second = n1.host().command(env!("CARGO_BIN_EXE_steadfast"));
    let second = second.args(["--config", "/steadfast/second.toml", "run"]).output().unwrap();
    assert_eq!(second.status.code(), Some(1));
    let stderr = String::from_utf8(second.stderr).unwrap();
    let first = String::from_utf8(n1.read_file(&n1.data_path("lock"))).unwrap();
    assert!(stderr.contains(&format!("(process {})", first.trim())), "{stderr}");
    assert!(stderr.contains("/steadfast/data") && stderr.contains("`data_dir`"), "{stderr}");
    assert!(n1.status().quorum.has, "the first daemon is unaffected");
}

/// Gives two nodes a file share witness, and copies the leader to the third host. Returns the leader, the follower and
/// the clone, which has not been started.
fn clone_leader_with_file_share(cluster: &Cluster) -> [Node<'_>; 3] {
    let [n1, n2, copy] = cluster.all();
    n1.ok("quorum set dir:/srv/shared");
    wait_until_tiebreaker_is_promoted(n1);
    let leader = cluster.wait_until_settled(&[n1, n2]);
    leader.until("three votes", has_three_votes);
    leader.daemon().freeze().unwrap();
    clone_data_dir(leader, copy);
    leader.daemon().thaw().unwrap();
    let leader = cluster.wait_until_settled(&[n1, n2]);
    leader.until("three votes", has_three_votes);
    [leader, if leader.name() == n1.name() { n2 } else { n1 }, copy]
}

fn assert_takeover(leader: Node<'_>, follower: Node<'_>) {
    leader.host().kill().unwrap();
    follower.until("the takeover", |status| {
        status.quorum.has && status.leader.as_deref() == Some(follower.name())
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn clone_of_the_leader_does_not_obtain_the_vote_of_a_file_share() {
    let cluster = formed!(2 of 3);
    let [leader, follower, copy] = clone_leader_with_file_share(&cluster);
    copy.start();
    assert_clone_rejected(
        copy,
        &[leader, follower],
        [DuplicateIdentityHere::ENTRY, DuplicateIdentity::ENTRY],
    );
    let start = copy.events(&format!("--id {}", DaemonStarted::ENTRY.id)).pop().unwrap().seq;
    let elections = copy.events("--id 20203");
    assert!(elections.iter().all(|event| event.seq < start), "{elections:?}");
    copy.host().kill().unwrap();
    assert_takeover(leader, follower);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn clone_that_reaches_only_the_file_share_is_reported_until_the_tiebreaker_is_set_again() {
    let cluster = formed!(2 of 3);
    let [leader, follower, copy] = clone_leader_with_file_share(&cluster);
    copy.sh("for peer in 0.1 0.2 1.1 1.2; do ip route add blackhole 10.99.$peer; done");
    copy.start();
    copy.until("the clone to obtain the vote", |status| status.quorum.has);
    let has_alarm = |status: &api::Status, text| status.alarms.iter().any(|alarm| alarm.text.contains(text));
    leader.until("the alarm", |status| has_alarm(status, "probably on a clone of a node"));
    let shown = leader.run("quorum show").exited(0);
    assert!(shown.stderr.contains("probably on a clone of a node"), "{}", shown.stderr);

    copy.host().kill().unwrap();
    leader.ok("quorum set dir:/srv/shared");
    for node in [leader, follower] {
        node.until("the repair", |status| status.alarms.is_empty() && has_three_votes(status));
    }
    // A write is committed only after the change of the voters that preceded it.
    leader.apply("[cluster]\nname = \"shop\"\n# after the repair\n").ok();
    assert_takeover(leader, follower);
}
