//! The features and fault rates that a seed chooses.
//!
//! Each seed omits most kinds of faults, actions and edits. The remaining ones then occur often enough to coincide, and
//! no other fault restarts a service before the oracles have noticed its outage.

use super::admin::Action;
use super::asset::Kind;
use super::edits::Edit;
use super::faults::Fault;
use model::desired::Profile;
use test_support::Rng;

#[derive(Debug, Clone, Default)]
pub(super) struct Features {
    /// The number of nodes, not counting the witness.
    pub(super) hosts: usize,
    pub(super) has_witness: bool,
    pub(super) profile: Profile,
    /// Whether the cluster is formed with the previous protocol version.
    pub(super) needs_upgrade: bool,
    pub(super) has_watchdog: bool,
    /// The hosts with a network file system that no resource uses.
    pub(super) hosts_with_mount: Vec<usize>,
    /// Whether messages are lost, delayed and duplicated, and daemons freeze between two steps.
    pub(super) has_noise: bool,
    /// The enabled kinds. Each occurs in proportion to its number of entries.
    pub(super) kinds: Vec<Kind>,
    pub(super) faults: Vec<Fault>,
    pub(super) actions: Vec<Action>,
    pub(super) edits: Vec<Edit>,
    /// The relative frequencies of faults, actions and edits.
    pub(super) weights: [u64; 3],
    /// The maximum time between two of them, in leases.
    pub(super) pause_leases: u64,
    pub(super) slow_per_mille: u64,
    pub(super) failure_per_mille: u64,
    /// The probability that a slow start or stop attracts another fault, action or edit.
    pub(super) overlap_per_mille: u64,
    /// The faults that coincide with a slow start or stop.
    pub(super) overlap_faults: Vec<Fault>,
    /// The probability that an edit concerns the same asset as the previous one.
    pub(super) focus_per_mille: u64,
    /// The probability that a new group runs with the previous one.
    pub(super) chain_per_mille: u64,
    /// Whether a service breaks permanently on one host, when the other faults end.
    pub(super) breaks_service: bool,
    pub(super) restart_delay_max_us: u64,
}

/// The random choices of the swarm.
pub(super) trait Choices {
    /// Returns `None` if there are no items.
    fn choose<T: Clone>(&mut self, items: &[T]) -> Option<T>;

    /// Returns a random profile. The cost of a run is proportional to its number of heartbeats, so `fast` is rare.
    fn profile(&mut self) -> Profile;

    /// Returns a nonempty random subset, with each element one to three times.
    fn weighted_subset<T: Copy>(&mut self, all: &[T], per_mille: u64) -> Vec<T>;
}

impl Choices for Rng {
    fn choose<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        (!items.is_empty()).then(|| self.pick(items).clone())
    }

    fn profile(&mut self) -> Profile {
        if self.per_mille(40) { Profile::Fast } else { self.one_of([Profile::Default, Profile::Patient]) }
    }

    fn weighted_subset<T: Copy>(&mut self, all: &[T], per_mille: u64) -> Vec<T> {
        let mut subset = vec![all[self.index(all.len())]];
        for item in all {
            if self.per_mille(per_mille) {
                subset.extend(std::iter::repeat_n(*item, 1 + self.index(3)));
            }
        }
        subset
    }
}

impl Features {
    pub(super) fn generate(rng: &mut Rng) -> Self {
        let (has_witness, density) = (rng.per_mille(250), rng.one_of([100, 250, 500]));
        let hosts = if has_witness { 2 } else { 3 };
        let (mut kinds, has_mounts) = (rng.weighted_subset(&Kind::ALL, 350), rng.per_mille(250));
        let chain_per_mille = rng.one_of([0, 0, 300, 950]);
        if chain_per_mille > 500 {
            // Long chains are typically services behind a primary.
            kinds.extend([
                rng.one_of([Kind::Replicated, Kind::Promotable]),
                Kind::Program,
                Kind::Program,
                Kind::Unit,
            ]);
        }
        // The previous protocol assumes that a database is on any shared storage that its node has.
        let may_misplace_data =
            kinds.contains(&Kind::Database) && (has_mounts || kinds.contains(&Kind::Volume));
        let mut features = Self {
            hosts,
            has_witness,
            profile: rng.profile(),
            needs_upgrade: rng.per_mille(150) && !may_misplace_data,
            has_watchdog: rng.per_mille(400),
            hosts_with_mount: (0..hosts).filter(|_| has_mounts && rng.per_mille(600)).collect(),
            has_noise: rng.per_mille(350),
            kinds,
            faults: rng.weighted_subset(Fault::ALL, density),
            actions: rng.weighted_subset(Action::ALL, density),
            edits: rng.weighted_subset(Edit::ALL, density + 100),
            weights: [rng.one_of([1, 3, 9]), rng.one_of([0, 1, 3]), rng.one_of([0, 2, 4, 9])],
            pause_leases: rng.one_of([1, 2, 4]),
            slow_per_mille: rng.one_of([0, 100, 300, 700]),
            failure_per_mille: rng.one_of([0, 0, 20, 100]),
            overlap_per_mille: rng.one_of([0, 300, 800]),
            overlap_faults: rng.weighted_subset(Fault::ALL, 100),
            focus_per_mille: rng.one_of([0, 500, 900]),
            chain_per_mille,
            breaks_service: rng.per_mille(400),
            restart_delay_max_us: rng.one_of([50_000, 500_000, 2_500_000, 7_000_000]),
        };
        if features.kinds.contains(&Kind::Replicated) && density > 100 {
            // It applies only to a replicated database, and would hardly occur otherwise.
            features.actions.extend([Action::AcceptDataLoss; 2]);
        }
        if features.kinds.contains(&Kind::Replicated) && rng.per_mille(700) {
            features.faults.extend([Fault::BreakDatabase; 8]);
        }
        if rng.per_mille(500) {
            // Only this fault leaves an operation running that no daemon knows of.
            features.overlap_faults.extend([Fault::KillDaemon; 6]);
        }
        if features.edits.iter().any(|edit| edit.is_rename()) && rng.per_mille(400) {
            features.edits.extend([Edit::Rollback; 3]);
        }
        if features.needs_upgrade {
            features.actions.extend([Action::Upgrade; 2]);
            features.weights[1] += 1;
        }
        features
    }
}
