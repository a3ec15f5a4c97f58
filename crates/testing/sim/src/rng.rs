//! The seeded random number generator of a simulation.

use nonpoison::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;
use std::time::Duration;

/// A random number generator shared by all parts of a simulation. The simulation is single-threaded, so the seed
/// determines the order of draws, and therefore the whole run.
#[derive(Debug, Clone)]
pub struct SharedRng(Arc<Mutex<SmallRng>>);

impl SharedRng {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(SmallRng::seed_from_u64(seed))))
    }

    /// Returns a number in `from..end`, or `from` if that range is empty.
    pub fn between(&self, from: u64, end: u64) -> u64 {
        self.0.lock().random_range(from..end.max(from + 1))
    }

    /// Returns `true` with a probability of `chance` percent.
    pub fn percent(&self, chance: u64) -> bool {
        self.between(0, 100) < chance
    }

    /// Returns a random element, or `None` if the slice is empty.
    pub fn pick<'a, T>(&self, items: &'a [T]) -> Option<&'a T> {
        if items.is_empty() { None } else { items.get(self.between(0, items.len() as u64) as usize) }
    }

    /// Returns a duration in `from..end` microseconds.
    pub fn micros(&self, from: u64, end: u64) -> Duration {
        Duration::from_micros(self.between(from, end))
    }

    /// Returns a duration in `from..end` milliseconds.
    pub fn millis(&self, from: u64, end: u64) -> Duration {
        Duration::from_millis(self.between(from, end))
    }
}
