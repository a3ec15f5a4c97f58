//! A corrupted cluster database file.

use super::{Target, ensure};
use model::NodeId;
use nonpoison::Mutex;
use redb::{BackendError, StorageBackend};
use std::io;
use std::sync::{Arc, LazyLock};
use store::engine::{OpenStore, create_backend, open_backend};

/// The node that owns the file.
const NODE: NodeId = NodeId(1);

/// A damaged file must either open, or be rejected and left unmodified. redb panics on inconsistent pages; the
/// engine must convert that into an error.
///
/// A database file is a megabyte of mostly zeros, so an input is a list of changes to a valid file, not the
/// file itself.
pub(super) const DATABASE: Target = Target {
    name: "database",
    description: "a database file",
    run: |changes| {
        let memory = MemoryFile(Arc::new(Mutex::new(apply_changes(changes))));
        let before = memory.bytes();
        match open_backend(memory.clone(), NODE, "cluster.redb") {
            Ok(store) => drop(store),
            Err(_) => {
                return ensure(memory.bytes() == before, "a rejected file was modified");
            }
        }
        match open_backend(memory, NODE, "cluster.redb") {
            Ok(_) => Ok(()),
            Err(error) => Err(format!("the file opened once, but could not be reopened: {error}")),
        }
    },
    seeds: || {
        vec![
            Vec::new(),
            vec![0, 9, 0, 0],
            vec![1, 128, 0, 0],
            vec![0, 0, 100, 1, 0, 1, 44, 255],
            vec![2, 1, 0, 7],
        ]
    },
    dictionary: &["redb", "steadfast"],
};

/// A valid file, and the offsets of its non-zero bytes.
static VALID_FILE: LazyLock<(Vec<u8>, Vec<usize>)> = LazyLock::new(|| {
    let memory = MemoryFile::default();
    create_backend(memory.clone(), NODE, "new").expect("create a database in memory");
    let bytes = memory.bytes();
    let used = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
    (bytes, used)
});

/// Creates and opens a database in memory.
///
/// # Panics
/// Panics if the new database cannot be created or opened.
pub(super) fn open_new_store(node: NodeId) -> OpenStore {
    let memory = MemoryFile::default();
    create_backend(memory.clone(), node, "new").expect("create a database in memory");
    open_backend(memory, node, "new").unwrap_or_else(|error| panic!("cannot open a new database: {error}"))
}

/// Applies changes of four bytes each: operation, position (two bytes, among the non-zero offsets), and value.
fn apply_changes(changes: &[u8]) -> Vec<u8> {
    let (good, used) = &*VALID_FILE;
    let mut bytes = good.clone();
    // Further changes only cost time, because redb could no longer read the file.
    for &[operation, high, low, value] in changes.as_chunks().0.iter().take(256) {
        let position = usize::from(u16::from_be_bytes([high, low]));
        let at = used[position % used.len()];
        match operation % 4 {
            0 if at < bytes.len() => bytes[at] ^= value,
            // Truncate or extend the file to a multiple of 512 bytes.
            1 => bytes.resize((position * 512) % (2 * good.len()), value),
            // Overwrite a byte near a used offset.
            2 if at + usize::from(value) < bytes.len() => bytes[at + usize::from(value)] = high,
            // Copy 16 bytes from one used offset to another.
            3 => {
                let from = used[usize::from(value) * 7 % used.len()];
                if from + 16 <= bytes.len() && at + 16 <= bytes.len() {
                    bytes.copy_within(from..from + 16, at);
                }
            }
            _ => {}
        }
    }
    bytes
}

/// An in-memory file. Clones share the contents, so the file outlives the database that opens it.
#[derive(Debug, Clone, Default)]
pub(super) struct MemoryFile(Arc<Mutex<Vec<u8>>>);

impl MemoryFile {
    /// Returns a copy of the contents.
    pub(super) fn bytes(&self) -> Vec<u8> {
        self.0.lock().clone()
    }

    /// Calls `action` with the `len` bytes at `offset`.
    fn with_range<R>(&self, offset: u64, len: usize, action: impl FnOnce(&mut [u8]) -> R) -> io::Result<R> {
        let mut bytes = self.0.lock();
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let part = bytes.get_mut(from..from.saturating_add(len)).ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(action(part))
    }
}

impl StorageBackend for MemoryFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.bytes().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.with_range(offset, out.len(), |part| out.copy_from_slice(part))?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let len = usize::try_from(len).map_err(io::Error::other)?;
        // A damaged file may request any size. Simulate a full disk instead of exhausting memory.
        if len > 64 << 20 {
            return Err(io::Error::from(io::ErrorKind::StorageFull).into());
        }
        self.0.lock().resize(len, 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.with_range(offset, data.len(), |part| part.copy_from_slice(data))?)
    }
}
