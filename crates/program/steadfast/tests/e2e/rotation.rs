//! `steadfast cluster rotate-keys`: without an outage, with members that are down, and against an evicted node.

use crate::e2e::backups::restore_on;
use crate::e2e::cluster::ask::{ClientCertificate, exchange, request};
use crate::e2e::cluster::{Node, eventually, wait_for};
use crate::e2e::components::shelf::{Shelf, not_ready, set_up_validated, sh};
use crate::e2e::credentials::{certificate_options, issue_credential, token_options};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::witness::{FILE, add_witness, wait_online_on, wait_until_witness_has_all_changes};
use api::KeyRotationStatus;
use model::stored::{Heartbeat, Identity};
use peer_network::tls::{authority, parse_chain, succession};
use std::io::{BufRead, BufReader, Read, Write};

pub(super) fn rotate_keys(node: Node<'_>) -> KeyRotationStatus {
    let rotation: KeyRotationStatus = serde_json::from_str(&node.ok("cluster rotate-keys --json")).unwrap();
    assert!(rotation.complete, "{rotation:?}");
    rotation
}

fn rotation_status(node: Node<'_>) -> KeyRotationStatus {
    serde_json::from_str(&node.ok("cluster rotate-keys --status --json")).unwrap()
}

fn wait_until_rotated(node: Node<'_>) {
    eventually("every member to have new keys", || {
        let rotation = rotation_status(node);
        rotation.complete && rotation.pending.is_empty()
    });
}

/// Sends `node` a heartbeat that is authenticated with the key in `identity`.
fn send_heartbeat(from: Node<'_>, identity: &Identity, node: Node<'_>) {
    let beat = Heartbeat {
        node: identity.node,
        incarnation: model::Incarnation([1; 8]),
        network: 0,
        sequence: 1,
        clock: model::Timestamp::default(),
        boot: model::Moment::default(),
    };
    let datagram = membership::datagram::seal(&identity.heartbeat_keys().unwrap().current, &beat);
    let address = node.address();
    from.within(|| std::net::UdpSocket::bind("0.0.0.0:0")?.send_to(&datagram, &address)).unwrap();
}

#[test]
#[ignore = "cargo xtask test"]
fn rotation_interrupts_nothing_and_makes_the_previous_keys_useless() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, client] = cluster.all();
    n1.apply(FILE).ok();
    n1.ok("group move web --to n1");
    wait_online_on(n1, n1);
    issue_credential(n1, client, "alice", "");
    issue_credential(n1, client, "bob", "--certificate");
    n1.run_with("secret set db", "open-sesame").ok();
    let (token, before) = (n1.token(""), [n1, n2, n3].map(Node::identity));
    assert!(n2.ok("cluster rotate-keys --status").contains("have not been rotated"));
    let (stability, pid) = (cluster.stability_snapshot(), n1.sh("pgrep -x sleep"));

    let remote =
        |proof: &str, command: &str| client.run(&format!("{command} --server {} {proof}", n2.address()));
    let report = remote(&token_options("alice"), "cluster rotate-keys").ok();
    assert!(
        ["is complete", "\n  alice\n  bob\n", "\n  db\n"].iter().all(|it| report.contains(it)),
        "{report}"
    );
    stability.assert_undisturbed();
    assert_eq!(n1.sh("pgrep -x sleep"), pid);
    assert!(n1.events_with_id(events::HeartbeatRejected::ENTRY.id).is_empty());

    for (name, proof) in [("alice", token_options("alice")), ("bob", certificate_options("bob"))] {
        assert_ne!(remote(&proof, "status").code, Some(0), "{name} trusts only the previous CA");
        client.write_file(&format!("/tmp/{name}/ca.pem"), &report);
        remote(&proof, "status").ok();
    }
    n1.run_with("secret set db", "another value").ok();
    eventually("the secret to leave the list", || rotation_status(n1).secrets.is_empty());

    for (node, old) in [n1, n2, n3].into_iter().zip(&before) {
        let new = node.identity();
        assert!(
            new.key != old.key
                && new.heartbeat_key != old.heartbeat_key
                && report.contains(&new.ca_certificate)
        );
        let proof = ClientCertificate { certificate: &old.certificate, key: old.key.expose_secret() };
        let stream = client.connect(&n2.address(), &new.ca_certificate, Some(&proof));
        assert_eq!(exchange(stream, &request("POST", "/peer/v1/members", "", "")).status, 401);
    }
    eventually("n2 to reject the previous heartbeat key", || {
        send_heartbeat(client, &before[2], n2);
        !n2.events_with_id(events::HeartbeatRejected::ENTRY.id).is_empty()
    });
    client.start();
    client.join_with(n1, &token).refused(&["does not belong to the cluster that issued this token"]);
    n1.power_off();
    eventually("a takeover", || online_on(n2, "web").is_some_and(|owner| owner != "n1"));
}

#[test]
#[ignore = "cargo xtask test"]
fn rotation_outlasts_its_leader_who_then_restores_the_quorum() {
    let cluster = in_process!(3);
    let leader = cluster.wait_until_settled(&cluster.all::<3>());
    let others = cluster.others(leader);
    let mut command = leader.spawn("cluster rotate-keys");
    wait_for("the rotation to begin", || rotation_status(others[0]).began);
    leader.kill();
    command.wait().unwrap();
    eventually("the rotation to complete", || rotation_status(others[0]).complete);

    others[1].kill();
    others[0].until("no quorum", |status| !status.quorum.has);
    assert!(others[0].run("cluster rotate-keys --status").exited(0).stderr.contains("may be stale"));
    assert!(rotation_status(others[0]).stale);
    leader.start();
    eventually("quorum", || !rotation_status(others[0]).stale);
    others[1].start();
    wait_until_rotated(leader);
    cluster.wait_until_settled(&cluster.all::<3>());
}

#[test]
#[ignore = "cargo xtask test"]
fn node_that_missed_a_rotation_forms_a_quorum_and_a_new_node_replays_several() {
    let cluster = in_process!(3 of 5);
    let [n1, n2, n3, n4, n5] = cluster.all();
    let backup = n1.ok("backup -");
    n3.kill();
    n1.until("quorum without n3", |status| status.quorum.has && status.quorum.present == 2);
    assert_eq!(rotate_keys(n1).pending, ["n3"]);
    n2.run("cluster rotate-keys")
        .refused(&["the previous rotation has not reached n3", "steadfast node evict"]);
    n1.kill();
    n3.start();
    n3.until("it is a member again", |status| status.membership.phase == api::Phase::Member);
    wait_until_rotated(n3);
    n1.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    let id = events::HeartbeatRejected::ENTRY.id;
    assert_eq!([n1, n2, n3].map(|node| node.events_with_id(id)).concat(), []);

    for node in [n2, n3] {
        assert_eq!(rotate_keys(node).pending, [""; 0]);
    }
    n4.start();
    n4.join(n1);
    cluster.wait_until_settled(&[n1, n2, n3, n4]);
    assert_eq!(parse_chain(&n4.identity().certificate).unwrap().len(), 1, "it adopted no earlier rotation");
    assert_eq!(restore_on(n5, &backup).unconfirmed, ["n1", "n2", "n3"]);
}

#[test]
#[ignore = "cargo xtask test"]
fn witness_catches_up_with_a_rotation_and_its_log_stays_readable_for_a_node_that_missed_one() {
    let cluster = in_process!(2 of 3);
    let [n1, n2, witness] = add_witness(&cluster);
    witness.power_off();
    n1.until("the witness is down", |status| status.quorum.present == 2 && status.quorum.has);
    assert_eq!(rotate_keys(n1).pending, ["n3"]);
    witness.power_on();
    witness.start_witness();
    wait_until_rotated(n1);
    n1.until("three votes again", |status| status.quorum.votes == 3 && status.quorum.present == 3);

    n2.power_off();
    n1.until("one vote", |status| status.quorum.votes == 1 && status.quorum.has);
    assert_eq!(rotate_keys(n1).pending, ["n2"]);
    witness.power_off();
    n1.apply(FILE).ok();
    assert!(n1.ok("status").contains("lacks the latest changes"));
    witness.power_on();
    witness.start_witness();
    wait_until_witness_has_all_changes(n1);
    n1.power_off();
    n2.power_on();
    n2.start();
    eventually("n2 to take over", || n2.run("quorum force --lost n1 --will-be-wiped n1").code == Some(0));
    assert_eq!(n2.ok("export"), FILE);
    wait_until_rotated(n2);
}

#[test]
#[ignore = "cargo xtask test"]
fn baselines_stay_valid_with_a_new_signing_key() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    let signers = n1.ok("baseline signer list --json");
    rotate_keys(n1);
    assert_ne!(n1.ok("baseline signer list --json"), signers);
    assert_eq!((n2.status().baseline.generation, n2.status().alarms), (Some(1), Vec::new()));
    sh(n3, "rm /usr/lib/helped/libhelper.so.4.0");
    eventually("the baseline to be enforced", || !not_ready(n1, "n3").is_empty());
}

#[test]
#[ignore = "cargo xtask test"]
fn published_key_is_listed_until_it_is_replaced() {
    let cluster = formed!(1);
    let n1 = cluster.node(1);
    let group = |name| {
        format!(
            "[[group]]\nname = '{name}'\nfiles = ['/etc/{name}']\n\
             [[group.resource]]\nname = '{name}-app'\ntype = 'dummy'\n"
        )
    };
    let publish = |group: &str, file: &str, certificate: &str, key: &str| {
        let block = |label, body| format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
        n1.sh(&format!("rm -f /etc/{group}/*.pem"));
        let pem = block("CERTIFICATE", certificate) + &block("PRIVATE KEY", key);
        n1.write_file(&format!("/etc/{group}/{file}"), pem);
        n1.ok(&format!("files publish {group} --skip-drill"));
    };
    let listed = || rotation_status(n1).published_keys.into_iter().map(|key| key.path).collect::<Vec<_>>();
    n1.sh("mkdir /etc/web /etc/later; echo 'port 443' >/etc/web/settings");
    n1.apply(&format!("[cluster]\nname = 'shop'\n{}{}", group("web"), group("later"))).ok();
    for group in ["web", "later"] {
        wait_until_group_on(n1, group, "n1");
    }
    publish("web", "site.pem", "AAAA", "BBBB");
    let report = n1.ok("cluster rotate-keys");
    assert!(report.contains("GROUP`):\n  /etc/web/site.pem of group web\nalso change"), "{report}");

    publish("web", "renewed.pem", "CCCC", "BBBB");
    publish("later", "site.pem", "DDDD", "EEEE");
    assert_eq!(listed(), ["/etc/web/renewed.pem"]);
    publish("web", "renewed.pem", "CCCC", "FFFF");
    assert_eq!(listed(), [""; 0]);
}

/// Requests the member list on a connection that stays open, and returns the body of a rejection.
fn request_members(connection: &mut BufReader<impl Read + Write>) -> Result<(), String> {
    let request = request("POST", "/peer/v1/members", "", "").replace("connection: close\r\n", "");
    connection.get_mut().write_all(request.as_bytes()).unwrap();
    let lines = connection.by_ref().lines().map(Result::unwrap);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap()];
    connection.read_exact(&mut body).unwrap();
    if head[0].contains(" 200 ") { Ok(()) } else { Err(String::from_utf8(body).unwrap()) }
}

#[test]
#[ignore = "cargo xtask test"]
fn peer_is_identified_after_its_handshake_once_its_previous_certificate_is_known() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, n4] = cluster.all();
    n3.kill();
    n1.until("quorum without n3", |status| status.quorum.has && status.quorum.present == 2);
    n4.start();
    n4.join(n1);
    let (old, new) = (n4.identity(), authority::generate_self_signed(&"n4".parse().unwrap()).unwrap());
    let chain = succession::extend_chain(&old.certificate, &old.key, &new.certificate, &new.key).unwrap();
    [n1, n2, n4].into_iter().for_each(Node::kill);

    n3.start();
    let proof = ClientCertificate { certificate: &chain, key: new.key.expose_secret() };
    let mut connection = BufReader::new(n4.connect(&n3.address(), &old.ca_certificate, Some(&proof)));
    assert!(request_members(&mut connection).is_err(), "n3 does not know n4");
    let _daemons = [n1, n2].map(Node::start_no_wait);
    eventually("n3 to identify n4", || request_members(&mut connection).is_ok());
}

#[test]
#[ignore = "cargo xtask test"]
fn delayed_request_with_a_previous_certificate_is_rejected_as_replaced() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    let old = n2.identity();
    let proof = ClientCertificate { certificate: &old.certificate, key: old.key.expose_secret() };
    let mut connection = BufReader::new(n2.connect(&n1.address(), &old.ca_certificate, Some(&proof)));
    assert_eq!(request_members(&mut connection), Ok(()));
    rotate_keys(n1);
    assert!(request_members(&mut connection).unwrap_err().contains("replaced by a rotation"));
}
