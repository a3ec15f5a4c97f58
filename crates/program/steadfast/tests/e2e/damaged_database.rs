//! A damaged or foreign database file is rejected and reported, and never overwritten. The node still responds, the
//! cluster keeps running, and the repair commands in the message work.

use crate::e2e::cluster::Node;
use api::{NodeState, Phase};
use events::{DatabaseForeign, DatabaseUnreadable, Entry, NeitherJoinNorForm};

const FILE: &str = "[cluster]\nname = \"shop\"\n# a mark to find again\n";
const MARK: &[u8] = b"a mark to find again";

/// Replaces the database of n3 with `damage(database of n3, database of n2)` while the daemon is stopped. Asserts that
/// n3 rejects the file and logs `entry`, and that the repair works.
fn assert_rejected_and_repaired(entry: &Entry, damage: impl FnOnce(Vec<u8>, Vec<u8>) -> Vec<u8>) {
    let cluster = in_process!(3);
    let nodes = cluster.all::<3>();
    let [n1, n2, n3] = nodes;
    n1.apply(FILE).ok();
    cluster.wait_until_settled(&nodes);
    n2.stop();
    n3.stop();
    let path = n3.data_path("cluster.redb");
    let damaged = damage(n3.read_file(&path), n2.read_file(&n2.data_path("cluster.redb")));
    n3.write_file(&path, &damaged);
    n2.start();

    n3.start();
    let status = n3.until("unusable database", |status| status.membership.phase == Phase::DatabaseUnusable);
    assert_eq!(status.database.state.as_str(), "unusable");
    let problem = status.database.reason.expect("a reason");
    assert!(problem.contains(&path), "{problem}");
    assert_eq!((status.cluster.as_deref(), status.quorum.has), (Some("shop"), false));
    assert!(n3.wait_for_event(entry).text.contains(&path));
    n3.wait_for_event(NeitherJoinNorForm::ENTRY);
    n3.apply(FILE).refused(&["steadfast node evict n3"]);
    assert_nothing_is_shown_as_empty(n3);

    // The other nodes treat n3 as down and keep running.
    n1.until("n3 is down", |status| status.nodes[2].state == NodeState::Down && status.quorum.has);
    n1.apply("[cluster]\nname = \"shop\"\n# without n3\n").ok();
    assert!(n3.read_file(&path) == damaged, "the file was modified");
    // The result is the same after a restart.
    n3.stop();
    n3.start();
    n3.until("unusable database again", |status| status.membership.phase == Phase::DatabaseUnusable);
    assert!(n3.read_file(&path) == damaged, "the file was modified");

    run_suggested_repair(n3, n1);
    cluster.wait_until_settled(&nodes);
    assert_eq!(n3.ok("export"), "[cluster]\nname = \"shop\"\n# without n3\n");
    let mut dirs = std::fs::read_dir(n3.data_path("")).unwrap().flatten().map(|entry| entry.path());
    let aside = dirs.find(|path| path.to_string_lossy().contains("set-aside")).expect("a backup");
    let kept = std::fs::read(aside.join("cluster.redb")).unwrap();
    assert!(kept == damaged, "the preserved file differs from the damaged file");
}

/// A node without its database must not answer as if the cluster had no groups, nodes, secrets and so on.
fn assert_nothing_is_shown_as_empty(broken: Node<'_>) {
    let status = broken.run("status").exited(1).stdout;
    assert!(status.contains("nodes and groups: unknown"), "{status}");
    assert!(!status.contains("no groups") && !status.contains("no alarms"), "{status}");
    broken.ok("status --json");
    let commands = [
        "group list",
        "group move web",
        "node list",
        "token list",
        "credential list",
        "secret list",
        "attribute list",
        "files status",
        "config history",
        "export",
        "plan",
        "check",
        "explain web",
        "logs web",
        "history",
    ];
    for command in commands {
        broken.run(command).refused(&["cluster.redb", "steadfast node evict n3"]);
    }
}

/// Runs the repair commands from the status of the broken node verbatim.
fn run_suggested_repair(broken: Node<'_>, member: Node<'_>) {
    let next = broken.status().membership.next.expect("repair commands");
    let commands: Vec<&str> = next.split('`').skip(1).step_by(2).collect();
    let [evict, token, join] = commands[..] else { panic!("expected three commands: {next}") };
    let arguments = |command: &str| command.strip_prefix("steadfast ").expect("a CLI command").to_owned();
    member.ok(&arguments(evict));
    let token = member.ok(&arguments(token));
    let join = arguments(join).replace("ADDRESS", &member.address());
    broken.run_with(&join, &token).ok();
}

/// Flips one bit in every occurrence of `text`.
fn flip_bits_in(mut bytes: Vec<u8>, text: &[u8]) -> Vec<u8> {
    let offsets: Vec<usize> =
        (0..bytes.len() - text.len()).filter(|at| bytes[*at..].starts_with(text)).collect();
    assert!(!offsets.is_empty(), "the mark is not in the file");
    offsets.into_iter().for_each(|at| bytes[at] ^= 0x10);
    bytes
}

#[test]
#[ignore = "cargo xtask test"]
fn truncated_database_is_rejected_and_preserved() {
    assert_rejected_and_repaired(DatabaseUnreadable::ENTRY, |bytes, _| bytes[..bytes.len() / 2].to_vec());
}

#[test]
#[ignore = "cargo xtask test"]
fn empty_database_is_rejected_and_preserved() {
    assert_rejected_and_repaired(DatabaseUnreadable::ENTRY, |_, _| Vec::new());
}

#[test]
#[ignore = "cargo xtask test"]
fn database_with_flipped_bit_is_rejected_and_preserved() {
    assert_rejected_and_repaired(DatabaseUnreadable::ENTRY, |bytes, _| flip_bits_in(bytes, MARK));
}

/// After an unclean shutdown, a damaged last transaction cannot be distinguished from a torn write. The node rolls that
/// transaction back, and the other nodes replicate it again.
#[test]
#[ignore = "cargo xtask test"]
fn damaged_last_transaction_after_crash_is_replicated_again() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    let follower = cluster.others(cluster.wait_until_settled(&nodes))[0];
    nodes[0].apply(FILE).ok();
    cluster.wait_until_settled(&nodes);
    follower.kill();
    let path = follower.data_path("cluster.redb");
    follower.write_file(&path, flip_bits_in(follower.read_file(&path), MARK));
    follower.start();
    let status = follower.until("the database is open or rejected", |status| {
        matches!(status.database.state.as_str(), "ok" | "unusable")
    });
    if status.membership.phase == Phase::DatabaseUnusable {
        run_suggested_repair(follower, cluster.others(follower)[0]);
    }
    cluster.wait_until_settled(&nodes);
    assert_eq!(follower.ok("export"), FILE);
}

#[test]
#[ignore = "cargo xtask test"]
fn file_of_other_program_is_rejected_and_preserved() {
    let foreign = b"SQLite format 3\0".repeat(4096);
    assert_rejected_and_repaired(DatabaseForeign::ENTRY, |_, _| foreign);
}

#[test]
#[ignore = "cargo xtask test"]
fn database_of_other_node_is_rejected_and_preserved() {
    assert_rejected_and_repaired(DatabaseForeign::ENTRY, |_, other| other);
}

#[test]
#[ignore = "cargo xtask test"]
fn single_node_recovers_when_database_is_restored() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.apply(FILE).ok();
    let revision = n1.status().revision;
    n1.kill();
    let path = n1.data_path("cluster.redb");
    let whole = n1.read_file(&path);
    n1.write_file(&path, &whole[..whole.len() / 2]);
    n1.start();
    n1.wait_for_event(DatabaseUnreadable::ENTRY);
    n1.write_file(&path, &whole);
    n1.until("a member again, without a restart", |status| {
        status.membership.phase == Phase::Member && status.revision >= revision
    });
    assert_eq!(n1.ok("export"), FILE);
}

#[test]
#[ignore = "cargo xtask test"]
fn missing_database_is_not_replaced_by_empty_one() {
    let cluster = in_process!(3);
    let [n1, _, n3] = cluster.all();
    n3.kill();
    std::fs::remove_file(n3.data_path("cluster.redb")).unwrap();
    n3.start();
    let status = n3.until("unusable database", |status| status.membership.phase == Phase::DatabaseUnusable);
    assert!(status.membership.text.contains("cluster.redb"), "{status:?}");
    n3.wait_for_event(DatabaseUnreadable::ENTRY);
    run_suggested_repair(n3, n1);
    cluster.wait_until_settled(&cluster.all::<3>());
}

#[test]
#[ignore = "cargo xtask test"]
fn damaged_identity_is_reported_and_preserved() {
    let cluster = in_process!(2);
    let [n1, n2] = cluster.all();
    n2.kill();
    let path = n2.data_path("identity.json");
    n2.write_file(&path, "{\"version\":1,");
    n2.start();
    let status = n2.until("unusable database", |status| status.membership.phase == Phase::DatabaseUnusable);
    assert!(status.membership.text.contains("identity.json is damaged"), "{status:?}");
    assert!(n2.wait_for_event(NeitherJoinNorForm::ENTRY).text.contains("identity.json"));
    assert_eq!(n2.read_file(&path), b"{\"version\":1,");
    assert_eq!(n1.status().cluster.as_deref(), Some("shop"));
}
