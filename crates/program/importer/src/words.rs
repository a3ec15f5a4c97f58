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

/// Splits a text after its leading digits, and parses them.
fn split_number(text: &str) -> Option<(u64, &str)> {
    let (number, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    Some((number.parse().ok()?, rest))
}

/// Parses a Pacemaker duration (`20`, `20s`, `2minutes`, `PT1M30S`) into milliseconds. Like Pacemaker, it ignores a
/// fraction, and recognizes a unit by its first letters.
pub(crate) fn parse_duration_ms(text: &str) -> Option<u64> {
    let text = text.trim().to_lowercase();
    if let Some(period) = text.strip_prefix('p') {
        return parse_period_ms(period);
    }
    let (number, rest) = split_number(&text)?;
    let unit = rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.').trim_start();
    match unit.as_bytes() {
        [b'm', b's', ..] => Some(number),
        [b'u', b's', ..] => Some(number / 1_000),
        [] | [b's', ..] => number.checked_mul(1_000),
        [b'm', ..] => number.checked_mul(60_000),
        [b'h', ..] => number.checked_mul(3_600_000),
        _ => None,
    }
}

/// Parses the timeout of an operation, for which Pacemaker does not accept ISO 8601.
pub(crate) fn parse_timeout_ms(text: &str) -> Option<u64> {
    parse_duration_ms(text).filter(|_| !text.trim_start().starts_with(['p', 'P']))
}

/// Parses an ISO 8601 duration in lower case, without its `p`. Months and years have no fixed length.
fn parse_period_ms(text: &str) -> Option<u64> {
    let (date, time) = text.split_once('t').unwrap_or((text, ""));
    // Pacemaker also accepts hours and seconds without the `t`.
    let date_units = [('w', 604_800_000), ('d', 86_400_000), ('h', 3_600_000), ('s', 1_000)];
    let time_units = [('h', 3_600_000), ('m', 60_000), ('s', 1_000)];
    let mut sum = None;
    for (mut rest, units) in [(date, &date_units[..]), (time, &time_units[..])] {
        while !rest.is_empty() {
            let (number, after) = split_number(rest)?;
            let (_, unit_ms) = units.iter().find(|(letter, _)| after.starts_with(*letter))?;
            sum = Some(number.checked_mul(*unit_ms)?.checked_add(sum.unwrap_or(0))?);
            rest = &after[1..];
        }
    }
    sum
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
