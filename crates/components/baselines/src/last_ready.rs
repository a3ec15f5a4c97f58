//! Compares components that no baseline covers with those that the node had when it was last ready.

use crate::compare::{Relation, describe_component, relation};
use crate::inventory::{FoundFile, PathContent};
use model::AbsolutePath;
use model::stored::{Baseline, Component};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The findings about the components of one resource, for the checks of a standby.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ComponentChecks {
    /// The programs that its unit starts.
    pub programs: BTreeSet<PathBuf>,
    /// The user that its unit runs as.
    pub user: Option<String>,
    /// The libraries, symbols and other dependencies that are missing.
    pub problems: BTreeSet<String>,
    /// Descriptions of the files that have become older.
    pub older: BTreeSet<String>,
}

/// The reference of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LastReady {
    /// The latest version of each file, unless that is an older one which has not been accepted.
    pub components: BTreeMap<AbsolutePath, Component>,
    /// For each subject, the problems of its optional files that have existed since it was first seen.
    pub tolerated: BTreeMap<String, BTreeSet<String>>,
}

impl LastReady {
    /// Describes a file that is older than its reference. A baseline that has the file is the reference.
    pub fn find_older(
        &self,
        baseline: Option<&Baseline>,
        path: &AbsolutePath,
        found: &FoundFile,
    ) -> Option<String> {
        if baseline.is_some_and(|baseline| baseline.waivers.iter().any(|waiver| waiver.path == *path)) {
            return None;
        }
        let reference = baseline.and_then(|it| it.components.get(path)).or(self.components.get(path))?;
        (relation(reference, found) == Relation::Older).then(|| {
            let (was, is) = (describe_component(reference), describe_component(&found.component));
            format!("{path} is older than when this node was last ready: it was {was}, and is {is}")
        })
    }

    /// The problems of optional files that a subject has not always had.
    pub fn new_problems<'a>(
        &'a self,
        subject: &str,
        problems: &'a BTreeSet<String>,
    ) -> impl Iterator<Item = &'a String> + use<'a> {
        self.tolerated.get(subject).into_iter().flat_map(|tolerated| problems.difference(tolerated))
    }

    /// Makes the current files the reference, except the older ones whose description is not in `accepted`.
    pub fn adopt_files(&mut self, files: &BTreeMap<AbsolutePath, PathContent>, accepted: &BTreeSet<String>) {
        for (path, content) in files {
            let PathContent::Present(found) = content else { continue };
            // A truncated library has no symbols, and would make every later version incomparable.
            let has_lost_symbols = found.component.symbols.is_none()
                && self.components.get(path).is_some_and(|known| known.symbols.is_some());
            let is_adopted = self
                .find_older(None, path, found)
                .map_or(!has_lost_symbols, |older| accepted.contains(&older));
            if is_adopted && self.components.get(path) != Some(&found.component) {
                self.components.insert(path.clone(), found.component.clone());
            }
        }
    }

    /// Records the problems of a new subject, and forgets those that are gone.
    pub fn adopt_problems(&mut self, subject: &str, problems: &BTreeSet<String>) {
        let tolerated = self.tolerated.entry(subject.to_owned()).or_insert_with(|| problems.clone());
        tolerated.retain(|problem| problems.contains(problem));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{baseline, file, found_file, library, packaged, path, present_file};

    const PATH: &str = "/lib/libhelper.so";

    /// Lets the file take each version in turn, and returns the finding about the last.
    fn after(
        reference: &mut LastReady,
        versions: &[Component],
        accepted: &BTreeSet<String>,
    ) -> Option<String> {
        for version in versions {
            reference.adopt_files(&[(path(PATH), present_file(version.clone()))].into(), accepted);
        }
        reference.find_older(None, &path(PATH), &found_file(versions.last()?.clone()))
    }

    #[test]
    fn update_becomes_the_reference_and_a_downgrade_only_once_it_is_accepted() {
        let (mut reference, none) = (LastReady::default(), BTreeSet::new());
        assert_eq!(after(&mut reference, &[packaged(1, "1"), packaged(3, "3")], &none), None);
        let older = after(&mut reference, &[packaged(1, "1")], &none).unwrap();
        assert!(older.contains("it was helper 3") && older.contains("is helper 1"), "{older}");
        assert_eq!(after(&mut reference, &[packaged(1, "1")], &[older].into()), None);
        assert_eq!(after(&mut reference, &[packaged(2, "2")], &none), None);
    }

    #[test]
    fn half_written_library_does_not_hide_a_downgrade() {
        let versions = [library(1, &["a", "b"]), file(2), library(3, &["a"])];
        assert!(after(&mut LastReady::default(), &versions, &BTreeSet::new()).is_some());
    }

    #[test]
    fn baseline_that_was_rolled_back_is_the_reference() {
        let mut reference = LastReady::default();
        after(&mut reference, &[packaged(3, "3")], &BTreeSet::new());
        let rolled_back = baseline(&[(PATH, packaged(1, "1"))]);
        assert_eq!(
            reference.find_older(Some(&rolled_back), &path(PATH), &found_file(packaged(1, "1"))),
            None
        );
    }

    #[test]
    fn only_problems_that_a_subject_has_always_had_are_tolerated() {
        let (mut reference, [old, new]) = (LastReady::default(), ["old", "new"].map(str::to_owned));
        let both = [old.clone(), new.clone()].into();
        reference.adopt_problems("agent", &[old].into());
        reference.adopt_problems("agent", &both);
        assert_eq!(reference.new_problems("agent", &both).collect::<Vec<_>>(), [&new]);
    }
}
