//! Finds a needed library by the dynamic loader's rules (`man 8 ld.so`).
//!
//! A name without a slash is searched for in `DT_RPATH`, the explicit library path, `DT_RUNPATH`, the loader's cache,
//! and the standard directories, in that order. `DT_RPATH` also applies to indirect dependencies; `DT_RUNPATH` does
//! not. Like the loader, the search skips files for another architecture.

use crate::cache::Cache;
use crate::image::{Image, Machine};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Maximum number of `ld.so.conf` files read; each may include others.
const CONF_FILES_MAX: usize = 256;

/// The library search configuration of a machine.
#[derive(Debug, Clone)]
pub struct Search {
    library_path: Vec<PathBuf>,
    cache: Option<Cache>,
    dirs: Vec<PathBuf>,
    machine: Option<Machine>,
}

/// The file that needs a library: its path, and its run paths.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Dependent<'a> {
    pub(crate) path: &'a Path,
    pub(crate) rpath: Option<&'a str>,
    pub(crate) runpath: Option<&'a str>,
}

/// The result of a search for a name.
pub(crate) enum SearchResult {
    Found(PathBuf),
    /// Only files for other architectures were found; this is the first.
    WrongMachine(PathBuf, Machine),
    NotFound,
}

impl Search {
    /// Returns the search configuration that this machine's loader uses for a process of this architecture.
    pub fn of_this_machine() -> Self {
        Self::with_cache(std::fs::read("/etc/ld.so.cache").ok().and_then(|bytes| Cache::parse(&bytes)))
    }

    /// Returns the configuration that would apply after `ldconfig`: based on `ld.so.conf` instead of the cache.
    pub fn without_cache() -> Self {
        Self::with_cache(None)
    }

    fn with_cache(cache: Option<Cache>) -> Self {
        let mut dirs = Vec::new();
        if cache.is_none() {
            // Only without a cache: if there is one, the loader does not search these directories either.
            let mut seen = BTreeSet::new();
            read_conf_dirs(Path::new("/etc/ld.so.conf"), &mut dirs, &mut seen);
        }
        let triplet = format!("{}-linux-gnu", std::env::consts::ARCH);
        for base in ["/lib", "/usr/lib"] {
            dirs.push(Path::new(base).join(&triplet));
        }
        dirs.extend(["/lib64", "/usr/lib64", "/lib", "/usr/lib"].map(PathBuf::from));
        let machine = Image::read_machine(Path::new("/proc/self/exe")).ok().flatten();
        Self { library_path: Vec::new(), cache, dirs, machine }
    }

    /// Returns the first file with this name, ignoring run paths.
    pub fn first(&self, name: &str) -> Option<PathBuf> {
        match self.find(name, &[]) {
            SearchResult::Found(path) => Some(path),
            SearchResult::WrongMachine(..) | SearchResult::NotFound => None,
        }
    }

    /// Returns the search directories up to and including that of `file`, in which another file could shadow it.
    /// Empty if `file` is not in a search directory.
    pub fn dirs_before(&self, file: &Path) -> Vec<PathBuf> {
        let real = |dir: &Path| std::fs::canonicalize(dir).ok();
        let Some(target_dir) = file.parent().and_then(real) else { return Vec::new() };
        let dirs: Vec<PathBuf> = self.dirs.iter().filter_map(|dir| real(dir)).collect();
        let index = dirs.iter().position(|dir| *dir == target_dir);
        index.map(|index| dirs[..=index].to_vec()).unwrap_or_default()
    }

    /// Searches these directories before the cache and the standard directories, like `LD_LIBRARY_PATH`.
    #[must_use]
    pub fn with_library_path(self, library_path: Vec<PathBuf>) -> Self {
        Self { library_path, ..self }
    }

    /// Returns the architecture that files must match.
    pub(crate) fn machine(&self) -> Option<Machine> {
        self.machine
    }

    /// Searches for a library that the last of `dependents` needs. Each of them is a dependency of the previous one.
    pub(crate) fn find(&self, name: &str, dependents: &[Dependent<'_>]) -> SearchResult {
        let mut wrong = None;
        let mut fits = |file: &Path| match Image::read_machine(file) {
            Ok(Some(machine)) if self.machine.is_some_and(|ours| ours != machine) => {
                wrong.get_or_insert_with(|| (file.to_owned(), machine));
                false
            }
            Ok(_) => file.is_file(),
            // The file exists, so the loader would stop at it and fail. The caller's read fails in the same way.
            Err(error) => error.kind() == std::io::ErrorKind::PermissionDenied,
        };
        let found = if name.contains('/') {
            let dependent = dependents.last().map_or(Path::new("/"), |dependent| dependent.path);
            Some(expand(name, dependent)).filter(|file| fits(file))
        } else {
            let dirs = self.dirs_before_cache(dependents);
            let cached = self.cache.iter().flat_map(|cache| cache.files(name)).map(Path::to_owned);
            let standard = self.dirs.iter().map(|dir| dir.join(name));
            dirs.iter().map(|dir| dir.join(name)).chain(cached).chain(standard).find(|file| fits(file))
        };
        match (found, wrong) {
            (Some(path), _) => SearchResult::Found(path),
            (None, Some((path, machine))) => SearchResult::WrongMachine(path, machine),
            (None, None) => SearchResult::NotFound,
        }
    }

    pub(crate) fn dirs_before_cache(&self, dependents: &[Dependent<'_>]) -> Vec<PathBuf> {
        let mut dirs = Vec::new();
        let split = |paths: &str, dependent: &Path| -> Vec<PathBuf> {
            paths.split(':').filter(|part| !part.is_empty()).map(|part| expand(part, dependent)).collect()
        };
        let own = dependents.last();
        if own.is_some_and(|own| own.runpath.is_none()) {
            for dependent in dependents.iter().rev().filter(|dependent| dependent.runpath.is_none()) {
                dirs.extend(dependent.rpath.map(|paths| split(paths, dependent.path)).unwrap_or_default());
            }
        }
        dirs.extend(self.library_path.iter().cloned());
        if let Some((own, paths)) = own.and_then(|own| Some((own, own.runpath?))) {
            dirs.extend(split(paths, own.path));
        }
        dirs
    }
}

/// Expands the loader's variables `$ORIGIN`, `$LIB` and `$PLATFORM` in a path.
fn expand(path: &str, dependent: &Path) -> PathBuf {
    let real = std::fs::canonicalize(dependent);
    let origin = real.as_deref().unwrap_or(dependent).parent().unwrap_or(Path::new("/")).to_string_lossy();
    let library_dir = format!("lib/{}-linux-gnu", std::env::consts::ARCH);
    let fill = |path: String, name: &str, value: &str| {
        path.replace(&format!("${{{name}}}"), value).replace(&format!("${name}"), value)
    };
    let path = fill(path.to_owned(), "ORIGIN", &origin);
    let path = fill(path, "LIB", &library_dir);
    PathBuf::from(fill(path, "PLATFORM", std::env::consts::ARCH))
}

/// Collects the directories listed in an `ld.so.conf` file and in the files that it includes.
fn read_conf_dirs(file: &Path, dirs: &mut Vec<PathBuf>, seen: &mut BTreeSet<PathBuf>) {
    let Ok(real) = std::fs::canonicalize(file) else { return };
    if seen.len() >= CONF_FILES_MAX || !seen.insert(real) {
        return;
    }
    let Ok(text) = std::fs::read_to_string(file) else { return };
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if let Some(pattern) = line.strip_prefix("include").filter(|rest| rest.starts_with([' ', '\t'])) {
            let base = file.parent().unwrap_or(Path::new("/"));
            for included in expand_glob(&base.join(pattern.trim())) {
                read_conf_dirs(&included, dirs, seen);
            }
        } else if line.starts_with('/') {
            dirs.push(PathBuf::from(line));
        }
    }
}

/// Expands a pattern whose last component may contain one asterisk, such as `/etc/ld.so.conf.d/*.conf`.
fn expand_glob(pattern: &Path) -> Vec<PathBuf> {
    let (Some(dir), Some(name)) = (pattern.parent(), pattern.file_name().and_then(|name| name.to_str()))
    else {
        return Vec::new();
    };
    let Some((begin, end)) = name.split_once('*') else { return vec![pattern.to_owned()] };
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let fits = |path: &PathBuf| {
        path.file_name()
            .and_then(|name| name.to_str())
            .is_some_and(|name| name.starts_with(begin) && name.ends_with(end))
    };
    let mut files: Vec<_> = entries.filter(fits).collect();
    files.sort();
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conf_includes_are_followed_without_cycles() {
        let dir = tempfile::tempdir().unwrap();
        let main = dir.path().join("ld.so.conf");
        std::fs::create_dir(dir.path().join("d")).unwrap();
        std::fs::write(&main, "# words\n/opt/a # why\ninclude d/*.conf\n/opt/z\n").unwrap();
        std::fs::write(dir.path().join("d/1.conf"), "/opt/b\ninclude ../ld.so.conf\n").unwrap();
        std::fs::write(dir.path().join("d/2.txt"), "/opt/never\n").unwrap();
        let mut dirs = Vec::new();
        read_conf_dirs(&main, &mut dirs, &mut BTreeSet::new());
        assert_eq!(dirs, ["/opt/a", "/opt/b", "/opt/z"].map(PathBuf::from));
    }

    #[test]
    fn origin_expands_to_directory_of_dependent() {
        let dependent = Path::new("/no/such/dir/lib.so");
        assert_eq!(expand("$ORIGIN/../x", dependent), Path::new("/no/such/dir/../x"));
        assert_eq!(expand("${ORIGIN}", dependent), Path::new("/no/such/dir"));
    }
}
