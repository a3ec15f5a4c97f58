//! Tests of scanning files that change, disappear, are written continuously, or are not regular files.

use super::*;
use std::io::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};

fn content(scan: &FileScan) -> Content {
    match &scan.state {
        ScannedState::Present { content, .. } => content.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn file_is_read_again_only_after_change() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a");
    std::fs::write(&path, "four").unwrap();
    let mut scanner = FileScanner::default();
    let first = scanner.scan(&path);
    assert_eq!(content(&first), Content::Blake3(model::ContentHash(*blake3::hash(b"four").as_bytes())));
    assert!(first.has_changed && first.bytes == 4);
    let second = scanner.scan(&path);
    assert!(!second.has_changed && second.bytes == 0, "an unchanged file is not read again");
    std::fs::write(&path, "five").unwrap();
    let third = scanner.scan(&path);
    assert!(third.has_changed && content(&third) != content(&first), "same length, different content");
    std::fs::write(&path, "five").unwrap();
    assert!(!scanner.scan(&path).has_changed, "rewritten with the same content");
}

#[test]
fn missing_paths_links_and_special_files_are_classified() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    let mut scanner = FileScanner::default();
    assert_eq!(scanner.scan(&at("nothing")).state, ScannedState::Missing);
    std::fs::write(at("file"), "x").unwrap();
    assert_eq!(scanner.scan(&at("file/below")).state, ScannedState::Missing);
    symlink("nowhere", at("link")).unwrap();
    assert_eq!(content(&scanner.scan(&at("link"))), Content::Link("nowhere".to_owned()), "not followed");
    symlink("loop", at("loop")).unwrap();
    assert_eq!(content(&scanner.scan(&at("loop"))), Content::Link("loop".to_owned()));
    assert!(
        matches!(scanner.scan(&at("loop/below")).state, ScannedState::Unreadable(_)),
        "a symlink loop in the path"
    );
    assert!(matches!(scanner.scan(dir.path()).state, ScannedState::Unreadable(_)), "a directory");
    let fifo = at("pipe");
    let made = std::process::Command::new("mkfifo").arg(&fifo).status().unwrap();
    assert!(made.success());
    assert!(
        matches!(scanner.scan(&fifo).state, ScannedState::Unreadable(_)),
        "a FIFO does not block the scan"
    );
    assert!(
        matches!(scanner.scan(Path::new("/dev/zero")).state, ScannedState::Unreadable(_)),
        "a device is not read"
    );
}

#[test]
fn permission_change_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a");
    std::fs::write(&path, "four").unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o750)).unwrap();
    let mut scanner = FileScanner::default();
    assert!(matches!(scanner.scan(&path).state, ScannedState::Present { mode: 0o750, .. }));
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
    let scan = scanner.scan(&path);
    assert!(scan.has_changed && matches!(scan.state, ScannedState::Present { mode: 0o640, .. }));
}

#[test]
fn uncached_scan_detects_change_with_same_fingerprint() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a");
    std::fs::write(&path, vec![1; 4096]).unwrap();
    let mut scanner = FileScanner::default();
    scanner.scan(&path);
    // Simulate a write through a mapping before writeback: the content differs, but the fingerprint does not.
    let known = scanner.cache.get_mut(&path).unwrap();
    known.1 = ScannedState::Missing;
    assert!(!scanner.scan(&path).has_changed);
    assert!(scanner.scan_uncached(&path).has_changed);
}

#[test]
fn constantly_changing_file_is_unreadable_and_removed_file_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a");
    std::fs::write(&path, vec![0; 8 << 20]).unwrap();
    let stop = std::sync::atomic::AtomicBool::new(false);
    let observed = std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut file = std::fs::OpenOptions::new().append(true).open(&path).unwrap();
            while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                file.write_all(b"x").unwrap();
            }
        });
        let mut scanner = FileScanner::default();
        let changing = ScannedState::Unreadable(HashError::Changing.to_string());
        let begun = std::time::Instant::now();
        let observed = std::iter::repeat_with(|| scanner.scan(&path).state)
            .take_while(|_| begun.elapsed() < std::time::Duration::from_secs(60))
            .any(|raw| raw == changing);
        stop.store(true, std::sync::atomic::Ordering::Relaxed);
        observed
    });
    assert!(observed);
    let mut scanner = FileScanner::default();
    assert!(
        matches!(scanner.scan(&path).state, ScannedState::Present { .. }),
        "readable once the writes stop"
    );
    std::fs::remove_file(&path).unwrap();
    let scan = scanner.scan(&path);
    assert!(scan.has_changed && scan.state == ScannedState::Missing);
}
