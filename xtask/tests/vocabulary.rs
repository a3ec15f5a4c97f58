//! Keeps the text in standard technical English: no paraphrased terms, and names that say what a function does.

use std::path::{Path, PathBuf};

use crate::common::{read, written_files};
use crate::tidy::{function_name, has_word, product, product_files};

/// Paraphrases and nonstandard spellings, each with the term to use instead.
const AVOIDED_WORDS: [(&str, &str); 14] = [
    ("anew", "again"),
    ("declarative file", "cluster configuration"),
    ("folder", "directory"),
    ("folders", "directories"),
    ("for good", "permanently"),
    ("mend", "repair"),
    ("mended", "repaired"),
    ("mends", "repairs"),
    ("somebody", "the actor, such as an administrator"),
    ("stands on", "depends on"),
    ("stands still", "stalls"),
    ("time-out", "timeout"),
    ("web hook", "webhook"),
    ("whoever", "the actor, such as the client"),
];

/// Texts that cannot change: a comment in generated server configurations, a problem that signed baselines store, the name
/// of an example type, and a SCSI status.
const FIXED_TEXTS: [&str; 4] =
    ["# Made anew at each start", "it stands on more than", "flag-folder", "for GOOD"];

/// The highest share of one-word function names in product code, in percent. It only goes down.
const ONE_WORD_FUNCTIONS_PERCENT_MAX: usize = 33;

/// Pages and product code, without inline unit tests.
fn texts() -> Vec<(PathBuf, String)> {
    let pages = written_files().into_iter().filter(|path| path.extension().is_some_and(|ext| ext == "md"));
    let text = |path: &Path| product(&read(path)).collect::<Vec<_>>().join("\n");
    pages.chain(product_files()).map(|path| (path.clone(), text(&path))).collect()
}

/// Removes the text between backticks: names of options, files and fields cannot change.
fn without_code_spans(line: &str) -> String {
    line.split('`').step_by(2).collect::<Vec<_>>().join(" ")
}

#[test]
fn text_uses_standard_terms() {
    let mut found = String::new();
    for (path, text) in texts() {
        let lines = (1..).zip(text.lines());
        for (number, line) in lines.filter(|(_, line)| !FIXED_TEXTS.iter().any(|text| line.contains(text))) {
            let line = without_code_spans(line).to_lowercase();
            for (word, term) in AVOIDED_WORDS.iter().filter(|(word, _)| has_word(&line, word)) {
                found += &format!("{}:{number}: replace \"{word}\" with {term}\n", path.display());
            }
        }
    }
    assert!(found.is_empty(), "{found}");
}

#[test]
fn doc_comments_do_not_begin_with_a_question_word() {
    let mut found = String::new();
    for path in product_files() {
        let text = read(&path);
        let lines: Vec<_> = product(&text).map(str::trim_start).collect();
        for pair in lines.windows(2).filter(|pair| !pair[0].starts_with("///")) {
            if ["What", "Who", "Whose", "Whatever"]
                .iter()
                .any(|word| pair[1].starts_with(&format!("/// {word} ")))
            {
                found += &format!("{}: {}\n", path.display(), pair[1]);
            }
        }
    }
    assert!(found.is_empty(), "name the thing instead:\n{found}");
}

/// Methods of traits are not counted, because their names are given; nor are `new` and `main`.
#[test]
fn share_of_one_word_function_names_does_not_grow() {
    let mut names = Vec::new();
    for path in product_files() {
        let mut in_trait_impl = false;
        for line in product(&read(&path)) {
            in_trait_impl =
                line.starts_with("impl") && line.contains(" for ") || in_trait_impl && line != "}";
            names
                .extend(function_name(line).filter(|name| !in_trait_impl && name != "new" && name != "main"));
        }
    }
    let percent = names.iter().filter(|name| !name.contains('_')).count() * 100 / names.len();
    assert!(percent <= ONE_WORD_FUNCTIONS_PERCENT_MAX, "{percent} % of {} names are one word", names.len());
}
