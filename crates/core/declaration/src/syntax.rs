//! Diagnoses the likely cause of a TOML syntax error.
//!
//! The parser reports only what it expected. The actual mistake is usually more specific: typographic quotes,
//! missing quotes, or a trailing comma. This module identifies it from the line that has the error.

use crate::invisible::{self, is_invalid_whitespace};
use crate::keys::{is_flag, is_repeated_section};
use crate::place::{Span, excerpt};
use toml::de::{DeTable, DeValue};
use toml_parser::Source;
use toml_parser::lexer::{Token, TokenKind};

/// A diagnosed syntax error: its span, a message, and replacement text for the span.
pub(crate) struct SyntaxDiagnosis {
    pub(crate) span: Span,
    pub(crate) message: String,
    pub(crate) suggestion: Option<String>,
}

/// Parameters that are booleans in every built-in type that has them.
const BOOLEAN_PARAMETERS: [&str; 2] = ["read_only", "check"];

/// Longer lines are not diagnosed: they are machine-generated and would be slow to analyze.
const LINE_BYTES_MAX: usize = 4_096;

/// Returns the likely cause of the error at `span`, if it can be determined.
pub(crate) fn diagnose(text: &str, span: &Span, message: &str) -> Option<SyntaxDiagnosis> {
    let line = Line::containing(text, span.start);
    if line.text.len() > LINE_BYTES_MAX {
        return None;
    }
    if message == "duplicate key" {
        return diagnose_duplicate(text, &line);
    }
    line.check_quotes()
        .or_else(|| line.check_whitespace())
        .or_else(|| line.check_comment())
        .or_else(|| line.check_header())
        .or_else(|| line.check_value(message))
        .or_else(|| line.check_equals_sign())
}

/// A line of the text, without its line ending.
struct Line<'t> {
    start: usize,
    text: &'t str,
    tokens: Vec<Token>,
}

impl<'t> Line<'t> {
    fn containing(text: &'t str, at: usize) -> Self {
        let at = text.floor_char_boundary(at);
        let start = text[..at].rfind('\n').map_or(0, |end| end + 1);
        let text = text[start..].lines().next().unwrap_or_default();
        let tokens = Source::new(text).lex().filter(|token| token.kind() != TokenKind::Eof).collect();
        Self { start, text, tokens }
    }

    fn token(&self, token: &Token) -> &'t str {
        &self.text[token.span().start()..token.span().end()]
    }

    /// Creates a diagnosis for a span within the line. The suggestion is dropped unless it makes the line valid.
    fn at(&self, span: Span, message: impl Into<String>, suggestion: Option<String>) -> SyntaxDiagnosis {
        let is_valid = |suggestion: &String| {
            DeTable::parse(&format!("{}{suggestion}{}", &self.text[..span.start], &self.text[span.end..]))
                .is_ok()
        };
        let suggestion = suggestion.filter(|suggestion| suggestion.len() <= 300).filter(is_valid);
        SyntaxDiagnosis {
            span: self.start + span.start..self.start + span.end,
            message: message.into(),
            suggestion,
        }
    }

    /// Returns the span from the first `=` to the comment or the end of the line, without surrounding spaces.
    fn value_span(&self) -> Option<Span> {
        let equals = self.tokens.iter().position(|token| token.kind() == TokenKind::Equals)?;
        let rest = &self.tokens[equals + 1..];
        let end = rest.iter().find(|token| token.kind() == TokenKind::Comment);
        let end = end.map_or(self.text.len(), |token| token.span().start());
        let start = self.tokens[equals].span().end();
        let value = self.text[start..end].trim_end();
        let start = start + value.len() - value.trim_start().len();
        Some(start..start.max(end - (self.text[..end].len() - self.text[..end].trim_end().len())))
    }

    /// Returns the key: the text before the first `=`.
    fn key(&self) -> &'t str {
        self.text.split('=').next().unwrap_or_default().trim()
    }

    fn check_quotes(&self) -> Option<SyntaxDiagnosis> {
        let wrong = |token: &&Token| match token.kind() {
            TokenKind::Atom => self.token(token).contains(is_typographic),
            // The string opens with a plain quote but closes with a typographic one.
            TokenKind::BasicString | TokenKind::LiteralString => {
                !is_closed(self.token(token)) && self.token(token).contains(is_typographic)
            }
            _ => false,
        };
        let token = self.tokens.iter().find(wrong)?;
        let mark = self.token(token).chars().find(|c| is_typographic(*c))?;
        let message = format!("`{mark}` is not a valid quotation mark: use a plain `\"`");
        let Some(span) = self.value_span() else {
            return Some(self.at(token.span().start()..token.span().end(), message, None));
        };
        let value: String =
            self.text[span.clone()].chars().map(|c| if is_typographic(c) { '"' } else { c }).collect();
        Some(self.at(span, message, Some(value)))
    }

    fn check_whitespace(&self) -> Option<SyntaxDiagnosis> {
        let atoms = self.tokens.iter().filter(|token| token.kind() == TokenKind::Atom);
        let found = atoms.flat_map(|token| {
            let start = token.span().start();
            self.token(token).char_indices().map(move |(at, c)| (start + at, c))
        });
        let (at, c) = found.into_iter().find(|(_, c)| is_invalid_whitespace(*c))?;
        let message = format!(
            "{} is not valid whitespace in TOML: delete it or replace it with an ordinary space",
            invisible::char_name(c)
        );
        let span = at..at + c.len_utf8();
        Some(SyntaxDiagnosis {
            span: self.start + span.start..self.start + span.end,
            message,
            suggestion: None,
        })
    }

    fn check_comment(&self) -> Option<SyntaxDiagnosis> {
        let indent = self.text.len() - self.text.trim_start().len();
        let marks = ["//", ";", "--", "/*"];
        let mark = marks.into_iter().find(|mark| self.text.trim_start().starts_with(mark))?;
        Some(self.at(indent..indent + mark.len(), "comments must begin with `#`", Some("#".to_owned())))
    }

    /// Detects a section header with mismatched brackets.
    fn check_header(&self) -> Option<SyntaxDiagnosis> {
        let header = self.text.split('#').next().unwrap_or_default().trim();
        let name = header.trim_matches(|c| matches!(c, '[' | ']' | ' '));
        let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        if !(header.starts_with('[') || header.ends_with(']'))
            || name.is_empty()
            || !name.chars().all(is_name)
        {
            return None;
        }
        let whole = if is_repeated_section(name) { format!("[[{name}]]") } else { format!("[{name}]") };
        let start = self.text.find(header)?;
        let message = format!("mismatched brackets in section header: expected `{whole}`");
        (header != whole).then(|| self.at(start..start + header.len(), message, Some(whole)))
    }

    fn check_value(&self, message: &str) -> Option<SyntaxDiagnosis> {
        let span = self.value_span()?;
        let value = &self.text[span.clone()];
        let key = excerpt(self.key());
        if value.is_empty() {
            return Some(self.at(span, format!("`{key}` has no value"), None));
        }
        let without_end = value.trim_end_matches([',', ';', ' ']);
        if without_end != value && is_value(without_end) {
            let message = "a value must not be followed by a comma or semicolon";
            return Some(self.at(span, message, Some(without_end.to_owned())));
        }
        let first = value.chars().next()?;
        if matches!(first, '"' | '\'') && !is_closed(value) {
            let text = value.trim_matches(['"', '\'']);
            let message = format!("the value of `{key}` is missing its closing `{first}`");
            return Some(self.at(span, message, Some(format!("{first}{text}{first}"))));
        }
        if first == '"' && message.contains("escape") {
            let message = "a `\\` in double quotes begins an escape sequence: use single quotes";
            let text = value.trim_matches('"');
            return Some(self.at(span, message, Some(format!("'{text}'"))));
        }
        let quoted_value = self.with_quotes(&(span.start..span.start + without_end.len()))?;
        let message = match quoted_value.as_str() {
            "true" | "false" => format!("`{key}` must be `true` or `false`, in lower case"),
            _ => "strings must be quoted".to_owned(),
        };
        Some(self.at(span, message, Some(quoted_value)))
    }

    /// Returns the value with every bare string quoted, or `None` if it has no bare strings.
    fn with_quotes(&self, span: &Span) -> Option<String> {
        let mut whole = String::new();
        let mut bare = String::new();
        let mut found = false;
        let inside = |token: &&Token| span.contains(&token.span().start());
        for token in self.tokens.iter().filter(inside) {
            let separates = matches!(
                token.kind(),
                TokenKind::Comma
                    | TokenKind::Equals
                    | TokenKind::LeftSquareBracket
                    | TokenKind::RightSquareBracket
                    | TokenKind::LeftCurlyBracket
                    | TokenKind::RightCurlyBracket
            );
            if separates {
                // The text before `=` is a key.
                let is_key = token.kind() == TokenKind::Equals;
                found |= self.push_quoted(&mut whole, &bare, is_key);
                bare.clear();
                whole.push_str(self.token(token));
            } else {
                bare.push_str(self.token(token));
            }
        }
        found |= self.push_quoted(&mut whole, &bare, false);
        found.then_some(whole)
    }

    /// Appends part of a value, correcting it if it is a bare string. Returns whether it was corrected.
    fn push_quoted(&self, whole: &mut String, piece: &str, is_key: bool) -> bool {
        let text = piece.trim().trim_end_matches(';');
        if is_key || text.is_empty() || is_value(text) || text.contains(['"', '\\']) {
            whole.push_str(piece);
            return false;
        }
        let flag = match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" => Some("true"),
            "false" | "no" | "off" => Some("false"),
            _ => None,
        };
        let indent = &piece[..piece.len() - piece.trim_start().len()];
        match flag.filter(|_| is_flag(self.key()) || BOOLEAN_PARAMETERS.contains(&self.key())) {
            Some(flag) => whole.push_str(&format!("{indent}{flag}")),
            None => whole.push_str(&format!("{indent}\"{text}\"")),
        }
        true
    }

    /// Detects `key: value` and `key value`.
    fn check_equals_sign(&self) -> Option<SyntaxDiagnosis> {
        let line = self.text.trim();
        if self.tokens.iter().any(|token| token.kind() == TokenKind::Equals) {
            return None;
        }
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let (key, rest) = line.split_at(line.find(|c| !is_name(c))?);
        let value = rest.trim_start().trim_start_matches(':').trim();
        if key.is_empty() || value.is_empty() || !rest.starts_with([':', ' ', '\t']) {
            return None;
        }
        let value = if is_value(value) { value.to_owned() } else { format!("\"{value}\"") };
        let start = self.text.find(line)?;
        let message = "expected `=` between the key and its value";
        Some(self.at(start..start + line.len(), message, Some(format!("{key} = {value}"))))
    }
}

fn is_typographic(c: char) -> bool {
    matches!(c, '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' | '\u{b4}' | '`' | '\u{2032}' | '\u{2033}')
}

/// Returns whether a string ends with the same quotation mark that it begins with.
fn is_closed(text: &str) -> bool {
    text.len() > 1 && text.chars().next() == text.chars().next_back()
}

fn is_value(text: &str) -> bool {
    DeValue::parse(text).is_ok()
}

/// Diagnoses a "duplicate key" error: a repeated key or header, or a `[[group.resource]]` before the first
/// `[[group]]`, which implicitly defines `group` as a table.
fn diagnose_duplicate(text: &str, line: &Line<'_>) -> Option<SyntaxDiagnosis> {
    let header = header_name(line.text);
    let mut before = 0;
    let mut number = 0;
    let mut first = None;
    for (at, other) in text[..line.start].split_inclusive('\n').enumerate() {
        let start = before;
        before += other.len();
        match (header, header_name(other)) {
            (Some(name), Some(earlier)) if earlier.starts_with(&format!("{name}.")) && first.is_none() => {
                let indent = other.len() - other.trim_start().len();
                let span = start + indent..start + indent + other.trim().len();
                let message = format!(
                    "`{}` appears before the first `[[{name}]]`: move it below the `[[{name}]]` that it belongs to",
                    excerpt(other.trim())
                );
                return Some(SyntaxDiagnosis { span, message, suggestion: None });
            }
            (Some(name), Some(earlier)) if name == earlier => first = first.or(Some(at + 1)),
            // Only the keys after the last header belong to this section.
            (None, Some(_)) => first = None,
            (None, None) if key_name(other) == key_name(line.text) => first = first.or(Some(at + 1)),
            _ => {}
        }
        number = at + 1;
    }
    let first = first.filter(|first| *first <= number)?;
    let name = header.map_or(key_name(line.text), |_| line.text.trim());
    let offset = line.text.find(name)?;
    let scope = if header.is_some() { "" } else { " in this section" };
    let message = format!("duplicate `{}`{scope}; first defined on line {first}", excerpt(name));
    Some(line.at(offset..offset + name.len(), message, None))
}

/// Returns the name in a section header.
fn header_name(line: &str) -> Option<&str> {
    let name = line.trim().strip_prefix('[')?.trim_start_matches('[');
    name.split(']').next().map(str::trim)
}

fn key_name(line: &str) -> &str {
    line.split('=').next().unwrap_or_default().trim()
}
