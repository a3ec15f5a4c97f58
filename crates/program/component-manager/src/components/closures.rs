//! Keeps the dependency closure of each subject current.
//!
//! Resolving a closure parses all of its programs and libraries, so it is repeated only after a change that can affect it.

use file_dependencies::{Closure, Root, SearchPaths};
use inventory::DirScanner;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Closures {
    by_subject: BTreeMap<String, Arc<Closure>>,
    /// The subjects whose closures must be resolved again.
    outdated: BTreeSet<String>,
    dir_scanner: DirScanner,
}

impl Closures {
    pub(super) fn by_subject(&self) -> &BTreeMap<String, Arc<Closure>> {
        &self.by_subject
    }

    /// The directories in which a change can affect a closure.
    pub(super) fn dirs(&self) -> BTreeSet<&Path> {
        collect_dirs(&self.by_subject)
    }

    pub(super) fn retain_subjects(&mut self, keep: impl Fn(&str) -> bool) {
        self.by_subject.retain(|subject, _| keep(subject));
    }

    pub(super) fn invalidate_all(&mut self) {
        self.invalidate(|_| true);
    }

    pub(super) fn invalidate_file(&mut self, path: &Path) {
        self.invalidate(|closure| closure.files.contains_key(path));
    }

    /// Invalidates the closures that have a problem. The file that one of them lacks can appear outside its directories.
    pub(super) fn invalidate_incomplete(&mut self) {
        self.invalidate(|closure| !closure.problems.is_empty() || !closure.start.certain_problems.is_empty());
    }

    /// Invalidates the closures with a directory that has changed since the last call.
    pub(super) fn invalidate_changed_dirs(&mut self) {
        let changed = self.dir_scanner.scan(&collect_dirs(&self.by_subject));
        self.invalidate(|closure| !closure.dirs.is_disjoint(&changed));
    }

    fn invalidate(&mut self, is_affected: impl Fn(&Closure) -> bool) {
        let affected = self.by_subject.iter().filter(|(_, closure)| is_affected(closure));
        self.outdated.extend(affected.map(|(subject, _)| subject.clone()));
    }

    /// Resolves the closures that are missing or outdated. Returns whether there were any.
    pub(super) fn resolve(&mut self, subjects: &BTreeMap<String, Vec<Root>>) -> bool {
        let outdated = std::mem::take(&mut self.outdated);
        let is_due = |subject: &String| outdated.contains(subject) || !self.by_subject.contains_key(subject);
        let due: Vec<_> = subjects.iter().filter(|(subject, _)| is_due(subject)).collect();
        if due.is_empty() {
            return false;
        }
        let (search_paths, images) = (SearchPaths::of_this_machine(), elf::ImageCache::default());
        for (subject, roots) in due {
            let closure = file_dependencies::collect_files_with(&search_paths, &images, roots);
            // An unchanged closure keeps its allocation, so that observations compare it by its address.
            if self.by_subject.get(subject).is_none_or(|known| **known != closure) {
                self.by_subject.insert(subject.clone(), Arc::new(closure));
            }
        }
        true
    }
}

fn collect_dirs(closures: &BTreeMap<String, Arc<Closure>>) -> BTreeSet<&Path> {
    closures.values().flat_map(|closure| closure.dirs.iter().map(PathBuf::as_path)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn only_the_closure_with_a_changed_directory_is_invalidated() {
        let root = tempfile::tempdir().unwrap();
        let mut closures = Closures::default();
        for name in ["changed", "unchanged"] {
            let dirs = [root.path().join(name), root.path().join("missing")].into();
            closures.by_subject.insert(name.to_owned(), Arc::new(Closure { dirs, ..Closure::default() }));
        }
        fs::create_dir(root.path().join("unchanged")).unwrap();
        let mut take_outdated = || {
            closures.invalidate_changed_dirs();
            Vec::from_iter(std::mem::take(&mut closures.outdated))
        };
        assert_eq!(
            take_outdated(),
            ["changed", "unchanged"],
            "either may have changed before the first scan"
        );
        assert!(take_outdated().is_empty());

        let changed = root.path().join("changed");
        fs::create_dir(&changed).unwrap();
        // The next change can happen within the resolution of the timestamps.
        fs::File::open(&changed).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(take_outdated(), ["changed"]);
        fs::write(changed.join("program"), "").unwrap();
        assert_eq!(take_outdated(), ["changed"]);
        fs::remove_dir_all(&changed).unwrap();
        assert_eq!(take_outdated(), ["changed"]);
        assert!(take_outdated().is_empty());
    }

    #[test]
    fn closure_follows_a_link_to_another_release_directory() {
        for program in ["current/bin/app", "links/app"] {
            let root = tempfile::tempdir().unwrap();
            let at = |path: &str| root.path().canonicalize().unwrap().join(path);
            for dir in ["1/bin", "2/bin", "links"] {
                fs::create_dir_all(at(dir)).unwrap();
            }
            for release in ["1/bin/app", "2/bin/app"] {
                fs::copy("/bin/true", at(release)).unwrap();
            }
            symlink("1", at("current")).unwrap();
            symlink("../current/bin/app", at("links/app")).unwrap();
            let subjects =
                [("app".to_owned(), vec![Root::Program(at(program).display().to_string())])].into();
            let mut closures = Closures::default();
            closures.resolve(&subjects);
            let mut includes_after_scan = |file| {
                closures.invalidate_changed_dirs();
                closures.resolve(&subjects);
                closures.by_subject["app"].files.contains_key(&at(file))
            };
            assert!(includes_after_scan("1/bin/app"));
            fs::remove_file(at("current")).unwrap();
            symlink("2", at("current")).unwrap();
            assert!(includes_after_scan("2/bin/app"), "{program}");
        }
    }
}
