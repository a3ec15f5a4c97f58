//! Looks up catalogue entries and formats them for `steadfast explain`.

use crate::catalogue;
use crate::entry::Entry;
use std::sync::LazyLock;

static ALL: LazyLock<Vec<&'static Entry>> = LazyLock::new(|| {
    let mut all: Vec<&'static Entry> =
        catalogue::TOPICS.iter().flat_map(|topic| topic.iter().copied()).collect();
    all.sort_by_key(|entry| entry.id);
    all
});

/// The default terminal width.
const TERMINAL_COLUMNS: usize = 80;

/// Returns all entries, by ascending id.
pub fn entries() -> &'static [&'static Entry] {
    &ALL
}

/// Returns the entry with this id.
pub fn entry(id: u32) -> Option<&'static Entry> {
    ALL.iter().copied().find(|entry| entry.id == id)
}

/// No event has the given id or name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown event `{given}`; the closest match is {} {}: run `steadfast explain {}`",
    nearest.id, nearest.name, nearest.id
)]
pub struct UnknownEventError {
    /// The requested id or name, truncated and escaped.
    pub given: String,
    /// The closest matching entry.
    pub nearest: &'static Entry,
}

/// Finds an entry by id or by symbolic name (case-insensitive).
///
/// # Errors
/// [`UnknownEventError`] with the closest match: the nearest id for a number, or the longest common
/// prefix for a name.
pub fn find(query: &str) -> Result<&'static Entry, UnknownEventError> {
    let query = query.trim();
    let number = query.parse::<u32>().ok();
    let is_match = |entry: &&Entry| number == Some(entry.id) || entry.name.eq_ignore_ascii_case(query);
    if let Some(found) = ALL.iter().copied().find(is_match) {
        return Ok(found);
    }
    let nearest = match number {
        Some(number) => ALL.iter().min_by_key(|entry| entry.id.abs_diff(number)),
        None => {
            ALL.iter().max_by_key(|entry| (common_prefix_len(entry.name, query), std::cmp::Reverse(entry.id)))
        }
    };
    let nearest = nearest.copied().unwrap_or(catalogue::TOPICS[0][0]);
    Err(UnknownEventError { given: query.chars().take(80).flat_map(char::escape_debug).collect(), nearest })
}

fn common_prefix_len(name: &str, given: &str) -> usize {
    name.bytes().zip(given.bytes()).take_while(|(a, b)| a.eq_ignore_ascii_case(b)).count()
}

/// Formats the catalogue entry of an event for an 80-column terminal.
pub fn explain(query: &str) -> Result<String, UnknownEventError> {
    let entry = find(query)?;
    let mut out = format!("{} {} ({})\n", entry.id, entry.name, entry.level);
    push_paragraph(&mut out, entry.message);
    push_section(&mut out, "Cause", entry.cause);
    push_section(&mut out, "Remedy", entry.remedy);
    if !entry.fields.is_empty() {
        out.push_str("\nFields\n");
        for field in entry.fields {
            push_paragraph(&mut out, &format!("{}: {}", field.name, field.meaning));
        }
    }
    Ok(out)
}

fn push_section(out: &mut String, title: &str, body: &str) {
    out.push_str(&format!("\n{title}\n"));
    push_paragraph(out, body);
}

/// Appends `text`, indented by two spaces and wrapped at 80 columns. Text between backticks is never wrapped, so
/// that commands can be copied.
pub fn push_paragraph(out: &mut String, text: &str) {
    let mut line = String::from(" ");
    for word in split_words(text) {
        if line.chars().count() + 1 + word.chars().count() > TERMINAL_COLUMNS && line.trim() != "" {
            out.push_str(&line);
            out.push('\n');
            line = String::from(" ");
        }
        line.push(' ');
        line.push_str(word);
    }
    out.push_str(&line);
    out.push('\n');
}

/// Splits at spaces outside backticks.
fn split_words(text: &str) -> Vec<&str> {
    let mut quoted = false;
    let at_space = |c: char| {
        quoted ^= c == '`';
        c == ' ' && !quoted
    };
    text.split(at_space).filter(|word| !word.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_is_found_by_id_and_by_name() {
        assert_eq!(find("1011").unwrap().name, "NODE_EVICTED");
        assert_eq!(find(" node_evicted ").unwrap().id, 1011);
    }

    #[test]
    fn unknown_event_error_names_closest_match() {
        let error = find("1012").unwrap_err();
        assert_eq!(error.nearest.id, 1011);
        assert_eq!(
            error.to_string(),
            "unknown event `1012`; the closest match is 1011 NODE_EVICTED: run `steadfast explain 1011`"
        );
        assert_eq!(find("quorum_gone").unwrap_err().nearest.name, "QUORUM_LOST");
        assert!(find("\u{1b}[2J").unwrap_err().to_string().starts_with("unknown event `\\u{1b}[2J`"));
        assert!(find("99999999999999999999").is_err());
        assert!(find("").is_err());
    }

    #[test]
    fn explanations_fit_eighty_columns_and_keep_commands_whole() {
        for entry in entries() {
            let text = explain(&entry.id.to_string()).unwrap();
            for line in text.lines() {
                assert!(line.chars().count() <= TERMINAL_COLUMNS, "{}: {line}", entry.id);
                assert!(line.matches('`').count() % 2 == 0, "{}: a command is wrapped: {line}", entry.id);
            }
        }
    }
}
