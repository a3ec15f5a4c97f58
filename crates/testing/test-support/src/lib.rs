//! What tests share: the seeded random number generator, checks of golden files and panics, and the paths of examples.

mod examples;
pub mod golden;
mod panics;
mod rng;

pub use examples::built_example;
pub use panics::assert_panics;
pub use rng::Rng;
