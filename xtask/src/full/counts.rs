//! Counts the tests of a part, from the output of nextest or of Cargo's own runner and from the list of skipped tests.

use std::collections::{BTreeMap, BTreeSet};

/// Begins each line that `lab::skip` writes: then follow the test, a colon and the reason.
const SKIPPED_LOG_PREFIX: &str = "SKIPPED ";

/// The tests of one run of a part.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct TestCounts {
    /// Excludes the skipped tests.
    pub(super) passed: usize,
    pub(super) failed: Vec<String>,
    /// `NAME: REASON`, for each skipped test and each skipped step of a test.
    pub(super) skipped: Vec<String>,
}

impl TestCounts {
    pub(super) fn from_output(log: &str, skipped_log: &str) -> Self {
        let mut counts = Self::from_nextest(log).unwrap_or_else(|| Self::from_libtest(log));
        let entries = skipped_log.lines().map(|line| line.trim_start_matches(SKIPPED_LOG_PREFIX));
        let by_name: BTreeMap<_, _> =
            entries.map(|entry| (entry.split_once(": ").map_or(entry, |(name, _)| name), entry)).collect();
        // A skipped test returns early, so the runner has counted it as passed. A name with spaces, such as
        // "agent nginx of TEST", is one step of a test that did run.
        let whole_tests = by_name.keys().filter(|name| !name.contains(' ')).count();
        counts.passed = counts.passed.saturating_sub(whole_tests);
        counts.skipped = by_name.into_values().map(str::to_owned).collect();
        counts
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Reads lines such as `PASS [   0.012s] (3/20) BINARY TEST`. The summary repeats those of the failed tests.
    fn from_nextest(log: &str) -> Option<Self> {
        let (mut passed, mut failed) = (BTreeSet::new(), BTreeSet::new());
        for line in log.lines() {
            let Some((status, rest)) = line.trim().split_once(" [") else { continue };
            let Some((_, rest)) = rest.split_once("s] ") else { continue };
            let test = rest.split_once(") ").map_or(rest, |(_, test)| test).to_owned();
            let is_signal = status.starts_with("SIG") || status.starts_with("ABORT");
            if ["PASS", "LEAK"].contains(&status) {
                passed.insert(test);
            } else if is_signal || ["FAIL", "FAIL + LEAK", "LEAK-FAIL", "TIMEOUT", "XFAIL"].contains(&status)
            {
                failed.insert(test);
            }
        }
        let counts = Self { passed: passed.len(), failed: failed.into_iter().collect(), skipped: Vec::new() };
        Some(counts).filter(|counts| !counts.is_empty())
    }

    /// Reads the summary of each test program. The lines of single tests may be mixed with other output.
    fn from_libtest(log: &str) -> Self {
        let mut counts = Self::default();
        let mut listed_failures = Vec::new();
        for line in log.lines().map(str::trim_end) {
            if line == "failures:" {
                listed_failures.clear();
            } else if let Some(name) = line.strip_prefix("    ") {
                listed_failures.push(name.to_owned());
            } else if let Some(summary) = line.strip_prefix("test result: ") {
                counts.passed += summary.split(' ').find_map(|word| word.parse().ok()).unwrap_or(0);
                if summary.starts_with("FAILED") {
                    counts.failed.append(&mut listed_failures);
                }
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nextest_output_counts_each_test_once() {
        let log = "    Starting 5 tests across 2 binaries (7 tests skipped)
        PASS [   0.012s] (1/5) lease tests::grants
        SLOW [>120.000s] (───) steadfast::all e2e::hangs
        LEAK [   0.212s] (2/5) lease tests::leaks
        FAIL [   0.020s] (3/5) steadfast::all e2e::fails
  stdout ───
    test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 6 filtered out; finished in 0.00s
     SIGABRT [   0.020s] (4/5) lease tests::aborts
     TIMEOUT [1200.003s] (5/5) steadfast::all e2e::hangs
     Summary [1200.100s] 5 tests run: 2 passed (1 leaky), 2 failed, 1 timed out, 7 skipped
        FAIL [   0.020s] (3/5) steadfast::all e2e::fails
";
        let counts = TestCounts::from_output(log, "");
        assert_eq!(counts.passed, 2);
        assert_eq!(
            counts.failed,
            ["lease tests::aborts", "steadfast::all e2e::fails", "steadfast::all e2e::hangs"]
        );
    }

    #[test]
    fn libtest_output_is_summed_over_programs() {
        let log = "     Running unittests src/lib.rs\n\
            test result: ok. 12 passed; 0 failed; 0 ignored; 0 measured; 3 filtered out; finished in 0.10s\r\n\
            failures:\n\n---- e2e::fails stdout ----\n    a line of a daemon's log\n\n\
            failures:\n    e2e::fails\n    e2e::fails_too\n\n\
            test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished in 9.00s\n";
        let counts = TestCounts::from_output(log, "");
        assert_eq!(counts.passed, 15);
        assert_eq!(counts.failed, ["e2e::fails", "e2e::fails_too"]);
    }

    #[test]
    fn skipped_test_is_not_passed_but_test_with_a_skipped_step_is() {
        let entries = ["e2e::a: no root", "e2e::a: no root", "agent nginx of e2e::b: no nginx"];
        let skipped = entries.map(|entry| format!("{SKIPPED_LOG_PREFIX}{entry}\n")).concat();
        let counts = TestCounts::from_output("test result: ok. 3 passed; 0 failed", &skipped);
        assert_eq!(counts.passed, 2);
        assert_eq!(counts.skipped, ["agent nginx of e2e::b: no nginx", "e2e::a: no root"]);
    }
}
