//! Describes a crmsh statement that cannot be parsed, without quoting a word that may be part of a password.

use super::{CLAUSE_KEYWORDS, parse_statement};
use crate::report::Origin;
use crate::words::split_words;

/// The keywords of the statements whose second word is an ID.
const STATEMENT_KEYWORDS: [&str; 11] = [
    "node",
    "primitive",
    "rsc_template",
    "group",
    "clone",
    "ms",
    "master",
    "location",
    "colocation",
    "collocation",
    "order",
];

/// A longer statement is not searched for the unexpected word, because the search takes quadratic time.
const WORDS_MAX: usize = 100;

fn is_identifier(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
}

/// Whether a word is one of the keywords, or probably a misspelling of one.
fn resembles(word: &str, keywords: &[&str]) -> bool {
    let is_similar =
        |keyword: &&str| word.get(..3) == keyword.get(..3) && word.len().abs_diff(keyword.len()) <= 2;
    keywords.contains(&word)
        || word.len() >= 3
            && word.chars().all(|c| c.is_ascii_lowercase() || c == '_')
            && keywords.iter().any(is_similar)
}

/// Describes where parsing fails. A word after a value may be the rest of an unquoted password.
fn locate_error(words: &[&str], line: u32) -> Option<String> {
    let keyword = *words.first().filter(|_| words.len() <= WORDS_MAX)?;
    let Some(end) = (1..words.len()).rfind(|end| parse_statement(&words[..*end], line).is_some()) else {
        let is_misspelled = resembles(keyword, &STATEMENT_KEYWORDS) && !STATEMENT_KEYWORDS.contains(&keyword);
        return is_misspelled.then(|| format!(" at the unknown keyword `{keyword}`"));
    };
    let word = words[end];
    match words[..end].iter().rev().find_map(|earlier| earlier.split_once('=')) {
        Some((name, _)) if !resembles(word, &CLAUSE_KEYWORDS) => {
            is_identifier(name).then(|| format!(" after the value of `{name}`"))
        }
        _ => is_identifier(word).then(|| format!(" at `{word}`")),
    }
}

/// Returns the origin and the text of the finding.
pub(super) fn describe(statement: &str, line: u32) -> (Origin, String) {
    let words = split_words(statement).unwrap_or_default();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let subject = match words[..] {
        [keyword, id, ..] if resembles(keyword, &STATEMENT_KEYWORDS) && is_identifier(id) => id,
        _ => "this statement",
    };
    let position = locate_error(&words, line).unwrap_or_default();
    let text = format!(
        "could not parse the statement{position}; correct it, or import the output of `cibadmin -Q` instead"
    );
    (Origin { line, subject: subject.to_owned() }, text)
}
