//! Finds the example targets that Cargo has built with the tests.

use std::path::PathBuf;

/// Returns the path of the file `name` in the `examples` directory of the running test's profile.
///
/// # Panics
/// If the example is not built, as after `cargo test --lib`.
pub fn built_example(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("the path of the test program is known");
    let found = test.ancestors().map(|dir| dir.join("examples").join(name)).find(|path| path.is_file());
    found.unwrap_or_else(|| panic!("the example {name} is not built; run `cargo xtask test`"))
}
