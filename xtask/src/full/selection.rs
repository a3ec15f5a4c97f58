//! Divides tests among parts by their names, so that each test is in exactly one part.

/// The tests whose names contain one of `filters`, or all if there is none, except those whose names contain one of
/// `skips`. Both nextest and Cargo's own runner select tests in this way.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(super) filters: Vec<String>,
    /// The filters of the earlier parts.
    pub(super) skips: Vec<String>,
}

impl Selection {
    /// The arguments for the test runner.
    pub(crate) fn runner_args(&self) -> Vec<&str> {
        let skips = self.skips.iter().flat_map(|skip| ["--skip", skip]);
        ["--"].into_iter().chain(self.filters.iter().map(String::as_str)).chain(skips).collect()
    }

    /// Whether the test with this full name is selected.
    pub(crate) fn selects_test(&self, name: &str) -> bool {
        let matches = |filters: &[String]| filters.iter().any(|filter| name.contains(filter));
        (self.filters.is_empty() || matches(&self.filters)) && !matches(&self.skips)
    }
}
