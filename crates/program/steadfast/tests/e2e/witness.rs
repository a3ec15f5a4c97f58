//! Two nodes and a witness on a third machine.

use crate::e2e::cluster::ask::{ClientCertificate, exchange, request};
use crate::e2e::cluster::{Cluster, Node, eventually};
use api::{NodeState, Phase};

/// The comment marks the text of the configuration, and `open-sesame` a secret in a parameter.
pub(super) const FILE: &str = "# nobody reads this but nodes\n[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\n\
                    [[group.resource]]\nname = \"app\"\ntype = \"process\"\n\
                    command = [\"/bin/sh\", \"-c\", \"exec sleep 1000 # open-sesame\"]\n";

/// Joins `n3` as the witness of the cluster of `n1` and `n2`.
pub(super) fn add_witness(cluster: &Cluster) -> [Node<'_>; 3] {
    let [n1, n2, n3] = cluster.all();
    n3.start_witness();
    let token = n1.token("--witness");
    let stderr = n3.join_with(n1, &token).exited(0).stderr;
    assert!(stderr.contains("n3") && stderr.contains("as a voter"), "{stderr}");
    for node in [n1, n2] {
        // During joint consensus, `status` shows three votes although n1 cannot be lost yet. The leader confirms the
        // join only after the membership change is committed.
        eventually("the join of the witness to be confirmed", || {
            let joins = node.events_with_id(events::NodeJoined::ENTRY.id);
            joins.iter().any(|event| event.fields["node"] == n3.name())
        });
        node.until("three votes", |status| status.quorum.votes == 3 && status.quorum.present == 3);
    }
    [n1, n2, n3]
}

/// Waits until `node` reports the group as online on `owner`.
pub(super) fn wait_online_on(node: Node<'_>, owner: Node<'_>) {
    node.until("the group is online", |status| {
        let group = status.groups.iter().find(|group| group.name == "web");
        group.is_some_and(|group| {
            group.state.as_str() == "online" && group.owner.as_deref() == Some(owner.name())
        })
    });
}

/// The only voter acknowledges a change without waiting for the witness.
pub(super) fn wait_until_witness_has_all_changes(only_voter: Node<'_>) {
    only_voter.until("the witness has all changes", |status| {
        status.quorum.witness.as_ref().is_some_and(|witness| witness.ends_with("has all changes"))
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn survivor_outlasts_the_loss_of_its_peer_and_the_witness_and_a_restart() {
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = add_witness(&cluster);
    n1.apply(FILE).ok();
    n1.run("group move web --to n1").exited(0);
    wait_online_on(n1, n1);

    n1.host().kill().unwrap();
    wait_online_on(n2, n2);
    let alone = n2.until("one vote", |status| status.quorum.votes == 1);
    assert!(alone.quorum.witness.is_some_and(|witness| witness.contains("standby")));

    n3.host().kill().unwrap();
    n2.until("the witness is reported down", |status| status.alarms.iter().any(|alarm| alarm.node == "n3"));
    wait_online_on(n2, n2);
    n2.apply(&FILE.replace("1000", "1001")).ok();
    n2.kill();
    n2.start();
    wait_online_on(n2, n2);

    for back in [n1, n3] {
        back.host().start().unwrap();
    }
    n1.start();
    n3.start_witness();
    n1.until("three votes again", |status| status.quorum.votes == 3 && status.quorum.present == 3);
    eventually("n1 has caught up", || n1.ok("export") == FILE.replace("1000", "1001"));
}

#[test]
#[ignore = "cargo xtask test"]
fn either_node_can_shut_down_gracefully_while_the_witness_is_down() {
    let cluster = in_process!(2 of 3);
    let [n1, n2, n3] = add_witness(&cluster);
    n1.apply(FILE).ok();
    n3.power_off();
    for (stopped, stays) in [(n1, n2), (n2, n1)] {
        stays.until("both vote", |status| status.quorum.present == 2 && status.quorum.has);
        stopped.stop();
        let status = stays.until("the remaining node is the only voter", |status| status.quorum.votes == 1);
        assert!(status.quorum.has, "{status:?}");
        wait_online_on(stays, stays);
        assert!(stays.events_with_id(events::QuorumLost::ENTRY.id).is_empty());
        stopped.start();
        // The node is a learner while the witness is down, so the other node does not depend on it.
        stopped.until("the node has rejoined", |status| status.quorum.has);
        n3.power_on();
        n3.start_witness();
        stays.until("three votes again", |status| status.quorum.votes == 3 && status.quorum.present == 3);
        n3.power_off();
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn outdated_node_gets_no_quorum_from_the_witness() {
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = add_witness(&cluster);
    n1.host().kill().unwrap();
    n2.until("one vote", |status| status.quorum.votes == 1);
    n2.apply(FILE).ok();
    n2.host().kill().unwrap();

    n1.host().start().unwrap();
    n1.start();
    n1.until("n1 has reached the witness", |status| status.quorum.present == 2);
    for _ in 0..50 {
        let status = n1.status();
        assert!(!status.quorum.has && status.groups.is_empty(), "{status:?}");
    }
    n2.host().start().unwrap();
    n2.start();
    n1.until("three votes again", |status| status.quorum.has && status.quorum.votes == 3);
    eventually("n1 has caught up", || n1.ok("export") == FILE);
    assert!(n3.daemon().is_running());
}

#[test]
#[ignore = "cargo xtask test"]
fn restarted_witness_names_no_leader_that_it_has_not_heard_from() {
    let cluster = in_process!(2 of 3);
    let [n1, n2, n3] = add_witness(&cluster);
    n2.stop();
    n1.until("one vote", |status| status.quorum.votes == 1);
    wait_until_witness_has_all_changes(n1);
    n3.until("the witness follows n1", |status| status.membership.text.contains("(leader: n1)"));
    n3.power_off();
    n1.power_off();
    n2.start();
    n3.power_on();
    n3.start_witness();
    let status = n3.until("the database is open", |status| status.membership.text.contains("leader"));
    assert!(status.membership.text.contains("(no leader)"), "{}", status.membership.text);
}

#[test]
#[ignore = "cargo xtask test"]
fn witness_stores_neither_the_configuration_nor_the_ca_key() {
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = add_witness(&cluster);
    n1.apply(FILE).ok();
    // Wait until the change has been replicated.
    let revision = n1.status().revision;
    n3.until("the witness is running", |status| status.membership.phase == Phase::Witness);
    n2.until("n2 has the configuration", |status| status.revision >= revision);
    let find = |secret: &str| {
        let found = n3.host().command("grep").args(["-rlaF", "--", secret, "/steadfast"]).output().unwrap();
        String::from_utf8(found.stdout).unwrap()
    };
    assert!(!find("heartbeat_key").is_empty(), "the search must find a string that is present");
    for secret in ["open-sesame", "nobody reads this", "ca_key", "secret_hash"] {
        assert_eq!(find(secret), "", "{secret}");
    }

    // The witness certificate authorizes consensus requests only.
    let output =
        n3.host().command("sh").args(["-c", "cat /steadfast/data/*/identity.json"]).output().unwrap();
    let identity = model::stored::Versioned::<model::stored::Identity>::decode(&output.stdout).unwrap();
    let proof = ClientCertificate { certificate: &identity.certificate, key: identity.key.expose_secret() };
    for path in ["/peer/v1/propose", "/peer/v1/events", "/peer/v1/members", "/peer/v1/order", "/v1/export"] {
        let stream = n3.connect(&n1.address(), &identity.ca_certificate, Some(&proof));
        let response = exchange(stream, &request("POST", path, "", "{}"));
        assert!(matches!(response.status, 403 | 405), "{path}: {response:?}");
    }
    n1.wait_for_event(events::CallerNotAuthorized::ENTRY);

    // The witness rejects a node's other requests with a problem document.
    let stream = n1.connect_to_witness(&n3.address());
    let response = exchange(stream, &request("POST", "/peer/v1/events", "", "{}"));
    assert_eq!((response.status, response.problem().kind), (404, api::ProblemKind::NotFound));
}

#[test]
#[ignore = "cargo xtask test"]
fn witness_tokens_and_the_limit_of_one_witness_are_enforced() {
    let cluster = in_process!(2 of 4);
    let [n1, _, n3, n4] = cluster.all();
    let token = n1.token("--witness");
    n4.start();
    n4.join_with(n1, &token).refused(&["this token is for a witness"]);
    n4.stop();
    join_witness(n3, n1, &token);
    n4.start_witness();
    let second = n1.token("--witness");
    n4.join_with(n1, &second)
        .refused(&["the cluster already has the witness `n3`", "steadfast node evict n3"]);
    n4.run("export").refused(&["this is a witness"]);
    n3.run("group list").refused(&["n3 is a witness"]);

    n1.run("node evict n3").exited(0);
    n3.until("n3 reports its eviction", |status| status.membership.text.contains("it was evicted"));
    n4.join_with(n1, &second).ok();
    let status = n1.until("n4 is a voter", |status| status.quorum.votes == 3 && status.quorum.has);
    assert!(status.quorum.witness.is_some_and(|witness| witness.starts_with("n4")));
    assert!(status.nodes.iter().all(|node| node.state == NodeState::Up && node.name != "n4"));
    let token = n1.token("--witness");
    eventually("n3 rejoins after the eviction of n4", || {
        n1.run("node evict n4");
        n3.join_with(n1, &token).code == Some(0)
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn third_node_joins_and_leaves_while_the_group_runs() {
    let cluster = in_process!(2 of 4);
    let [n1, n2, n3, n4] = cluster.all();
    let token = n1.token("--witness");
    join_witness(n3, n1, &token);
    n1.apply(FILE).ok();
    n1.run("group move web --to n1").exited(0);
    let before = n1.group("web").generation;
    let votes = |node: Node<'_>, is_standby: bool| {
        node.until("three votes", |status| {
            let witness = status.quorum.witness.as_deref().unwrap_or_default();
            status.quorum.votes == 3
                && status.quorum.present == 3
                && witness.contains("standby") == is_standby
        })
    };
    votes(n1, false);

    n4.start();
    n4.join(n1);
    votes(n2, true);
    n3.power_off();
    n2.power_off();
    n1.until("two of three nodes have quorum", |status| status.quorum.has && status.quorum.present == 2);
    n3.power_on();
    n3.start_witness();
    n2.power_on();
    n2.start();
    votes(n1, true);
    // A node sends heartbeats before its database is open, and the eviction needs the vote of n2.
    n2.until("quorum", |status| status.quorum.has);

    n1.ok("node evict n4");
    votes(n2, false);
    wait_online_on(n2, n1);
    assert_eq!(n1.group("web").generation, before, "the group was interrupted");
}

fn join_witness(witness: Node<'_>, node: Node<'_>, token: &str) {
    witness.start_witness();
    witness.join_with(node, token).ok();
}

/// Boots a host and starts its daemon, without any runtime state.
pub(super) fn boot(node: Node<'_>) {
    node.power_on();
    node.start();
}

#[test]
#[ignore = "cargo xtask test"]
fn only_voter_waits_for_confirmation_after_a_reboot() {
    let cluster = in_process!(2 of 3);
    let [n1, n2, n3] = add_witness(&cluster);
    n2.power_off();
    n1.until("one vote", |status| status.quorum.votes == 1);
    n3.power_off();
    n1.power_off();

    boot(n1);
    let waits =
        n1.until("n1 waits", |status| status.membership.text.contains("confirms that it was not replaced"));
    assert!(waits.membership.next.is_some_and(|next| next.contains("steadfast quorum force --lost n2")));
    n1.wait_for_event(events::ConfirmationAwaited::ENTRY);
    // A restart of the daemon does not end the wait.
    n1.kill();
    n1.start();
    for _ in 0..30 {
        assert!(!n1.status().quorum.has);
    }
    boot(n2);
    n1.until("n1 has quorum", |status| status.quorum.has);
}

#[test]
#[ignore = "cargo xtask test"]
fn forced_quorum_recovers_changes_from_the_witness_and_evicts_the_lost_node() {
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = add_witness(&cluster);
    n1.run("quorum force --lost n2").refused(&["there is nothing to force"]);
    n2.host().kill().unwrap();
    n1.until("one vote", |status| status.quorum.votes == 1);
    n1.apply(FILE).ok();
    wait_until_witness_has_all_changes(n1);
    n3.until("the witness is on standby", |status| status.membership.text.contains("is on standby"));
    n1.host().kill().unwrap();

    boot(n2);
    n2.until("no quorum", |status| status.quorum.present == 2 && !status.quorum.has);
    n2.run("quorum force").refused(&["list each node that is permanently lost", "quorum force --lost n1"]);
    n2.run("quorum force --lost n1").exited(0);
    assert_eq!(n2.ok("export"), FILE, "the change that only the witness had must survive");
    wait_online_on(n2, n2);
    n2.wait_for_event(events::QuorumForced::ENTRY);
    assert!(n3.status().membership.text.contains("is not a member of any cluster"));

    boot(n1);
    n1.until("n1 is evicted", |status| status.membership.phase == Phase::Evicted);
    wait_online_on(n2, n2);
    n1.join(n2);
    n3.join_with(n2, &n2.token("--witness")).ok();
    n1.until("three votes again", |status| status.quorum.votes == 3 && status.quorum.has);
}

#[test]
#[ignore = "cargo xtask test"]
fn forced_quorum_without_a_witness_requires_will_be_wiped() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.apply(FILE).ok();
    n1.host().kill().unwrap();
    n2.until("no quorum", |status| !status.quorum.has && status.quorum.missing == ["n1"]);
    n2.run("quorum force --lost n1").refused(&["wipe", "--will-be-wiped n1"]);
    n2.run("quorum force --lost n1 --will-be-wiped n1").exited(0);
    wait_online_on(n2, n2);
    assert_eq!(n2.status().nodes.len(), 1);
}
