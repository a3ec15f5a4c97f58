//! The three tiers of tests, as the sources declare them.
//!
//! A test without `#[ignore]` is in the first tier, which plain `cargo test` runs. Every other test gives the command
//! that runs it as the reason: `#[ignore = "cargo xtask test"]` or `#[ignore = "cargo xtask test --full"]`. A test with
//! any other reason is in no tier; another test or task starts it. All tiers share one build.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::cargo::workspace;

/// The tiers that `cargo xtask test` runs. Each includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tier {
    /// Simulations, and end-to-end tests on hosts.
    Standard,
    /// Third-party agents and servers, and all seeds.
    Full,
}

impl Tier {
    fn from_ignore_reason(reason: &str) -> Option<Self> {
        match reason {
            "cargo xtask test" => Some(Self::Standard),
            "cargo xtask test --full" => Some(Self::Full),
            _ => None,
        }
    }

    /// The names of the ignored tests that this tier does not run.
    pub(crate) fn excluded_tests(self) -> BTreeSet<String> {
        let texts = test_sources().into_iter().map(|(_, text)| text);
        texts.flat_map(|text| self.excluded_in(&text)).collect()
    }

    fn excluded_in(self, source: &str) -> Vec<String> {
        let mut excluded = Vec::new();
        let mut is_excluded = false;
        for line in source.lines().map(str::trim) {
            if let Some(reason) = line.strip_prefix("#[ignore = \"") {
                let tier = Self::from_ignore_reason(reason.trim_end_matches("\"]"));
                is_excluded = tier.is_none_or(|tier| tier > self);
            } else if let Some(signature) = line.trim_start_matches("async ").strip_prefix("fn ")
                && std::mem::take(&mut is_excluded)
            {
                excluded.extend(signature.split('(').next().map(str::to_owned));
            }
        }
        excluded
    }
}

/// The filter that selects the tests in a module of the end-to-end tests.
pub(crate) fn module_filter(module: &str) -> String {
    format!("e2e::{module}::")
}

/// Every Rust file that can contain tests: its path from the workspace root, and its text.
pub(crate) fn test_sources() -> Vec<(PathBuf, String)> {
    let root = workspace();
    let files = ["crates", "xtask/tests"].into_iter().flat_map(|dir| rust_files(&root.join(dir)));
    files
        .map(|file| {
            let text = fs::read_to_string(&file).unwrap_or_default();
            (file.strip_prefix(&root).unwrap_or(&file).to_owned(), text)
        })
        .collect()
}

fn rust_files(top: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut dirs = vec![top.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                files.push(path);
            }
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tier_excludes_later_tiers_and_tests_without_a_tier() {
        let source = "#[test]\nfn unit() {}\n\
            #[test]\n#[ignore = \"cargo xtask test\"]\nfn on_hosts() {}\n\
            #[tokio::test]\n  #[ignore = \"cargo xtask test --full\"]\n  async fn with_servers() {}\nfn helper() {}\n\
            #[ignore = \"started by another test\"]\n#[test]\nfn child() {}\n";
        assert_eq!(Tier::Standard.excluded_in(source), ["with_servers", "child"]);
        assert_eq!(Tier::Full.excluded_in(source), ["child"]);
    }

    /// Test runners exclude by substring, so a short or repeated name would silently drop other tests.
    #[test]
    fn excluded_name_matches_no_other_function_or_module() {
        let sources = test_sources();
        let definitions = sources.iter().flat_map(|(_, text)| text.lines()).filter_map(|line| {
            let (_, rest) = line.split_once("fn ").or_else(|| line.split_once("mod "))?;
            rest.split(['(', ';', ' ', '<']).next()
        });
        let names: Vec<_> = definitions.collect();
        for excluded in Tier::Standard.excluded_tests() {
            let matches: Vec<_> = names.iter().filter(|name| name.contains(&excluded)).collect();
            assert_eq!(matches.len(), 1, "give the test `{excluded}` a unique name: {matches:?}");
        }
    }
}
