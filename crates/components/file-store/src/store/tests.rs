//! Tests that the store returns exactly the stored data, or an error.

use super::*;

fn hash(bytes: &[u8]) -> ContentHash {
    ContentHash(*blake3::hash(bytes).as_bytes())
}

fn store() -> (tempfile::TempDir, Store) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("store")).unwrap();
    (dir, store)
}

fn put(store: &Store, bytes: &[u8]) -> ContentHash {
    let hash = hash(bytes);
    assert_eq!(store.put(&hash, &mut &bytes[..]).unwrap(), bytes.len() as u64);
    hash
}

fn read_blob(store: &Store, hash: &ContentHash) -> Result<Vec<u8>, StoreError> {
    let mut out = Vec::new();
    store.read(hash, &mut out).map(|_| out)
}

#[test]
fn blobs_round_trip() {
    let (_dir, store) = store();
    let (small, large) = (put(&store, b"four"), put(&store, &vec![7; 3 * CHUNK_SIZE + 1]));
    assert_eq!(read_blob(&store, &small).unwrap(), b"four");
    assert_eq!(read_blob(&store, &large).unwrap().len(), 3 * CHUNK_SIZE + 1);
    put(&store, b"four");
    assert!(store.has(&small) && !store.has(&hash(b"five")));
    assert!(matches!(read_blob(&store, &hash(b"five")), Err(StoreError::Absent(_))));
}

#[test]
fn mismatching_or_interrupted_blob_is_not_stored() {
    let (_dir, store) = store();
    let expected_hash = hash(b"four");
    assert!(matches!(store.put(&expected_hash, &mut &b"five"[..]), Err(StoreError::HashMismatch { .. })));
    /// A reader that always fails, to simulate an interrupted transfer.
    struct Cut;
    impl Read for Cut {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::Error::other("connection lost"))
        }
    }
    assert!(store.put(&expected_hash, &mut (&b"fo"[..]).chain(Cut)).is_err());
    assert!(!store.has(&expected_hash) && store.list_files().unwrap().is_empty());
}

#[test]
fn corrupt_blob_is_detected_and_removed() {
    let (_dir, store) = store();
    let hash = put(&store, b"four");
    std::fs::write(store.path(&hash), b"fouR").unwrap();
    assert!(matches!(read_blob(&store, &hash), Err(StoreError::Corrupt(_))));
    assert!(!store.has(&hash), "the blob is removed so that it can be fetched again");
}

#[test]
fn old_partial_files_and_unreferenced_blobs_are_removed() {
    let (_dir, store) = store();
    let (first, other) = (put(&store, b"one"), put(&store, b"other"));
    let (left, fresh) =
        (store.path(&first).with_extension("1.part"), store.path(&first).with_extension("2.part"));
    for path in [&left, &fresh] {
        std::fs::write(path, b"half").unwrap();
    }
    let long_ago = std::time::SystemTime::now() - 2 * PARTIAL_AGE_MAX;
    File::options().write(true).open(&left).unwrap().set_modified(long_ago).unwrap();
    let store = Store::open(&store.dir).unwrap();
    assert!(!left.exists() && fresh.exists(), "the recent partial file may still be in use");
    std::fs::remove_file(fresh).unwrap();
    assert_eq!(store.retain_only(&BTreeSet::from([other]), Duration::ZERO).unwrap(), 3);
    assert!(!store.has(&first) && store.has(&other));
}
