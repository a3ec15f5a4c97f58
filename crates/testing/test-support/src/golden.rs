//! Compares a text, or the JSON format of a type, with the file that records it. `UPDATE_GOLDEN=1` rewrites the files
//! instead.

mod samples;

pub use crate::formats;
pub use samples::{SampleCheck, check_file, check_samples};

use std::path::Path;

/// Whether this run rewrites the golden files.
pub fn is_update() -> bool {
    std::env::var_os("UPDATE_GOLDEN").is_some()
}

/// Returns the first difference between the file and `text`. A missing file is empty.
pub fn find_difference(path: impl AsRef<Path>, text: &str) -> Option<String> {
    let path = path.as_ref();
    if is_update() {
        return std::fs::write(path, text)
            .err()
            .map(|error| format!("cannot write {}: {error}", path.display()));
    }
    let difference = describe_difference(&std::fs::read_to_string(path).unwrap_or_default(), text)?;
    Some(format!(
        "{} differs {difference}\nTo accept the new text, run the test with UPDATE_GOLDEN=1.",
        path.display()
    ))
}

/// Asserts that the file contains `text`.
#[track_caller]
pub fn assert_current(path: impl AsRef<Path>, text: &str) {
    if let Some(difference) = find_difference(path, text) {
        panic!("{difference}");
    }
}

fn describe_difference(stored: &str, actual: &str) -> Option<String> {
    const LINES_SHOWN: usize = 12;
    let pairs = stored.split_inclusive('\n').zip(actual.split_inclusive('\n'));
    let same = pairs.take_while(|(stored, actual)| stored == actual).count();
    let rest = |text: &str| text.split_inclusive('\n').skip(same).take(LINES_SHOWN).collect::<String>();
    (stored != actual).then(|| {
        format!("from line {}.\n--- stored\n{}\n--- actual\n{}", same + 1, rest(stored), rest(actual))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_begins_at_the_first_changed_line() {
        assert_eq!(describe_difference("a\nb\n", "a\nb\n"), None);
        assert_eq!(
            describe_difference("a\nb", "a\nc").unwrap(),
            "from line 2.\n--- stored\nb\n--- actual\nc"
        );
        assert!(describe_difference("a\n", "a\n\n").is_some() && describe_difference("", "a").is_some());
    }
}
