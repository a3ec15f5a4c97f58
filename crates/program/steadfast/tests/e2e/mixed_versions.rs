//! Rolling upgrades of a cluster from a released version to the current one.
//!
//! The released binary is not in the repository. `STEADFAST_RELEASED` names a directory that contains it as `steadfast`
//! or `steadfast.xz`. Without the variable, these tests are reported as skipped.

use crate::e2e::cluster::{Cluster, NAME, Node, eventually, wait_for};
use crate::e2e::failover::{FILE, online_on, start_serving, wait_until_group_on};
use crate::e2e::reconfiguration::{takeover_ms, wait_until_gated};
use crate::e2e::witness;
use crate::released::read_state;
use api::{CredentialInfo, Phase, TokenInfo};
use lab::Referee;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use tempfile::TempDir;

/// The released binary, in a directory that is visible to the hosts.
pub(crate) struct Released {
    pub(crate) program: PathBuf,
    _unpacked: Option<TempDir>,
}

impl Released {
    /// The latest release, 0.4.0. Skips the test if `STEADFAST_RELEASED` is not set.
    pub(crate) fn find(test: &str) -> Option<Self> {
        Self::from_variable(test, "STEADFAST_RELEASED")
    }

    /// Version 0.3.0. Skips the test if `STEADFAST_THIRD_RELEASE` is not set.
    pub(crate) fn find_third(test: &str) -> Option<Self> {
        Self::from_variable(test, "STEADFAST_THIRD_RELEASE")
    }

    /// Version 0.2.0. Skips the test if `STEADFAST_SECOND_RELEASE` is not set.
    pub(crate) fn find_second(test: &str) -> Option<Self> {
        Self::from_variable(test, "STEADFAST_SECOND_RELEASE")
    }

    fn from_variable(test: &str, variable: &str) -> Option<Self> {
        let Some(dir) = std::env::var_os(variable).map(PathBuf::from) else {
            lab::machine_lacks(test, &format!("released program ({variable})"));
            return None;
        };
        let program = dir.join("steadfast");
        if program.exists() {
            return Some(Self { program, _unpacked: None });
        }
        let unpacked = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        // A witness runs the program as an unprivileged user.
        fs::set_permissions(unpacked.path(), Permissions::from_mode(0o755)).unwrap();
        let program = unpacked.path().join("steadfast");
        let packed = File::open(dir.join("steadfast.xz")).unwrap();
        let mut content = lzma_rust2::XzReader::new(io::BufReader::new(packed), true);
        io::copy(&mut content, &mut File::create(&program).unwrap()).unwrap();
        fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
        Some(Self { program, _unpacked: Some(unpacked) })
    }

    /// Forms a cluster of three released daemons and starts a group, whose address the fourth host watches.
    fn start_cluster(&self, cluster: &Cluster) -> Referee {
        let [n1, n2, n3, _] = cluster.all();
        for node in [n1, n2, n3] {
            node.start_program(&self.program);
        }
        n1.ok(&format!("init --name {NAME}"));
        n2.join(n1);
        n3.join(n1);
        cluster.wait_until_settled(&[n1, n2, n3]);
        start_serving(cluster, FILE)
    }

    /// Restarts a node with the released binary. Returns its stored state.
    fn restart(&self, node: Node<'_>) -> Value {
        node.stop();
        let stored = stored_state(node);
        node.start_program(&self.program);
        stored
    }
}

/// Restarts a node with the current binary. Returns its stored state.
fn upgrade(node: Node<'_>) -> Value {
    node.stop();
    let stored = stored_state(node);
    node.start();
    stored
}

/// Acknowledged writes, which every node must have.
struct AcknowledgedWrites {
    credentials: BTreeSet<String>,
    /// The number of unused tokens, including those that existed before.
    tokens: usize,
    file: String,
}

fn unused_tokens(node: Node<'_>) -> usize {
    let tokens: Vec<TokenInfo> = serde_json::from_str(&node.ok("token list --json")).unwrap();
    tokens.iter().filter(|token| token.used_by.is_none()).count()
}

impl AcknowledgedWrites {
    fn new(node: Node<'_>) -> Self {
        Self { credentials: BTreeSet::new(), tokens: unused_tokens(node), file: FILE.to_owned() }
    }

    /// Makes several kinds of changes through each node, and moves the group to each node.
    fn write_on_all(&mut self, cluster: &Cluster, members: &[Node<'_>]) {
        cluster.wait_until_settled(members);
        for node in members {
            let name = format!("c{}", self.credentials.len());
            node.ok(&format!("credential create {name}"));
            self.credentials.insert(name);
            node.token("");
            self.tokens += 1;
            self.file = format!("{FILE}# change {}\n", self.tokens);
            node.apply(&self.file).ok();
            node.ok("maintenance on batch");
            node.ok("maintenance off batch");
            // A daemon that has just started must probe its resources first.
            let moved = || node.run(&format!("group move web --to {}", node.name())).code == Some(0);
            eventually("the group can be moved", moved);
            assert_eq!(online_on(*node, "web").as_deref(), Some(node.name()));
        }
        cluster.wait_until_settled(members);
        for node in members {
            self.assert_present_on(*node);
        }
    }

    fn assert_present_on(&self, node: Node<'_>) {
        let listed: Vec<CredentialInfo> = serde_json::from_str(&node.ok("credential list --json")).unwrap();
        let names: BTreeSet<_> = listed.into_iter().map(|credential| credential.name).collect();
        assert_eq!(names, self.credentials, "{}", node.name());
        assert_eq!(unused_tokens(node), self.tokens, "{}", node.name());
        assert_eq!(node.ok("export"), self.file, "{}", node.name());
        assert_eq!(node.events_with_id(events::VersionIncompatible::ENTRY.id), [], "{}", node.name());
    }
}

/// The node's database, without the fields that change when daemons restart.
fn stored_state(node: Node<'_>) -> Value {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("cluster.redb"), node.read_file(&node.data_path("cluster.redb"))).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let state = runtime.block_on(read_state(dir.path(), node.identity().node));
    let mut state = serde_json::to_value(&*state).unwrap();
    let fields = state.as_object_mut().unwrap();
    for volatile in ["revision", "requested", "groups", "last_generation", "owned_as_of", "recent"] {
        fields.remove(volatile);
    }
    for node in fields["nodes"].as_object_mut().unwrap().values_mut() {
        node.as_object_mut().unwrap().remove("incarnation");
    }
    state
}

#[test]
#[ignore = "cargo xtask test --full"]
fn followers_of_a_released_leader_are_upgraded_first() {
    let Some(released) = Released::find(test_name!()) else { return };
    let cluster = hosts!(4);
    let referee = released.start_cluster(&cluster);
    let [n1, n2, n3, _] = cluster.all();
    let members = [n1, n2, n3];
    let mut written = AcknowledgedWrites::new(n1);
    written.write_on_all(&cluster, &members);

    let leader = cluster.wait_until_settled(&members);
    let followers: Vec<_> = members.into_iter().filter(|node| node.name() != leader.name()).collect();
    for follower in &followers {
        upgrade(*follower);
        assert_eq!(cluster.wait_until_settled(&members).name(), leader.name());
        written.write_on_all(&cluster, &members);
    }
    // Now a current daemon is the leader, and the released one is a follower.
    let by_released = released.restart(leader);
    assert_ne!(cluster.wait_until_settled(&members).name(), leader.name());
    assert_eq!(upgrade(followers[0]), by_released);
    written.write_on_all(&cluster, &members);
    upgrade(leader);
    written.write_on_all(&cluster, &members);
    assert_eq!(referee.end().multiple_owners(), [], "several hosts responded for one address");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn leader_is_upgraded_first_and_a_released_node_rejoins() {
    let Some(released) = Released::find(test_name!()) else { return };
    let cluster = hosts!(4);
    let referee = released.start_cluster(&cluster);
    let [n1, n2, n3, _] = cluster.all();
    let members = [n1, n2, n3];
    let mut written = AcknowledgedWrites::new(n1);

    upgrade(n1);
    // A leader that shuts down transfers leadership to the first of the other nodes.
    while cluster.wait_until_settled(&members).name() != n1.name() {
        released.restart(cluster.wait_until_settled(&members));
    }
    written.write_on_all(&cluster, &members);
    n1.run("cluster upgrade").refused(&["n2, n3 must be upgraded first", "steadfast cluster upgrade"]);

    eventually("the group can be moved", || n1.run("group move web --to n1").code == Some(0));
    n1.ok("node evict n3");
    n3.stop();
    n3.within(|| fs::remove_dir_all(n3.data_path("")).unwrap());
    n3.start_program(&released.program);
    n3.join(n2);
    written.write_on_all(&cluster, &members);
    let by_released = released.restart(n3);
    cluster.wait_until_settled(&members);
    assert_eq!(upgrade(n1), by_released);

    for node in [n2, n3] {
        cluster.wait_until_settled(&members);
        upgrade(node);
        written.write_on_all(&cluster, &members);
    }
    finish_upgrade(n1);
    written.write_on_all(&cluster, &members);
    assert_downgrade_is_refused(&released, &cluster, n3);
    assert_eq!(referee.end().multiple_owners(), [], "several hosts responded for one address");
}

#[test]
#[ignore = "cargo xtask test"]
fn each_node_is_upgraded_downgraded_and_upgraded_again_under_load() {
    let Some(released) = Released::find(test_name!()) else { return };
    let cluster = hosts!(4);
    let referee = released.start_cluster(&cluster);
    let [n1, n2, n3, _] = cluster.all();
    let members = [n1, n2, n3];
    let mut acknowledged = BTreeSet::new();
    std::thread::scope(|scope| {
        let upgrades = scope.spawn(|| {
            for (node, is_upgrade) in
                members.into_iter().flat_map(|node| [(node, true), (node, false), (node, true)])
            {
                eventually("the node owns the group", || {
                    node.run(&format!("group move web --to {}", node.name())).code == Some(0)
                });
                eventually("the node responds", || referee.latest() == Some(node.host().number()));
                drop(if is_upgrade { upgrade(node) } else { released.restart(node) });
            }
        });
        for (number, node) in members.iter().cycle().enumerate().take_while(|_| !upgrades.is_finished()) {
            let name = format!("c{number}");
            acknowledged
                .extend((node.run(&format!("credential create {name}")).code == Some(0)).then_some(name));
        }
    });
    cluster.wait_until_settled(&members);
    assert!(!acknowledged.is_empty());
    for node in members {
        let shown: Vec<CredentialInfo> = serde_json::from_str(&node.ok("credential list --json")).unwrap();
        assert!(
            acknowledged.is_subset(&shown.into_iter().map(|credential| credential.name).collect()),
            "{}",
            node.name()
        );
    }
    finish_upgrade(n1);
    assert_downgrade_is_refused(&released, &cluster, n3);
    assert_eq!(referee.end().multiple_owners(), [], "several hosts responded for one address");
}

/// Raises the protocol version, and checks that the group keeps running.
fn finish_upgrade(node: Node<'_>) {
    let ownership = || {
        let mut groups = node.status().groups.into_iter();
        let web = groups.find(|group| group.name == "web" && group.state.as_str() == "online")?;
        Some((web.owner, web.generation))
    };
    let before = wait_for("the group is online", ownership);
    let upgraded = node.run("cluster upgrade").exited(0);
    for text in ["the cluster now uses protocol 5", "new in protocol 5:"] {
        assert!(upgraded.stderr.contains(text), "{}", upgraded.stderr);
    }
    assert_eq!(ownership(), Some(before));
}

#[test]
#[ignore = "cargo xtask test"]
fn upgrade_removes_the_watchdog_requirement_of_existing_network_checks() {
    let Some(released) = Released::find_third(test_name!()) else { return };
    let cluster = hosts!(1);
    let n1 = cluster.node(1);
    let server = n1.within(|| std::net::TcpListener::bind("127.0.0.1:8080").unwrap());
    n1.start_program(&released.program);
    n1.ok(&format!("init --name {NAME}"));
    n1.apply(&format!(
        "[cluster]\nname = '{NAME}'\n[[group]]\nname = 'web'\n\
         [[group.resource]]\nname = 'ip'\ntype = 'ip-address'\naddress = '10.99.0.200/24'\n\
         [[group.resource]]\nname = 'check'\ntype = 'health-check'\ntcp = '{}'\n",
        server.local_addr().unwrap()
    ))
    .ok();
    upgrade(n1);
    wait_until_group_on(n1, "web", "n1");
    assert_eq!(takeover_ms(n1), None, "{}", n1.ok("explain web"));
    finish_upgrade(n1);
    wait_until_gated(n1);
}

/// Waits until both nodes and the witness vote.
fn wait_for_three_votes(nodes: [Node<'_>; 2]) {
    for node in nodes {
        node.until("three votes", |status| {
            status.quorum.has && status.quorum.votes == 3 && status.quorum.present == 3
        });
    }
}

/// Cuts the power of `lost` while it runs the group, waits for the takeover, and powers the host on again.
fn fail_over(lost: Node<'_>, survivor: Node<'_>) {
    wait_for_three_votes([lost, survivor]);
    let command = format!("group move web --to {}", lost.name());
    eventually("the group can be moved", || survivor.run(&command).code == Some(0));
    lost.host().kill().unwrap();
    witness::wait_online_on(survivor, survivor);
    lost.host().start().unwrap();
}

#[test]
#[ignore = "cargo xtask test"]
fn two_nodes_fail_over_with_a_new_or_a_released_witness_and_the_upgrade_waits_for_the_witness() {
    let Some(released) = Released::find(test_name!()) else { return };
    let cluster = hosts!(3);
    let [n1, n2, n3] = cluster.all();
    n1.start_program(&released.program);
    n2.start_program(&released.program);
    n1.ok(&format!("init --name {NAME}"));
    n2.join(n1);
    witness::add_witness(&cluster);
    n1.apply(witness::FILE).ok();
    fail_over(n1, n2);
    n1.start();
    wait_for_three_votes([n1, n2]);

    // Downgrade the witness. The released binary must open the data that the current one stored.
    n3.stop();
    n3.start_witness_program(&released.program);
    n3.until("the witness is a voter", |status| status.membership.text.contains("is a voter in"));
    fail_over(n2, n1);
    n2.start();
    wait_for_three_votes([n1, n2]);
    n1.run("cluster upgrade").refused(&["protocol 4: n3 must be upgraded first"]);
    fail_over(n1, n2);
    n1.start();
    wait_for_three_votes([n1, n2]);

    n3.stop();
    n3.start_witness();
    finish_upgrade(n1);
    fail_over(n2, n1);
}

/// Checks that the released binary refuses to participate in an upgraded cluster and does not disturb it.
fn assert_downgrade_is_refused(released: &Released, cluster: &Cluster, node: Node<'_>) {
    let [n1, n2, n3, _] = cluster.all();
    node.stop();
    node.start_program(&released.program);
    // Both its own database and the other members reject it, in either order.
    node.until("the node does not participate", |status| {
        matches!(status.membership.phase, Phase::DatabaseUnusable | Phase::Incompatible)
    });
    assert!(n1.status().quorum.has);
    upgrade(node);
    cluster.wait_until_settled(&[n1, n2, n3]);
}
