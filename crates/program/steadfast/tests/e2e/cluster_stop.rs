//! `steadfast cluster stop` and `start`, and the simultaneous shutdown of all daemons.

use crate::e2e::cluster::{Cluster, Node, WAIT_TIMEOUT, eventually};
use crate::e2e::failover::wait_until_group_on;
use crate::e2e::witness::add_witness;
use api::GroupState;
use serde_json::Value;

/// `app` needs `stop_s` seconds to stop, and depends on `db`. Both append a line to `/run/log` when they are ready and
/// when they have stopped.
fn configuration(owner: Node<'_>, stop_s: u32) -> String {
    let group = |name: &str, keys: &str, stop_s: u32| {
        let script = format!(
            "trap 'sleep {stop_s}; echo {name} stopped >>/run/log; exit' TERM; echo {name} ready >>/run/log; \
             while :; do sleep 1 & wait; done"
        );
        format!(
            "[[group]]\nname = \"{name}\"\npreferred_owners = [\"{}\"]\n{keys}\n[[group.resource]]\nname = \"main\"\n\
             type = \"process\"\ncommand = [\"/bin/sh\", \"-c\", \"{script}\"]\n",
            owner.name()
        )
    };
    format!(
        "[cluster]\nname = \"shop\"\n{}{}",
        group("db", "", 0),
        group("app", "start_after = [\"db\"]", stop_s)
    )
}

pub(super) fn read_log(node: Node<'_>) -> String {
    node.within(|| std::fs::read_to_string("/run/log")).unwrap_or_default()
}

fn start_groups(owner: Node<'_>, stop_s: u32) {
    owner.apply(&configuration(owner, stop_s)).ok();
    wait_until_group_on(owner, "app", owner.name());
    eventually("both services to be ready", || read_log(owner).matches("ready").count() == 2);
}

#[track_caller]
fn assert_stopped_in_order(owner: Node<'_>) {
    let log = read_log(owner);
    assert!(log.ends_with("ready\napp stopped\ndb stopped\n"), "{log}\n{}", owner.daemon().log());
}

#[track_caller]
pub(super) fn wait_for_exit(nodes: &[Node<'_>]) {
    for daemon in nodes.iter().map(|node| node.daemon()) {
        assert_eq!(daemon.wait(WAIT_TIMEOUT).unwrap().code(), Some(0), "{}", daemon.log());
    }
}

/// Sends SIGTERM to the daemons on all hosts, the owner's last.
fn assert_shutdown_lets_services_finish(cluster: &Cluster, owner: Node<'_>, stop_s: u32) {
    start_groups(owner, stop_s);
    let nodes = [cluster.others(owner), vec![owner]].concat();
    nodes.iter().for_each(|node| node.daemon().terminate().unwrap());
    wait_for_exit(&nodes);
    assert_stopped_in_order(owner);
}

#[test]
#[ignore = "cargo xtask test"]
fn stopped_cluster_stays_stopped_until_it_is_started() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    start_groups(n1, 0);
    assert!(n1.run("cluster stop --dry-run").exited(3).stdout.contains("the cluster is stopped"));
    assert!(n1.ok("preview cluster-stop").contains("app stops"));
    n1.run("cluster stop --dry-run --no-wait").exited(2);
    n1.ok("cluster stop");
    assert_stopped_in_order(n1);
    let again: Value = serde_json::from_str(&n1.ok("cluster stop --json")).unwrap();
    assert!(
        again["revision"].is_u64() && n1.events_with_id(events::ClusterStopRequested::ENTRY.id).len() == 1
    );
    n1.run("group online app").refused(&["the cluster is stopped", "steadfast cluster start"]);
    let applied = n1.run_with("apply --wait --file -", &configuration(n1, 1)).exited(0);
    assert!(applied.stderr.contains("app/main is neither validated nor started"), "{applied:?}");
    assert!(!applied.stdout.contains("is restarted"), "{applied:?}");
    n1.ok("group offline app");

    n1.stop();
    n1.start();
    let status = n1.until("a plan", |status| {
        status.groups.first().is_some_and(|group| group.reason.contains("steadfast cluster start"))
    });
    assert!(status.stopped && status.alarms.is_empty(), "{status:?}");
    assert!(n1.run("cluster start").exited(0).stderr.contains("app is offline"));
    let states: Vec<_> = n1.status().groups.iter().map(|group| group.state).collect();
    assert_eq!(states, [GroupState::Online, GroupState::Offline]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn cluster_start_fails_with_the_name_of_a_group_that_cannot_run() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let broken =
        "[[group]]\nname = 'bad'\n[[group.resource]]\nname = 'a'\ntype = 'process'\ncommand = ['/bin/hs']\n";
    let text = configuration(n1, 0);
    n1.run_with("apply --wait --file -", &format!("{text}{broken}")).exited(1);
    n1.run("cluster start").refused(&["only 2 of 3 groups are online", "bad is", "steadfast explain bad"]);
    n1.ok("group offline bad");
    n1.ok("cluster start");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn cluster_stop_fails_with_the_name_of_a_group_in_maintenance() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    start_groups(n1, 0);
    n1.ok("maintenance on db");
    n1.run("cluster stop").refused(&["db is online", "maintenance"]);
    n1.ok("maintenance off db");
    n1.ok("cluster stop");
    assert_stopped_in_order(n1);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn slow_service_finishes_when_three_daemons_shut_down_at_once() {
    let cluster = formed!(3);
    let leader = cluster.wait_until_settled(&cluster.all::<3>());
    assert_shutdown_lets_services_finish(&cluster, cluster.others(leader)[0], 8);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn slow_service_finishes_when_two_daemons_shut_down_at_once() {
    for (has_witness, owner_leads) in [(true, false), (true, true), (false, false), (false, true)] {
        let cluster = if has_witness { formed!(2 of 3) } else { formed!(2) };
        if has_witness {
            add_witness(&cluster);
        }
        let nodes = [cluster.node(1), cluster.node(2)];
        let leader = cluster.wait_until_settled(&nodes);
        let owner = nodes.into_iter().find(|node| (node.name() == leader.name()) == owner_leads).unwrap();
        assert_shutdown_lets_services_finish(&cluster, owner, 8);
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn last_needed_voter_waits_for_an_owner_that_shuts_down_later() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    start_groups(n3, 8);
    n1.stop();
    n2.daemon().terminate().unwrap();
    n3.until("n2 is shutting down", |status| status.nodes[1].state == api::NodeState::Draining);
    n3.daemon().terminate().unwrap();
    wait_for_exit(&[n2, n3]);
    assert_stopped_in_order(n3);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn group_stops_after_its_dependent_on_another_node_when_all_daemons_shut_down() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    let db_node = cluster.wait_until_settled(&nodes);
    let app_node = cluster.others(db_node)[0];
    let quoted = |node: Node<'_>| format!("[\"{}\"]", node.name());
    let text = configuration(app_node, 8).replacen(&quoted(app_node), &quoted(db_node), 1);
    db_node.apply(&text.replace("stopped >>", "stopped $(date +%s%N) >>")).ok();
    eventually("both services to be ready", || {
        read_log(db_node) == "db ready\n" && read_log(app_node) == "app ready\n"
    });
    // A start that is still in progress would be cancelled, without a graceful stop.
    wait_until_group_on(db_node, "app", app_node.name());
    nodes.iter().for_each(|node| node.daemon().terminate().unwrap());
    wait_for_exit(&nodes);
    let stopped_at_ns = |node: Node<'_>| {
        let log = read_log(node);
        let time = log.split_once("stopped ").and_then(|(_, time)| time.trim().parse::<u64>().ok());
        time.unwrap_or_else(|| panic!("{log}\n{}", node.daemon().log()))
    };
    assert!(stopped_at_ns(app_node) < stopped_at_ns(db_node), "{}", db_node.daemon().log());

    nodes.iter().for_each(|node| node.start());
    eventually("both services to start again", || {
        nodes.iter().map(|node| read_log(*node).matches("ready").count()).sum::<usize>() == 4
    });
}

/// The stop takes longer than all fixed timeouts of the shutdown.
#[test]
#[ignore = "cargo xtask test --full"]
fn shutdown_waits_for_a_stop_of_several_minutes() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let timeouts = "type = \"process\"\nstop_timeout = \"5m\"\noffline_within = \"6m\"";
    n1.apply(&configuration(n1, 160).replace("type = \"process\"", timeouts)).ok();
    wait_until_group_on(n1, "app", "n1");
    eventually("both services to be ready", || read_log(n1).matches("ready").count() == 2);
    n1.daemon().terminate().unwrap();
    assert_eq!(n1.daemon().wait(WAIT_TIMEOUT * 5).unwrap().code(), Some(0));
    assert_stopped_in_order(n1);
}
