//! Statically determines the files that a script sources and the programs that it calls.

use super::{Part, Script, Word};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of values per variable, and of expansions per word. Each branch may assign a different value.
const VALUES_MAX: usize = 8;

/// Maximum length of a value, in bytes. A longer value cannot be a path.
const TEXT_MAX: usize = 4 << 10;

/// The values that variables may have.
#[derive(Debug, Clone, Default)]
pub(crate) struct Variables(BTreeMap<String, Vec<String>>);

/// The files that a script sources and the programs that it calls.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct References {
    /// Files that the script sources.
    pub(crate) sourced: BTreeSet<String>,
    /// Words that are, or might be, command names.
    pub(crate) called: BTreeSet<String>,
}

/// Reserved words that may precede a command.
const KEYWORDS: [&str; 14] =
    ["if", "then", "else", "elif", "do", "while", "until", "!", "{", "}", "time", "fi", "done", "esac"];

/// Shell builtins of POSIX and bash, which are not files.
const BUILTINS: [&str; 52] = [
    ":", ".", "[", "[[", "alias", "bg", "break", "builtin", "case", "cd", "command", "continue", "declare",
    "echo", "eval", "exec", "exit", "export", "false", "fg", "for", "function", "getopts", "hash", "in",
    "jobs", "kill", "let", "local", "printf", "pwd", "read", "readonly", "return", "select", "set", "shift",
    "shopt", "source", "test", "times", "trap", "true", "type", "typeset", "ulimit", "umask", "unalias",
    "unset", "wait", "]]", "local_",
];

/// Commands that take another command or a program name as an argument: builtins, common tools and OCF shell functions.
const WRAPPERS: [&str; 19] = [
    "exec",
    "command",
    "nohup",
    "setsid",
    "env",
    "timeout",
    "sudo",
    "nice",
    "ionice",
    "xargs",
    "eval",
    "su",
    "runuser",
    "ocf_run",
    "check_binary",
    "have_binary",
    "which",
    "type",
    "flock",
];

impl Variables {
    /// Adds a value that a variable may have.
    pub(crate) fn set(&mut self, name: &str, value: String) {
        let values = self.0.entry(name.to_owned()).or_default();
        if values.len() < VALUES_MAX && value.len() <= TEXT_MAX && !values.contains(&value) {
            values.push(value);
        }
    }

    /// Returns the possible expansions of a word; empty if they are unknown.
    fn expand(&mut self, word: &Word) -> Vec<String> {
        let mut texts = vec![String::new()];
        for part in &word.0 {
            let parts: Vec<String> = match part {
                Part::Text(text) => vec![text.clone()],
                Part::Unknown => return Vec::new(),
                Part::Variable { name, default, assigns } => {
                    let mut values = self.0.get(name).cloned().unwrap_or_default();
                    for value in default.iter().flat_map(|default| self.expand(default)).collect::<Vec<_>>() {
                        if *assigns {
                            self.set(name, value.clone());
                        }
                        values.push(value);
                    }
                    values
                }
            };
            texts =
                texts.iter().flat_map(|begin| parts.iter().map(move |end| format!("{begin}{end}"))).collect();
            texts.truncate(VALUES_MAX);
            texts.retain(|text| text.len() <= TEXT_MAX);
        }
        texts.dedup();
        texts
    }
}

impl References {
    /// Evaluates a script. `variables` and `functions` hold the definitions that precede the script, and are extended
    /// with the script's own.
    pub(crate) fn from_script(
        script: &Script,
        variables: &mut Variables,
        functions: &mut BTreeSet<String>,
    ) -> Self {
        functions.extend(script.functions.iter().cloned());
        let mut references = Self::default();
        for command in &script.commands {
            references.add_command(command, variables, functions);
        }
        references
    }

    fn add_command(&mut self, words: &[Word], variables: &mut Variables, functions: &BTreeSet<String>) {
        let mut words = words;
        while let Some((first, rest)) = words.split_first() {
            let is_keyword =
                matches!(first.0.as_slice(), [Part::Text(text)] if KEYWORDS.contains(&text.as_str()));
            if !is_keyword && !apply_assignment(first, variables) {
                break;
            }
            words = rest;
        }
        let Some((first, rest)) = words.split_first() else { return };
        let arguments: Vec<Vec<String>> = rest.iter().map(|word| variables.expand(word)).collect();
        for name in variables.expand(first) {
            // The expansion may include arguments: `$IP2UTIL -4 addr`, or `TOOL="ip -4"`.
            let Some(name) = name.split_whitespace().next() else { continue };
            match name {
                ":" => return,
                "." | "source" => {
                    self.sourced.extend(arguments.first().into_iter().flatten().cloned());
                    return;
                }
                "export" | "local" | "readonly" | "declare" | "typeset" => {
                    for word in rest {
                        apply_assignment(word, variables);
                    }
                }
                _ if WRAPPERS.contains(&name) => {
                    // It is not always clear which argument is the command, so take all that could be.
                    let names = arguments.iter().flatten().filter(|text| is_name(text));
                    self.called.extend(names.map(|text| first_word(text)));
                    self.add_call(name, functions);
                }
                _ => self.add_call(name, functions),
            }
        }
        let paths = arguments.iter().flatten().filter(|text| text.starts_with('/'));
        self.called.extend(paths.map(|text| first_word(text)));
    }

    fn add_call(&mut self, name: &str, functions: &BTreeSet<String>) {
        if is_name(name) && !BUILTINS.contains(&name) && !functions.contains(name) {
            self.called.insert(name.to_owned());
        }
    }
}

fn first_word(text: &str) -> String {
    text.split_whitespace().next().unwrap_or_default().to_owned()
}

/// Returns whether `text` could be the name or path of a program.
fn is_name(text: &str) -> bool {
    let begins = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '_');
    text.starts_with(begins) && !text.contains(['*', '?', '=', '$', '\n'])
}

/// Applies `word` if it is an assignment (`NAME=value`), and returns whether it is.
fn apply_assignment(word: &Word, variables: &mut Variables) -> bool {
    let Some(Part::Text(first)) = word.0.first() else { return false };
    let Some((name, begin)) = first.split_once('=') else { return false };
    let is_name = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_name {
        return false;
    }
    let mut value = Word(vec![Part::Text(begin.to_owned())]);
    value.0.extend(word.0[1..].iter().cloned());
    for text in variables.expand(&value) {
        variables.set(name, text);
    }
    true
}
