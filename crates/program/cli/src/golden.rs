//! Golden file checks. `UPDATE_GOLDEN=1 cargo test -p cli` regenerates the files; review the diff like any other
//! change.

use crate::paint::paint;
use std::path::PathBuf;

/// Compares `text` with `tests/golden/NAME`.
pub(crate) fn check(name: &str, text: &str) {
    check_at(&format!("tests/golden/{name}"), text);
}

/// Compares output for an 80-column terminal with `tests/golden/NAME`. Every line must fit, so that the terminal
/// never breaks one at an arbitrary position.
pub(crate) fn check_screen(name: &str, toned: &str) {
    let text = paint(toned, false);
    let wide: Vec<&str> = text.lines().filter(|line| line.chars().count() > 80).collect();
    assert!(wide.is_empty(), "{name}: wider than 80 columns: {wide:#?}");
    check(name, &text);
}

/// Compares `text` with the file at `path`, relative to this crate's directory.
pub(crate) fn check_at(path: &str, text: &str) {
    test_support::golden::assert_current(PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(path), text);
}
