//! Checks liveness under a single permanent link fault, in one direction or of one protocol.

use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::net::Protocol;
use crate::tests::cluster::specification::id;
use crate::tests::cluster::world::{Parameters, Shared, World, simulate};
use execution::leader::reachability::Reach;
use futures::channel::mpsc::UnboundedReceiver;
use model::desired::Profile;
use model::stored::{Command, GroupChange, NodeIntent};

const SECOND_US: u64 = 1_000_000;
const POLL_US: u64 = 50_000;

/// The group `web`, which a gate protects.
const GROUP: usize = 0;

/// The nodes by their role before the fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Leader,
    Owner,
    Standby,
}

#[derive(Debug, Clone, Copy)]
enum LinkFault {
    /// All packets in one direction are dropped. TCP then fails in both directions.
    Packets(Role, Role),
    /// One protocol is blocked in one direction.
    Blocked(Protocol, Role, Role),
    /// A firewall on one node blocks a protocol from all other nodes.
    Inbound(Protocol, Role),
}

/// A cluster with `web` on a follower.
struct Cluster {
    world: Shared,
    wakeups: UnboundedReceiver<()>,
    /// The node of each [`Role`].
    nodes: [usize; 3],
}

impl Cluster {
    async fn start(seed: u64, mutation: Mutation) -> Self {
        Self::start_with_size(3, seed, mutation).await
    }

    async fn start_with_size(nodes: usize, seed: u64, mutation: Mutation) -> Self {
        let kind = Parameters {
            nodes,
            profile: Profile::Default,
            assumes_stall_max: false,
            has_watchdog: false,
            nftables: false,
            default_gate: false,
            fence_devices: None,
            guest: None,
            reserved_disk: None,
            quiet: true,
            link: None,
        };
        let (world, wakeups) = World::begin(seed, kind, mutation).await;
        let mut cluster = Self { world, wakeups, nodes: [0; 3] };
        cluster.run(3 * SECOND_US).await;
        let leader = cluster.world.lock().leader(0).expect("a healthy cluster has a leader");
        let step = 1 + usize::from(seed % 2 == 1);
        cluster.nodes = [leader, (leader + step) % nodes, (leader + 2 * step) % nodes];
        let change = GroupChange::Move(Some(cluster.name(Role::Owner)));
        cluster.submit(Command::SetGroup { group: "web".parse().unwrap(), change });
        cluster.run(4 * SECOND_US).await;
        assert_eq!(cluster.serving_node(), Some(cluster.node(Role::Owner)));
        cluster
    }

    fn node(&self, role: Role) -> usize {
        self.nodes[role as usize]
    }

    fn name(&self, role: Role) -> model::NodeName {
        format!("n{}", self.node(role) + 1).parse().unwrap()
    }

    fn submit(&self, command: Command) {
        self.world.lock().submit_admin_command(self.node(Role::Leader), command);
    }

    fn inject(&self, fault: LinkFault) {
        let net = &mut self.world.lock().net;
        match fault {
            LinkFault::Packets(from, to) => net.drop_packets(self.node(from), self.node(to)),
            LinkFault::Blocked(protocol, from, to) => net.block(protocol, self.node(from), self.node(to)),
            LinkFault::Inbound(protocol, to) => net.block_inbound(protocol, self.node(to)),
        }
    }

    fn leading_term(&self, role: Role) -> Option<u64> {
        self.world.lock().leading_term(self.node(role))
    }

    fn serving_node(&self) -> Option<usize> {
        let world = self.world.lock();
        world.oracle.online_node(world.now_us, GROUP)
    }

    /// Runs for `span_us`. Returns the time into the span at which the last outage of `web` ended, or zero if none.
    async fn run(&mut self, span_us: u64) -> u64 {
        let start_us = self.world.lock().now_us;
        let mut outage_end_us = 0;
        for elapsed_us in (1..=span_us / POLL_US).map(|poll| poll * POLL_US) {
            self.world.run_until(&mut self.wakeups, start_us + elapsed_us).await;
            if self.serving_node().is_none() {
                outage_end_us = elapsed_us;
            }
        }
        assert_eq!(self.world.lock().oracle.violations, Vec::<String>::new());
        outage_end_us
    }

    /// Returns whether a leader knows of a fault: a node is down or unreachable, or a link is broken.
    fn has_alarm(&self) -> bool {
        let world = self.world.lock();
        (0..3).filter(|node| world.leading_term(*node).is_some()).any(|node| {
            let daemon = &world.daemons[node];
            let reachability = &daemon.leading.reachability;
            daemon.peers.up_nodes().count() < 2
                || reachability.verdicts().values().any(|reach| reach.fault().is_some())
                || !reachability.link_faults().is_empty()
        })
    }
}

/// Runs for 10 s after a fault, and returns the time at which the outage ended.
fn outage_end_us(seed: u64, mutation: Mutation, fault: LinkFault) -> u64 {
    simulate(seed, async {
        let mut cluster = Cluster::start(seed, mutation).await;
        cluster.inject(fault);
        cluster.run(10 * SECOND_US).await
    })
}

#[test]
fn idle_cluster_renews_leases_in_keepalives_and_still_accepts_writes() {
    simulate(0, async {
        let mut cluster = Cluster::start(0, Mutation::None).await;
        let owner = cluster.node(Role::Owner);
        let before = cluster.world.lock().daemons[owner].keepalives.grants_received;
        assert_eq!(cluster.run(10 * SECOND_US).await, 0);
        let grants = cluster.world.lock().daemons[owner].keepalives.grants_received - before;
        assert!(grants >= 80, "{grants} of 100 grants");
        assert!(cluster.world.lock().daemons.iter().all(|daemon| daemon.keepalives.is_quiescent));
        let change = GroupChange::Move(Some(cluster.name(Role::Standby)));
        cluster.submit(Command::SetGroup { group: "web".parse().unwrap(), change });
        cluster.run(SECOND_US).await;
        assert_eq!(cluster.serving_node(), Some(cluster.node(Role::Standby)));
    });
}

#[test]
fn followers_that_receive_rounds_request_no_votes() {
    simulate(0, async {
        let mut cluster = Cluster::start(0, Mutation::None).await;
        cluster.world.lock().net.raft_senders.clear();
        cluster.run(10 * SECOND_US).await;
        let leader = cluster.node(Role::Leader);
        assert_eq!(cluster.world.lock().net.raft_senders, [leader].into());
    });
}

#[test]
fn group_moves_within_5_s_if_owner_cannot_receive_from_leader() {
    let fault = LinkFault::Packets(Role::Leader, Role::Owner);
    for seed in 0..4 {
        let end_us = outage_end_us(seed, Mutation::None, fault);
        assert!((1..5 * SECOND_US).contains(&end_us), "seed {seed}: {end_us} us");
    }
    assert_eq!(
        outage_end_us(0, Mutation::HeartbeatsTrusted, fault),
        10 * SECOND_US,
        "without the reachability check, the group must stay down"
    );
}

/// Blocks inbound TCP on the standby, drains the owner, and requests a move to the standby. Returns where `web` runs.
fn drain_onto_blocked_standby(seed: u64, mutation: Mutation) -> Option<Role> {
    simulate(seed, async {
        let mut cluster = Cluster::start(seed, mutation).await;
        cluster.inject(LinkFault::Inbound(Protocol::Requests, Role::Standby));
        cluster.run(4 * SECOND_US).await;
        let change = GroupChange::Move(Some(cluster.name(Role::Standby)));
        cluster
            .submit(Command::SetNodeIntent { node: cluster.name(Role::Owner), intent: NodeIntent::Draining });
        cluster.submit(Command::SetGroup { group: "web".parse().unwrap(), change });
        cluster.run(3 * SECOND_US).await;
        let serving = cluster.serving_node();
        [Role::Leader, Role::Owner, Role::Standby]
            .into_iter()
            .find(|role| Some(cluster.node(*role)) == serving)
    })
}

#[test]
fn standby_with_inbound_tcp_blocked_gets_no_group() {
    for seed in 0..2 {
        assert_eq!(drain_onto_blocked_standby(seed, Mutation::None), Some(Role::Leader), "seed {seed}");
    }
    assert_eq!(
        drain_onto_blocked_standby(0, Mutation::HeartbeatsTrusted),
        None,
        "without the reachability check, the group must stay down"
    );
}

#[test]
fn owner_with_inbound_tcp_blocked_keeps_serving_and_can_be_drained() {
    simulate(0, async {
        let mut cluster = Cluster::start(0, Mutation::None).await;
        cluster.inject(LinkFault::Inbound(Protocol::Requests, Role::Owner));
        assert_eq!(cluster.run(8 * SECOND_US).await, 0);
        let (leader, owner) = (cluster.node(Role::Leader), cluster.node(Role::Owner));
        let verdicts = cluster.world.lock().daemons[leader].leading.reachability.verdicts();
        assert!(matches!(verdicts[&id(owner)], Reach::Impaired(_)), "{verdicts:?}");
        let view = cluster.world.lock().with_inputs(leader, |inputs| inputs.build_view());
        assert!(view.nodes[owner].not_ready.iter().any(|problem| problem.reason.contains("TCP")), "{view:?}");
        cluster
            .submit(Command::SetNodeIntent { node: cluster.name(Role::Owner), intent: NodeIntent::Draining });
        assert!(cluster.run(6 * SECOND_US).await < 5 * SECOND_US);
        assert_ne!(cluster.serving_node(), Some(owner));
    });
}

#[test]
fn standby_with_inbound_tcp_blocked_does_not_succeed_a_lost_leader() {
    for seed in 0..4 {
        simulate(seed, async {
            let mut cluster = Cluster::start_with_size(5, seed, Mutation::None).await;
            cluster.inject(LinkFault::Inbound(Protocol::Requests, Role::Standby));
            assert_eq!(cluster.run(5 * SECOND_US).await, 0, "seed {seed}");
            cluster.world.lock().cut_power(cluster.node(Role::Leader));
            assert_eq!(cluster.run(5 * SECOND_US).await, 0, "seed {seed}: the owner lost its lease");
        });
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn leadership_moves_once_to_a_node_that_reaches_both_ends_of_a_broken_link() {
    let faults = [
        LinkFault::Packets(Role::Leader, Role::Owner),
        LinkFault::Packets(Role::Owner, Role::Leader),
        LinkFault::Blocked(Protocol::Requests, Role::Leader, Role::Owner),
        LinkFault::Blocked(Protocol::Requests, Role::Owner, Role::Leader),
        LinkFault::Blocked(Protocol::Heartbeats, Role::Owner, Role::Leader),
    ];
    for (seed, fault) in (0..).zip(faults) {
        simulate(seed, async {
            let mut cluster = Cluster::start(seed, Mutation::None).await;
            cluster.inject(fault);
            cluster.run(20 * SECOND_US).await;
            let term = cluster.leading_term(Role::Standby);
            assert!(term.is_some(), "{fault:?}");
            assert!(cluster.has_alarm(), "{fault:?}: the transfer has cleared the alarm");
            assert_eq!(cluster.run(20 * SECOND_US).await, 0, "{fault:?}");
            assert_eq!(cluster.leading_term(Role::Standby), term, "{fault:?}");
            let world = cluster.world.lock();
            let daemon = &world.daemons[cluster.node(Role::Standby)];
            assert_eq!(daemon.leading.reachability.verdicts(), [].into(), "{fault:?}");
        });
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn leadership_stays_if_a_follower_has_the_same_fault_on_all_links() {
    for protocol in [Protocol::Heartbeats, Protocol::Requests] {
        let outbound = [Role::Leader, Role::Standby].map(|to| LinkFault::Blocked(protocol, Role::Owner, to));
        for faults in [&outbound[..], &[LinkFault::Inbound(protocol, Role::Owner)]] {
            simulate(0, async {
                let mut cluster = Cluster::start(0, Mutation::None).await;
                let term = cluster.leading_term(Role::Leader);
                for fault in faults {
                    cluster.inject(*fault);
                }
                cluster.run(20 * SECOND_US).await;
                assert_eq!(cluster.leading_term(Role::Leader), term, "{faults:?}");
            });
        }
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn leadership_settles_and_the_group_runs_with_any_set_of_blocked_connections() {
    let roles = [Role::Leader, Role::Owner, Role::Standby];
    let pairs = roles.into_iter().flat_map(|from| roles.map(|to| (from, to))).filter(|(from, to)| from != to);
    let links: Vec<_> = pairs.map(|(from, to)| LinkFault::Blocked(Protocol::Requests, from, to)).collect();
    // Each bit blocks one link. With all of them blocked, no node can be elected.
    for blocked in 1..(1 << links.len()) - 1 {
        let faults = links.iter().enumerate().filter(|(bit, _)| blocked & (1 << bit) != 0);
        let faults: Vec<_> = faults.map(|(_, fault)| *fault).collect();
        simulate(blocked, async {
            let mut cluster = Cluster::start(blocked, Mutation::None).await;
            for fault in &faults {
                cluster.inject(*fault);
            }
            cluster.run(25 * SECOND_US).await;
            let terms = roles.map(|role| cluster.leading_term(role));
            assert_eq!(cluster.run(20 * SECOND_US).await, 0, "{faults:?}");
            assert_eq!(roles.map(|role| cluster.leading_term(role)), terms, "{faults:?}");
        });
    }
}

#[test]
fn leader_is_elected_again_if_its_successor_cannot_request_votes() {
    simulate(0, async {
        let mut cluster = Cluster::start(0, Mutation::None).await;
        // The owner misses its revocation, so its log is too short to win an election.
        cluster.inject(LinkFault::Packets(Role::Leader, Role::Owner));
        cluster.run(6 * SECOND_US).await;
        for to in [Role::Leader, Role::Owner] {
            cluster.inject(LinkFault::Blocked(Protocol::Requests, Role::Standby, to));
        }
        let term = cluster.leading_term(Role::Leader);
        cluster.world.lock().transfer_leadership(cluster.node(Role::Leader), cluster.node(Role::Standby));
        cluster.run(10 * SECOND_US).await;
        assert!(cluster.leading_term(Role::Leader) > term);
        assert_eq!(cluster.serving_node(), Some(cluster.node(Role::Leader)));
    });
}

/// Checks every fault on the links of one node: the group is online again within 5 s and stays online, the leader
/// detects the fault within 30 s, and the alarm clears after the repair.
fn assert_link_faults_are_survived(from: Role) {
    let protocols = [Protocol::Heartbeats, Protocol::Requests];
    let mut faults: Vec<LinkFault> = protocols.map(|protocol| LinkFault::Inbound(protocol, from)).into();
    for to in [Role::Leader, Role::Owner, Role::Standby].into_iter().filter(|to| *to != from) {
        faults.push(LinkFault::Packets(from, to));
        faults.extend(protocols.map(|protocol| LinkFault::Blocked(protocol, from, to)));
    }
    for (seed, fault) in (0..).zip(faults) {
        simulate(seed, async {
            let mut cluster = Cluster::start(seed, Mutation::None).await;
            cluster.inject(fault);
            let end_us = cluster.run(24 * SECOND_US).await;
            assert!(end_us < 5 * SECOND_US, "{fault:?}: down until {end_us} us");
            assert!(cluster.has_alarm(), "{fault:?}");
            cluster.world.lock().net.heal();
            assert_eq!(cluster.run(6 * SECOND_US).await, 0, "{fault:?}: interrupted by the repair");
            assert!(!cluster.has_alarm(), "{fault:?}");
        });
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn every_fault_at_leader_is_survived_and_reported() {
    assert_link_faults_are_survived(Role::Leader);
}

#[test]
#[ignore = "cargo xtask test"]
fn every_fault_at_owner_is_survived_and_reported() {
    assert_link_faults_are_survived(Role::Owner);
}

#[test]
#[ignore = "cargo xtask test"]
fn every_fault_at_standby_is_survived_and_reported() {
    assert_link_faults_are_survived(Role::Standby);
}
