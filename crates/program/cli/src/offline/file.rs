//! Parses and validates a cluster configuration in the same way as `apply`.

use crate::failure::CliError;
use crate::files;
use crate::render::apply::render_errors;
use declaration::{Diagnostic, Parsed, Severity};
use std::path::Path;

/// A parsed cluster configuration.
pub(super) struct ConfigFile {
    /// The file name for use in messages.
    pub(super) name: String,
    /// The parsed contents, with warnings.
    pub(super) parsed: Parsed,
}

/// Reads and validates the cluster configuration at `path`.
pub(super) fn read(path: &Path) -> Result<ConfigFile, CliError> {
    let (text, name) = files::read_cluster_config(path)?;
    let mut parsed = declaration::parse(&text).map_err(|found| validation_error(&name, &found))?;
    // Agent parameters cannot be validated without a node, but misspelled names can still be detected.
    let found = declaration::check_agents_offline(&parsed);
    if found.iter().any(|diagnostic| diagnostic.severity == Severity::Error) {
        return Err(validation_error(&name, &found));
    }
    parsed.warnings.extend(found);
    // An imported file can be planned before its passwords are filled in.
    let placeholders = declaration::check_placeholders(&parsed);
    parsed.warnings.extend(placeholders.into_iter().map(|found| Diagnostic {
        severity: Severity::Warning,
        message: format!("{}, or `apply` will refuse the file", found.message),
        ..found
    }));
    Ok(ConfigFile { name, parsed })
}

/// Builds an error that lists the error diagnostics in `found`.
pub(super) fn validation_error(name: &str, found: &[Diagnostic]) -> CliError {
    let errors: Vec<_> =
        found.iter().filter(|diagnostic| diagnostic.severity == Severity::Error).map(to_api).collect();
    let count = match errors.len() {
        1 => "1 error".to_owned(),
        several => format!("{several} errors"),
    };
    CliError::new(format!("{name} has {count}; nothing was planned"))
        .with_diagnostics(render_errors(name, &errors))
}

/// Converts a diagnostic to the API type that the renderer takes.
pub(super) fn to_api(found: &Diagnostic) -> api::Diagnostic {
    let Diagnostic { line, column, length, message, suggestion, source_line, .. } = found.clone();
    api::Diagnostic { line, column, length, message, suggestion, source_line }
}
