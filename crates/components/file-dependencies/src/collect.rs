//! Collects the transitive file dependencies of a set of roots.

use crate::script::{self, References, Variables};
use crate::{Closure, Reason, Root, SearchPaths, paths, postgresql, unit};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Maximum number of files in a closure. Typical closures have a few hundred; a larger one would be useless.
const FILES_MAX: usize = 4_000;

/// Maximum call depth at which scripts are still parsed.
const DEPTH_MAX: usize = 2;

/// Number of leading bytes read to determine a file's type.
const HEAD_BYTES: usize = 256;

/// The beginning of the problem of a root program that is missing.
pub(crate) const NO_PROGRAM: &str = "there is no program";

pub(crate) struct Collector<'g> {
    places: &'g SearchPaths,
    images: &'g elf::ImageCache,
    /// By the program that loads the libraries, if there is one.
    checkers: BTreeMap<Option<PathBuf>, elf::Checker<'g>>,
    pub(crate) closure: Closure,
    /// Files that have already been analyzed.
    visited: BTreeSet<PathBuf>,
    /// The names and paths under which the loader has found a dependency. Most programs share theirs.
    libraries: BTreeSet<(String, PathBuf)>,
    /// The directory of the extension libraries, once a PostgreSQL installation has been added.
    extension_dir: Option<PathBuf>,
    /// Whether the programs that a shell script calls are collected.
    pub(crate) follows_calls: bool,
}

impl<'g> Collector<'g> {
    pub(crate) fn new(places: &'g SearchPaths, images: &'g elf::ImageCache) -> Self {
        // Installing a library regenerates `/etc/ld.so.cache`.
        let closure = Closure { dirs: BTreeSet::from([PathBuf::from("/etc")]), ..Closure::default() };
        Self {
            places,
            images,
            checkers: BTreeMap::new(),
            closure,
            visited: BTreeSet::new(),
            libraries: BTreeSet::new(),
            extension_dir: None,
            follows_calls: true,
        }
    }

    pub(crate) fn add_root(&mut self, root: &Root) {
        match root {
            Root::Program(name) => match self.find_program(name) {
                Some(path) => self.add_program(&path, Reason::Root, 0),
                None => self.add_problem(format!("{NO_PROGRAM} {name}")),
            },
            Root::Library { path, host } => {
                if let Some(host) = host {
                    self.add_program(host, Reason::Root, 0);
                }
                self.add_binary(path, host.as_deref(), Reason::Root);
            }
            Root::Agent { provider, name, parameters } => {
                let path = self.places.ocf_root.join("resource.d").join(provider).join(name);
                let mut variables = Variables::default();
                let ocf_root = self.places.ocf_root.display().to_string();
                variables.set("OCF_ROOT", ocf_root.clone());
                variables.set("OCF_FUNCTIONS_DIR", format!("{ocf_root}/lib/heartbeat"));
                for (name, value) in parameters {
                    variables.set(&format!("OCF_RESKEY_{name}"), value.clone());
                }
                self.add_file(&path, Reason::Root, 0, &mut variables);
            }
            Root::Postgresql(bin_dirs) => self.add_postgresql(bin_dirs),
            Root::Used(path) if !path.exists() => {
                self.closure.dirs.extend(path.parent().map(Path::to_owned));
                self.add_missing_extension(path);
            }
            Root::Used(path) => drop(self.record_path(path, Reason::Used)),
            Root::Unit(name) => {
                let files = unit::find_files(&self.places.unit_dirs, name);
                self.closure
                    .dirs
                    .extend(self.places.live_unit_dirs.iter().filter(|dir| dir.is_dir()).cloned());
                if files.is_empty() {
                    self.add_problem(format!("there is no unit {name}"));
                }
                for file in files {
                    self.record_path(&file, Reason::Root);
                    for program in unit::read_programs(&file) {
                        if let Some(path) = self.find_program(&program) {
                            self.add_program(&path, Reason::Called(file.clone()), 0);
                        }
                    }
                }
            }
        }
    }

    fn add_postgresql(&mut self, bin_dirs: &[PathBuf]) {
        let Some(bin_dir) = bin_dirs.iter().find(|dir| paths::is_program(&dir.join("postgres"))) else {
            return self.add_problem("PostgreSQL is not installed".to_owned());
        };
        for name in postgresql::PROGRAMS {
            self.add_root(&Root::Program(bin_dir.join(name).display().to_string()));
        }
        let server = bin_dir.join("postgres");
        self.extension_dir = postgresql::find_library_dir(bin_dir);
        let libraries = self.extension_dir.as_deref().map(postgresql::list_libraries).unwrap_or_default();
        for library in &libraries {
            self.add_binary(library, Some(&server), Reason::Extension);
        }
        let control_dir = postgresql::find_control_dir(bin_dir);
        for file in control_dir.as_deref().map(postgresql::list_control_files).unwrap_or_default() {
            self.record_path(&file, Reason::Extension);
        }
    }

    /// Reports a missing file that was used at run time, if it is an extension library: the database needs it on every
    /// node. The path is recorded too, so that its installation is noticed.
    fn add_missing_extension(&mut self, path: &Path) {
        if self.extension_dir.as_deref().is_some_and(|dir| path.parent() == Some(dir)) {
            self.closure.files.insert(path.to_owned(), Reason::Used);
            self.add_problem(format!("the extension library {} is missing", path.display()));
        }
    }

    /// Records a problem. The text must stay stable; see [`Closure::problems`].
    fn add_problem(&mut self, problem: String) {
        self.closure.problems.insert(problem);
    }

    /// Records a file and the symbolic links that lead to it. Returns the resolved path.
    fn record_path(&mut self, path: &Path, reason: Reason) -> Option<PathBuf> {
        self.closure.dirs.extend(path.parent().map(Path::to_owned));
        let Some(chain) = paths::symlink_chain(path) else {
            self.add_problem(format!("{} leads nowhere", path.display()));
            return None;
        };
        let mut reason = reason;
        for link in &chain {
            self.closure.dirs.extend(link.parent().map(Path::to_owned));
            self.closure.dirs.extend(paths::target_dir(link));
            if self.closure.files.len() >= FILES_MAX {
                self.add_problem(format!("it stands on more than {FILES_MAX} files; only these are known"));
                return None;
            }
            self.closure.files.entry(link.clone()).or_insert(reason);
            reason = Reason::Linked(link.clone());
        }
        chain.into_iter().next_back()
    }

    /// Searches `PATH` for a program. Also records the earlier directories, where a new program would shadow it.
    fn find_program(&mut self, name: &str) -> Option<PathBuf> {
        if name.contains('/') {
            return Some(PathBuf::from(name)).filter(|path| path.is_absolute() && paths::is_program(path));
        }
        let mut before = Vec::new();
        for dir in &self.places.path {
            before.push(dir.clone());
            if paths::is_program(&dir.join(name)) {
                self.closure
                    .dirs
                    .extend(before.iter().filter_map(|earlier| std::fs::canonicalize(earlier).ok()));
                return Some(dir.join(name));
            }
        }
        None
    }

    fn add_program(&mut self, path: &Path, reason: Reason, depth: usize) {
        self.add_file(path, reason, depth, &mut Variables::default());
    }

    /// Records a program or script and its dependencies.
    fn add_file(&mut self, path: &Path, reason: Reason, depth: usize, variables: &mut Variables) {
        let Some(real) = self.record_path(path, reason) else { return };
        if self.visited.contains(&real) {
            return;
        }
        match read_head(&real) {
            Ok(head) if head.starts_with(b"\x7fELF") => self.add_binary(path, None, Reason::Root),
            Ok(head) if head.starts_with(b"#!") => {
                self.visited.insert(real.clone());
                self.add_script(&real, &head, depth, variables);
            }
            Ok(_) => drop(self.visited.insert(real)),
            Err(error) => self.add_problem(format!("{} cannot be read: {error}", real.display())),
        }
    }

    fn add_binary(&mut self, path: &Path, host: Option<&Path>, reason: Reason) {
        let Some(real) = self.record_path(path, reason) else { return };
        if !self.visited.insert(real.clone()) {
            return;
        }
        match self.images.get(path) {
            Ok(image) => {
                if let Some(loader) = &image.interpreter {
                    self.record_path(Path::new(loader), Reason::Interpreter(real));
                }
            }
            // A statically linked program has no dependencies.
            Err(elf::ImageError::NotElf(why)) if why == elf::NO_DYNAMIC_TABLE => return,
            // The check reports the error.
            Err(_) => {}
        }
        let checker = self.checkers.entry(host.map(Path::to_owned));
        let check =
            checker.or_insert_with(|| elf::Checker::new(&self.places.search, self.images, host)).check(path);
        self.closure.dirs.extend(check.run_paths.into_iter().filter(|dir| dir.is_absolute()));
        for found in &check.files {
            if !self.libraries.insert((found.name.clone(), found.path.clone())) {
                continue;
            }
            let reason = found.needed_by.clone().map_or(Reason::Root, Reason::Needed);
            self.record_path(&found.path, reason);
            self.add_shadowing_library(found);
        }
        for problem in check.problems {
            self.add_problem(problem.to_string());
        }
    }

    /// Records a library that would shadow `found` once the loader's cache is regenerated, which happens at the next
    /// package installation.
    fn add_shadowing_library(&mut self, found: &elf::LoadedFile) {
        if found.needed_by.is_none() || found.name.contains('/') {
            return;
        }
        let other = self.places.configured.first(&found.name);
        self.closure.dirs.extend(self.places.configured.dirs_before(&found.path));
        let canonical = |path: &Path| std::fs::canonicalize(path).ok();
        if let Some(other) = other.filter(|other| canonical(other) != canonical(&found.path)) {
            self.record_path(&other, Reason::Shadow(found.path.clone()));
        }
    }

    fn add_script(&mut self, path: &Path, head: &[u8], depth: usize, variables: &mut Variables) {
        let line = head[2..].split(|byte| *byte == b'\n').next().unwrap_or_default();
        let line = String::from_utf8_lossy(line).into_owned();
        let mut words = line.split_whitespace();
        let interpreter = words.next().unwrap_or_default().to_owned();
        let mut name = interpreter.rsplit('/').next().unwrap_or_default().to_owned();
        if paths::is_program(Path::new(&interpreter)) {
            self.add_program(Path::new(&interpreter), Reason::Interpreter(path.to_owned()), DEPTH_MAX);
        } else {
            self.add_problem(format!("{} is to be run by {interpreter}, which is not there", path.display()));
        }
        // `env` searches `PATH` for the real interpreter.
        if name == "env"
            && let Some(program) = words.find(|word| !word.starts_with('-') && !word.contains('='))
        {
            name = program.to_owned();
            if let Some(found) = self.find_program(program) {
                self.add_program(&found, Reason::Interpreter(path.to_owned()), DEPTH_MAX);
            }
        }
        if matches!(name.as_str(), "sh" | "bash" | "dash" | "ash" | "ksh" | "mksh" | "zsh")
            && depth <= DEPTH_MAX
            && self.follows_calls
        {
            self.add_shell_script(path, depth, variables, &mut BTreeSet::new());
        }
    }

    /// Analyzes a shell script and the files that it sources, in order. Their definitions apply to the script.
    fn add_shell_script(
        &mut self,
        path: &Path,
        depth: usize,
        variables: &mut Variables,
        functions: &mut BTreeSet<String>,
    ) {
        let Ok(bytes) = std::fs::read(path) else {
            self.add_problem(format!("{} cannot be read", path.display()));
            return;
        };
        let script = script::read(&bytes);
        // Sourced files define functions and variables, so the script is evaluated twice: once to find the sourced
        // files, and once with their definitions.
        let first = References::from_script(&script, variables, functions);
        for sourced in &first.sourced {
            let sourced = Path::new(sourced);
            if !sourced.is_absolute() || !sourced.is_file() {
                continue;
            }
            let Some(real) = self.record_path(sourced, Reason::Sourced(path.to_owned())) else { continue };
            if self.visited.insert(real.clone()) {
                self.add_shell_script(&real, depth, variables, functions);
            } else {
                // The programs that it calls are already recorded, but its definitions are needed again.
                let read = std::fs::read(&real).unwrap_or_default();
                References::from_script(&script::read(&read), variables, functions);
            }
        }
        let references = References::from_script(&script, variables, functions);
        for name in references.called.iter().filter(|name| !functions.contains(*name)) {
            if let Some(found) = self.find_program(name) {
                self.add_program(&found, Reason::Called(path.to_owned()), depth + 1);
            }
        }
    }
}

fn read_head(path: &Path) -> std::io::Result<Vec<u8>> {
    use std::io::Read as _;
    let metadata = std::fs::metadata(path)?;
    let mut head = Vec::new();
    // A pipe or device is not a program, and reading it could block.
    if metadata.is_file() {
        std::fs::File::open(path)?.take(HEAD_BYTES as u64).read_to_end(&mut head)?;
    }
    Ok(head)
}

#[cfg(test)]
mod tests;
