//! The lookup scope: the files that one process would load, in load order.

use crate::image::{Image, ImageCache, ImageError};
use crate::loaded_file::LoadedFile;
use crate::problem::Problem;
use crate::search::{Dependent, Search, SearchResult};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum number of files loaded. Typical programs have a few dozen, the largest desktop programs a few hundred.
const FILES_MAX: usize = 1_024;

/// A file in the process.
#[derive(Debug, Clone)]
pub(crate) struct Loaded {
    pub(crate) found: LoadedFile,
    pub(crate) image: Arc<Image>,
    /// Index in [`Scope::all`] of the file that required this one.
    parent: Option<usize>,
}

impl Loaded {
    /// Returns whether this file satisfies the `DT_NEEDED` entry `name`.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.found.name == name || self.image.soname.as_deref() == Some(name)
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Scope<'s> {
    search: &'s Search,
    images: &'s ImageCache,
    pub(crate) all: Vec<Loaded>,
    pub(crate) problems: Vec<Problem>,
    /// Names that could not be resolved.
    unresolved: BTreeSet<String>,
}

impl<'s> Scope<'s> {
    pub(crate) fn new(search: &'s Search, images: &'s ImageCache) -> Self {
        Self { search, images, all: Vec::new(), problems: Vec::new(), unresolved: BTreeSet::new() }
    }

    /// Forgets the unresolved names, so that they are searched for again.
    pub(crate) fn clear_unresolved(&mut self) {
        self.unresolved.clear();
    }

    /// Returns the loaded file that satisfies the `DT_NEEDED` entry `name`.
    pub(crate) fn find_by_name(&self, name: &str) -> Option<&Loaded> {
        self.all.iter().find(|loaded| loaded.is_named(name))
    }

    /// Loads a file, then its dependencies in breadth-first order.
    pub(crate) fn load(&mut self, path: &Path) {
        let mut at = self.all.len();
        self.add(path.to_string_lossy().into_owned(), path.to_owned(), None);
        while let Some(loaded) = self.all.get(at) {
            for name in loaded.image.needed.clone() {
                self.load_dependency(&name, at);
            }
            at += 1;
        }
    }

    fn load_dependency(&mut self, name: &str, by: usize) {
        if self.find_by_name(name).is_some() || self.unresolved.contains(name) {
            return;
        }
        let needed_by = self.all[by].found.path.clone();
        if self.all.len() >= FILES_MAX {
            self.unresolved.insert(name.to_owned());
            self.problems.push(Problem::More { count: 1 });
            return;
        }
        match self.search.find(name, &self.dependent_chain(by)) {
            SearchResult::Found(path) => self.add(name.to_owned(), path, Some(by)),
            SearchResult::NotFound => {
                self.unresolved.insert(name.to_owned());
                self.problems.push(Problem::MissingLibrary { library: name.to_owned(), needed_by });
            }
            SearchResult::WrongMachine(library, found) => {
                self.unresolved.insert(name.to_owned());
                self.report_wrong_machine(library, Some(needed_by), found);
            }
        }
    }

    /// Returns the directories that are searched first for the dependencies of the file at `index`.
    pub(crate) fn run_paths(&self, index: usize) -> Vec<PathBuf> {
        self.search.dirs_before_cache(&self.dependent_chain(index))
    }

    /// Returns the chain of dependents from the root to `last`.
    fn dependent_chain(&self, last: usize) -> Vec<Dependent<'_>> {
        let mut chain = Vec::new();
        let mut at = Some(last);
        while let Some(loaded) = at.and_then(|at| self.all.get(at)) {
            let (rpath, runpath) = (loaded.image.rpath.as_deref(), loaded.image.runpath.as_deref());
            chain.push(Dependent { path: &loaded.found.path, rpath, runpath });
            at = loaded.parent;
        }
        chain.reverse();
        chain
    }

    fn report_wrong_machine(&mut self, library: PathBuf, needed_by: Option<PathBuf>, found: crate::Machine) {
        if let Some(expected) = self.search.machine() {
            self.problems.push(Problem::WrongMachine { library, needed_by, expected, found });
        }
    }

    fn add(&mut self, name: String, path: PathBuf, parent: Option<usize>) {
        let needed_by = parent.map(|parent| self.all[parent].found.path.clone());
        let real_path = std::fs::canonicalize(&path).unwrap_or_else(|_| path.clone());
        match self.images.get(&path) {
            Ok(image) if self.search.machine().is_some_and(|ours| ours != image.machine) => {
                self.unresolved.insert(name);
                self.report_wrong_machine(path, needed_by, image.machine);
            }
            Ok(image) => {
                let found = LoadedFile { name, path, real_path, needed_by };
                self.all.push(Loaded { found, image, parent });
            }
            Err(error) => {
                self.unresolved.insert(name);
                let library = path;
                self.problems.push(match error {
                    ImageError::Unreadable(error) => {
                        Problem::Unreadable { library, needed_by, reason: error.to_string() }
                    }
                    ImageError::NotElf(reason) => Problem::NotElf { library, needed_by, reason },
                });
            }
        }
    }
}
