//! All integration tests of `articles`, in one binary to avoid linking and loading several.

mod library;
mod matching;
