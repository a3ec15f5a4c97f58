//! Finds the files that a program, script, agent or unit depends on. Files are only read, never executed.
//!
//! * A program or library depends on the dynamic loader and on the libraries that it would load (crate `elf`).
//! * A script depends on its interpreter, the files that it sources, and the programs that it calls (`script`).
//! * An OCF agent is a script. A systemd unit names programs (`unit`).
//! * A PostgreSQL installation has programs, extension libraries and control files (`postgresql`).
//!
//! For scripts the result is an approximation: every branch counts, and names computed at run time are not seen. Files
//! that are found are watched, but a missing program is not a problem, because agents call whichever tool exists.
//!
//! Directory names are canonicalized. Each symbolic link that leads to a file is a dependency of its own, because
//! changing the link changes the file that is used.

mod collect;
mod paths;
mod postgresql;
mod script;
mod search_places;
mod start;
mod unit;

pub use search_places::SearchPaths;
pub use start::StartNeeds;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

/// The root whose dependencies are collected.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Root {
    /// A program: an absolute path, or a name that is searched for in `PATH`.
    Program(String),
    /// A library that a program loads at run time.
    Library {
        /// Path of the file.
        path: PathBuf,
        /// The program that loads the library.
        host: Option<PathBuf>,
    },
    /// An OCF agent.
    Agent {
        /// The agent's provider.
        provider: String,
        /// The agent's name.
        name: String,
        /// The resource's parameters, which may name programs.
        parameters: BTreeMap<String, String>,
    },
    /// A systemd unit.
    Unit(String),
    /// The PostgreSQL installation in the first of these directories that contains the server.
    Postgresql(Vec<PathBuf>),
    /// A file that was observed in use at run time. It is ignored if missing, because it may have belonged to a
    /// version that is no longer installed. The exception is an extension library of a preceding [`Root::Postgresql`].
    Used(PathBuf),
}

/// The transitive dependencies of a set of roots.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Closure {
    /// The files, each with the reason why it is a dependency.
    pub files: BTreeMap<PathBuf, Reason>,
    /// Problems, such as a missing library or symbol, or an unreadable file. The wording must stay stable: signed
    /// baselines store these strings, and nodes compare them verbatim to detect new problems.
    pub problems: BTreeSet<String>,
    /// Directories in which creating or removing a file can change the result. A directory that is reached through a
    /// symbolic link is listed under that path too, because the link can be pointed at another directory.
    pub dirs: BTreeSet<PathBuf>,
    /// The part without which no start can succeed.
    pub start: StartNeeds,
}

/// The reason why a file is a dependency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// The file is a root.
    Root,
    /// The file was observed in use at run time.
    Used,
    /// The file is a library or control file of a PostgreSQL extension.
    Extension,
    /// The file is the interpreter of this script, or the dynamic loader of this program.
    Interpreter(PathBuf),
    /// The file is a library that this file needs.
    Needed(PathBuf),
    /// The file will be loaded instead of this library once the loader's cache is regenerated.
    Shadow(PathBuf),
    /// The file is sourced by this script.
    Sourced(PathBuf),
    /// The file is called by this script or unit.
    Called(PathBuf),
    /// The file is the target of this symbolic link.
    Linked(PathBuf),
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => f.write_str("direct dependency"),
            Self::Used => f.write_str("used at run time"),
            Self::Extension => f.write_str("PostgreSQL extension"),
            Self::Interpreter(of) => write!(f, "interpreter of {}", of.display()),
            Self::Needed(by) => write!(f, "needed by {}", by.display()),
            Self::Shadow(of) => write!(f, "shadows {} after the next ldconfig", of.display()),
            Self::Sourced(by) => write!(f, "sourced by {}", by.display()),
            Self::Called(by) => write!(f, "called by {}", by.display()),
            Self::Linked(by) => write!(f, "target of the link {}", by.display()),
        }
    }
}

/// Collects all files that `roots` depend on.
pub fn collect_files(places: &SearchPaths, roots: &[Root]) -> Closure {
    collect_files_with(places, &elf::ImageCache::default(), roots)
}

/// Like [`collect_files`], but reuses the ELF files already parsed in `images`.
pub fn collect_files_with(places: &SearchPaths, images: &elf::ImageCache, roots: &[Root]) -> Closure {
    let mut collect = collect::Collector::new(places, images);
    for root in roots {
        collect.add_root(root);
    }
    let start = start::find_needs(places, images, roots, &collect.closure.problems);
    Closure { start, ..collect.closure }
}

/// Parses arbitrary bytes as a shell script and returns the words of each command. Used to test that parsing ends.
pub fn read_script(bytes: &[u8]) -> Vec<Vec<String>> {
    script::read(bytes)
        .commands
        .into_iter()
        .map(|command| command.iter().map(ToString::to_string).collect())
        .collect()
}
