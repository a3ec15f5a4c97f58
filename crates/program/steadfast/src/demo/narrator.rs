//! Prints the demo's text: numbered steps, commands and their output, wrapped to 80 columns.

use super::DemoError;
use std::io::Write as _;

/// The output width. Commands receive it in `COLUMNS`.
pub(super) const COLUMNS: usize = 80;

/// The prefix of a join token.
pub(super) const TOKEN_PREFIX: &str = "sfj1_";

/// The number of characters of a join token that are printed.
const TOKEN_CHARS: usize = 16;

/// Writes to standard output and numbers the steps.
#[derive(Default)]
pub(super) struct Narrator {
    steps: u32,
}

impl Narrator {
    /// Prints text without wrapping it, so that URLs and commands can be copied.
    pub(super) fn verbatim(&self, text: &str) -> Result<(), DemoError> {
        let mut out = std::io::stdout();
        let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
        written.map_err(DemoError::system("write to standard output"))
    }

    /// Prints an underlined heading.
    pub(super) fn title(&self, text: &str) -> Result<(), DemoError> {
        self.verbatim(&format!("\n{text}\n{}\n", "=".repeat(text.chars().count())))
    }

    /// Prints the next numbered step.
    pub(super) fn step(&mut self, text: &str) -> Result<(), DemoError> {
        self.steps += 1;
        let number = format!("{}. ", self.steps);
        self.verbatim(&format!("\n{}\n", wrap(&format!("{number}{text}"), number.len())))
    }

    /// Prints text directly below the previous line.
    pub(super) fn text(&self, text: &str) -> Result<(), DemoError> {
        self.verbatim(&format!("{}\n", wrap(text, 0)))
    }

    /// Prints text after an empty line.
    pub(super) fn paragraph(&self, text: &str) -> Result<(), DemoError> {
        self.verbatim(&format!("\n{}\n", wrap(text, 0)))
    }

    /// Prints a command after a prompt such as `n1#`.
    pub(super) fn command(&self, node: &str, command: &str) -> Result<(), DemoError> {
        self.verbatim(&format!("\n{}\n", wrap(&format!("{node}# {command}"), 4)))
    }

    /// Prints the output of a command.
    pub(super) fn output(&self, output: &str) -> Result<(), DemoError> {
        output.lines().try_for_each(|line| self.verbatim(&format!("{}\n", wrap(line, 4))))
    }

    /// Prints the result of a check that passed.
    pub(super) fn checked(&self, result: &str) -> Result<(), DemoError> {
        self.verbatim(&format!("{}\n", wrap(&format!("-> checked: {result}"), 3)))
    }
}

/// Replaces each run of lines that `is_shown` rejects with a marker. A single line is kept, because its marker would
/// be no shorter.
pub(super) fn excerpt(output: &str, is_shown: impl Fn(&str) -> bool) -> String {
    let lines: Vec<_> = output.lines().collect();
    let runs = lines.chunk_by(|left, right| is_shown(left) == is_shown(right));
    runs.map(|run| match run {
        [first, _, ..] if !is_shown(first) => format!("[{} lines omitted]\n", run.len()),
        _ => run.join("\n") + "\n",
    })
    .collect()
}

/// Abbreviates join tokens and wraps the line at spaces. Continuation lines are indented by `indent` columns.
fn wrap(line: &str, indent: usize) -> String {
    let mut wrapped = String::new();
    let mut column = 0;
    for (index, word) in line.split(' ').enumerate() {
        let word = abbreviate_token(word);
        let width = word.chars().count();
        if index > 0 {
            if column + 1 + width > COLUMNS {
                wrapped.truncate(wrapped.trim_end().len());
                wrapped += &format!("\n{}", " ".repeat(indent));
                column = indent;
            } else {
                wrapped.push(' ');
                column += 1;
            }
        }
        wrapped += &word;
        column += width;
    }
    wrapped
}

fn abbreviate_token(word: &str) -> String {
    if !word.starts_with(TOKEN_PREFIX) {
        return word.to_owned();
    }
    word.chars().take(TOKEN_CHARS).chain("...".chars()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_lines_are_unchanged() {
        for line in ["NODE  STATE  VOTES   SEEN", "  indented", ""] {
            assert_eq!(wrap(line, 4), line);
        }
    }

    #[test]
    fn long_lines_wrap_at_spaces_and_tokens_are_abbreviated() {
        let token = format!("sfj1_{}", "0123456789".repeat(8));
        let line = format!("steadfast join 10.99.0.1:7400 --token {token}");
        assert_eq!(wrap(&line, 4), "steadfast join 10.99.0.1:7400 --token sfj1_01234567890...");
        for length in 0..300 {
            let line: String =
                "a word and some more, longer than this ".chars().cycle().take(length).collect();
            let wrapped = wrap(&line, 4);
            assert!(wrapped.lines().all(|line| line.chars().count() <= COLUMNS), "{wrapped}");
            let words: Vec<_> = wrapped.split_whitespace().collect();
            assert_eq!(words, line.split_whitespace().collect::<Vec<_>>());
        }
    }

    #[test]
    fn excerpt_marks_every_omission() {
        let is_shown = |line: &str| !line.starts_with('+');
        assert_eq!(excerpt("+a\n+b\nc\n+d\ne\n", is_shown), "[2 lines omitted]\nc\n+d\ne\n");
        assert_eq!(excerpt("", is_shown), "");
    }
}
