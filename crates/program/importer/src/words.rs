//! Splits lines into words as a shell does, converts names and times, and compiles constant patterns.

/// Splits a line into unquoted words. Returns `None` for an unterminated quote.
pub(crate) fn split_words(line: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = line.chars().peekable();
    while let Some(char) = chars.next() {
        match (quote, char) {
            (Some('"'), '\\') if chars.peek() == Some(&'"') => {
                word.get_or_insert_default().extend(chars.next());
            }
            (Some(open), _) if char == open => quote = None,
            (None, '"' | '\'') => (quote, word) = (Some(char), Some(word.unwrap_or_default())),
            (None, _) if char.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(char),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

/// The nearest valid name of a group or a resource.
pub(crate) fn valid_name(old: &str) -> String {
    let truncated = old.trim_start_matches(|c: char| !c.is_ascii_alphanumeric()).chars().take(64);
    truncated.map(|c| if c.is_ascii_alphanumeric() || "_.-".contains(c) { c } else { '-' }).collect()
}

/// The nearest valid name of a node or a cluster.
pub(crate) fn dns_label(old: &str) -> String {
    let label = valid_name(old).to_lowercase().replace(['_', '.'], "-");
    label[..label.len().min(63)].trim_end_matches('-').to_owned()
}

/// Parses a Pacemaker duration (`20`, `20s`, `2min`, `PT1M`) into milliseconds.
pub(crate) fn parse_duration_ms(text: &str) -> Option<u64> {
    let text = text.trim().to_lowercase();
    let text = text.trim_start_matches("pt");
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let unit_ms = match unit.trim() {
        "ms" | "msec" => 1,
        "" | "s" | "sec" => 1_000,
        "m" | "min" => 60_000,
        "h" | "hr" => 3_600_000,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(unit_ms)
}

/// Formats a duration in the syntax of the cluster configuration.
pub(crate) fn format_duration(ms: u64) -> String {
    let unit = [(3_600_000, "h"), (60_000, "m"), (1_000, "s")]
        .into_iter()
        .find(|(unit, _)| ms.is_multiple_of(*unit));
    let (unit_ms, name) = unit.unwrap_or((1, "ms"));
    format!("{}{name}", ms / unit_ms)
}

/// Compiles a constant regular expression. The tests exercise every pattern.
pub(crate) fn compile_pattern(text: &str) -> regex_lite::Regex {
    regex_lite::Regex::new(text).expect("constant patterns are valid")
}
