//! Problems that prevent a library from being loaded.
//!
//! The `Display` text, including the parser's reasons, must stay stable. Signed baselines store it as their known
//! problems, and nodes compare it verbatim: a reworded problem would count as a new one.

use crate::image::Machine;
use std::fmt;
use std::path::{Path, PathBuf};

/// The version of a library, as far as its file reveals it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// The path with symbolic links resolved.
    pub file: PathBuf,
    /// The library's `DT_SONAME`.
    pub soname: Option<String>,
    /// The symbol versions that the library defines.
    pub defines: Vec<String>,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        match (&self.soname, self.defines.as_slice()) {
            (None, []) => f.write_str(" (which names no version)"),
            (Some(soname), []) => write!(f, " ({soname})"),
            (Some(soname), defines) => write!(f, " ({soname}, with {})", abbreviate_list(defines)),
            (None, defines) => write!(f, " (with {})", abbreviate_list(defines)),
        }
    }
}

/// A problem that prevents a library from being loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Problem {
    /// A required library was not found.
    MissingLibrary {
        /// Name of the library.
        library: String,
        /// The file that needs it.
        needed_by: PathBuf,
    },
    /// A required library does not define a required symbol version.
    MissingVersion {
        /// Name of the library.
        library: String,
        /// The file that needs it.
        needed_by: PathBuf,
        /// The version that is needed.
        expected: String,
        /// The version that was found.
        found: Version,
        /// The symbols that are needed in that version.
        symbols: Vec<String>,
    },
    /// No library defines a required symbol.
    MissingSymbol {
        /// The missing symbol.
        symbol: String,
        /// The file that needs it.
        needed_by: PathBuf,
        /// The library and version that a versioned reference names. Any library may define an unversioned symbol.
        expected: Option<(String, String)>,
        /// The libraries expected to define it: the named one, or else the direct dependencies other than glibc.
        found: Vec<Version>,
    },
    /// The library was found only for another architecture.
    WrongMachine {
        /// The first such file.
        library: PathBuf,
        /// The file that needs it.
        needed_by: Option<PathBuf>,
        /// The architecture of this machine.
        expected: Machine,
        /// The architecture of the file.
        found: Machine,
    },
    /// The file is not a library, or is corrupt.
    NotElf {
        /// The file.
        library: PathBuf,
        /// The file that needs it.
        needed_by: Option<PathBuf>,
        /// The parse error.
        reason: String,
    },
    /// The file cannot be read.
    Unreadable {
        /// The file.
        library: PathBuf,
        /// The file that needs it.
        needed_by: Option<PathBuf>,
        reason: String,
    },
    /// Further problems were omitted.
    More {
        /// The number of omitted problems or unread libraries.
        count: usize,
    },
}

impl Problem {
    /// Returns the name or path of the library to repair.
    pub fn library(&self) -> Option<String> {
        let to_text = |path: &Path| Some(path.display().to_string());
        match self {
            Self::MissingLibrary { library, .. } => Some(library.clone()),
            Self::MissingVersion { found, .. } => to_text(&found.file),
            Self::MissingSymbol { found, expected, needed_by, .. } => match (found.first(), expected) {
                (Some(first), _) => to_text(&first.file),
                (None, Some((library, _))) => Some(library.clone()),
                (None, None) => to_text(needed_by),
            },
            Self::WrongMachine { library, .. }
            | Self::NotElf { library, .. }
            | Self::Unreadable { library, .. } => to_text(library),
            Self::More { .. } => None,
        }
    }

    /// The missing symbol, or the first of them.
    pub fn symbol(&self) -> Option<&str> {
        match self {
            Self::MissingSymbol { symbol, .. } => Some(symbol),
            Self::MissingVersion { symbols, .. } => symbols.first().map(String::as_str),
            _ => None,
        }
    }

    /// The expected name or version.
    pub fn expected(&self) -> Option<String> {
        match self {
            Self::MissingLibrary { library, .. } => Some(library.clone()),
            Self::MissingVersion { expected, .. } => Some(expected.clone()),
            Self::MissingSymbol { expected, symbol, .. } => Some(match expected {
                Some((library, version)) => format!("{library} with {symbol} of {version}"),
                None => format!("a version that defines {symbol}"),
            }),
            Self::WrongMachine { expected, .. } => Some(expected.to_string()),
            Self::NotElf { .. } => Some("a shared library".to_owned()),
            Self::Unreadable { .. } | Self::More { .. } => None,
        }
    }

    /// The name or version that was found instead.
    pub fn found(&self) -> Option<String> {
        match self {
            Self::MissingLibrary { .. } => Some("nothing".to_owned()),
            Self::MissingVersion { found, .. } => Some(found.to_string()),
            Self::MissingSymbol { found, .. } => Some(format_libraries(found)),
            Self::WrongMachine { found, .. } => Some(found.to_string()),
            Self::NotElf { reason, .. } | Self::Unreadable { reason, .. } => Some(reason.clone()),
            Self::More { .. } => None,
        }
    }
}

fn format_libraries(found: &[Version]) -> String {
    match found {
        [] => "no library that could have it".to_owned(),
        found => found.iter().map(Version::to_string).collect::<Vec<_>>().join(", "),
    }
}

/// Formats the last five items of a list, and the number of omitted items.
fn abbreviate_list(words: &[String]) -> String {
    const LISTED_MAX: usize = 5;
    let displayed =
        words.iter().rev().take(LISTED_MAX).rev().map(String::as_str).collect::<Vec<_>>().join(", ");
    match words.len().saturating_sub(LISTED_MAX) {
        0 => displayed,
        more => format!("{displayed} and {more} more"),
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let needed_by = |needed_by: &Option<PathBuf>| match needed_by {
            Some(path) => format!(", needed by {},", path.display()),
            None => String::new(),
        };
        match self {
            Self::MissingLibrary { library, needed_by } => {
                write!(f, "{library}, needed by {}, is not on this node", needed_by.display())
            }
            Self::MissingVersion { library, needed_by, expected, found, symbols } => {
                let by = needed_by.display();
                write!(f, "{library}, needed by {by}, is too old or another one: expected {expected}")?;
                if !symbols.is_empty() {
                    write!(f, " (for {})", abbreviate_list(symbols))?;
                }
                write!(f, ", found {found}")
            }
            Self::MissingSymbol { symbol, needed_by, expected, found } => {
                write!(f, "symbol {symbol}, needed by {}, is in no library", needed_by.display())?;
                if let Some((library, version)) = expected {
                    write!(f, ": expected in {library}, version {version}")?;
                } else {
                    f.write_str(": expected one that defines it")?;
                }
                write!(f, ", found {}", format_libraries(found))
            }
            Self::WrongMachine { library, needed_by: by, expected, found } => {
                let (path, by) = (library.display(), needed_by(by));
                write!(f, "{path}{by} is for another machine: expected {expected}, found {found}")
            }
            Self::NotElf { library, needed_by: by, reason } => {
                let (path, by) = (library.display(), needed_by(by));
                write!(f, "{path}{by} is no library that can be loaded: {reason}")
            }
            Self::Unreadable { library, needed_by: by, reason } => {
                write!(f, "{}{} cannot be read: {reason}", library.display(), needed_by(by))
            }
            Self::More { count } => write!(f, "and {count} more"),
        }
    }
}
