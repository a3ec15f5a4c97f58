//! Tests of scanning files that change, disappear, are written continuously, or are not regular files.

use super::*;
use std::io::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};

fn content(scan: &Look) -> Content {
    match &scan.raw {
        Raw::There { content, .. } => content.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_file_is_read_once_and_again_when_it_changes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a");
    std::fs::write(&path, "four").unwrap();
    let mut scanner = Looker::default();
    let first = scanner.look(&path);
    assert_eq!(content(&first), Content::Blake3(model::ContentHash(*blake3::hash(b"four").as_bytes())));
    assert!(first.is_new && first.bytes == 4);
    let second = scanner.look(&path);
    assert!(!second.is_new && second.bytes == 0, "an unchanged file is not read again");
    std::fs::write(&path, "five").unwrap();
    let third = scanner.look(&path);
    assert!(third.is_new && content(&third) != content(&first), "same length, different content");
    std::fs::write(&path, "five").unwrap();
    assert!(!scanner.look(&path).is_new, "rewritten with the same content");
}

#[test]
fn what_is_no_file_is_told_as_what_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    let mut scanner = Looker::default();
    assert_eq!(scanner.look(&at("nothing")).raw, Raw::Missing);
    std::fs::write(at("file"), "x").unwrap();
    assert_eq!(scanner.look(&at("file/below")).raw, Raw::Missing);
    symlink("nowhere", at("link")).unwrap();
    assert_eq!(content(&scanner.look(&at("link"))), Content::Link("nowhere".to_owned()), "not followed");
    symlink("loop", at("loop")).unwrap();
    assert_eq!(content(&scanner.look(&at("loop"))), Content::Link("loop".to_owned()));
    assert!(matches!(scanner.look(&at("loop/below")).raw, Raw::Unreadable(_)), "a symlink loop in the path");
    assert!(matches!(scanner.look(dir.path()).raw, Raw::Unreadable(_)), "a directory");
    let fifo = at("pipe");
    let made = std::process::Command::new("mkfifo").arg(&fifo).status().unwrap();
    assert!(made.success());
    assert!(matches!(scanner.look(&fifo).raw, Raw::Unreadable(_)), "a FIFO does not block the scan");
    assert!(matches!(scanner.look(Path::new("/dev/zero")).raw, Raw::Unreadable(_)), "a device is not read");
}

#[test]
fn permissions_are_part_of_what_is_there() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a");
    std::fs::write(&path, "four").unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o750)).unwrap();
    let mut scanner = Looker::default();
    assert!(matches!(scanner.look(&path).raw, Raw::There { mode: 0o750, .. }));
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
    let scan = scanner.look(&path);
    assert!(scan.is_new && matches!(scan.raw, Raw::There { mode: 0o640, .. }));
}

#[test]
fn a_write_that_leaves_no_mark_is_found_by_looking_closely() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a");
    std::fs::write(&path, vec![1; 4096]).unwrap();
    let mut scanner = Looker::default();
    scanner.look(&path);
    // Simulate a write through a mapping before writeback: the content differs, but the fingerprint does not.
    let known = scanner.known.get_mut(&path).unwrap();
    known.1 = Raw::Missing;
    assert!(!scanner.look(&path).is_new);
    assert!(scanner.look_closely(&path).is_new);
}

#[test]
fn a_file_that_never_stands_still_is_told_of_and_one_that_vanishes_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a");
    std::fs::write(&path, vec![0; 8 << 20]).unwrap();
    let stop = std::sync::atomic::AtomicBool::new(false);
    let seen = std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut file = std::fs::OpenOptions::new().append(true).open(&path).unwrap();
            while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                file.write_all(b"x").unwrap();
            }
        });
        let mut scanner = Looker::default();
        let changing = Raw::Unreadable(HashError::Changing.to_string());
        let begun = std::time::Instant::now();
        let seen = std::iter::repeat_with(|| scanner.look(&path).raw)
            .take_while(|_| begun.elapsed() < std::time::Duration::from_secs(60))
            .any(|raw| raw == changing);
        stop.store(true, std::sync::atomic::Ordering::Relaxed);
        seen
    });
    assert!(seen);
    let mut scanner = Looker::default();
    assert!(matches!(scanner.look(&path).raw, Raw::There { .. }), "readable once the writes stop");
    std::fs::remove_file(&path).unwrap();
    let scan = scanner.look(&path);
    assert!(scan.is_new && scan.raw == Raw::Missing);
}
