//! Checks whether a shared library can be loaded on this machine, without loading it.
//!
//! Loading a library runs its constructors and any code that they start. Before a plug-in is loaded into a process,
//! its file and its dependencies are therefore parsed, and resolved as the dynamic loader would resolve them:
//!
//! * `search` locates a library: run paths, the loader's cache (or, if there is none, the directories in
//!   `ld.so.conf`), then the standard directories.
//! * `image` parses what a file needs and defines. The parser takes only bytes; it terminates without a panic on any
//!   input.
//! * `check` resolves the required libraries, symbol versions and symbols. This includes unversioned symbols, which a
//!   replaced library may lack even though all versions are present.
//!
//! Unlike the loader, this crate ignores `LD_PRELOAD`, `LD_AUDIT`, and variants for newer CPUs (`glibc-hwcaps`), which
//! are built from the same source. It also ignores `LD_LIBRARY_PATH`, because the caller's value is not that of the
//! process that will load the library; pass such directories to [`Search`] explicitly.

mod cache;
mod check;
mod image;
mod loaded_file;
mod problem;
mod scope;
mod search;

pub use check::{Check, Checker, check, check_in};
pub use image::{Image, ImageCache, ImageError, Machine, NO_DYNAMIC_TABLE};
pub use loaded_file::LoadedFile;
pub use problem::{Problem, Version};
pub use search::Search;
