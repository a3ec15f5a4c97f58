//! `backup` and `restore` without a cluster: unusable files, and files that must not be overwritten.

use crate::cli::fake::FakeNode;
use crate::cli::steadfast::{command, run, run_with_stdin};
use crate::cli::terminal::run_on_terminal;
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
fn encrypted_private_key_is_not_replaced_by_a_backup() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key.age").display().to_string();
    let file = |stanza: &str, length| format!("age-encryption.org/v1\n-> {stanza} {}", "x".repeat(length));
    for (contents, options, cause) in [
        (file("scrypt", 400), "--passphrase", "may be a private key"),
        (file("scrypt", 4000), "--recipient invalid", "may be a private key"),
        (ARMOR.repeat(9), "--passphrase", "may be a private key"),
        (file("scrypt", 4000), "--passphrase", "not a terminal"),
        (file("X25519", 4000), "--recipient invalid", "not an age public key"),
    ] {
        fs::write(&path, contents).unwrap();
        let result = run(command(&format!("backup {path} {options} --socket /nonexistent/socket")));
        assert!(result.stderr.contains(cause), "{options}: {result:?}");
    }
}

#[test]
fn unusable_key_is_rejected_before_any_request_and_is_not_shown() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key").display().to_string();
    for (contents, options, cause) in [
        ("", "--recipient AGE-SECRET-KEY-1SECRET", "--recipient is not an age public key"),
        ("# a comment\nAGE-SECRET-KEY-1SECRET\n", "--recipients-file @", "line 2 of"),
        ("# a comment\n", "--recipients-file @", "contains no public key"),
        ("\n \n", "--passphrase-file @", "is empty"),
        ("# created: 2026-11-22\nSECRET\n", "--passphrase-file @", "has more than one line"),
        ("SECRET \n", "--passphrase-file @", "ends with white space"),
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

/// A private key that protects nothing.
const PRIVATE_KEY: &str = "AGE-SECRET-KEY-1YAZQVYH53AHARSDZFTZTNA7KE4D2GHPAHGZJMWLS32PZ5H3FMPXQGG2YM3";

/// The text "another file", encrypted to that key by the program `age`.
const ARMOR: &str = "\
-----BEGIN AGE ENCRYPTED FILE-----
YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSBsczZFM0l4N0NSelJIRXcy
VktTaUpyYzhoR2pOek9CZmZlT054a3Z4VEhvCkxkczlPVGlDcGdPUlhVNTQzdmNM
OVhkY1lDL25PdkdGTTVCRC9oUnBqNFEKLS0tIDdTMEdDKzF6QlNwNVpIQ1pWWmIw
R0h3bldQTS9JTkdmN0dXbnFycHlFOWMK5ESgMlUAjmk1fv5yIq5Omae3NV6tkzC7
SpZ6DcDsz6KUv/gBegg8rQnpBfjw
-----END AGE ENCRYPTED FILE-----
";

/// Returns the error of `restore`, which only finds that `ARMOR` is no backup after it has decrypted it.
fn restore_error(file: &str, identity: &[u8]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key");
    fs::write(&path, identity).unwrap();
    run_with_stdin(command(&format!("restore - --verify-only --identity {}", path.display())), file).stderr
}

#[test]
fn key_files_and_armor_may_have_any_line_endings_and_white_space() {
    let identity = format!("# a comment\n{PRIVATE_KEY}\n");
    for line_end in ["\n", "\r\n", "\r", " \n", "\n  ", "\n \n"] {
        let edit = |text: &str| format!("\u{feff}\n{text}").replace('\n', line_end);
        let error = restore_error(&edit(ARMOR), edit(&identity).as_bytes());
        assert!(error.contains("not a Steadfast backup"), "{line_end:?}: {error}");
        let error = restore_error(&edit(ARMOR), b"");
        assert!(error.contains("no private key"), "the armor is recognized: {line_end:?}: {error}");
    }
    assert!(restore_error("age-encryption.org/v1\r\n", identity.as_bytes()).contains("in binary mode"));
}

#[test]
fn unusable_private_key_is_explained_and_is_not_shown() {
    let cases: [(&[u8], &str); 5] = [
        (b"# a comment\n", "contains no private key"),
        (b"\nage1public\n", "line 2 of"),
        (b"\xff\xfe#\0", "<(iconv "),
        (b"age-encryption.org/v1\n\xff", "<(age --decrypt "),
        (b"\x80", "next: "),
    ];
    for (identity, cause) in cases {
        let error = restore_error(ARMOR, identity);
        assert!(error.contains(cause), "{cause}: {error}");
    }
    for (value, cause) in [("/nonexistent", "No such file"), (PRIVATE_KEY, "instead of a file name")] {
        let error = run_with_stdin(command(&format!("restore - --identity {value}")), ARMOR).stderr;
        assert!(error.contains(cause) && error.contains("next: ") && !error.contains(PRIVATE_KEY), "{error}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn passphrase_is_typed_twice_and_is_not_shown() {
    let fake = FakeNode::new().with_response("GET /v1/backup", BACKUP);
    let path = fake.socket().with_file_name("shop.backup");
    let backup = format!("backup {} --passphrase --socket {}", path.display(), fake.socket().display());
    let failures: [(&[&str], &str); 3] = [
        (&["sesame\n", "sesam\n"], "the two passphrases differ"),
        (&["\n"], "no passphrase was entered"),
        (&["sesame\x03"], "no passphrase was entered"),
    ];
    for (inputs, cause) in failures {
        let (code, shown) = run_on_terminal(&backup, inputs);
        assert!(code == Some(1) && shown.contains(cause) && !shown.contains("sesam"), "{shown}");
    }
    assert!(fake.requests().is_empty() && !path.exists());

    let verify = format!("restore {} --verify-only", path.display());
    for (arguments, result) in [(backup, "encrypted and saved"), (verify, "verified a backup")] {
        let (code, shown) = run_on_terminal(&arguments, &["§ sesame\n"; 2]);
        assert!(code == Some(0) && shown.contains(result) && !shown.contains("sesam"), "{shown}");
    }
}
