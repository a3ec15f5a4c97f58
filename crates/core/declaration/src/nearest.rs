//! Suggests the closest valid name for a misspelt one.

/// The minimum Jaro-Winkler similarity (0 to 1) for a suggestion. At 0.8 `adress` finds `address`
/// and `prefered` finds `preferred_owners`, while `port` does not find `root`.
const SIMILARITY_MIN: f64 = 0.8;

/// The maximum number of candidates compared. More would make a malicious file with many unknown names slow to reject.
const CANDIDATES_MAX: usize = 1_000;

/// Returns the entry of `valid` that is most similar to `given`, if any is similar enough. The first wins ties.
pub(crate) fn nearest<'w>(given: &str, valid: impl IntoIterator<Item = &'w str>) -> Option<&'w str> {
    // A long string is not a misspelt name, and the cost of a comparison is the product of the lengths.
    if given.is_empty() || given.len() > 100 {
        return None;
    }
    let given = given.to_lowercase().replace('-', "_");
    let mut best: Option<(f64, &str)> = None;
    for word in valid.into_iter().take(CANDIDATES_MAX) {
        let other = word.to_lowercase().replace('-', "_");
        let is_one_edit = strsim::osa_distance(&given, &other) <= 1;
        let similarity = strsim::jaro_winkler(&given, &other) + if is_one_edit { 1.0 } else { 0.0 };
        if similarity >= SIMILARITY_MIN && best.is_none_or(|(so_far, _)| similarity > so_far) {
            best = Some((similarity, word));
        }
    }
    best.map(|(_, word)| word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_typos_get_suggestions() {
        let keys = ["name", "type", "root", "listen", "address", "depends_on", "preferred_owners"];
        for (given, expected) in [
            ("adress", "address"),
            ("Name", "name"),
            ("depends-on", "depends_on"),
            ("dependsOn", "depends_on"),
            ("prefered", "preferred_owners"),
            ("lisen", "listen"),
        ] {
            assert_eq!(nearest(given, keys), Some(expected), "{given}");
        }
        for other in ["port", "xyzzy", "", "colour"] {
            assert_eq!(nearest(other, keys), None, "{other}");
        }
        assert_eq!(nearest("n3", ["n1", "n2"]), Some("n1"), "one edit in a short name");
    }
}
