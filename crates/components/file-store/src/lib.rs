//! Replaces files atomically: after a power failure, a path has either its old or its new content, never a mixture.
//!
//! * [`Store`]: file contents, addressed by their BLAKE3 hash. A read returns exactly what was stored, or an error.
//! * [`PathState`] and [`apply_path_state`]: install a file or link with its owner and permissions, or remove one.
//! * [`write_atomic`]: writes one of Steadfast's own files.
//!
//! This crate makes no decisions. The caller passes the desired state of a path, and handles paths that cannot be
//! replaced.

mod piece;
mod place;
mod store;
mod whole;

pub use piece::{Access, Holds, Piece, look};
pub use place::{PlaceError, place, sweep};
pub use store::{Store, StoreError};
pub use whole::{sync_folder, write_whole};
