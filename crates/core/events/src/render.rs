//! Renders a message template and its field values as one line that is safe to print.
//!
//! Field values may come from any client that can reach a port. Regardless of their content, the result
//! is a single line of bounded length that cannot move a terminal's cursor or reverse the text direction.

use crate::entry::{Entry, Field};
use serde_json::{Map, Value};

/// The maximum length of a text field, in characters. This is enough for legitimate values (a path can
/// have 4095 characters, but realistic ones have a few hundred at most), and small enough that a flood
/// of malicious values does not push legitimate events out of the size-limited log.
pub(crate) const FIELD_CHARS_MAX: usize = 500;

/// The maximum number of items in a list field. A message cannot usefully list more nodes.
pub(crate) const FIELD_ITEMS_MAX: usize = 64;

/// Renders the message of `entry`, substituting its placeholders. A part in `[…]` is omitted if one of its fields is
/// absent or an empty list, or is program output that the preceding text already quotes.
pub(crate) fn message(entry: &Entry, fields: &Map<String, Value>) -> String {
    let mut out = String::with_capacity(entry.message.len() + 64);
    let mut rest = entry.message;
    while let Some((before, after)) = rest.split_once('[') {
        out.push_str(&fill_placeholders(entry, before, fields));
        let (part, after) = after.split_once(']').unwrap_or((after, ""));
        if has_all_values(part, fields) && !repeats_output(&out, part, fields) {
            out.push_str(&fill_placeholders(entry, part, fields));
        }
        rest = after;
    }
    out + &fill_placeholders(entry, rest, fields)
}

fn placeholder_names(text: &str) -> impl Iterator<Item = &str> {
    text.split('{').skip(1).map(|after| after.split('}').next().unwrap_or_default())
}

/// Whether `part` shows program output, all of which is quoted at the end of `preceding`. The error of an OCF agent
/// quotes a line of its output, without the marker of an exit reason.
fn repeats_output(preceding: &str, part: &str, fields: &Map<String, Value>) -> bool {
    let outputs = placeholder_names(part).filter(|name| is_output_field(name));
    outputs.filter_map(|name| fields.get(name)?.as_str()).any(|output| {
        let output = output.strip_prefix("ocf-exit-reason:").unwrap_or(output);
        preceding.ends_with(&format!(": {}", escape(output.trim())))
    })
}

/// Whether every placeholder in `text` has a value other than null or an empty list.
fn has_all_values(text: &str, fields: &Map<String, Value>) -> bool {
    placeholder_names(text).all(|name| match fields.get(name) {
        None | Some(Value::Null) => false,
        Some(Value::Array(items)) => !items.is_empty(),
        Some(_) => true,
    })
}

fn fill_placeholders(entry: &Entry, text: &str, fields: &Map<String, Value>) -> String {
    let mut out = String::with_capacity(text.len() + 64);
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('{') {
        out.push_str(before);
        let (name, after) = after.split_once('}').unwrap_or((after, ""));
        let declared = entry.fields.iter().find(|field| field.name == name);
        out.push_str(&format_field(declared, fields.get(name)));
        rest = after;
    }
    out + rest
}

fn format_field(declared: Option<&Field>, value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => declared.and_then(|field| field.absent).unwrap_or("unknown").to_owned(),
        Some(value) if declared.is_some_and(|field| is_output_field(field.name)) => {
            truncate_start(&escape(&to_plain_text(value)))
        }
        Some(value) => truncate_text(&escape(&to_plain_text(value))),
    }
}

fn to_plain_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) if items.is_empty() => "none".to_owned(),
        Value::Array(items) => items.iter().map(to_plain_text).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}

/// Escapes control, zero-width, line separator and bidirectional characters as `\n`, `\t` or `\u{…}`.
fn escape(text: &str) -> String {
    let unsafe_to_show = |c: char| {
        c.is_control()
            || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
    };
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' => out.push_str("\\n"),
            '\t' => out.push_str("\\t"),
            c if unsafe_to_show(c) => out.extend(c.escape_unicode()),
            c => out.push(c),
        }
    }
    out
}

fn truncate_text(text: &str) -> String {
    match text.char_indices().nth(FIELD_CHARS_MAX) {
        None => text.to_owned(),
        Some((end, _)) => format!("{}…", &text[..end]),
    }
}

/// Whether a field holds the output of a program. Such a field keeps its end, where the cause of a failure is.
pub(crate) fn is_output_field(name: &str) -> bool {
    matches!(name, "output" | "printed")
}

/// Keeps the last [`FIELD_CHARS_MAX`] characters.
pub(crate) fn truncate_start(text: &str) -> String {
    match text.char_indices().nth_back(FIELD_CHARS_MAX - 1) {
        Some((start @ 1.., _)) => format!("…{}", &text[start..]),
        _ => text.to_owned(),
    }
}

/// Truncates strings to [`FIELD_CHARS_MAX`] and lists to [`FIELD_ITEMS_MAX`].
pub(crate) fn truncate_value(value: Value) -> Value {
    match value {
        Value::String(text) => Value::String(truncate_text(&text)),
        Value::Array(items) => {
            Value::Array(items.into_iter().take(FIELD_ITEMS_MAX).map(truncate_value).collect())
        }
        other => other,
    }
}
