//! `backup` and `restore` without a cluster: unusable files, and files that must not be overwritten.

use crate::cli::steadfast::{command, run, run_with_stdin};
use std::fs;

const BACKUP: &str = include_str!("../../../../core/api/tests/golden/shop.v1.backup");

#[test]
fn backup_is_verified_without_a_daemon() {
    let result = run_with_stdin(command("restore - --verify-only --json"), BACKUP);
    let info: api::BackupInfo = serde_json::from_str(&result.stdout).unwrap();
    assert_eq!((result.code, info.cluster.as_str(), info.groups), (Some(0), "shop", vec!["web".to_owned()]));
}

#[test]
fn unusable_backup_is_rejected_before_any_request() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("shop.backup").display().to_string();
    let assert_rejected = |path: &str, cause: &str| {
        let result = run(command(&format!("restore {path} --socket /nonexistent/socket")));
        assert!(result.code == Some(1) && result.stderr.contains(path), "{result:?}");
        assert!(result.stderr.contains(cause), "{cause}: {result:?}");
        assert!(result.stderr.contains("next: steadfast restore "), "{result:?}");
    };
    assert_rejected(&path, "No such file");
    assert_rejected("/dev/zero", "larger than 128 MiB");
    for (contents, cause) in [
        (BACKUP[..200].to_owned(), "truncated"),
        (BACKUP.replace("web", "wet"), "checksum"),
        (BACKUP.replace("version=1", "version=2"), "install a newer version"),
        ("[cluster]\nname = \"shop\"\n".to_owned(), "not a Steadfast backup"),
    ] {
        fs::write(&path, contents).unwrap();
        assert_rejected(&path, cause);
    }
}

#[test]
fn failed_backup_leaves_the_existing_file_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file").display().to_string();
    let back_up_to = |path: &str| run(command(&format!("backup {path} --socket /nonexistent/socket")));
    for (contents, code, cause) in [("[cluster]\n", 1, "is not a backup"), (BACKUP, 4, "cannot be reached")] {
        fs::write(&path, contents).unwrap();
        let result = back_up_to(&path);
        assert!(result.code == Some(code) && result.stderr.contains(cause), "{result:?}");
        assert_eq!(fs::read_to_string(&path).unwrap(), contents);
    }
    assert!(back_up_to(dir.path().to_str().unwrap()).stderr.contains("not a regular file"));
    assert_eq!(back_up_to("- --json").code, Some(2));
}

#[test]
fn unusable_key_is_rejected_before_any_request_and_is_not_shown() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key").display().to_string();
    for (contents, options, cause) in [
        ("", "--recipient AGE-SECRET-KEY-1SECRET", "--recipient is not an age public key"),
        ("# a comment\nAGE-SECRET-KEY-1SECRET\n", "--recipients-file @", "line 2 of"),
        ("# a comment\n", "--recipients-file @", "contains no public key"),
        ("\nSECRET\n", "--passphrase-file @", "is empty"),
        ("", "--passphrase-file @.missing", "No such file"),
        ("", "--passphrase", "not a terminal"),
        ("", "--passphrase --recipients-file @", "cannot be used with"),
    ] {
        fs::write(&path, contents).unwrap();
        let options = options.replace('@', &path);
        let result = run(command(&format!("backup {path}.backup {options} --socket /nonexistent/socket")));
        assert!(result.code != Some(0) && result.stderr.contains(cause), "{options}: {result:?}");
        assert!(!result.stderr.contains("SECRET"), "{result:?}");
    }
}
