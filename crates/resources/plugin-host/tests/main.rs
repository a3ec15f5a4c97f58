//! All integration tests of `plugin-host`, in one binary to save link and load time.

#![allow(clippy::unwrap_used, reason = "a panic here fails the test")]

mod built;
mod host;
mod supervised;
