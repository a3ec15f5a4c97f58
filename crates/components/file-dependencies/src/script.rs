//! An approximate shell script parser that extracts commands and their words.
//!
//! It does not implement a complete shell grammar. It recognizes command boundaries, quoting, comments, here-documents
//! and variable expansions, and skips the rest. It therefore accepts any input, and errs towards finding too much.

mod references;
mod scan;

pub(crate) use references::{References, Variables};

use std::fmt;

/// Maximum number of bytes parsed. The longest agent has 200 KiB.
const BYTES_MAX: usize = 1 << 20;

/// A parsed script.
#[derive(Debug, Default)]
pub(crate) struct Script {
    /// The commands in order, including nested ones.
    pub(crate) commands: Vec<Vec<Word>>,
    /// The functions that it defines.
    pub(crate) functions: Vec<String>,
}

/// A shell word: a concatenation of parts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Word(pub(crate) Vec<Part>);

/// A part of a word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Part {
    /// Literal text.
    Text(String),
    /// A variable expansion.
    Variable {
        /// Name of the variable.
        name: String,
        /// The value used if the variable is unset or empty.
        default: Option<Word>,
        /// Whether the default is also assigned to the variable, as in `${name:=default}`.
        assigns: bool,
    },
    /// A value that is known only at run time.
    Unknown,
}

impl fmt::Display for Word {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| match part {
            Part::Text(text) => f.write_str(text),
            Part::Variable { name, default: None, .. } => write!(f, "${{{name}}}"),
            Part::Variable { name, default: Some(default), .. } => write!(f, "${{{name}:-{default}}}"),
            Part::Unknown => f.write_str("?"),
        })
    }
}

/// Parses a script.
pub(crate) fn read(bytes: &[u8]) -> Script {
    let bytes = bytes.get(..BYTES_MAX).unwrap_or(bytes);
    scan::scan(&String::from_utf8_lossy(bytes))
}

#[cfg(test)]
mod tests;
