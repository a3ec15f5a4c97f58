//! Captures, compares and installs the files that belong to a group (docs/design/files.md).
//!
//! * `archive`: a version of the files as a value, and its limits. `format`: its encoding.
//! * `scan`: reads the files of a node or of a source tree. `tree`: completes a source tree with owners and modes.
//! * `accounts`: owners by name. `access`: the modes and attributes of open files.
//! * `install`: makes the listed paths equal to an archive. `directories`: opens them through `confined`.
//! * `installation`: what a node has installed, which survives a power failure. `saved_edits`: copies of replaced files.
//! * `saved_index`: the metadata that restores those copies. `comparison`: compares and merges archives.
//! * `diff`: differences for administrators, without private keys. `certificates`: their validity periods.
//!
//! This crate does not decide when to install what. `execution::files` and `node_runtime::files` do.

mod access;
mod accounts;
mod archive;
mod certificates;
mod comparison;
mod diff;
mod directories;
mod error;
mod format;
mod install;
mod installation;
mod private_keys;
mod saved_edits;
mod saved_index;
mod scan;
#[cfg(test)]
mod tests;
mod tree;

#[cfg(test)]
use test_support::golden;

pub use accounts::Accounts;
pub use archive::{Archive, CONTENT_BYTES_MAX, ENTRIES_MAX};
pub use certificates::{find_certificates, read_validity};
pub use diff::render_diff;
pub use error::FilesError;
pub use format::{ARCHIVE_BYTES_MAX, hash_bytes, load_archive, store_archive};
pub use install::install_in_copy;
pub use installation::Installation;
pub use installation::local_changes::{Restoration, read_local_files};
pub use saved_edits::SavedEdits;
pub use saved_index::list_saved_copies;
pub use scan::{capture_node, capture_tree};
pub use tree::complete_tree;
