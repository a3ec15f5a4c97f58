//! The forecast oracle: in a state that has been stable for 30 s, the forecast for the loss of a node must match the
//! actual outcome of that loss.
//!
//! The state results from a seed's random faults, or from a healthy cluster, plus permanent faults and administrator
//! commands.

use crate::tests::cluster::machine::DISK_LATENCY_US;
use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::net::Protocol;
use crate::tests::cluster::specification::{configure_command, id};
use crate::tests::cluster::world::{Parameters, Shared, World, simulate};
use crate::tests::seed_range::seeds;
use execution::forecast::{self, Forecast, GroupForecast, Inputs, LossOutcome, ProtectionState};
use execution::leader::view::Inputs as LeaderInputs;
use futures::channel::mpsc::UnboundedReceiver;
use membership::timers::Timers;
use model::NodeName;
use model::stored::{Command, GroupChange, NodeIntent};
use planner::FailoverConditions;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of seeds in a full run.
const SEEDS: u64 = 96;

const SECOND_US: u64 = 1_000_000;

/// The time for takeovers and alarms after the last change, before the stable period begins.
const SETTLING_US: u64 = 10 * SECOND_US;

const STABLE_US: u64 = 30 * SECOND_US;

/// The time allowed for an election (if the leader was lost), the start of two resources, and message delays.
const ELECTION_AND_START_US: u64 = 2_500_000;

/// The observation time after the loss. Longer than any takeover in this simulation.
const OBSERVED_US: u64 = 10 * SECOND_US;

const POLL_US: u64 = 50_000;

/// The resolution of the time of an election, which must be far below the shortest lease. It divides [`POLL_US`].
const LEADER_POLL_US: u64 = 2_000;

/// The longest round trip that the profile `dedicated` permits.
const ROUND_TRIP: Duration = Duration::from_millis(2);

/// Falsifies the inputs of the forecast, to show that the oracle detects a wrong forecast.
type Distortion = fn(&mut FailoverConditions, &mut planner::View);

/// Makes a permanent change to a world.
type Change = fn(&mut World);

fn node_name(node: usize) -> NodeName {
    format!("n{}", node + 1).parse().unwrap()
}

impl World {
    fn current_leader(&self) -> Option<usize> {
        (0..self.daemons.len()).find(|node| {
            self.daemons[*node].up
                && self.leading_term(*node).is_some()
                && self.with_inputs(*node, |inputs| inputs.observed.has_quorum)
        })
    }

    /// Injects a fault that is never repaired, or submits an administrator command that is never reverted.
    fn make_permanent_change(&mut self) {
        let nodes = self.daemons.len();
        let (node, other, leader) = (self.rng.index(nodes), self.rng.index(nodes), self.current_leader());
        let group = self.spec.groups[self.rng.index(self.spec.groups.len())].name.clone();
        let command = match self.rng.index(10) {
            0 => return self.cut_power(node),
            1 => return self.net.drop_packets(node, other),
            2 => return self.net.block_inbound(Protocol::Requests, node),
            3 => return self.net.block(Protocol::Heartbeats, node, other),
            4 => return self.net.block(Protocol::Requests, node, other),
            5 => Command::SetMaintenance { on: true },
            6 => Command::SetGroup { group, change: GroupChange::Maintenance(true) },
            7 => Command::SetNodeIntent { node: node_name(node), intent: NodeIntent::Draining },
            8 => Command::SetNodeIntent { node: node_name(node), intent: NodeIntent::Paused },
            _ => Command::SetGroup { group, change: GroupChange::Move(Some(node_name(node))) },
        };
        if let Some(leader) = leader {
            self.submit_admin_command(leader, command);
        }
    }

    /// Leaves each follower connected to the leader only.
    fn separate_followers(&mut self) {
        let leader = self.current_leader();
        let followers: Vec<usize> = (0..self.daemons.len()).filter(|node| Some(*node) != leader).collect();
        for from in &followers {
            followers.iter().filter(|to| *to != from).for_each(|to| self.net.drop_packets(*from, *to));
        }
    }

    /// Returns the leader's forecast, and whether the leader knows of a broken link.
    fn forecast(&self, leader: usize, distort: Distortion) -> (Forecast, bool) {
        let link_faults = self.daemons[leader].leading.reachability.link_faults();
        let forecast = self.with_inputs(leader, |inputs| {
            let mut view = inputs.build_view();
            let mut conditions =
                forecast::failover_conditions(inputs.state, inputs.observed, &link_faults, &BTreeMap::new());
            distort(&mut conditions, &mut view);
            view.conditions = conditions;
            forecast::forecast(Inputs { state: inputs.state, view: &view, were_protected: &BTreeSet::new() })
        });
        let is_cut_off = |node: usize| {
            let is_reachable = |inputs: &LeaderInputs<'_>| {
                inputs.observed.is_available(id(node)) && !inputs.observed.reach.contains_key(&id(node))
            };
            self.machines[node].up && !self.with_inputs(leader, is_reachable)
        };
        (forecast, !link_faults.is_empty() || (0..self.daemons.len()).any(is_cut_off))
    }

    /// The time within which a leader must have applied an entry of its term, so that the response to one more heartbeat
    /// renews every lease.
    fn election_allowance_us(&self) -> u64 {
        let up = (0..self.daemons.len()).filter(|node| self.machines[*node].up);
        let leases = up.map(|node| self.daemons[node].runner.lease_remaining(self.clock(node)));
        let renewal = Timers::for_profile(self.spec.profile).heartbeat + ROUND_TRIP;
        let shortest = leases.filter(|lease| !lease.is_zero()).min();
        shortest.map_or(u64::MAX, |lease| lease.saturating_sub(renewal).as_micros().try_into().unwrap())
    }

    /// The number of configured resources of each group. A lasting network fault can prevent the reversal of an edit.
    fn resource_counts(&self, leader: usize) -> Vec<usize> {
        self.with_inputs(leader, |inputs| {
            let configured =
                self.spec.groups.iter().map(|group| inputs.state.spec.group(&group.name).unwrap_or(group));
            configured.map(|group| group.resources.len()).collect()
        })
    }

    /// Returns, for each group, a node that serves it according to the oracle.
    fn serving_nodes(&self, resource_counts: &[usize]) -> Vec<Option<usize>> {
        let serving = |(group, count): (usize, &usize)| {
            (0..self.daemons.len())
                .find(|node| self.oracle.serves_first_resources(self.now_us, group, *node, *count))
        };
        resource_counts.iter().enumerate().map(serving).collect()
    }
}

async fn run_for(world: &Shared, wakeups: &mut UnboundedReceiver<()>, span_us: u64) {
    let end_us = world.lock().now_us + span_us;
    world.run_until(wakeups, end_us).await;
}

/// Runs a world until it has settled. Returns its leader, or `None` if there is none or the state is not stable.
async fn stabilize(world: &Shared, wakeups: &mut UnboundedReceiver<()>, change: Change) -> Option<usize> {
    let faults_end_us = world.lock().healed_us;
    world.run_until(wakeups, faults_end_us).await;
    // Network faults remain. A failing disk or a resource that cannot be stopped would prevent a stable state.
    for machine in &mut world.lock().machines {
        machine.disk_latency_us = DISK_LATENCY_US;
        machine.disk.heal();
        machine.monitor.resources.iter_mut().for_each(|unit| unit.unkillable = false);
    }
    // The forecast assumes that the network meets the requirements of the profile: a round trip of 2 ms for `dedicated`.
    let is_dedicated = world.lock().spec.profile == model::desired::Profile::Dedicated;
    world.lock().net.has_jitter = !is_dedicated;
    run_for(world, wakeups, SETTLING_US).await;
    let changes = 1 + world.lock().rng.index(2);
    for _ in 0..changes {
        change(&mut world.lock());
        run_for(world, wakeups, SETTLING_US / 2).await;
    }
    run_for(world, wakeups, SETTLING_US).await;
    let fingerprint = |world: &World| {
        (world.oracle.operations, world.current_leader().map(|node| (node, world.leading_term(node))))
    };
    let before = fingerprint(&world.lock());
    run_for(world, wakeups, STABLE_US).await;
    let world = world.lock();
    world.current_leader().filter(|_| fingerprint(&world) == before)
}

/// The circumstances of a loss, as far as the forecast depends on them.
#[derive(Clone, Copy)]
struct Loss {
    node: usize,
    /// The leader knew of a broken link.
    has_broken_link: bool,
    /// The leader counted the node as down before.
    counted_as_down: bool,
    /// The next leader was elected, but too late to renew the leases. The forecast assumes a shorter election.
    has_slow_election: bool,
    /// The group is in maintenance mode, so it is not started again after its lease has expired.
    is_in_maintenance: bool,
}

/// Compares a group's forecast with the node that served it at each poll after the loss. Returns the kind of outcome.
fn compare(
    forecast: &GroupForecast,
    Loss { node: lost, has_broken_link, counted_as_down, has_slow_election, is_in_maintenance }: Loss,
    before: Option<usize>,
    timeline: &[Option<usize>],
) -> Result<&'static str, String> {
    if forecast.protection == ProtectionState::Inactive {
        return Ok("inactive");
    }
    let loss = forecast.losses.iter().find(|loss| loss.node == node_name(lost));
    let (kind, is_right) = match loss {
        _ if before.is_none() => ("running", false),
        // The forecast omits a node that already counts as down, although it may still vote. A protected group must not
        // depend on that vote.
        None if counted_as_down && forecast.protection != ProtectionState::Protected => ("omitted", true),
        _ if has_slow_election && loss.is_none_or(|loss| !loss.is_fatal) => {
            ("slow election", is_in_maintenance || timeline.last() != Some(&None))
        }
        None => ("unaffected", timeline.iter().all(|node| *node == before)),
        // A link that fails in one direction or for one protocol may still carry a quorum, and a node that the leader
        // cannot reach may reach the others. The leader cannot know either, so its forecast assumes the worst.
        Some(loss) if loss.outcome == LossOutcome::Down => {
            let is_uncertain = has_broken_link && loss.reason.contains("loses quorum");
            ("down", is_uncertain || timeline.last() == Some(&None))
        }
        // The forecast states that the outcome depends on the winner of the election. The group must run in either case.
        Some(loss) if loss.reason.ends_with("can reach the next leader") => {
            ("conditional", has_broken_link && timeline.last() != Some(&None))
        }
        Some(loss) => {
            let deadline = (loss.after_ms.unwrap_or(0) * 1_000 + ELECTION_AND_START_US) / POLL_US;
            let expected = loss.successor.clone().or(before.map(node_name));
            let is_rival = |name: &NodeName| loss.reason.contains(&format!("; {name} may take over instead"));
            let expected = timeline.last().and_then(|node| node.map(node_name)).filter(is_rival).or(expected);
            ("takeover", timeline[deadline as usize..].iter().all(|node| node.map(node_name) == expected))
        }
    };
    let mut changes: Vec<_> =
        timeline.iter().enumerate().map(|(poll, node)| (poll as u64 * POLL_US, *node)).collect();
    changes.dedup_by_key(|(_, node)| *node);
    if is_right {
        Ok(kind)
    } else {
        Err(format!("{kind}: {loss:?}; node index {before:?}, then (us, index) {changes:?}"))
    }
}

/// Runs a seed. Returns the result for each group, or no results if the state was unstable or had no quorum.
fn run(seed: u64, change: Change, distort: Distortion) -> Vec<Result<&'static str, String>> {
    simulate(seed, async move {
        let kind = Parameters { quiet: !seed.is_multiple_of(3), ..Parameters::new(seed, Mutation::None) };
        let (world, mut wakeups) = World::begin(seed, kind, Mutation::None).await;
        let leader = stabilize(&world, &mut wakeups, change).await;
        assert_eq!(world.lock().oracle.violations, Vec::<String>::new(), "seed {seed}");
        let Some(leader) = leader else { return Vec::new() };
        let state = world.lock().daemons[leader].state.clone();
        let counts = world.lock().resource_counts(leader);
        let ((forecast, has_broken_link), before, lost, counted_as_down) = {
            let mut world = world.lock();
            let up: Vec<usize> = (0..kind.nodes).filter(|node| world.machines[*node].up).collect();
            let lost = up[world.rng.index(up.len())];
            let counted_as_down = !world.with_inputs(leader, |inputs| inputs.observed.is_available(id(lost)));
            let result =
                (world.forecast(leader, distort), world.serving_nodes(&counts), lost, counted_as_down);
            world.cut_power(lost);
            result
        };
        let allowance_us = world.lock().election_allowance_us();
        let (mut timelines, mut has_leader) = (vec![Vec::new(); before.len()], Vec::new());
        for _ in 0..OBSERVED_US / POLL_US {
            for _ in 0..POLL_US / LEADER_POLL_US {
                run_for(&world, &mut wakeups, LEADER_POLL_US).await;
                let world = world.lock();
                has_leader.push(world.current_leader().is_some_and(|node| world.is_established_leader(node)));
            }
            timelines
                .iter_mut()
                .zip(world.lock().serving_nodes(&counts))
                .for_each(|(timeline, node)| timeline.push(node));
        }
        let world = world.lock();
        assert_eq!(world.oracle.violations, Vec::<String>::new(), "seed {seed}");
        // A lower bound, because the first poll with a leader is not counted.
        let election_us = has_leader.iter().position(|it| *it).map(|polls| polls as u64 * LEADER_POLL_US);
        let has_slow_election = election_us > Some(allowance_us);
        let result = |(index, group): (usize, &model::desired::GroupSpec)| {
            let (forecast, timeline) = (forecast.get(&group.name)?, &timelines[index]);
            let is_in_maintenance =
                state.maintenance || state.groups.get(&group.name).is_some_and(|it| it.maintenance);
            let loss =
                Loss { node: lost, has_broken_link, counted_as_down, has_slow_election, is_in_maintenance };
            let compared = compare(forecast, loss, before[index], timeline);
            Some(
                compared.map_err(|error| {
                    format!("seed {seed}, {} lost, {}: {error}", node_name(lost), group.name)
                }),
            )
        };
        world.spec.groups.iter().enumerate().filter_map(result).collect()
    })
}

#[test]
#[ignore = "cargo xtask test"]
fn forecast_matches_outcome_in_all_seeds() {
    let (mut kinds, mut errors) = (BTreeMap::<_, usize>::new(), Vec::new());
    for result in seeds(SEEDS).flat_map(|seed| run(seed, World::make_permanent_change, |_, _| {})) {
        match result {
            Ok(kind) => *kinds.entry(kind).or_default() += 1,
            Err(error) => errors.push(error),
        }
    }
    eprintln!("forecasts compared: {kinds:?}");
    assert!(errors.is_empty(), "{}", errors.join("\n"));
    let (slow, all) = (kinds.get("slow election").copied().unwrap_or(0), kinds.values().sum::<usize>());
    assert!(all < SEEDS as usize || slow * 20 <= all, "too many elections outlast a lease: {kinds:?}");
    // Takeovers are the rarest kind, so a partial run may contain none.
    let is_full_run = seeds(SEEDS).count() as u64 >= SEEDS;
    for kind in ["unaffected", "down"].into_iter().chain(is_full_run.then_some("takeover")) {
        assert!(kinds.contains_key(kind), "no forecast of the kind `{kind}`: {kinds:?}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn forecast_names_an_owner_or_a_successor_that_may_not_reach_the_next_leader() {
    for seed in [191, 287, 479, 1095] {
        let results = run(seed, World::make_permanent_change, |_, _| {});
        assert!(results.contains(&Ok("conditional")) && results.iter().all(Result::is_ok), "{results:?}");
    }
}

/// Each seed must produce the named kind of outcome. After a change of the timing, choose seeds that do.
#[test]
#[ignore = "cargo xtask test"]
fn election_that_outlasts_the_rest_of_the_lease_and_loss_of_a_down_voter_are_no_violations() {
    for (seed, kind) in [(115, "slow election"), (231, "omitted"), (371, "slow election")] {
        let results = run(seed, World::make_permanent_change, |_, _| {});
        assert!(results.contains(&Ok(kind)) && results.iter().all(Result::is_ok), "{results:?}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn groups_with_different_waits_start_on_the_forecast_nodes() {
    let gather_groups: Change = |world| {
        let leader = world.current_leader().unwrap();
        for group in world.spec.groups.iter().map(|group| group.name.clone()).collect::<Vec<_>>() {
            world.submit_admin_command(
                leader,
                Command::SetGroup { group, change: GroupChange::Move(Some(node_name(1))) },
            );
        }
    };
    // These seeds have no fault phase.
    let runs = (1..=20).filter(|seed| seed % 3 != 0).map(|seed| run(seed, gather_groups, |_, _| {}));
    let runs = Vec::from_iter(runs);
    assert!(runs.iter().flatten().all(Result::is_ok), "{runs:?}");
    assert!(
        runs.iter().any(|results| results.iter().filter(|it| **it == Ok("takeover")).count() >= 3),
        "{runs:?}"
    );
}

#[test]
#[ignore = "cargo xtask test"]
fn group_is_served_without_a_resource_that_an_edit_has_removed() {
    let remove_resource: Change = |world| {
        let mut spec = model::desired::ClusterSpec::clone(&world.spec);
        spec.groups[0].resources.truncate(1);
        world.submit_admin_command(world.current_leader().unwrap(), configure_command(spec));
    };
    let results = run(2, remove_resource, |_, _| {});
    assert!(matches!(results[0], Ok("unaffected" | "takeover")), "{results:?}");
}

#[test]
#[ignore = "cargo xtask test"]
fn forecast_that_ignores_maintenance_mode_or_broken_link_is_detected() {
    let ignore_maintenance: Distortion =
        |_, view| view.groups.values_mut().for_each(|group| group.maintenance = false);
    let ignore_links: Distortion = |conditions, _| conditions.broken_links.clear();
    let cases: [(Change, Distortion); 2] =
        [(World::make_permanent_change, ignore_maintenance), (World::separate_followers, ignore_links)];
    for (change, distort) in cases {
        let is_wrong = |seed, distort| run(seed, change, distort).iter().any(Result::is_err);
        let seed = (0..SEEDS).find(|seed| is_wrong(*seed, distort)).expect("no seed detects the distortion");
        assert!(!is_wrong(seed, |_, _| {}), "seed {seed} fails without the distortion");
    }
}
