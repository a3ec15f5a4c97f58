//! All integration tests of `declaration`, in one binary: each more would be linked and loaded by itself.

mod agents;
mod bounds;
mod cases;
mod diff;
mod hints;
mod hooks_and_defaults;
mod properties;
mod stored;
mod syntax;
