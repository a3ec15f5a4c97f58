//! The text of a name. Every plan, report and lease renewal copies and compares the names of many groups, so a copy does
//! not allocate, and most comparisons do not read the text.

use serde::{Serialize, Serializer};
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

const PREFIX_BYTES: usize = size_of::<u64>();

/// Compares and hashes like a string.
#[derive(Clone)]
pub(super) struct NameText {
    /// The first bytes in big-endian order, padded with zeros.
    prefix: u64,
    text: Arc<str>,
}

impl NameText {
    pub(super) fn new(text: &str) -> Self {
        let bytes = std::array::from_fn(|index| text.as_bytes().get(index).copied().unwrap_or(0));
        Self { prefix: u64::from_be_bytes(bytes), text: text.into() }
    }

    #[inline]
    fn cmp_after_prefix(&self, other: &Self) -> Ordering {
        match self.len().min(other.len()) <= PREFIX_BYTES || Arc::ptr_eq(&self.text, &other.text) {
            true => self.len().cmp(&other.len()),
            false => self.text.cmp(&other.text),
        }
    }
}

impl Deref for NameText {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        &self.text
    }
}

impl Ord for NameText {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.prefix.cmp(&other.prefix).then_with(|| self.cmp_after_prefix(other))
    }
}

impl PartialOrd for NameText {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for NameText {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for NameText {}

impl Hash for NameText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

impl Serialize for NameText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_is_that_of_strings() {
        let texts = [
            "",
            "a",
            "a-",
            "Z",
            "b",
            "databas",
            "database",
            "databasf",
            "database1",
            "database10",
            "database2",
        ];
        for (left, right) in texts.iter().flat_map(|left| texts.map(|right| (*left, right))) {
            assert_eq!(NameText::new(left).cmp(&NameText::new(right)), left.cmp(right), "{left} {right}");
        }
    }
}
