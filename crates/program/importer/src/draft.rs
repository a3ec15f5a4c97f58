//! The cluster configuration under construction. Each value records the part of the input that it comes from.

use crate::report::{Origin, Report};
use declaration::{Diagnostic, Severity};
use model::desired::{ClusterSpec, WithoutQuorum};
use std::cell::Cell;
use std::fmt::Write as _;

/// The maximum number of validation passes. Each reports a few dozen errors, and removing a group can cause new ones.
const PASSES_MAX: usize = 40;

/// Keys whose values are mandatory constraints.
const MANDATORY_KEYS: [&str; 6] =
    ["runs_with", "never_with", "start_after", "depends_on", "possible_owners", "one_at_a_time"];

/// The headers of the sections that define resources, or decide where they may run.
const ESSENTIAL_HEADERS: [&str; 4] = ["[[group]]", "[[group.resource]]", "[[node]]", "[[check]]"];

/// Formats text as TOML comments. A comment must not contain control characters.
pub(crate) fn commented(text: &str) -> String {
    text.lines().map(|line| format!("# {}\n", line.replace(char::is_control, " "))).collect()
}

/// A TOML string.
pub(crate) fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|char| match char {
        '"' | '\\' => format!("\\{char}"),
        _ if char.is_control() => format!("\\u{:04x}", u32::from(char)),
        _ => char.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

/// A TOML list of strings.
pub(crate) fn quoted_list<T: AsRef<str>>(texts: &[T]) -> String {
    format!("[{}]", texts.iter().map(|text| quoted(text.as_ref())).collect::<Vec<_>>().join(", "))
}

fn toml_key(name: &str) -> String {
    let is_bare = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    if is_bare { name.to_owned() } else { quoted(name) }
}

/// A value or a header, which is commented out if validation rejects it.
#[derive(Debug, Default)]
struct Fragment {
    text: String,
    origin: Origin,
    is_rejected: Cell<bool>,
}

impl Fragment {
    fn new(text: String, origin: &Origin) -> Self {
        Self { text, origin: origin.clone(), is_rejected: Cell::new(false) }
    }
}

#[derive(Debug)]
struct Entry {
    key: String,
    brackets: [&'static str; 2],
    values: Vec<Fragment>,
}

/// A section with its subsections.
#[derive(Debug, Default)]
pub(crate) struct Section {
    header: Fragment,
    entries: Vec<Entry>,
    pub(crate) children: Vec<Section>,
    /// Whether the section is commented out.
    pub(crate) is_disabled: bool,
}

/// A fragment in the text of the file.
#[derive(Clone, Copy)]
struct Piece<'d> {
    /// The starting column.
    column: usize,
    section: &'d Section,
    /// The key and one of its values; `None` if an error here rejects the whole section.
    value: Option<(&'d str, &'d Fragment)>,
}

impl Piece<'_> {
    /// Comments the piece out, and reports what is missing as a result.
    fn reject(self, error: &str, report: &mut Report) {
        let header = self.section.header.text.split("  #").next().unwrap_or_default();
        let (fragment, what, is_lost) = match self.value {
            Some((key, value)) => (
                value,
                format!("`{key}`"),
                MANDATORY_KEYS.contains(&key) || header == "[group.resource.parameters]",
            ),
            None => {
                let is_lost = ESSENTIAL_HEADERS.contains(&header) || self.section.excludes_nodes();
                (&self.section.header, format!("the section `{header}`"), is_lost)
            }
        };
        fragment.is_rejected.set(true);
        let text = format!("{what} is only a comment in the new file because of an error: {error}");
        if is_lost {
            report.lost(&fragment.origin, text);
        } else {
            report.no_equivalent(&fragment.origin, text);
        }
    }
}

/// The pieces of each line of the file.
type Lines<'d> = Vec<Vec<Piece<'d>>>;

impl Section {
    pub(crate) fn new(header: &str, origin: &Origin) -> Self {
        Self {
            header: Fragment::new(header.to_owned(), origin),
            entries: Vec::new(),
            children: Vec::new(),
            is_disabled: false,
        }
    }

    pub(crate) fn named(header: &str, name: &str, origin: &Origin) -> Self {
        let mut section = Self::new(header, origin);
        section.set_text("name", name);
        section
    }

    pub(crate) fn origin(&self) -> Origin {
        self.header.origin.clone()
    }

    fn values(&mut self, key: &str, brackets: [&'static str; 2]) -> &mut Vec<Fragment> {
        let index = self.entries.iter().position(|entry| entry.key == key).unwrap_or_else(|| {
            self.entries.push(Entry { key: key.to_owned(), brackets, values: Vec::new() });
            self.entries.len() - 1
        });
        &mut self.entries[index].values
    }

    /// Sets a key to a TOML value.
    pub(crate) fn set(&mut self, key: &str, value: impl std::fmt::Display) {
        *self.values(key, ["", ""]) = vec![Fragment::new(value.to_string(), &self.header.origin)];
    }

    pub(crate) fn set_text(&mut self, key: &str, text: &str) {
        self.set(key, quoted(text));
    }

    /// Adds a TOML value to a list, unless the list already contains it.
    pub(crate) fn push(&mut self, key: &str, value: String, origin: &Origin) {
        let values = self.values(key, ["[", "]"]);
        if values.iter().all(|known| known.text != value) {
            values.push(Fragment::new(value, origin));
        }
    }

    /// Removes a TOML value from a list, and returns its origin.
    pub(crate) fn remove_item(&mut self, key: &str, value: &str) -> Option<Origin> {
        let values = &mut self.entries.iter_mut().find(|entry| entry.key == key)?.values;
        let index = values.iter().position(|known| known.text == value)?;
        Some(values.remove(index).origin)
    }

    /// The approximate size of the section and its subsections in the file.
    pub(crate) fn size_bytes(&self) -> usize {
        let of_entry = |entry: &Entry| {
            entry.key.len() + entry.values.iter().map(|value| value.text.len()).sum::<usize>()
        };
        self.header.text.len()
            + self
                .entries
                .iter()
                .map(of_entry)
                .chain(self.children.iter().map(Self::size_bytes))
                .sum::<usize>()
    }

    /// Adds a TOML value to an inline table.
    pub(crate) fn insert(&mut self, key: &str, name: &str, value: impl std::fmt::Display, origin: &Origin) {
        self.values(key, ["{ ", " }"]).push(Fragment::new(format!("{} = {value}", toml_key(name)), origin));
    }

    /// Whether the section is a rule with `never` or `only`.
    fn excludes_nodes(&self) -> bool {
        let effects = self.entries.iter().filter(|entry| entry.key == "then");
        effects.flat_map(|entry| &entry.values).any(|value| value.text.starts_with('"'))
    }

    fn write<'d>(&'d self, is_comment: bool, text: &mut String, lines: &mut Lines<'d>) {
        let is_comment = is_comment || self.is_disabled || self.header.is_rejected.get();
        let prefix = if is_comment { "# " } else { "" };
        let _ = write!(text, "\n{prefix}{}\n", self.header.text);
        lines.extend([Vec::new(), vec![Piece { column: 0, section: self, value: None }]]);
        // Removing one condition would change the meaning of a rule, so a rule is rejected as a whole.
        let is_rule = self.header.text.starts_with("[[group.rule]]");
        for entry in &self.entries {
            let is_essential = is_rule
                || (self.header.text.starts_with("[[") && ["name", "type"].contains(&entry.key.as_str()));
            for (is_refused, prefix) in [(false, prefix), (true, "# rejected, see the report: ")] {
                let (mut line, mut pieces) =
                    (format!("{prefix}{} = {}", toml_key(&entry.key), entry.brackets[0]), Vec::new());
                for value in entry.values.iter().filter(|value| value.is_rejected.get() == is_refused) {
                    line += if pieces.is_empty() { "" } else { ", " };
                    let rejectable = (!is_essential).then_some((entry.key.as_str(), value));
                    pieces.push(Piece { column: line.len(), section: self, value: rejectable });
                    line += &value.text;
                }
                if !pieces.is_empty() {
                    let _ = writeln!(text, "{line}{}", entry.brackets[1]);
                    lines.push(pieces);
                }
            }
        }
        self.children.iter().for_each(|child| child.write(is_comment, text, lines));
    }
}

/// The file under construction.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) sections: Vec<Section>,
    /// The behaviour of the source on a node without quorum.
    pub(crate) without_quorum: WithoutQuorum,
}

fn piece_at<'d>(lines: &Lines<'d>, found: &Diagnostic) -> Option<Piece<'d>> {
    let pieces = lines.get((found.line as usize).checked_sub(1)?)?;
    pieces.iter().rfind(|piece| piece.column < found.column as usize).or(pieces.first()).copied()
}

impl Draft {
    /// Returns the text and the parsed configuration. Values that `steadfast apply` would reject are commented out and
    /// reported.
    pub(crate) fn into_valid_file(mut self, report: &mut Report) -> (String, Option<ClusterSpec>) {
        let (text, spec) = self.reject_invalid_values(report);
        // The groups that qualify are known only once the rest is valid.
        let selected = spec
            .iter()
            .filter(|_| self.without_quorum != WithoutQuorum::Stop)
            .flat_map(crate::without_quorum::select_groups);
        let names: Vec<String> = selected.map(|name| quoted(name.as_str())).collect();
        if names.is_empty() {
            return (text, spec);
        }
        for section in self.sections.iter_mut().filter(|section| section.header.text.starts_with("[[group]]"))
        {
            if section.values("name", ["", ""]).iter().any(|name| names.contains(&name.text)) {
                section.set_text("without_quorum", self.without_quorum.as_str());
            }
        }
        self.reject_invalid_values(report)
    }

    fn reject_invalid_values(&self, report: &mut Report) -> (String, Option<ClusterSpec>) {
        let mut passes = 0..PASSES_MAX;
        loop {
            let mut text =
                "# Generated by `steadfast import`. Read the report before you apply this file.\n".to_owned();
            let mut lines = vec![Vec::new()];
            self.sections.iter().for_each(|section| section.write(false, &mut text, &mut lines));
            let mut errors = match declaration::parse(&text) {
                Ok(parsed) => return (text, Some(parsed.spec)),
                Err(found) => found,
            };
            errors.retain(|found| found.severity == Severity::Error);
            let refused: Vec<_> =
                errors.iter().filter_map(|error| Some((piece_at(&lines, error)?, error))).collect();
            if refused.is_empty() || passes.next().is_none() {
                let why = errors.first().map_or("", |error| &error.message);
                report.no_equivalent(
                    &Origin { line: 1, subject: "the whole file".to_owned() },
                    format!("the file cannot be applied yet: {why}"),
                );
                return (text, None);
            }
            for (piece, error) in refused {
                piece.reject(&error.message, report);
            }
        }
    }
}
