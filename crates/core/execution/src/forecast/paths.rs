//! Schedules the probes of network paths, and decides when their failures are a fault.
//!
//! Heartbeats and the requests of an idle cluster are small, and use established connections. An election needs new
//! connections and full-size packets, so each voter tries both regularly. A path is one address of another member.

use model::{Endpoint, Moment, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The interval between the probes of a working path to a voter or a witness. All learners together get one turn in it.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(20);

/// The number of consecutive failures after which a path is diagnosed. A stall or a lost packet causes fewer.
const FAILURES_MIN: u32 = 3;

/// A lasting fault is diagnosed again after this many more failures, because its cause may have changed.
const DIAGNOSIS_PERIOD: u32 = 12;

/// One address of another member.
pub type Path = (NodeId, Endpoint);

/// A path on which full-size messages fail. Exchanged between nodes of different versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathFault {
    /// The other member.
    pub to: NodeId,
    /// Its address.
    pub address: Endpoint,
    /// A clause that describes the fault.
    pub problem: String,
    /// Whether the latest probe on another network of that member has passed.
    pub has_alternative: bool,
}

/// A probe that is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probe {
    /// The path to probe.
    pub path: Path,
    /// Whether the caller must determine the cause of a failure.
    pub needs_diagnosis: bool,
}

/// The result of a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The message was sent and returned.
    Passed,
    /// The probe failed, and was not diagnosed.
    Failed,
    /// The probe failed for this reason, and failed again after the diagnosis.
    Diagnosed(String),
}

/// A change of a path's alarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transition {
    /// The path has this fault.
    Raised(String),
    /// The path works again.
    Cleared,
}

#[derive(Debug, Default)]
struct History {
    probed_at: Option<Moment>,
    /// The number of consecutive failures.
    failures: u32,
    problem: Option<String>,
}

/// The results of one voter's probes.
#[derive(Debug, Default)]
pub struct PathTable {
    paths: BTreeMap<Path, History>,
    learner_probed_at: Option<Moment>,
}

impl PathTable {
    /// Returns the probes that are due. `paths` are those on which heartbeats arrive; all others are forgotten, because
    /// they have an alarm of their own. A path that has failed is probed in every round.
    pub fn due_probes(
        &mut self,
        now: Moment,
        paths: &BTreeSet<Path>,
        is_learner: impl Fn(NodeId) -> bool,
    ) -> Vec<Probe> {
        self.paths.retain(|path, _| paths.contains(path));
        for path in paths {
            self.paths.entry(*path).or_default();
        }
        let is_old = |at: Option<Moment>| at.is_none_or(|at| now.since(at) >= PROBE_INTERVAL);
        let learners = self.paths.iter().filter(|((id, _), _)| is_learner(*id));
        let turn = learners.min_by_key(|(_, history)| history.probed_at).map(|((id, _), _)| *id);
        let turn = turn.filter(|_| is_old(self.learner_probed_at));
        if turn.is_some() {
            self.learner_probed_at = Some(now);
        }
        let mut due = Vec::new();
        for (path, history) in &mut self.paths {
            let has_turn = if is_learner(path.0) { turn == Some(path.0) } else { is_old(history.probed_at) };
            if has_turn || history.failures > 0 {
                history.probed_at = Some(now);
                let surplus = history.failures.saturating_add(1).checked_sub(FAILURES_MIN);
                let needs_diagnosis = surplus.is_some_and(|count| count.is_multiple_of(DIAGNOSIS_PERIOD));
                due.push(Probe { path: *path, needs_diagnosis });
            }
        }
        due
    }

    /// Records the result of a probe.
    pub fn record_outcome(&mut self, path: Path, outcome: Outcome) -> Option<Transition> {
        let history = self.paths.get_mut(&path)?;
        history.failures = if outcome == Outcome::Passed { 0 } else { history.failures.saturating_add(1) };
        match outcome {
            Outcome::Passed => history.problem.take().map(|_| Transition::Cleared),
            Outcome::Failed => None,
            Outcome::Diagnosed(problem) => {
                history.problem.replace(problem.clone()).is_none().then_some(Transition::Raised(problem))
            }
        }
    }

    /// The current faults.
    pub fn current_faults(&self) -> Vec<PathFault> {
        let works = |history: &History| history.probed_at.is_some() && history.failures == 0;
        let fault = |((to, address), history): (&Path, &History)| {
            let problem = history.problem.clone()?;
            let has_alternative = self.paths.iter().any(|((id, _), other)| id == to && works(other));
            Some(PathFault { to: *to, address: *address, problem, has_alternative })
        };
        self.paths.iter().filter_map(fault).collect()
    }
}

#[cfg(test)]
crate::golden::formats!("forecast-paths": PathFault);

#[cfg(test)]
mod tests {
    use super::*;

    fn path(node: u64, network: u8) -> Path {
        (NodeId(node), format!("10.0.{network}.{node}:7400").parse().unwrap())
    }

    /// Runs one round at `secs`, in which the probes of `broken` fail. Members above 3 are learners.
    fn round(table: &mut PathTable, secs: u64, paths: &[Path], broken: &[Path]) -> Vec<Transition> {
        let (now, paths) = (Moment::from_ms(secs * 1_000), paths.iter().copied().collect());
        let due = table.due_probes(now, &paths, |id| id.0 > 3);
        let outcome = |probe: Probe| match (broken.contains(&probe.path), probe.needs_diagnosis) {
            (false, _) => Outcome::Passed,
            (true, false) => Outcome::Failed,
            (true, true) => Outcome::Diagnosed("MTU".to_owned()),
        };
        due.into_iter().filter_map(|probe| table.record_outcome(probe.path, outcome(probe))).collect()
    }

    #[test]
    fn only_consecutive_failures_are_a_fault_and_one_success_ends_it() {
        let (mut table, paths) = (PathTable::default(), [path(2, 0)]);
        for (secs, broken) in [(0, &paths[..]), (2, &paths), (4, &[]), (24, &paths), (26, &paths)] {
            assert_eq!(round(&mut table, secs, &paths, broken), []);
            assert_eq!(table.current_faults(), []);
        }
        assert_eq!(round(&mut table, 28, &paths, &paths), [Transition::Raised("MTU".to_owned())]);
        for secs in 30..60 {
            assert_eq!(round(&mut table, secs, &paths, &paths), [], "the fault is reported once");
        }
        assert_eq!(round(&mut table, 60, &paths, &[]), [Transition::Cleared]);
        assert_eq!(table.current_faults(), []);
    }

    #[test]
    fn fault_has_an_alternative_only_while_another_network_passes() {
        let (mut table, paths) = (PathTable::default(), [path(2, 0), path(2, 1), path(3, 0)]);
        let alternatives = |table: &PathTable| -> Vec<bool> {
            table.current_faults().iter().map(|fault| fault.has_alternative).collect()
        };
        for secs in 0..3 {
            round(&mut table, secs, &paths, &paths[..1]);
        }
        assert_eq!(alternatives(&table), [true]);
        round(&mut table, 3, &[paths[0], paths[2]], &paths[..1]);
        assert_eq!(alternatives(&table), [false], "the second network is down");
        round(&mut table, 4, &paths[2..], &[]);
        assert_eq!(table.current_faults(), [], "the member is down");
    }

    #[test]
    fn cost_does_not_grow_with_the_learners_and_each_has_a_turn() {
        let (mut table, mut probed) = (PathTable::default(), BTreeSet::new());
        let paths: BTreeSet<Path> = (2..=64).map(|node| path(node, 0)).collect();
        for secs in (0..61 * PROBE_INTERVAL.as_secs()).step_by(2) {
            let due = table.due_probes(Moment::from_ms(secs * 1_000), &paths, |id| id.0 > 3);
            assert_eq!(due.len(), if secs % PROBE_INTERVAL.as_secs() == 0 { 3 } else { 0 });
            probed.extend(due.iter().map(|probe| probe.path));
        }
        assert_eq!(probed, paths);
    }
}
