//! Replaces files atomically: after a power failure, a path has either its old or its new content, never a mixture.
//!
//! * [`Store`]: file contents, addressed by their BLAKE3 hash. A read returns exactly what was stored, or an error.
//! * [`PathState`] and [`apply_path_state`]: install a file or link with its owner and permissions, or remove one.
//! * [`write_atomic`]: writes one of Steadfast's own files.
//! * [`has_pem_private_key`] and [`may_have_private_key`]: find the files that other users must not read.
//!
//! This crate makes no decisions. The caller passes the desired state of a path, and handles paths that cannot be
//! replaced.

mod atomic_write;
mod path_state;
mod place;
mod private_key;
mod store;

pub use atomic_write::{TEMP_SUFFIX, sync_dir, write_atomic, write_unsynced};
pub use path_state::{Access, EntryContent, PathState, open_content, read_path_state};
pub use place::{PlaceError, apply_path_state, remove_temp_files};
pub use private_key::{has_pem_private_key, may_have_private_key};
pub use store::{Store, StoreError};
