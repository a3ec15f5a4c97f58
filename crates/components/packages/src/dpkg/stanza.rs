//! Parses `status`: one stanza per package, one field per line, with stanzas separated by an empty line.

use super::Package;
use crate::DatabaseError;
use std::path::Path;

/// The fields of a stanza that are used.
#[derive(Debug, Default)]
pub(super) struct Stanza {
    pub(super) name: String,
    pub(super) architecture: String,
    version: String,
    status: String,
    provides: String,
    replaces: String,
}

impl Stanza {
    /// Converts the stanza to a package if its state implies that files may be installed.
    pub(super) fn into_package(self) -> Option<Package> {
        let state = self.status.split(' ').next_back()?;
        let has_files = !matches!(state, "" | "not-installed" | "config-files");
        let former_names = self.former_names();
        has_files.then(|| Package {
            is_fully_installed: state == "installed",
            former_names,
            name: self.name,
            architecture: self.architecture,
            version: self.version,
        })
    }

    /// A renamed package replaces its former name, and provides it at its own version (Debian Policy 7.5 and 7.6).
    fn former_names(&self) -> Vec<String> {
        let replaced = self.replaces.split(',').filter_map(|relation| relation.split_whitespace().next());
        let is_provided = |name: &&str| {
            self.provides.split(',').any(|relation| relation.trim() == format!("{name} (= {})", self.version))
        };
        replaced.filter(is_provided).map(str::to_owned).collect()
    }
}

/// Parses the stanzas of a file.
pub(super) fn read(path: &Path, text: &str) -> Result<Vec<Stanza>, DatabaseError> {
    let damaged = |line: usize, why| DatabaseError::Damaged { path: path.to_owned(), line: line + 1, why };
    let mut all = Vec::new();
    let mut current: Option<Stanza> = None;
    for (number, line) in text.lines().enumerate() {
        if line.is_empty() {
            all.extend(current.take());
            continue;
        }
        let stanza = current.get_or_insert_default();
        if line.starts_with([' ', '\t']) {
            continue; // continuation line; none of the fields used here has any
        }
        let (field, value) =
            line.split_once(':').ok_or_else(|| damaged(number, "not a field or a continuation line"))?;
        let value = value.trim().to_owned();
        match field.to_ascii_lowercase().as_str() {
            "package" => stanza.name = value,
            "architecture" => stanza.architecture = value,
            "version" => stanza.version = value,
            "status" => stanza.status = value,
            "provides" => stanza.provides = value,
            "replaces" => stanza.replaces = value,
            _ => {}
        }
    }
    all.extend(current);
    if all.iter().any(|stanza| !is_valid_name(&stanza.name)) {
        return Err(damaged(text.lines().count(), "a preceding stanza has no valid package name"));
    }
    Ok(all)
}

/// Validates a package name (Debian Policy 5.6.1). This is required because the name becomes part of file names.
fn is_valid_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
}
