//! The version of an unpackaged library: the set of symbol versions that it defines, such as
//! `GLIBC_2.2.5 GLIBC_2.34`.
//!
//! A library keeps its existing symbol versions and adds new ones, so a strict superset is newer. If neither set
//! contains the other, they are unordered: the libraries are unrelated, or one is a fork with its own patches.

use std::cmp::Ordering;
use std::collections::BTreeSet;

pub(super) fn check(text: &str) -> Result<(), &'static str> {
    if text.is_empty() {
        return Err("the library defines no symbol versions, so it cannot be ordered");
    }
    if text.chars().any(char::is_control) {
        return Err("a symbol version name contains a control character");
    }
    Ok(())
}

pub(super) fn compare(a: &str, b: &str) -> Option<Ordering> {
    let set = |text: &str| text.split_ascii_whitespace().map(str::to_owned).collect::<BTreeSet<_>>();
    let (a, b) = (set(a), set(b));
    match (a.is_subset(&b), b.is_subset(&a)) {
        (true, true) => Some(Ordering::Equal),
        (true, false) => Some(Ordering::Less),
        (false, true) => Some(Ordering::Greater),
        (false, false) => None,
    }
}
