//! Collects a bounded number of errors and warnings about a file.

use crate::diagnostic::{Diagnostic, Severity};
use crate::nearest::nearest;
use crate::place::{LineIndex, Located, Span, excerpt, printable};

/// The maximum number of errors, and separately of warnings, that are kept. More are not useful, and without
/// a limit a malicious file could produce a response a hundred times its size.
const DIAGNOSTICS_MAX: usize = 100;

/// The diagnostics collected so far for one file.
pub(crate) struct Findings<'t> {
    lines: LineIndex<'t>,
    errors: BoundedList,
    warnings: BoundedList,
    /// The references to secrets. Whether the secrets exist is checked against the cluster.
    pub(crate) secrets: Vec<Located<model::SecretName>>,
    /// The references whose values must have a certain format.
    pub(crate) webhook_secrets: Vec<Located<crate::read::WebhookSecret>>,
}

#[derive(Default)]
struct BoundedList {
    list: Vec<Diagnostic>,
    omitted: usize,
}

impl<'t> Findings<'t> {
    pub(crate) fn new(text: &'t str) -> Self {
        Self {
            lines: LineIndex::new(text),
            errors: BoundedList::default(),
            warnings: BoundedList::default(),
            secrets: Vec::new(),
            webhook_secrets: Vec::new(),
        }
    }

    /// Returns the line number of a span, for messages that refer to a second location.
    pub(crate) fn line(&self, span: &Span) -> usize {
        self.lines.line(span.start)
    }

    /// Returns whether a table is written with a `[header]`, so that the keys after it belong to it.
    pub(crate) fn has_header(&self, section: &Span) -> bool {
        self.lines.begins_with_bracket(section.start)
    }

    /// Returns the header on the line of `first_name` if it has a dotted name, such as `[[group.resource]]`.
    pub(crate) fn dotted_header(&self, first_name: &Span) -> Option<String> {
        let line = self.lines.position(first_name).source_line;
        let name = line.trim().strip_prefix('[')?.trim_start_matches('[').split(']').next()?;
        name.contains('.').then(|| excerpt(line.trim()))
    }

    /// Returns the key and its value if the key begins its line, and otherwise only the key.
    pub(crate) fn statement(&self, key: &Span) -> String {
        excerpt(self.lines.statement(key).trim_end())
    }

    pub(crate) fn error(&mut self, span: &Span, message: impl AsRef<str>) {
        self.add(Severity::Error, span, message.as_ref(), None);
    }

    /// Adds an error with a suggested replacement.
    pub(crate) fn error_with(&mut self, span: &Span, message: impl AsRef<str>, suggestion: Option<String>) {
        self.add(Severity::Error, span, message.as_ref(), suggestion);
    }

    /// Adds an error about an invalid name, suggesting the closest name in `valid`.
    pub(crate) fn error_near<'w>(
        &mut self,
        span: &Span,
        message: impl AsRef<str>,
        given: &str,
        valid: impl IntoIterator<Item = &'w str>,
    ) {
        // Fuzzy matching is the only expensive step here, so skip it once further errors are only counted.
        let near = if self.is_full() { None } else { nearest(given, valid).map(str::to_owned) };
        self.add(Severity::Error, span, message.as_ref(), near);
    }

    pub(crate) fn warning(&mut self, span: &Span, message: impl AsRef<str>) {
        self.add(Severity::Warning, span, message.as_ref(), None);
    }

    /// Adds a warning with a suggested replacement.
    pub(crate) fn warning_with(&mut self, span: &Span, message: impl AsRef<str>, suggestion: Option<String>) {
        self.add(Severity::Warning, span, message.as_ref(), suggestion);
    }

    pub(crate) fn warning_near<'w>(
        &mut self,
        span: &Span,
        message: impl AsRef<str>,
        given: &str,
        valid: impl IntoIterator<Item = &'w str>,
    ) {
        let near = if self.has_room_for_warning() { nearest(given, valid).map(str::to_owned) } else { None };
        self.add(Severity::Warning, span, message.as_ref(), near);
    }

    /// Returns whether another warning would be shown, and not only counted.
    pub(crate) fn has_room_for_warning(&self) -> bool {
        self.warnings.list.len() < DIAGNOSTICS_MAX
    }

    /// Returns whether the error limit is reached, so that further errors are only counted.
    pub(crate) fn is_full(&self) -> bool {
        self.errors.list.len() >= DIAGNOSTICS_MAX
    }

    /// Returns the number of errors so far, including those that were only counted.
    pub(crate) fn error_count(&self) -> usize {
        self.errors.list.len() + self.errors.omitted
    }

    pub(crate) fn has_errors(&self) -> bool {
        !self.errors.list.is_empty()
    }

    /// Returns all errors and warnings, sorted by position.
    pub(crate) fn into_list(self) -> Vec<Diagnostic> {
        let mut all = [self.errors.finish("errors"), self.warnings.finish("warnings")].concat();
        all.sort_by_key(|diagnostic| (diagnostic.line, diagnostic.column));
        all
    }

    fn add(&mut self, severity: Severity, span: &Span, message: &str, suggestion: Option<String>) {
        let list = match severity {
            Severity::Error => &mut self.errors,
            Severity::Warning => &mut self.warnings,
        };
        if list.list.len() >= DIAGNOSTICS_MAX {
            list.omitted += 1;
            return;
        }
        // Messages quote the file, sometimes through other crates. Sanitizing here covers all of them.
        let message: String = message.chars().map(printable).collect();
        let suggestion = suggestion.map(|text| text.chars().map(printable).collect());
        let at = self.lines.position(span);
        let (line, column, length, source_line) = (at.line, at.column, at.length, at.source_line);
        list.list.push(Diagnostic { severity, line, column, length, message, suggestion, source_line });
    }
}

impl BoundedList {
    fn finish(mut self, noun: &str) -> Vec<Diagnostic> {
        if self.omitted > 0
            && let Some(last) = self.list.last_mut()
        {
            last.message = format!("{} (and {} more {noun} not shown)", last.message, self.omitted);
        }
        self.list
    }
}
