//! Tests on real directories: installations, their interruption, and what an archive may contain.

mod confinement;

use crate::archive::{Content, to_absolute};
use crate::error::FilesError;
use crate::*;
use file_store::Store;
use model::desired::FileScope;
use model::stored::FileSet;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use test_support::Rng;

const KEY: &str = "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----\n";

/// A node with the listed paths `etc/app` and `ssl/private/site.pem`.
struct Node {
    dir: tempfile::TempDir,
    store: Store,
    scope: FileScope,
}

impl Node {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let scope = ["etc/app", "ssl/private/site.pem"]
            .map(|path| to_absolute(&dir.path().join(path)).unwrap())
            .to_vec()
            .into();
        Self { store: Store::open(&dir.path().join("store")).unwrap(), dir, scope }
    }

    fn path(&self, path: &str) -> PathBuf {
        self.dir.path().join(path)
    }

    fn write(&self, path: &str, contents: &str, mode: u32) {
        write_file(&self.path(path), contents, mode);
    }

    fn files(&self) -> Archive {
        capture_node(&self.scope).unwrap()
    }

    fn publish(&self) -> FileSet {
        FileSet {
            archive: store_archive(&self.store, &self.files().encode().unwrap()).unwrap(),
            scope: self.scope.clone(),
        }
    }

    fn open(&self) -> Installation {
        Installation::open(self.path("journal.json")).unwrap()
    }

    /// Installs and verifies `files`, and returns the copies.
    fn install(&self, files: &FileSet, published: &[&FileSet]) -> Option<SavedEdits> {
        let (mut saved, published): (_, Vec<_>) =
            (None, published.iter().map(|files| files.archive).collect());
        self.open()
            .install(&self.store, files, &published, &self.path("edits/app"), |edits| saved = Some(edits))
            .unwrap();
        assert!(self.open().has(files));
        assert_eq!(self.open().find_drift(&self.store, files).unwrap(), []);
        saved
    }

    /// Replaces the listed directory with files, links and directories, whose few names collide between calls.
    fn fill_randomly(&self, rng: &mut Rng) {
        drop(fs::remove_dir_all(self.path("etc/app")));
        let mut pending = vec![self.path("etc/app")];
        while let Some(dir) = pending.pop() {
            fs::create_dir_all(&dir).unwrap();
            fs::set_permissions(&dir, fs::Permissions::from_mode(rng.one_of([0o700, 0o755]))).unwrap();
            for path in ["a", "a-b", "c"].map(|name| dir.join(name)) {
                match rng.below(5) {
                    0 if dir.components().count() < self.dir.path().components().count() + 4 => {
                        pending.push(path);
                    }
                    1 => symlink(rng.one_of(["a", "../../../outside"]), path).unwrap(),
                    2 | 3 => write_file(&path, rng.one_of(["one", "two"]), rng.one_of([0o600, 0o644])),
                    _ => {}
                }
            }
        }
    }
}

fn write_file(path: &Path, contents: &str, mode: u32) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, contents).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

fn mode_of(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o7777
}

#[test]
fn interrupted_installation_never_counts_and_either_version_can_follow_it() {
    for seed in 0..40 {
        let (node, rng) = (Node::new(), &mut Rng(seed));
        node.write("outside/a", "untouched", 0o640);
        let [new, old] = [(); 2].map(|()| {
            node.fill_randomly(rng);
            node.publish()
        });
        node.install(&old, &[]);
        let (mut steps_left, published) = (rng.below(8), [old.archive, new.archive]);
        let mut step =
            |_| steps_left.checked_sub(1).map(|left| steps_left = left).ok_or(FilesError::TooLarge);
        let result = node.open().install_in_steps(
            &node.store,
            &new,
            &published,
            &node.path("edits/app"),
            drop,
            &mut step,
        );
        assert_eq!(node.open().has(&new), result.is_ok(), "seed {seed}");
        assert!(old == new || !node.open().has(&old), "seed {seed}");
        // A power failure leaves temporary files.
        node.write("etc/app/.steadfast-new.0", "half", 0o600);
        assert_eq!(
            node.install(rng.one_of([&old, &new]), &[&old, &new]),
            None,
            "seed {seed}: nothing was edited"
        );
        assert!(!node.path("etc/app/.steadfast-new.0").exists());
        let outside =
            (fs::read_dir(node.path("outside")).unwrap().count(), fs::read(node.path("outside/a")).unwrap());
        assert_eq!(
            (outside, mode_of(&node.path("outside/a"))),
            ((1, b"untouched".to_vec()), 0o640),
            "seed {seed}"
        );
    }
}

#[test]
fn edits_are_drift_and_are_copied_before_they_are_replaced() {
    let node = Node::new();
    ["etc/app/main.cfg", "etc/app/mode", "etc/app/deleted"]
        .iter()
        .for_each(|path| node.write(path, "published", 0o644));
    let files = node.publish();
    assert_eq!(node.install(&files, &[]), None);
    node.write("etc/app/main.cfg", "edited", 0o644);
    node.write("etc/app/mode", "published", 0o666);
    node.write("etc/app/new/added", "x", 0o644);
    fs::remove_file(node.path("etc/app/deleted")).unwrap();
    let ignored =
        ["etc/app/.main.cfg.swp", "etc/app/vendor/.git/HEAD", "etc/app/.certbot.lock", "etc/application"];
    ignored.iter().for_each(|path| node.write(path, "", 0o600));
    let names = |paths: Vec<model::AbsolutePath>| {
        paths.iter().map(|it| it.as_path().file_name().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(
        names(node.open().find_drift(&node.store, &files).unwrap()),
        ["deleted", "main.cfg", "mode", "new", "added"]
    );

    let saved = node.install(&files, &[&files]).unwrap();
    let copy = |path| saved.directory.join(node.path(path).strip_prefix("/").unwrap());
    assert_eq!(
        (fs::read(copy("etc/app/main.cfg")).unwrap(), mode_of(&saved.directory)),
        (b"edited".to_vec(), 0o700)
    );
    assert_eq!(fs::read(copy("etc/app/new/added")).unwrap(), b"x");
    assert_eq!(names(saved.paths), ["main.cfg", "mode", "added"]);
    assert!(ignored.iter().all(|path| node.path(path).exists()));
}

#[test]
fn replaced_files_are_restored_with_their_types_modes_and_deletions() {
    for seed in 0..40 {
        let (node, rng) = (Node::new(), &mut Rng(seed));
        let [files, _] = [(); 2].map(|()| {
            node.fill_randomly(rng);
            node.publish()
        });
        node.write("etc/app/key", KEY, 0o640);
        let own = node.files();
        let saved = node.install(&files, &[]).unwrap();
        let listed = list_saved_copies(&node.path("edits"), &node.scope).unwrap();
        assert_eq!(listed, [saved.directory.file_name().unwrap().to_str().unwrap()]);
        let restore = |directory: &Path| {
            let published = load_archive(&node.store, &files.archive).unwrap();
            node.open().restore_saved(directory, &node.scope, published, &node.path("edits/app")).unwrap()
        };
        node.write("etc/app/key", "later", 0o600);
        let later = restore(&saved.directory).saved.remove(0);
        assert_eq!(node.files().differences(&own, &node.scope), [], "seed {seed}");
        assert!(node.open().has(&files) && restore(&saved.directory).paths.is_empty());
        restore(&later.directory);
        assert_eq!(fs::read(node.path("etc/app/key")).unwrap(), b"later");
    }
}

#[test]
fn file_that_is_saved_during_an_installation_is_copied_too() {
    let node = Node::new();
    let [new, old] = ["new", "old"].map(|text| {
        node.write("etc/app/main.cfg", text, 0o644);
        node.publish()
    });
    node.install(&old, &[]);
    let (mut saved, mut edit) = (Vec::new(), |_| {
        node.write("etc/app/main.cfg", "late", 0o644);
        Ok(())
    });
    let (published, copies) = ([old.archive], node.path("edits/app"));
    node.open()
        .install_in_steps(&node.store, &new, &published, &copies, |it| saved.push(it), &mut edit)
        .unwrap();
    let copy = saved[0].directory.join(node.path("etc/app/main.cfg").strip_prefix("/").unwrap());
    assert_eq!(fs::read(copy).unwrap(), b"late");
}

#[test]
fn files_of_a_trial_that_was_not_published_are_kept_as_an_edit() {
    let node = Node::new();
    let [published, trial] = ["one", "two"].map(|text| {
        node.write("etc/app/main.cfg", text, 0o644);
        node.publish()
    });
    node.install(&trial, &[&published]);
    assert_eq!(node.install(&published, &[&published]).unwrap().paths.len(), 1);
}

#[test]
fn directory_with_ignored_entries_is_not_replaced_and_is_named() {
    let node = Node::new();
    node.write("etc/app/site", "one", 0o644);
    let files = node.publish();
    fs::remove_file(node.path("etc/app/site")).unwrap();
    node.write("etc/app/site/.git/HEAD", "two", 0o644);
    let error = node.open().install(&node.store, &files, &[], &node.path("edits/app"), drop).unwrap_err();
    assert!(matches!(error, FilesError::IgnoredEntries(path) if path == node.path("etc/app/site")));
    assert!(node.path("etc/app/site/.git/HEAD").exists());
}

#[test]
fn missing_parent_directory_is_as_private_as_the_original() {
    let node = Node::new();
    node.write("ssl/private/site.pem", KEY, 0o644);
    fs::set_permissions(node.path("ssl/private"), fs::Permissions::from_mode(0o710)).unwrap();
    let files = node.publish();
    fs::remove_dir_all(node.path("ssl")).unwrap();
    node.install(&files, &[]);
    assert_eq!(mode_of(&node.path("ssl/private")), 0o710);
}

#[test]
fn files_that_cannot_be_published_are_refused_with_the_reason() {
    type Prepare = fn(&Node);
    let cases: [(Prepare, &str); 5] = [
        (|node| node.write("etc/app/a", &"x".repeat(CONTENT_BYTES_MAX + 1), 0o644), "more than 16 MiB"),
        (
            |node| {
                ["a", "b"]
                    .iter()
                    .for_each(|it| node.write(&format!("etc/app/{it}"), &"x".repeat(9 << 20), 0o644));
            },
            "more than 16 MiB",
        ),
        (
            |node| (0..ENTRIES_MAX).for_each(|it| node.write(&format!("etc/app/{it}"), "", 0o644)),
            "more than 2000",
        ),
        (|node| node.write("etc/app/a\nb", "", 0o644), "control character"),
        (
            |node| {
                fs::create_dir(node.path("etc"))
                    .and_then(|()| symlink("/opt/app", node.path("etc/app")))
                    .unwrap();
            },
            "link to /opt/app",
        ),
    ];
    for (prepare, reason) in cases {
        let node = Node::new();
        prepare(&node);
        let error = capture_node(&node.scope).err().unwrap().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn archive_with_an_entry_outside_its_trees_is_invalid() {
    let decode = |entries: &[(&str, &str)], contents: &str| {
        let entry = |(path, kind): &(&str, &str)| {
            format!(r#"{{"path":"{path}","kind":{kind},"access":{{"mode":0,"user":"0","group":"0"}}}}"#)
        };
        let entries = entries.iter().map(entry).collect::<Vec<_>>().join(",");
        Archive::decode(
            format!("steadfast-files 1\n{{\"scope\":[\"/etc/a\"],\"entries\":[{entries}]}}\n{contents}")
                .as_bytes(),
        )
        .is_ok()
    };
    let (root, file) = (("/etc/a", "\"directory\""), r#"{"file":1}"#);
    assert!(decode(&[("/etc", "\"directory\""), root, ("/etc/a/b", file)], "x"));
    for path in ["/etc/b", "/etc/a/../b", "/etc/a/b/c", "/etc/a/.git", "/etc/a//b", "/etc/a"] {
        assert!(!decode(&[root, (path, file)], "x"), "{path}");
    }
    assert!(!decode(&[root, ("/etc/a/b", r#"{"link":"/root"}"#), ("/etc/a/b/c", file)], "x"));
    assert!(!decode(&[root, ("/etc/a/b", file)], "") && !decode(&[root], "x"));
}

#[test]
fn damaged_archive_is_rejected_or_round_trips() {
    let (node, rng) = (Node::new(), &mut Rng(1));
    node.fill_randomly(rng);
    let encoded = node.files().encode().unwrap();
    for index in 0..encoded.len() {
        assert!(Archive::decode(&encoded[..index]).is_err(), "{index} bytes");
        let mut changed = encoded.clone();
        changed[index] = rng.one_of(*b"0/.\"\n\xff");
        if let Ok(archive) = Archive::decode(&changed) {
            assert!(Archive::decode(&archive.encode().unwrap()).unwrap() == archive, "byte {index}");
        }
    }
}

#[test]
fn diff_shows_text_and_access_but_no_key() {
    let node = Node::new();
    let [old, new] = [("one", 0o600), ("two", 0o644)].map(|(word, mode)| {
        node.write("etc/app/main.cfg", &format!("{word}\n"), 0o644);
        node.write("ssl/private/site.pem", &KEY.replace("c2VjcmV0", &format!("secret-{word}")), mode);
        node.write("etc/app/account.json", &format!(r#"{{"kty":"RSA","d":"secret-{word}"}}"#), 0o600);
        node.write("etc/app/wg0", &format!("{}=\n", format!("Bare{word}").repeat(6)), 0o600);
        node.write("etc/app/was.pem", if word == "one" { KEY } else { "removed" }, 0o600);
        node.files()
    });
    let diff = render_diff(&old, &new, &node.scope, ["old", "new"]);
    assert!(
        diff.contains("-one\n+two\n")
            && diff.contains("mode 0644")
            && diff.matches("are not shown").count() == 4,
        "{diff}"
    );
    assert!(!diff.contains("secret-") && !diff.contains("Bare") && !diff.contains("c2VjcmV0"), "{diff}");
}

#[test]
fn source_tree_keeps_access_and_unlisted_keys_and_makes_new_keys_private() {
    let node = Node::new();
    node.write("etc/app/main.cfg", "old", 0o640);
    node.write("etc/app/removed", "old", 0o644);
    node.write("ssl/private/site.pem", KEY, 0o600);
    let (current, checkout) = (node.files(), node.path("checkout"));
    for (name, contents, mode) in [("main.cfg", "new", 0o664), ("new.pem", KEY, 0o664), ("hook", "", 0o775)] {
        write_file(
            &checkout.join(node.path("etc/app").strip_prefix("/").unwrap()).join(name),
            contents,
            mode,
        );
    }
    let tree = complete_tree(capture_tree(&checkout, &node.scope).unwrap(), &current, node.scope.roots());
    let tree = Archive::decode(&tree.encode().unwrap()).unwrap();
    let files = tree.entries.iter().filter(|(_, entry)| matches!(entry.content, Content::File(_)));
    let modes: Vec<_> = files
        .map(|(path, entry)| (path.as_path().file_name().unwrap().to_str().unwrap(), entry.access.mode))
        .collect();
    assert_eq!(modes, [("hook", 0o755), ("main.cfg", 0o640), ("new.pem", 0o600), ("site.pem", 0o600)]);
}

#[test]
fn only_the_certificates_in_use_count() {
    let node = Node::new();
    let until = |year| {
        let mut parameters = rcgen::CertificateParams::default();
        (parameters.not_before, parameters.not_after) =
            (rcgen::date_time_ymd(2020, 1, 1), rcgen::date_time_ymd(year, 1, 1));
        parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem()
    };
    node.write("etc/app/archive/cert1.pem", &until(2021), 0o644);
    node.write("etc/app/archive/cert2.pem", &until(2031), 0o644);
    symlink("archive/cert2.pem", node.path("etc/app/cert.pem")).unwrap();
    node.write("etc/app/roots.pem", &until(2022).repeat(11), 0o644);
    node.write("etc/app/broken.pem", "-----BEGIN CERTIFICATE-----\nAAAA", 0o644);
    node.write("ssl/private/site.pem", &format!("{KEY}{}{}", until(2030), until(2023)), 0o600);
    let years: Vec<_> =
        find_certificates(&node.files()).iter().map(|it| it.not_after.to_string()[..4].to_owned()).collect();
    assert_eq!(years, ["2030", "2031"]);
}
