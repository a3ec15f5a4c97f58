//! Configures resources that are already running on a node that applies the database later than the others.

use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::net::Protocol;
use crate::tests::cluster::specification::{configure_command, group_name};
use crate::tests::cluster::world::{Parameters, Shared, World, simulate};
use futures::channel::mpsc::UnboundedReceiver;
use model::desired::{ClusterSpec, Profile};
use resource_api::ResourceId;

const SECOND_US: u64 = 1_000_000;

/// Shorter than the shortest run of a resource.
const POLL_US: u64 = 500;

/// Long enough for the other nodes to probe and start a resource, and too short for a verdict of the leader.
const LAG_US: u64 = 500_000;

const NODES: usize = 3;
const SEEDS: u64 = 4;

/// A healthy cluster, whose configuration lacks one resource that tolerates running twice.
struct Cluster {
    world: Shared,
    wakeups: UnboundedReceiver<()>,
    leader: usize,
    /// The index of the missing resource.
    resource: usize,
}

impl Cluster {
    /// A group without other resources is missing as a whole.
    async fn start_without(seed: u64, group: &str, resource: &str) -> Self {
        let parameters = Parameters {
            nodes: NODES,
            profile: Profile::Default,
            quiet: true,
            ..Parameters::new(0, Mutation::None)
        };
        let (world, wakeups) = World::begin(seed, parameters, Mutation::None).await;
        let id = ResourceId { group: group_name(group), resource: resource.parse().unwrap() };
        let resource = world.lock().resource_index(&id);
        let mut cluster = Self { world, wakeups, leader: 0, resource };
        cluster.list_runners_during(3 * SECOND_US).await;
        cluster.leader = cluster.world.lock().leader(0).expect("a healthy cluster has a leader");
        let mut spec = ClusterSpec::clone(&cluster.world.lock().spec);
        for group in &mut spec.groups {
            group.resources.retain(|it| it.name != id.resource);
        }
        spec.groups.retain(|group| !group.resources.is_empty());
        cluster.world.lock().submit_admin_command(cluster.leader, configure_command(spec));
        assert_eq!(cluster.list_runners_during(3 * SECOND_US).await.last(), Some(&Vec::new()));
        cluster
    }

    fn follower(&self, number: usize) -> usize {
        (self.leader + number) % NODES
    }

    /// Adds the resource, and keeps the edit from `node` for `lag_us`. Returns [`Self::list_runners_during`] that time
    /// and the following seconds.
    async fn add_resource_with_lag(&mut self, node: usize, lag_us: u64) -> [Vec<Vec<usize>>; 2] {
        self.world.lock().net.block(Protocol::Requests, self.leader, node);
        let spec = ClusterSpec::clone(&self.world.lock().spec);
        self.world.lock().submit_admin_command(self.leader, configure_command(spec));
        let during_lag = self.list_runners_during(lag_us).await;
        self.world.lock().net.heal();
        [during_lag, self.list_runners_during(5 * SECOND_US).await]
    }

    /// Runs for `span_us`, and returns each successive set of nodes on which the resource has run.
    async fn list_runners_during(&mut self, span_us: u64) -> Vec<Vec<usize>> {
        let start_us = self.world.lock().now_us;
        let mut history = Vec::new();
        for poll in 0..=span_us / POLL_US {
            self.world.run_until(&mut self.wakeups, start_us + poll * POLL_US).await;
            let world = self.world.lock();
            let runs = |node: &usize| world.machines[*node].monitor.resources[self.resource].runs;
            history.push((0..NODES).filter(runs).collect());
        }
        history.dedup();
        history
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn new_group_stays_on_the_slow_node_where_it_already_runs() {
    for (seed, follower) in (0..SEEDS).flat_map(|seed| [(seed, 1), (seed, 2)]) {
        simulate(seed, async {
            let mut cluster = Cluster::start_without(seed, "tool", "job").await;
            let node = cluster.follower(follower);
            cluster.world.lock().set_runs(node, cluster.resource, true);
            assert_eq!(
                cluster.add_resource_with_lag(node, LAG_US).await,
                [[[node]], [[node]]],
                "seed {seed}"
            );
            assert!(cluster.world.lock().all_online(), "seed {seed}");
        });
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn new_resource_stops_on_a_slow_standby_before_it_starts_on_the_owner() {
    for seed in 0..SEEDS {
        simulate(seed, async {
            let mut cluster = Cluster::start_without(seed, "web", "site").await;
            let runs_address = |node: &usize| cluster.world.lock().machines[*node].monitor.resources[0].runs;
            let owner = (0..NODES).find(runs_address).expect("the group still has its address");
            let standby = [1, 2].map(|it| cluster.follower(it)).into_iter().find(|it| *it != owner).unwrap();
            cluster.world.lock().set_runs(standby, cluster.resource, true);
            let [during_lag, later] = cluster.add_resource_with_lag(standby, LAG_US).await;
            assert_eq!(during_lag, [[standby]], "seed {seed}");
            assert_eq!(later, [vec![standby], vec![], vec![owner]], "seed {seed}");
        });
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn node_that_never_applies_the_edit_delays_a_new_group_only_until_it_has_a_fault() {
    for (seed, follower) in [(0, 1), (0, 2)] {
        simulate(seed, async {
            let mut cluster = Cluster::start_without(seed, "tool", "job").await;
            let stalled = cluster.follower(follower);
            let [history, _] = cluster.add_resource_with_lag(stalled, 6 * SECOND_US).await;
            let [before, after] = &history[..] else { panic!("seed {seed}: {history:?}") };
            assert!(before.is_empty() && after.len() == 1 && after[0] != stalled, "seed {seed}: {history:?}");
        });
    }
}
