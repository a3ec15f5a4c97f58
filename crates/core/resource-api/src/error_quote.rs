//! Quotes a program's own error message in the one-line reason of a failure.

/// The number of last lines that are examined, and the number of distinct ones among them that can be quoted.
const EXAMINED_LINES: usize = 40;
const CANDIDATE_LINES: usize = 8;

/// The quote may take this many characters, even if the reason must be shortened for it.
const QUOTE_CHARS_MAX: usize = 200;

/// A reason that contains this many characters from the end of a line already quotes that line.
const RECOGNIZED_CHARS: usize = 30;

/// The words that mark an error message, in lower case.
const ERROR_WORDS: [&str; 12] = [
    "alert",
    "cannot",
    "could not",
    "crit",
    "denied",
    "emerg",
    "error",
    "fail",
    "fatal",
    "invalid",
    "panic",
    "unknown",
];

/// Returns `reason`, followed by the error in `output`, in at most `chars_max` characters. Secrets must already be masked.
///
/// A program usually reports the cause first and its consequences afterwards. The quote therefore begins at the first
/// of the last lines that looks like an error. If there is none, it is the last line.
pub fn with_error_quote(reason: &str, output: &str, chars_max: usize) -> String {
    let lines = error_lines(output);
    let is_quoted = |line: &String| {
        let from = line.char_indices().rev().take(RECOGNIZED_CHARS).last().map_or(0, |(index, _)| index);
        single_spaced(reason).contains(&line[from..])
    };
    if lines.first().is_none_or(is_quoted) {
        return reason.chars().take(chars_max).collect();
    }
    let quote = format!(": \"{}\"", shorten(&lines.join(" / "), QUOTE_CHARS_MAX));
    shorten(reason, chars_max.saturating_sub(quote.chars().count())) + &quote
}

fn error_lines(output: &str) -> Vec<String> {
    let last: Vec<&str> = output.lines().rev().take(EXAMINED_LINES).collect();
    // A program that was restarted repeats its messages with other times and process IDs.
    let mut seen = std::collections::BTreeSet::new();
    let is_new =
        |line: &&str| line.contains(char::is_alphabetic) && seen.insert(line.replace(char::is_numeric, ""));
    let distinct: Vec<&str> = last.into_iter().rev().filter(is_new).collect();
    let candidates = &distinct[distinct.len().saturating_sub(CANDIDATE_LINES)..];
    // An indented line belongs to a stack trace.
    let is_error = |line: &&str| {
        let line = line.to_lowercase();
        !line.starts_with(char::is_whitespace) && ERROR_WORDS.iter().any(|word| line.contains(word))
    };
    let first = candidates.iter().position(is_error).unwrap_or(candidates.len().saturating_sub(1));
    candidates[first..]
        .iter()
        .map(|line| single_spaced(line.trim_start_matches("ocf-exit-reason:")))
        .collect()
}

/// Replaces control characters and runs of white space with one space.
fn single_spaced(line: &str) -> String {
    let words = line.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(" ")
}

fn shorten(text: &str, chars_max: usize) -> String {
    match text.chars().count() > chars_max {
        true => text.chars().take(chars_max.saturating_sub(1)).chain(['…']).collect(),
        false => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quote(output: &str) -> String {
        with_error_quote("code 1", output, 300)
    }

    #[test]
    fn cause_is_quoted_before_its_consequences_also_after_restarts() {
        let run = |pid: u32| {
            format!(
                "[NOTICE]   ({pid}) : haproxy version is 2.6.12\n[ALERT]    ({pid}) : unknown keyword 'lisen'\n\
                 [ALERT]    ({pid}) : Fatal errors found in configuration.\n"
            )
        };
        let expected = "code 1: \"[ALERT] (7) : unknown keyword 'lisen' / [ALERT] (7) : Fatal errors found in \
                        configuration.\"";
        assert_eq!(quote(&(7..12).map(run).collect::<String>()), expected);
    }

    #[test]
    fn stack_trace_and_plain_output_are_quoted_by_their_last_line() {
        let trace = "Traceback (most recent call last):\n  File \"a\", line 1\n    fail()\nNameError: x\n";
        assert_eq!(quote(trace), "code 1: \"NameError: x\"");
        assert_eq!(quote("starting\nbad\u{1b}\toption\n\n---\n"), "code 1: \"bad option\"");
        assert_eq!(quote(""), "code 1");
    }

    #[test]
    fn line_that_the_reason_contains_is_not_repeated() {
        assert_eq!(
            with_error_quote("code 1: no  disk", "ocf-exit-reason:no  disk\n", 300),
            "code 1: no  disk"
        );
    }

    #[test]
    fn long_reason_leaves_room_for_the_quote() {
        let text = with_error_quote(&"ä".repeat(400), &"ö".repeat(400), 300);
        assert_eq!((text.chars().count(), text.matches('ö').count()), (300, QUOTE_CHARS_MAX - 1));
    }
}
