//! Records panics of the code under test instead of printing them.
//!
//! The runtime catches a panic in a spawned task, which would go unnoticed, so the panic hook records it per
//! thread. Targets that spawn tasks must run them on the driver's thread.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind, set_hook, take_hook};
use std::sync::Once;

thread_local! {
    static WATCHED: Cell<bool> = const { Cell::new(false) };
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs `test`, and converts a panic that unwinds out of it into an error with its message and location.
pub(crate) fn catch_panic(test: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    install_hook();
    FIRST.set(None);
    WATCHED.set(true);
    let result = catch_unwind(AssertUnwindSafe(test));
    WATCHED.set(false);
    result.unwrap_or_else(|_| Err(take_recorded().unwrap_or_else(|| "the target panicked".to_owned())))
}

/// Takes the first panic on this thread since the current input started, even if that panic was caught.
pub(crate) fn take_recorded() -> Option<String> {
    FIRST.take()
}

/// Installs the panic hook once. Panics outside a target, such as those of a failing test, are printed as usual.
fn install_hook() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let previous_hook = take_hook();
        set_hook(Box::new(
            move |panic| if WATCHED.get() { record_panic(panic) } else { previous_hook(panic) },
        ));
    });
}

fn record_panic(panic: &PanicHookInfo<'_>) {
    let message = panic.payload_as_str().unwrap_or("non-string payload");
    let location = panic.location().map(|at| format!(" at {at}")).unwrap_or_default();
    FIRST.with_borrow_mut(|first| {
        first.get_or_insert_with(|| format!("the target panicked{location}: {message}"));
    });
}
