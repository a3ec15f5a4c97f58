//! Selects the seeds that a randomized test runs. The tests of `lease` and `planner` include this file by path.
//!
//! | Environment | Seeds |
//! |---|---|
//! | `STEADFAST_SEEDS=FROM..TO` | exactly this range |
//! | `STEADFAST_FULL_TESTS`, set by `cargo xtask test --full` | the test's full number of seeds, starting at 0 |
//! | neither | the first eighth of those, rounded up |
//!
//! `cargo xtask test --long` sets `STEADFAST_SEEDS` to one new range after another until it is interrupted. It runs the
//! tests that have `seeds` in their names.

#![allow(clippy::disallowed_methods, reason = "seeds are read from the environment")]

use std::ops::Range;

/// Outside a full run, the number of seeds is divided by this.
const PARTIAL_RUN_DIVISOR: u64 = 8;

/// Returns the seeds for a test that runs `full_count` seeds in a full run.
pub(crate) fn seeds(full_count: u64) -> Range<u64> {
    let Ok(text) = std::env::var("STEADFAST_SEEDS") else {
        let is_full_run = std::env::var_os("STEADFAST_FULL_TESTS").is_some();
        let count = if is_full_run { full_count } else { full_count.div_ceil(PARTIAL_RUN_DIVISOR) };
        return 0..count;
    };
    let range = text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    range.unwrap_or_else(|| panic!("invalid STEADFAST_SEEDS `{text}`: expected FROM..TO, such as 1000..9000"))
}
