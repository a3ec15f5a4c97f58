//! Parses ranges of hours, such as `22-04`.

/// Parses a half-open range of hours. Both hours must be from 0 to 23 and must differ.
pub(super) fn parse_hours(text: &str) -> Option<(u8, u8)> {
    let hour = |text: &str| {
        let digits = (1..=2).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<u8>().ok().filter(|hour| digits && *hour < 24)
    };
    let (first, until) = text.split_once('-')?;
    let (first, until) = (hour(first)?, hour(until)?);
    (first != until).then_some((first, until))
}

/// Suggests the correct form for variants such as `22:00-04:00`, `22 - 4` and `22h-4h`.
pub(super) fn suggest_hours(text: &str) -> Option<String> {
    let hour = |text: &str| {
        let text = text.trim().trim_end_matches('h').trim_end_matches(":00");
        text.parse::<u8>().ok().map(|hour| format!("{:02}", hour % 24))
    };
    let (first, until) = text.split_once(['-', '\u{2013}'])?;
    let suggestion = format!("{}-{}", hour(first)?, hour(until)?);
    parse_hours(&suggestion).map(|_| suggestion)
}
