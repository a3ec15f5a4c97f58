//! Shows that an assertion in product code can fail.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Fails unless `action` panics with a message that contains `expected`.
#[track_caller]
pub fn assert_panics<T>(expected: &str, action: impl FnOnce() -> T) {
    let Err(panic) = catch_unwind(AssertUnwindSafe(action)) else {
        panic!("expected a panic with {expected:?}, but there was none");
    };
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
    assert!(message.contains(expected), "expected a panic with {expected:?}, but it was {message:?}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_or_different_panic_fails() {
        assert_panics("there was none", || assert_panics("rule", || ()));
        assert_panics("it was \"other\"", || assert_panics("rule", || panic!("other")));
    }
}
