//! Reads numbers as keepalived 2.2.7 does, which ignores any text after the digits. Each deviation is reported.

use super::syntax::Statement;
use crate::report::Report;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// Reads the word at `index`. `None`, with a finding, if it does not begin with a number in the range.
pub(super) fn read_number_at<T: FromStr + PartialOrd + Display>(
    statement: &Statement,
    index: usize,
    range: &RangeInclusive<T>,
    report: &mut Report,
) -> Option<T> {
    statement.mark_read(index + 1);
    let word = statement.word(index);
    // No number needs more characters, and the limit bounds the search for the longest prefix that `T` can parse.
    let length = word.bytes().take(32).take_while(|byte| b"+-.0123456789".contains(byte)).count();
    let digits_end = word.bytes().skip(1).take(length).take_while(u8::is_ascii_digit).count() + 1;
    let prefix = (digits_end..=length).rev().find_map(|end| Some((word[..end].parse::<T>().ok()?, end)));
    let Some((number, end)) = prefix.filter(|(number, _)| range.contains(number)) else {
        let text =
            format!("`{word}` is not a number from {} to {}, and is ignored", range.start(), range.end());
        report.differs(&statement.origin(), text);
        return None;
    };
    if end < word.len() {
        report.differs(&statement.origin(), format!("`{word}` is read as {number}"));
    }
    Some(number)
}

/// Reads the integer argument of a keyword in a block.
pub(super) fn read_integer(
    block: &Statement,
    keyword: &'static str,
    range: RangeInclusive<u64>,
    report: &mut Report,
) -> Option<u64> {
    read_number_at(block.read_last(keyword)?, 1, &range, report)
}

/// Reads the argument of a keyword in a block, in seconds with a fraction, and converts it to milliseconds.
pub(super) fn read_delay_ms(
    block: &Statement,
    keyword: &'static str,
    seconds_max: f64,
    report: &mut Report,
) -> Option<u64> {
    let seconds = read_number_at(block.read_last(keyword)?, 1, &(0.0..=seconds_max), report)?;
    let duration = std::time::Duration::try_from_secs_f64(seconds).ok()?;
    u64::try_from((duration.as_micros() + 500) / 1_000).ok()
}
