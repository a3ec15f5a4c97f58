//! RPM package versions: `[epoch:]version[-release]` (rpm-version(7)).
//!
//! Epochs are compared numerically. The other two parts are split into segments of digits and segments of letters;
//! other characters are separators. Segments are compared in turn, digits numerically and letters lexically, and a
//! numeric segment is newer than an alphabetic one. If all are equal, the version with more segments is newer. `~`
//! (pre-release) sorts before the end of the string; `^` (post-release) sorts after the end but before all else.

use std::cmp::Ordering;

/// Checks that `text` is a valid rpm version.
pub(super) fn check(text: &str) -> Result<(), &'static str> {
    let rest = match text.split_once(':') {
        Some((epoch, rest)) => {
            if epoch.starts_with('+') || epoch.parse::<u32>().is_err() {
                return Err("the text before the colon is not a valid epoch");
            }
            rest
        }
        None => text,
    };
    let (version, release) = rest.split_once('-').map_or((rest, None), |(a, b)| (a, Some(b)));
    if version.is_empty() || release.is_some_and(str::is_empty) {
        return Err("the version or the release is empty");
    }
    if !rest.chars().all(|c| c.is_alphanumeric() || ".-_+~^%{}".contains(c)) || rest.matches('-').count() > 1
    {
        return Err("only letters, digits, . _ + ~ ^ and a single hyphen are allowed");
    }
    Ok(())
}

/// Compares two versions. Returns `None` if they differ only in that one has no release, because rpm treats a missing
/// release as matching any release.
pub(super) fn compare(a: &str, b: &str) -> Option<Ordering> {
    let (a, b) = (split_version(a), split_version(b));
    let order = a.0.cmp(&b.0).then_with(|| compare_parts(a.1, b.1));
    match (a.2, b.2) {
        _ if order.is_ne() => Some(order),
        (Some(a), Some(b)) => Some(compare_parts(a, b)),
        (None, None) => Some(order),
        _ => None,
    }
}

/// Splits a version into epoch, version and release.
fn split_version(text: &str) -> (u32, &str, Option<&str>) {
    let (epoch, rest) = text.split_once(':').unwrap_or(("0", text));
    let (version, release) = rest.split_once('-').map_or((rest, None), |(a, b)| (a, Some(b)));
    (epoch.parse().unwrap_or(0), version, release)
}

fn compare_parts(a: &str, b: &str) -> Ordering {
    let (mut a, mut b) = (a.as_bytes(), b.as_bytes());
    loop {
        (a, b) = (skip_separators(a), skip_separators(b));
        let order = match (a.first(), b.first()) {
            (Some(b'~'), Some(b'~')) | (Some(b'^'), Some(b'^')) => {
                (a, b) = (&a[1..], &b[1..]);
                continue;
            }
            (Some(b'~'), _) => Ordering::Less,
            (_, Some(b'~')) => Ordering::Greater,
            (None, None) => return Ordering::Equal,
            (None, Some(_)) => Ordering::Less,
            (Some(_), None) => Ordering::Greater,
            (Some(b'^'), _) => Ordering::Less,
            (_, Some(b'^')) => Ordering::Greater,
            (Some(left), Some(right)) => {
                let numbers = left.is_ascii_digit();
                if numbers != right.is_ascii_digit() {
                    return numbers.cmp(&right.is_ascii_digit());
                }
                let (ours, after_ours) = split_segment(a, numbers);
                let (theirs, after_theirs) = split_segment(b, numbers);
                (a, b) = (after_ours, after_theirs);
                if numbers { compare_digits(ours, theirs) } else { ours.cmp(theirs) }
            }
        };
        if order.is_ne() {
            return order;
        }
    }
}

/// Skips leading separators.
fn skip_separators(text: &[u8]) -> &[u8] {
    let is_significant = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'~' | b'^');
    &text[text.iter().position(is_significant).unwrap_or(text.len())..]
}

/// Splits off the leading segment of digits or letters, and returns it with the remainder.
fn split_segment(text: &[u8], digits: bool) -> (&[u8], &[u8]) {
    let is_in = |byte: &u8| if digits { byte.is_ascii_digit() } else { byte.is_ascii_alphabetic() };
    text.split_at(text.iter().position(|byte| !is_in(byte)).unwrap_or(text.len()))
}

/// Compares two digit strings of any length numerically.
fn compare_digits(a: &[u8], b: &[u8]) -> Ordering {
    let [a, b] = [a, b].map(|digits| {
        let zeros = digits.iter().take_while(|digit| **digit == b'0').count();
        &digits[zeros..]
    });
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}
