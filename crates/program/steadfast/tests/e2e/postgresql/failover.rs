//! Failovers, switchovers and the in-sync set.

use super::{DATA_DIR, Shop, configuration, for_each_version, kept_dirs, power_on};
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::components::shelf::not_ready;
use crate::e2e::types::{monitor_pid, signal};
use rustix::process::Signal;

/// A switchover, then the loss of the new primary. Each former primary must rejoin by itself.
fn assert_failovers_lose_nothing(shop: &Shop) {
    let (primary, replica) = shop.wait_until_protected();
    shop.write_during(|| drop(primary.ok(&format!("group move db --to {}", replica.name()))));
    let (moved, _) = shop.wait_until_protected();
    assert_eq!(moved.name(), replica.name());
    assert_eq!(kept_dirs(primary), "", "a switchover needs no rewind");

    shop.write_during(|| moved.power_off());
    power_on(moved);
    assert_eq!(shop.wait_until_protected().0.name(), primary.name());
    assert!(!kept_dirs(moved).contains("replaced"), "the former primary was cloned again");
    shop.assert_no_row_is_lost();
}

#[test]
#[ignore = "cargo xtask test"]
fn database_survives_a_switchover_and_the_loss_of_its_primary() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let logs = shop.cluster.node(1).ok("logs db");
    for node in ["n1", "n2"] {
        assert!(
            logs.lines().any(|line| line.starts_with(node) && line.contains("starting PostgreSQL")),
            "{logs}"
        );
    }
    assert_failovers_lose_nothing(&shop);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn oldest_and_newest_postgresql_fail_over_and_rewind() {
    if std::env::var_os("STEADFAST_POSTGRESQL_BINS").is_none() {
        return lab::skip(test_name!(), "STEADFAST_POSTGRESQL_BINS names no other versions of PostgreSQL");
    }
    for_each_version(test_name!(), |shop| {
        shop.start_database("");
        assert_failovers_lose_nothing(shop);
        assert_diverged_primary_is_rewound(shop);
    });
}

/// Powers the primary off with WAL that its replica has not received.
pub(super) fn lose_primary_with_unreplicated_wal(shop: &Shop, primary: Node<'_>) {
    let diverge = "SET synchronous_commit = local; CREATE TABLE diverged ()";
    let sender = shop.query("SELECT pid FROM pg_stat_replication").unwrap();
    // With the daemon's monitor stopped too, the replica stays in the set however slow this machine is.
    primary.sh(&format!("kill -STOP {sender} $(pgrep -f 'steadfast monitor$')"));
    shop.query_node(primary, diverge).unwrap();
    primary.power_off();
    shop.assert_no_row_is_lost();
}

/// Powers the primary off, and lets the replica's lease expire before the failover, as a slow election can.
pub(super) fn lose_primary_and_restart_replica(primary: Node<'_>, replica: Node<'_>) {
    let daemon = replica.daemon().pid().cast_signed();
    // A frozen primary keeps the replica in the set, however slow this machine is.
    primary.daemon().freeze().unwrap();
    signal(daemon, Signal::STOP);
    primary.power_off();
    eventually("the replica's server to stop", || replica.sh("pgrep -x postgres || test $? = 1").is_empty());
    signal(daemon, Signal::CONT);
}

fn assert_diverged_primary_is_rewound(shop: &Shop) {
    let (primary, replica) = shop.wait_until_protected();
    lose_primary_with_unreplicated_wal(shop, primary);
    let before = kept_dirs(replica);
    power_on(primary);
    assert_eq!(shop.wait_until_protected().0.name(), replica.name());
    let kept = kept_dirs(primary);
    assert!(kept.contains("diverged-wal") && !kept.contains("replaced"), "{kept}");
    assert_eq!(kept_dirs(replica), before);
    assert_eq!(shop.query_node(primary, "SELECT to_regclass('diverged') IS NULL").as_deref(), Some("t"));
}

#[test]
#[ignore = "cargo xtask test"]
fn diverged_primary_is_rewound_and_a_crashed_server_restarts() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    assert_diverged_primary_is_rewound(&shop);
    for is_primary in [true, false] {
        let (primary, replica) = shop.wait_until_protected();
        let victim = if is_primary { primary } else { replica };
        let pid = || victim.sh(&format!("head -n 1 {DATA_DIR}/postmaster.pid || true"));
        let before = pid();
        shop.write_during(|| drop(victim.sh(&format!("kill -9 {before}"))));
        eventually("a new server", || ![before.as_str(), ""].contains(&pid().as_str()));
    }
    shop.wait_until_protected();
}

/// A rewind from a busy primary lacks the latest WAL, so the server is not consistent until it streams.
#[test]
#[ignore = "cargo xtask test --full"]
fn rewound_replica_rejoins_after_a_power_cut_during_its_first_start() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    lose_primary_with_unreplicated_wal(&shop, primary);
    shop.write_during(|| {
        power_on(primary);
        let label = format!("cat {DATA_DIR}/backup_label.old || true");
        eventually("the first start after the rewind", || primary.sh(&label).contains("pg_rewind"));
        primary.power_off();
    });
    power_on(primary);
    assert_eq!(shop.wait_until_protected().0.name(), replica.name());
    assert!(!kept_dirs(primary).contains("replaced"), "the former primary was cloned again");
}

#[test]
#[ignore = "cargo xtask test"]
fn stale_replica_waits_for_the_primary_or_for_consent() {
    let Some(shop) = Shop::start(test_name!(), 3, "") else { return };
    let (primary, _) = shop.wait_until_protected();
    let others = shop.cluster.others(primary);
    let block = "nft add table inet t; nft add chain inet t out '{ type filter hook output priority 0; }'
                 nft add rule inet t out tcp sport 5432 ip daddr != 10.99.0.100 ip saddr != 10.99.0.100 drop";
    shop.write_during(|| drop(primary.sh(block)));
    others.iter().for_each(|node| shop.wait_until_stale(*node));
    shop.wait_for_text("unprotected");
    primary.power_off();
    eventually("the loss to be recorded", || {
        shop.group_status()["owners"].as_array().is_some_and(|all| all.len() == 2)
    });
    shop.wait_for_text("--accept-data-loss");

    let command = format!("group promote db --on {}", others[0].name());
    assert_ne!(others[0].run(&command).code, Some(0));
    assert!(others[0].ok("group show db").contains("no primary"));
    others[0].run("group online db").refused(&["db has no primary", "--accept-data-loss"]);
    others[0].ok(&format!("{command} --accept-data-loss"));
    eventually("a write", || shop.insert_row());
    power_on(primary);
    assert_eq!(shop.wait_until_protected().0.name(), others[0].name());
    assert!(kept_dirs(primary).contains("replaced-1"), "the lost writes must be kept");
    primary.wait_for_event(events::ReplicaDataKept::ENTRY);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn promote_stale_prefers_availability() {
    let Some(shop) = Shop::form(test_name!(), 2) else { return };
    let text = configuration("").replacen(
        "[[group.resource]]",
        "[group.clones]\npromote_stale = true\n[[group.resource]]",
        1,
    );
    shop.cluster.node(1).apply(&text).ok();
    shop.create_table();
    let (primary, replica) = shop.wait_until_protected();
    primary.apply(&text.replace("data_directory", "synchronous_replicas = 0\ndata_directory")).ok();
    shop.wait_until_stale(replica);
    primary.power_off();
    eventually("a write", || shop.insert_row());
    replica.wait_for_event(events::PromotedWithLoss::ENTRY);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn primary_moves_to_a_replica_outside_the_in_sync_set() {
    let Some(shop) = Shop::start(test_name!(), 3, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    let third =
        shop.cluster.nodes().find(|node| ![primary.name(), replica.name()].contains(&node.name())).unwrap();
    shop.write_during(|| drop(primary.ok(&format!("group move db --to {}", third.name()))));
    assert_eq!(shop.wait_until_protected().0.name(), third.name());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn strict_primary_acknowledges_nothing_without_a_replica() {
    let Some(shop) = Shop::start(test_name!(), 2, "synchronous_strict = true") else { return };
    let (_, replica) = shop.wait_until_protected();
    replica.power_off();
    shop.wait_for_text("commits are blocked");
    std::thread::scope(|scope| {
        let insert = scope.spawn(|| shop.insert_row());
        let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        eventually("the commit to wait", || shop.query(waiting).as_deref() == Some("1"));
        assert!(!insert.is_finished());
        power_on(replica);
    });
    shop.assert_no_row_is_lost();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn database_outlasts_daemon_restarts_and_a_power_cut_of_all_nodes() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    let started = shop.query("SELECT pg_postmaster_start_time()");
    shop.write_during(|| drop(primary.ok("cluster upgrade")));
    assert_eq!(shop.query("SELECT pg_postmaster_start_time()"), started);
    shop.write_during(|| replica.power_off());
    power_on(replica);
    shop.wait_until_protected();
    shop.write_during(|| {
        [primary, replica].into_iter().for_each(|node| node.power_off());
        [replica, primary].into_iter().for_each(power_on);
    });
    shop.wait_until_protected();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn primary_that_outlives_its_daemon_and_monitor_returns_as_a_replica() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    for _ in 0..2 {
        let (primary, replica) = shop.wait_until_protected();
        let monitor = monitor_pid(primary).unwrap();
        signal(monitor, Signal::STOP);
        primary.kill();
        signal(monitor, Signal::KILL);
        shop.wait_until_stale(primary);
        shop.assert_no_row_is_lost();
        primary.start();
        let (next, former) = shop.wait_until_protected();
        assert_eq!((next.name(), former.name()), (replica.name(), primary.name()));
        shop.assert_no_row_is_lost();
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn hung_primary_is_killed_and_its_replica_is_promoted() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    shop.write_during(|| {
        primary.sh("pkill -STOP -x postgres");
        shop.wait_for_text("the server does not respond");
    });
    assert_eq!(shop.wait_until_protected().0.name(), replica.name());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn promotion_after_forced_quorum_needs_consent() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    shop.assert_no_row_is_lost();
    [shop.cluster.node(3), primary].into_iter().for_each(|node| node.power_off());
    replica.until("quorum is lost", |status| {
        !status.quorum.has && status.nodes.iter().any(|node| node.state == api::NodeState::Down)
    });
    replica.ok(&format!("quorum force --lost {0} --will-be-wiped {0}", primary.name()));
    replica.wait_for_event(events::ReplicaRecordDistrusted::ENTRY);
    shop.wait_for_text("may be stale, since quorum was forced");
    let promote = format!("group promote db --on {} --accept-data-loss", replica.name());
    eventually("the promotion", || replica.run(&promote).code == Some(0));
    shop.assert_no_row_is_lost();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replica_that_receives_no_heartbeats_is_promoted() {
    let Some(shop) = Shop::start(test_name!(), 3, "") else { return };
    let leader = shop.cluster.wait_until_settled(&shop.cluster.all::<3>());
    let [first, second] = shop.cluster.others(leader)[..] else { unreachable!("there are three nodes") };
    // After a switchover, the former primary is the replica that is in sync.
    for target in [first, second] {
        leader.ok(&format!("group move db --to {}", target.name()));
        shop.wait_until_protected();
    }
    shop.write_during(|| {
        for from in [leader, second] {
            let heartbeats = lab::Traffic::one_way(from.host(), first.host()).only(lab::Protocol::Udp);
            shop.cluster.lab().cut(heartbeats).unwrap();
        }
        first.until("it reports no quorum", |status| !status.quorum.has);
        second.sh(&format!("kill -9 $(head -n 1 {DATA_DIR}/postmaster.pid)"));
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn switchover_does_not_wait_for_a_hung_spare_replica() {
    // Without a timeout, only the cluster can end the WAL sender of that replica.
    let Some(shop) = Shop::start(test_name!(), 3, "settings = ['wal_sender_timeout = 0']") else { return };
    let (primary, replica) = shop.wait_until_protected();
    let spare = shop.cluster.others(primary).into_iter().find(|node| node.name() != replica.name()).unwrap();
    spare.sh("pkill -STOP -f 'postgres: .*walreceive[r]'");
    shop.write_during(|| drop(primary.ok(&format!("group move db --to {}", replica.name()))));
    let log = primary.sh("cat /run/steadfast/*/log/db+postgres*");
    assert!(log.contains("received fast shutdown") && !log.contains("received immediate shutdown"), "{log}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn only_current_instance_restarts_after_many_crashes() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    shop.write_during(|| replica.power_off());
    for _ in 0..5 {
        shop.write_during(|| {
            drop(primary.sh(&format!("kill -9 $(head -n 1 {DATA_DIR}/postmaster.pid)")));
        });
    }
    let drained = primary.run(&format!("node drain {}", primary.name()));
    assert!(drained.stderr.contains("warning: group db is down"), "{}", drained.stderr);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn standby_without_an_extension_library_is_not_ready() {
    let Some(shop) = Shop::start(test_name!(), 3, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    eventually("a baseline", || primary.run("baseline capture").code == Some(0));
    replica.sh("rm /usr/lib/postgresql/*/lib/hstore.so");
    eventually("the missing library to be reported", || {
        not_ready(primary, replica.name()).iter().any(|entry| entry.reason.contains("hstore.so"))
    });
    // The other replica takes its place in the in-sync set, and is the successor.
    shop.wait_until_stale(replica);
    let (_, successor) = shop.wait_until_protected();
    shop.write_during(|| primary.power_off());
    assert_eq!(shop.query_node(successor, "SELECT pg_is_in_recovery()").as_deref(), Some("f"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn switchover_after_many_writes_begins_with_a_checkpoint() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) =
            shop.start_database("settings = ['log_checkpoints = on', 'wal_level = logical']");
        shop.query("CREATE TABLE ballast AS SELECT repeat('x', 1000) FROM generate_series(1, 20000)")
            .unwrap();
        // Once the status shows this slot, the primary has also noticed the writes.
        shop.query("SELECT pg_create_logical_replication_slot('mark', 'pgoutput')").unwrap();
        shop.wait_for_text("missing_slots");
        shop.write_during(|| drop(primary.ok(&format!("group move db --to {}", replica.name()))));
        let logs = primary.ok(&format!("logs db --node {} --lines 500", primary.name()));
        let before_shutdown = logs.rsplit_once("received fast shutdown request").unwrap().0;
        let last_checkpoint = before_shutdown.rsplit_once("checkpoint starting:").unwrap().1;
        assert!(last_checkpoint.contains("checkpoint complete"), "{logs}");
        let buffers = last_checkpoint
            .split_once("wrote ")
            .and_then(|(_, rest)| rest.split(' ').next()?.parse::<u32>().ok());
        assert!(buffers > Some(1_000), "{logs}");
    });
}
