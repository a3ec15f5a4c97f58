//! Symbol sets: the symbols that a library defines, compact enough to store for every library in a baseline.
//!
//! Each symbol is stored as the first four bytes of its BLAKE3 hash. A collision (one in 2^32 per pair) can at worst
//! hide a missing symbol. Dependency resolution additionally checks loaded libraries by full symbol name.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::stored::SymbolSet;
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// A library with more symbols than this is not compared by its symbols. No C library has that many.
pub const SYMBOLS_MAX: usize = 20_000;

/// Builds a symbol set from names that include their version, if any. Returns `None` for no symbols or too many.
pub fn build_set<'a>(symbols: impl IntoIterator<Item = &'a str>) -> Option<SymbolSet> {
    let mut hashes = BTreeSet::new();
    for symbol in symbols {
        let hash = blake3::hash(symbol.as_bytes());
        let [a, b, c, d, ..] = *hash.as_bytes();
        hashes.insert(u32::from_le_bytes([a, b, c, d]));
        if hashes.len() > SYMBOLS_MAX {
            return None;
        }
    }
    if hashes.is_empty() {
        return None;
    }
    let bytes: Vec<u8> = hashes.into_iter().flat_map(u32::to_le_bytes).collect();
    Some(SymbolSet(STANDARD.encode(bytes)))
}

/// Returns the symbol versions and symbols that a library defines. Returns none for an executable: nothing links
/// against it, so its symbols do not indicate its version.
pub fn defined_symbols(image: &elf::Image) -> (Vec<String>, Option<SymbolSet>) {
    if image.soname.is_none() && image.interpreter.is_some() {
        return (Vec::new(), None);
    }
    let symbols: Vec<String> = image.symbols().collect();
    (image.versions().to_vec(), build_set(symbols.iter().map(String::as_str)))
}

/// Orders two symbol sets by inclusion: `Less` if `left` is a strict subset of `right`. Returns `None` if neither
/// contains the other, or if a set cannot be decoded.
pub fn compare_sets(left: &SymbolSet, right: &SymbolSet) -> Option<Ordering> {
    let (left, right) = (decode_set(left)?, decode_set(right)?);
    match (left.is_subset(&right), right.is_subset(&left)) {
        (true, true) => Some(Ordering::Equal),
        (true, false) => Some(Ordering::Less),
        (false, true) => Some(Ordering::Greater),
        (false, false) => None,
    }
}

fn decode_set(set: &SymbolSet) -> Option<BTreeSet<u32>> {
    let bytes = STANDARD.decode(&set.0).ok()?;
    let (chunks, rest) = bytes.as_chunks::<4>();
    rest.is_empty().then(|| chunks.iter().map(|chunk| u32::from_le_bytes(*chunk)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn library_lacking_symbols_is_older() {
        let three = build_set(["open@V3", "close@V3"]).unwrap();
        let four = build_set(["open@V3", "close@V3", "flush@V4"]).unwrap();
        assert_eq!(compare_sets(&three, &four), Some(Ordering::Less));
        assert_eq!(compare_sets(&four, &three), Some(Ordering::Greater));
        assert_eq!(compare_sets(&four, &four), Some(Ordering::Equal));
        assert_eq!(compare_sets(&four, &build_set(["flush@V4", "sync"]).unwrap()), None);
    }

    #[test]
    fn invalid_set_is_never_newer() {
        let good = build_set(["open"]).unwrap();
        for bad in ["", "x", "AQID", "AQAAAA==x"] {
            let bad = SymbolSet(bad.to_owned());
            assert_ne!(compare_sets(&bad, &good), Some(Ordering::Greater));
            assert_ne!(compare_sets(&good, &bad), Some(Ordering::Less));
        }
        assert_eq!(build_set([]), None);
    }
}
