//! The seeded random number generator, and the checks of golden files and panics that tests share.

pub mod golden;
mod panics;
mod rng;

pub use panics::assert_panics;
pub use rng::Rng;
