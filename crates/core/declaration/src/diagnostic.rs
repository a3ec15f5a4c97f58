//! Errors and warnings with their locations in the file, and their rendering as text.

use serde::{Deserialize, Serialize};
use std::fmt::Write as _;

/// The severity of a diagnostic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// The file cannot be applied.
    Error,
    /// The file can be applied, but may not do what was intended.
    Warning,
}

/// An error or warning at a location in the file. All fields are safe to print: control characters from the
/// file have been replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnostic {
    pub severity: Severity,
    /// The line number, starting at 1.
    pub line: u32,
    /// The column in characters, starting at 1.
    pub column: u32,
    /// The length of the affected text in characters, at least 1.
    pub length: u32,
    /// A description of the problem and of the expected input.
    pub message: String,
    /// The closest valid name, or other replacement text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suggestion: Option<String>,
    /// The text of the line, with the same character positions as in the file. A very long line is truncated.
    pub source_line: String,
}

impl Diagnostic {
    /// Renders the position, the message and the suggestion on one line, for a log.
    pub fn render_line(&self, file_name: &str) -> String {
        let suggestion = self.suggestion.as_ref().map(|text| format!("; did you mean `{text}`?"));
        format!(
            "{file_name}:{}:{}: {}{}",
            self.line,
            self.column,
            self.message,
            suggestion.unwrap_or_default()
        )
    }

    /// Renders the diagnostic with its source line and carets, in the style of a compiler:
    ///
    /// ```text
    /// error: cluster.toml:12:1: unknown key `adress` in resource `ip`
    ///    |
    /// 12 | adress = "10.99.0.100/24"
    ///    | ^^^^^^
    ///    = did you mean `address`?
    /// ```
    pub fn render(&self, file_name: &str) -> String {
        let severity = match self.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
        };
        let (line, column) = (self.line, self.column);
        let mut out = format!("{severity}: {file_name}:{line}:{column}: {}\n", self.message);
        let margin = " ".repeat(line.to_string().len());
        let line_length = self.source_line.chars().count();
        let before = column as usize - 1;
        // Writing to a String cannot fail. The excerpt is omitted if the column is beyond a truncated line.
        if before <= line_length {
            let carets = "^".repeat((self.length as usize).min((line_length - before).max(1)));
            let _ = writeln!(out, "{margin} |\n{line} | {}", self.source_line);
            let _ = writeln!(out, "{margin} | {}{carets}", " ".repeat(before));
        }
        if let Some(suggestion) = &self.suggestion {
            let _ = writeln!(out, "{margin} = did you mean `{suggestion}`?");
        }
        out
    }
}

/// Renders all diagnostics, separated by blank lines.
pub fn render(diagnostics: &[Diagnostic], file_name: &str) -> String {
    diagnostics.iter().map(|diagnostic| diagnostic.render(file_name)).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
crate::golden::formats!("diagnostic": Severity, Diagnostic);
