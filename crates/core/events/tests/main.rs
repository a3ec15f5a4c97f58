//! All integration tests of `events`, in one binary to avoid linking and loading several.

mod catalogue;
mod raised;
mod rendering;
