//! All integration tests of `steadfast`. They share one binary, because each additional one must be linked and loaded.

mod cli;
mod e2e;
mod monitors;
mod released;
