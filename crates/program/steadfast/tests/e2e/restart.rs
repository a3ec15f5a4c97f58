//! Nodes are killed at arbitrary moments and restart with every acknowledged write.

use crate::e2e::cluster::{Cluster, NAME, Node, eventually, wait_for};
use api::{CredentialInfo, NodeState, Phase};
use events::{NeitherJoinNorForm, NodeConfigurationChanged, QuorumRegained, UncleanStop};
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// Writes to all nodes in turn while `fault` runs, then checks that every node has every acknowledged write.
fn assert_no_acknowledged_write_is_lost(cluster: &Cluster, fault: impl FnOnce(&Acknowledged)) {
    let acknowledged = Acknowledged::default();
    let nodes: Vec<_> = cluster.nodes().collect();
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_credentials(&nodes, &acknowledged, &stop));
        // Stop the writer even if an assertion fails.
        let stop_guard = StopOnDrop(&stop);
        acknowledged.wait_for_more();
        fault(&acknowledged);
        acknowledged.wait_for_more();
        drop(stop_guard);
        writer.join().unwrap();
    });
    cluster.wait_until_settled(&nodes);
    let acknowledged = acknowledged.0.into_inner().unwrap();
    for node in nodes {
        let shown: Vec<CredentialInfo> = serde_json::from_str(&node.ok("credential list --json")).unwrap();
        let names: BTreeSet<String> = shown.into_iter().map(|shown| shown.name).collect();
        let lost: Vec<_> = acknowledged.difference(&names).collect();
        assert!(
            lost.is_empty(),
            "{} of {} are lost on {}: {lost:?}",
            lost.len(),
            acknowledged.len(),
            node.name()
        );
    }
}

/// Creates credentials until `stop` is set. Each is a separate record, so a lost write is detected later.
fn write_credentials(nodes: &[Node<'_>], acknowledged: &Acknowledged, stop: &AtomicBool) {
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let node = nodes[number % nodes.len()];
        let name = format!("w{number}");
        // The host may be down, in which case the lab fails to run the command.
        let ran = node.host().command(env!("CARGO_BIN_EXE_steadfast"));
        let ran = ran.args(["--socket", "/run/steadfast/steadfast.sock", "credential", "create", &name]);
        if ran.output().is_ok_and(|output| output.status.success()) {
            acknowledged.0.lock().unwrap().insert(name);
        }
    }
}

#[derive(Default)]
struct Acknowledged(Mutex<BTreeSet<String>>);

impl Acknowledged {
    fn count(&self) -> usize {
        self.0.lock().unwrap().len()
    }

    /// Waits until five more writes have been acknowledged.
    fn wait_for_more(&self) {
        let before = self.count();
        eventually("more acknowledged writes", || self.count() >= before + 5);
    }
}

struct StopOnDrop<'s>(&'s AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn kill_9_of_each_node_in_turn_loses_nothing_and_writes_continue() {
    let cluster = formed!(3);
    assert_no_acknowledged_write_is_lost(&cluster, |acknowledged| {
        for node in cluster.nodes() {
            node.kill();
            // The other two nodes continue.
            acknowledged.wait_for_more();
            node.start();
            node.until("a member again", |status| status.membership.phase == Phase::Member);
            node.wait_for_event(UncleanStop::ENTRY);
        }
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn kill_9_of_all_nodes_at_once_loses_nothing() {
    let cluster = formed!(3);
    assert_no_acknowledged_write_is_lost(&cluster, |acknowledged| {
        for _ in 0..3 {
            cluster.nodes().for_each(Node::kill);
            cluster.nodes().for_each(|node| node.start());
            acknowledged.wait_for_more();
        }
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn power_loss_on_all_hosts_at_once_loses_nothing() {
    let cluster = formed!(3);
    assert_no_acknowledged_write_is_lost(&cluster, |acknowledged| {
        for _ in 0..2 {
            std::thread::scope(|scope| {
                for node in cluster.nodes() {
                    scope.spawn(move || node.host().kill().unwrap());
                }
            });
            for node in cluster.nodes() {
                node.host().start().unwrap();
                node.start();
            }
            acknowledged.wait_for_more();
        }
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn node_without_peers_responds_reports_the_cause_and_keeps_retrying() {
    let cluster = in_process!(3);
    let [n1, n2, n3] = cluster.all();
    let before = n1.ok("export");
    for node in [n1, n2, n3] {
        node.power_off();
    }
    n1.power_on();
    n1.start();
    let text = "no quorum: 1 of 3 votes present, 2 needed; n2 not seen since this daemon started, \
                n3 not seen since this daemon started";
    let status = n1.until("no quorum", |status| status.membership.text == text);
    assert_eq!((status.membership.phase, status.cluster.as_deref()), (Phase::NoQuorum, Some(NAME)));
    assert_eq!(status.quorum.missing, ["n2", "n3"]);
    assert_eq!(status.nodes[0].state, NodeState::Isolated);
    assert_eq!(n1.ok("export"), before, "reads work without quorum");
    let event = n1.wait_for_event(NeitherJoinNorForm::ENTRY);
    assert_eq!(event.fields["cause"], text);
    assert!(event.fields["next"].as_str().unwrap().starts_with("start the missing nodes"), "{event:?}");
    assert!(n1.is_running());

    // The node regains quorum as soon as a peer returns.
    n3.power_on();
    n3.start();
    n1.until("a member again", |status| status.membership.phase == Phase::Member);
    n1.wait_for_event(QuorumRegained::ENTRY);
    assert_eq!(n1.ok("export"), before);
}

#[test]
#[ignore = "cargo xtask test"]
fn node_that_restarts_with_new_addresses_is_found_and_its_record_updated() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    let moved = cluster.others(cluster.wait_until_settled(&nodes))[0];
    moved.stop();
    let number = moved.host().number();
    let elsewhere = [("eth0", format!("10.99.0.10{number}")), ("eth1", format!("10.99.1.10{number}"))];
    let mut config = moved.default_config();
    for ((interface, to), network) in elsewhere.iter().zip(lab::Network::ALL) {
        let added = moved.host().command("ip").args(["addr", "add", &format!("{to}/24"), "dev", interface]);
        assert!(added.status().unwrap().success());
        config = config.replace(&moved.host().ipv4(network).to_string(), to);
    }
    moved.configure(&config);
    moved.start();
    cluster.wait_until_settled(&nodes);
    for node in nodes {
        node.until("the new addresses are shown", |status| {
            let shown = status.nodes.iter().find(|node| node.name == moved.name()).expect("a member");
            shown.networks.iter().map(|network| &network.address).eq(elsewhere.iter().map(|(_, to)| to))
        });
    }
    nodes[0].wait_for_event(NodeConfigurationChanged::ENTRY);
    moved.apply("[cluster]\nname = \"shop\"\n# from there\n").ok();
}

#[test]
#[ignore = "cargo xtask test"]
fn founder_killed_during_init_resumes_or_remains_a_non_member() {
    for _ in 0..5 {
        let cluster = hosts!(1);
        let [n1] = cluster.all();
        n1.start();
        let mut init = n1.spawn("init --name shop");
        // Kill the daemon as soon as the first file of the new cluster exists.
        wait_for("the first file", || {
            n1.within(|| std::fs::exists("/steadfast/data/cluster.redb")).ok()?.then_some(())
        });
        n1.kill();
        init.wait().unwrap();
        n1.start();
        if n1.status().cluster.is_some() {
            n1.until("formed", |status| status.quorum.has && status.nodes.len() == 1);
        } else {
            n1.ok("init --name shop");
        }
        n1.apply("[cluster]\nname = \"shop\"\n# whole\n").ok();
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn node_killed_during_join_becomes_a_member_or_its_token_stays_valid() {
    for delay_ms in [0, 5, 15, 30, 60, 120, 200] {
        let cluster = formed!(1 of 2);
        let [n1, n2] = cluster.all();
        let token = n1.token("");
        n2.start();
        let mut join = n2.spawn(&format!("join {} --token {token}", n1.address()));
        std::thread::sleep(std::time::Duration::from_millis(delay_ms));
        n2.kill();
        join.wait().unwrap();
        n2.start();
        if n2.status().cluster.is_none() {
            n2.join_with(n1, &token).ok();
        }
        n2.until("a full member", |status| status.membership.phase == api::Phase::Member);
        assert_eq!(n1.status().nodes.len(), 2);
        n2.apply("[cluster]\nname = \"shop\"\n# whole\n").ok();
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn graceful_shutdown_is_logged_without_errors() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    cluster.wait_until_settled(&nodes);
    for _ in 0..3 {
        for node in nodes {
            node.stop();
        }
        for node in nodes {
            node.start();
        }
        cluster.wait_until_settled(&nodes);
    }
    for node in nodes {
        let errors = node.events_with_id(events::DatabaseUnreadable::ENTRY.id);
        assert!(errors.is_empty(), "{errors:?}");
        assert!(node.events_with_id(events::NeitherJoinNorForm::ENTRY.id).is_empty());
        assert_eq!(node.events_with_id(events::DaemonStopped::ENTRY.id).len(), 3);
    }
}
