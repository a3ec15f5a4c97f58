//! The seeded random number generator and the golden file check that tests share.

pub mod golden;
mod rng;

pub use rng::Rng;
