//! Checks a library together with its transitive dependencies.

use crate::image::{ImageCache, NeededSymbol};
use crate::loaded_file::LoadedFile;
use crate::problem::{Problem, Version};
use crate::scope::{Loaded, Scope};
use crate::search::Search;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Maximum number of problems reported. Further problems add no useful information.
const PROBLEMS_MAX: usize = 64;

/// The files that a library needs, and the problems that were found.
#[derive(Debug, Clone)]
#[must_use]
pub struct Check {
    /// The files that would be loaded: the library, then its dependencies in breadth-first order.
    pub files: Vec<LoadedFile>,
    /// The directories that are searched for their dependencies before the loader's cache. They may not exist.
    pub run_paths: BTreeSet<PathBuf>,
    /// The problems that prevent loading; empty if the library can be loaded.
    pub problems: Vec<Problem>,
}

impl Check {
    /// Returns whether the library can be loaded.
    pub fn is_loadable(&self) -> bool {
        self.problems.is_empty()
    }
}

/// Checks a library by itself, on this machine.
pub fn check(library: &Path) -> Check {
    check_in(&Search::of_this_machine(), None, library)
}

/// Checks a library as `program` would load it: the objects that the program has already loaded are visible to the
/// library and take precedence.
pub fn check_in(search: &Search, program: Option<&Path>, library: &Path) -> Check {
    Checker::new(search, &ImageCache::default(), program).check(library)
}

/// Checks any number of libraries like [`check_in`], but searches for the program's own dependencies only once.
#[derive(Debug)]
pub struct Checker<'s>(Scope<'s>);

impl<'s> Checker<'s> {
    /// Loads `program`, reusing the files already parsed in `images`.
    pub fn new(search: &'s Search, images: &'s ImageCache, program: Option<&Path>) -> Self {
        let mut scope = Scope::new(search, images);
        if let Some(program) = program {
            // A running program's dependencies are satisfied; only the objects that it loads matter here.
            scope.load(program);
            scope.problems.clear();
            scope.clear_unresolved();
        }
        Self(scope)
    }

    /// Checks a library. It does not see the libraries of earlier checks.
    pub fn check(&self, library: &Path) -> Check {
        let mut scope = self.0.clone();
        let begin = scope.all.len();
        scope.load(library);
        let mut problems = std::mem::take(&mut scope.problems);
        for dependent in scope.all.iter().skip(begin) {
            let missing = check_versions(&scope, dependent, &mut problems);
            check_symbols(&scope, dependent, &missing, &mut problems);
        }
        if problems.len() > PROBLEMS_MAX {
            let count = problems.len() - PROBLEMS_MAX;
            problems.truncate(PROBLEMS_MAX);
            problems.push(Problem::More { count });
        }
        let run_paths = (begin..scope.all.len()).flat_map(|index| scope.run_paths(index)).collect();
        let files = scope.all.into_iter().skip(begin).map(|loaded| loaded.found).collect();
        Check { files, run_paths, problems }
    }
}

fn version_of(loaded: &Loaded) -> Version {
    Version {
        file: loaded.found.real_path.clone(),
        soname: loaded.image.soname.clone(),
        defines: loaded.image.versions.clone(),
    }
}

/// The required symbol versions that are missing, as (library, version).
type MissingVersions = BTreeSet<(String, String)>;

fn check_versions(scope: &Scope<'_>, dependent: &Loaded, problems: &mut Vec<Problem>) -> MissingVersions {
    let mut missing = MissingVersions::new();
    for need in dependent.image.needs.iter().filter(|need| !need.weak) {
        let Some(library) = scope.find_by_name(&need.library) else { continue };
        // A library without version definitions passes this check, but may fail the symbol check.
        if library.image.versions.is_empty() || library.image.versions.contains(&need.version) {
            continue;
        }
        if missing.insert((need.library.clone(), need.version.clone())) {
            let wants = |needed_symbol: &&NeededSymbol| needed_symbol.version.as_ref() == Some(need);
            problems.push(Problem::MissingVersion {
                library: need.library.clone(),
                needed_by: dependent.found.path.clone(),
                expected: need.version.clone(),
                found: version_of(library),
                symbols: dependent
                    .image
                    .undefined
                    .iter()
                    .filter(wants)
                    .map(|needed| needed.symbol.clone())
                    .collect(),
            });
        }
    }
    missing
}

fn check_symbols(
    scope: &Scope<'_>,
    dependent: &Loaded,
    missing: &MissingVersions,
    problems: &mut Vec<Problem>,
) {
    for needed_symbol in &dependent.image.undefined {
        let needed = needed_symbol.version.as_ref();
        let is_reported = needed.is_some_and(|need| {
            missing.contains(&(need.library.clone(), need.version.clone()))
                // The missing library has already been reported.
                || scope.find_by_name(&need.library).is_none()
        });
        let defined = || {
            scope.all.iter().any(|loaded| loaded.image.defines(needed_symbol, |name| loaded.is_named(name)))
        };
        if is_reported || defined() {
            continue;
        }
        let lacks_libraries = dependent.image.needed.iter().any(|name| scope.find_by_name(name).is_none());
        if needed.is_none() && lacks_libraries {
            // The symbol may well be in the missing library, which has already been reported.
            continue;
        }
        let found = match needed {
            Some(need) => scope.find_by_name(&need.library).into_iter().map(version_of).collect(),
            None => candidate_libraries(scope, dependent),
        };
        problems.push(Problem::MissingSymbol {
            symbol: needed_symbol.symbol.clone(),
            needed_by: dependent.found.path.clone(),
            expected: needed.map(|need| (need.library.clone(), need.version.clone())),
            found,
        });
    }
}

/// Returns the libraries that could be expected to define an unversioned symbol. The libraries of glibc are excluded,
/// because they version all of their symbols.
fn candidate_libraries(scope: &Scope<'_>, dependent: &Loaded) -> Vec<Version> {
    let is_glibc = |loaded: &Loaded| loaded.image.versions.iter().any(|version| version == "GLIBC_PRIVATE");
    let needed = dependent.image.needed.iter().filter_map(|name| scope.find_by_name(name));
    needed.filter(|loaded| !is_glibc(loaded)).map(version_of).collect()
}
