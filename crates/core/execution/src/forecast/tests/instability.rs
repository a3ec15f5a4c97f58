//! Tests of groups whose resource fails repeatedly.

use super::*;
use crate::forecast::alarms::{Condition, GroupAlarms, Transition};
use model::Moment;
use model::stored::{FailureRecord, GroupRecord};

fn time(second: u64) -> Timestamp {
    Timestamp::from_unix_ms(NOW_MS + second * 1_000)
}

impl Cluster {
    fn record(&mut self) -> &mut GroupRecord {
        self.state.groups.values_mut().next().unwrap()
    }

    fn crash(&mut self, node: u64, second: u64) {
        let (resource, node) = ("r".parse().unwrap(), NodeId(node));
        let failure =
            FailureRecord { resource, node, at: time(second), at_start: false, reason: String::new() };
        self.record().failures.push(failure);
    }

    fn is_unstable_at(&mut self, second: u64) -> bool {
        self.view.now.unix_ms = time(second).unix_ms();
        self.forecast_for("web").degradation_reason().is_some_and(|reason| reason.contains("`r` is unstable"))
    }

    /// Ends the ownership at one time, and begins the next at another.
    fn restart_group(&mut self, ended: u64, began: u64) {
        let record = self.record();
        let ownership = record.ownerships.values_mut().next().unwrap();
        record.last = Some((std::mem::replace(&mut ownership.since, time(began)), time(ended)));
    }
}

#[test]
fn crash_loop_raises_one_alarm_that_lasts_until_the_resource_is_stable() {
    for (interval, stable_after) in [(4, 60), (100, 200), (420, 600)] {
        let (mut cluster, mut alarms) = (Cluster::new(3, &[address()]), GroupAlarms::default());
        let (last_crash, mut seen) = (10 * interval, Vec::new());
        for second in (0..last_crash + 700).step_by(4) {
            let has_crashed = second % interval == 0 && second <= last_crash;
            if has_crashed {
                cluster.crash(1, second);
            }
            // The leader sees the restart of every other crash.
            let state =
                if has_crashed && second % (2 * interval) == 0 { State::Starting } else { State::Online };
            cluster.web().instances[0].resources.insert("r".parse().unwrap(), state);
            cluster.view.now.unix_ms = time(second).unix_ms();
            let forecast = cluster.forecast();
            for transition in alarms.update(Moment::from_ms(second * 1_000), &forecast) {
                seen.push((second, matches!(transition, Transition::Raised(_, Condition::Degraded, _))));
            }
            assert_eq!(alarms.active(&forecast).count(), seen.len() % 2, "{interval}: at {second}");
        }
        assert_eq!(seen, [(2 * interval + 12, true), (last_crash + stable_after, false)]);
    }
}

#[test]
fn isolated_failures_and_failed_starts_are_no_instability() {
    let mut cluster = Cluster::new(3, &[address()]);
    for second in [0, 4, 1_000, 1_004] {
        cluster.crash(1, second);
        assert!(!cluster.is_unstable_at(second + 1), "{second}");
    }
    cluster.crash(1, 1_008);
    assert!(cluster.is_unstable_at(1_009));
    assert!(!cluster.is_unstable_at(100), "the clock was set back");
    cluster.record().failures.iter_mut().for_each(|failure| failure.at_start = true);
    assert!(!cluster.is_unstable_at(1_009));
}

#[test]
fn instability_follows_a_group_to_other_nodes_but_each_instance_has_its_own() {
    for (group, expected) in [(address(), true), (clone_with_primary(), false)] {
        let mut cluster = Cluster::new(3, &[group]);
        (1..=3).for_each(|node| cluster.crash(node, node));
        assert_eq!(cluster.is_unstable_at(5), expected);
        (4..=5).for_each(|second| cluster.crash(2, second));
        assert!(cluster.is_unstable_at(6));
    }
}

#[test]
fn wait_for_a_retry_is_no_stability_and_later_moves_do_not_renew_the_alarm() {
    let mut cluster = Cluster::new(3, &[address()]);
    [0, 4, 8].into_iter().for_each(|second| cluster.crash(1, second));
    cluster.restart_group(8, 300);
    assert_eq!([301, 359, 360].map(|second| cluster.is_unstable_at(second)), [true, true, false]);
    for second in [400, 410] {
        cluster.restart_group(second, second);
        assert!(!cluster.is_unstable_at(second + 1));
    }
}
