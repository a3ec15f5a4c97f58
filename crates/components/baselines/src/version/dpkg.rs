//! Debian package versions: `[epoch:]upstream[-revision]` (Debian Policy 5.6.12, deb-version(7)).
//!
//! Epochs are compared numerically. The other two parts are split into alternating runs of digits and non-digits,
//! which are compared in turn. Digits are compared numerically, and non-digits character by character in this order:
//! `~`, the end of the run, letters, all other characters.

use std::cmp::Ordering;
use std::iter::Peekable;
use std::str::Bytes;

/// dpkg stores the epoch in an `int`.
const EPOCH_MAX: u32 = i32::MAX as u32;

/// Checks that dpkg would accept `text` as a version without a warning.
pub(super) fn check(text: &str) -> Result<(), &'static str> {
    let rest = match text.split_once(':') {
        Some((epoch, rest)) => {
            let number = epoch.parse().ok().filter(|number: &u32| *number <= EPOCH_MAX);
            if number.is_none() || epoch.starts_with('+') {
                return Err("the text before the first colon is not a valid epoch");
            }
            rest
        }
        None => text,
    };
    let (upstream, revision) = rest.rsplit_once('-').unwrap_or((rest, ""));
    if !upstream.starts_with(|first: char| first.is_ascii_digit()) {
        return Err("the upstream version must begin with a digit");
    }
    let has = |part: &str, more: &str| part.chars().all(|c| c.is_ascii_alphanumeric() || more.contains(c));
    if !has(upstream, ".-+~:") {
        return Err("the upstream version may contain only letters, digits and . - + ~ :");
    }
    if !has(revision, ".+~") {
        return Err("the revision may contain only letters, digits and . + ~");
    }
    Ok(())
}

/// Compares two versions, including those that dpkg accepts only with a warning.
pub(super) fn compare(a: &str, b: &str) -> Ordering {
    let (a, b) = (split_version(a), split_version(b));
    a.0.cmp(&b.0).then_with(|| compare_parts(a.1, b.1)).then_with(|| compare_parts(a.2, b.2))
}

/// Splits a version into epoch, upstream version and revision. A missing revision compares equal to `0`.
fn split_version(text: &str) -> (u32, &str, &str) {
    let (epoch, rest) = text.split_once(':').unwrap_or(("0", text));
    let (upstream, revision) = rest.rsplit_once('-').unwrap_or((rest, ""));
    (epoch.parse().unwrap_or(0), upstream, revision)
}

fn compare_parts(a: &str, b: &str) -> Ordering {
    let (mut a, mut b) = (a.bytes().peekable(), b.bytes().peekable());
    while a.peek().is_some() || b.peek().is_some() {
        let order = compare_non_digits(&mut a, &mut b).then_with(|| compare_digits(&mut a, &mut b));
        if order.is_ne() {
            return order;
        }
    }
    Ordering::Equal
}

/// Consumes and compares the leading non-digit runs of both strings.
fn compare_non_digits(a: &mut Peekable<Bytes<'_>>, b: &mut Peekable<Bytes<'_>>) -> Ordering {
    let is_word = |byte: &u8| !byte.is_ascii_digit();
    loop {
        let (left, right) = (a.next_if(is_word), b.next_if(is_word));
        let order = sort_weight(left).cmp(&sort_weight(right));
        if order.is_ne() || (left, right) == (None, None) {
            return order;
        }
    }
}

/// Returns the sort weight of a character; `None` stands for the end of a run.
fn sort_weight(byte: Option<u8>) -> i32 {
    match byte {
        Some(b'~') => -1,
        None => 0,
        Some(byte) if byte.is_ascii_alphabetic() => i32::from(byte),
        Some(byte) => i32::from(byte) + 256,
    }
}

/// Consumes and compares the leading digit runs numerically. They can have any length.
fn compare_digits(a: &mut Peekable<Bytes<'_>>, b: &mut Peekable<Bytes<'_>>) -> Ordering {
    while a.next_if_eq(&b'0').is_some() {}
    while b.next_if_eq(&b'0').is_some() {}
    let mut first = Ordering::Equal;
    loop {
        match (a.next_if(u8::is_ascii_digit), b.next_if(u8::is_ascii_digit)) {
            (Some(left), Some(right)) => first = first.then(left.cmp(&right)),
            (left, right) => return left.is_some().cmp(&right.is_some()).then(first),
        }
    }
}
