//! Parses and validates a cluster configuration in the same way as `apply`.

use crate::failure::Failure;
use crate::files;
use crate::render::apply::places;
use declaration::{Diagnostic, Parsed, Severity};
use std::path::Path;

/// A parsed cluster configuration.
pub(super) struct Declared {
    /// The file name for use in messages.
    pub(super) name: String,
    /// The parsed contents, with warnings.
    pub(super) parsed: Parsed,
}

/// Reads and validates the cluster configuration at `path`.
pub(super) fn read(path: &Path) -> Result<Declared, Failure> {
    let (text, name) = files::read_declaration(path)?;
    let mut parsed = declaration::parse(&text).map_err(|found| refused(&name, &found))?;
    // Agent parameters cannot be validated without a node, but misspelled names can still be detected.
    let found = declaration::check_agents_unasked(&parsed);
    if found.iter().any(|diagnostic| diagnostic.severity == Severity::Error) {
        return Err(refused(&name, &found));
    }
    parsed.warnings.extend(found);
    Ok(Declared { name, parsed })
}

/// Builds an error that lists the error diagnostics in `found`.
pub(super) fn refused(name: &str, found: &[Diagnostic]) -> Failure {
    let errors: Vec<_> = found.iter().filter(|diagnostic| diagnostic.severity == Severity::Error).map(shown).collect();
    let count = match errors.len() {
        1 => "1 error".to_owned(),
        several => format!("{several} errors"),
    };
    Failure::new(format!("{name} has {count}; nothing was planned")).places(places(name, &errors))
}

/// Converts a diagnostic to the API type that the renderer takes.
pub(super) fn shown(found: &Diagnostic) -> api::Diagnostic {
    let Diagnostic { line, column, length, message, suggestion, source_line, .. } = found.clone();
    api::Diagnostic { line, column, length, message, suggestion, source_line }
}
