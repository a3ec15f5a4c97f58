//! Bundles ("service packs", "option packs"): a single file that carries new files and packages for all nodes.
//!
//! ```text
//!   manifest.json      the list of contents, and the signatures      (model::stored::SignedBundle)
//!   blobs/HASH         file contents, in manifest order              (model::stored::Bundle::blobs)
//!   blobs/HASH
//! ```
//!
//! A bundle is a tar(5) archive, so that standard tools can inspect it, but it is not parsed as one. The verified
//! manifest determines every byte that follows it, including the headers, and any deviation is rejected. The archive
//! therefore cannot choose a path, link, device or size: nothing is unpacked, and blobs are stored only by their hash.
//!
//! * [`source_dir`]: builds a bundle from a directory.
//! * [`manifest`] and [`check`]: the signed document, and its validation.
//! * [`read`] and [`mod@write`]: the file format.
//! * [`contents`]: lists the files that a bundle and its packages install; `baselines::bundle` evaluates them.
//! * [`access`]: determines the owner, group and mode of the files.
//!
//! This crate does not install files or run a package manager. Each node does that during its turn in a rollout.

pub mod access;
pub mod check;
pub mod contents;
pub mod manifest;
pub mod read;
pub mod source_dir;
pub mod write;

mod hashed;
mod header;
#[cfg(test)]
mod tests;

#[cfg(test)]
use test_support::golden;

pub use check::ManifestError;
pub use read::{BundleError, BundleReader};
