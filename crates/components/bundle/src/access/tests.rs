//! Tests of the access with which a file is installed, from the source directory to the result.

use super::*;
use crate::source_dir;
use model::Timestamp;
use model::stored::{SignedBundle, Versioned};
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};

const PATH: &str = "/etc/app/file";

/// Returns a PEM block with meaningless content.
fn pem(label: &str) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", "Ab+/".repeat(16))
}

fn access(mode: u32, uid: u32, gid: u32) -> FileAccess {
    FileAccess { mode, uid, gid }
}

/// A bundle with one file.
struct Fixture {
    manifest: Manifest,
    store: Store,
    validated: BTreeMap<AbsolutePath, Component>,
    _dir: tempfile::TempDir,
}

impl Fixture {
    /// `mode` is the mode of the source file, and `keys` the content of its `access` table.
    fn new(content: &str, mode: u32, keys: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let source = dir.path().join(format!("files{PATH}"));
        fs::create_dir_all(source.parent().unwrap()).unwrap();
        fs::write(&source, content).unwrap();
        fs::set_permissions(&source, Permissions::from_mode(mode)).unwrap();
        let table = if keys.is_empty() { String::new() } else { format!("[access.\"{PATH}\"]\n{keys}") };
        let config = format!("name = \"a\"\nversion = \"1\"\nreason = \"b\"\n{table}");
        fs::write(dir.path().join("bundle.toml"), config).unwrap();
        let built = source_dir::read(dir.path(), None, Timestamp::from_unix_ms(0)).unwrap().manifest;
        let text = String::from_utf8(Versioned::encode(&built)).unwrap();
        let signed = SignedBundle { text, signatures: Vec::new() };
        assert_eq!(signed.bundle().unwrap(), built.bundle, "earlier versions can read the manifest");
        let store = Store::open(&dir.path().join("store")).unwrap();
        store.put(&built.bundle.blobs()[0].0, &mut content.as_bytes()).unwrap();
        Self { manifest: Manifest::parse(&signed).unwrap(), store, validated: BTreeMap::new(), _dir: dir }
    }

    /// Returns a bundle as version 0.3.0 builds it.
    fn released(content: &str, FileAccess { mode, uid, gid }: FileAccess) -> Self {
        let mut fixture = Self::new(content, 0o644, "");
        fixture.manifest.named_access = None;
        for file in fixture.manifest.bundle.files.values_mut() {
            (file.mode, file.uid, file.gid) = (mode, uid, gid);
        }
        fixture
    }

    /// Resolves the access for a cluster in which n0 lacks the file, and the other nodes have `existing`.
    fn resolve(&self, existing: &[FileAccess]) -> Result<FileAccess, AccessError> {
        let path: AbsolutePath = PATH.parse().unwrap();
        let files = existing.iter().map(|access| AccessByPath::from([(path.clone(), *access)]));
        let nodes = std::iter::once(AccessByPath::new()).chain(files).enumerate();
        let nodes = nodes.map(|(index, files)| (format!("n{index}").parse().unwrap(), files)).collect();
        resolve(&self.manifest, &nodes, &self.validated, &self.store).map(|resolved| resolved[&path])
    }
}

#[test]
fn existing_file_keeps_the_access_that_is_not_named() {
    let cases = [
        (0o644, "", access(0o600, 7, 8), access(0o600, 7, 8)),
        (0o644, "", access(0o750, 7, 8), access(0o750, 7, 8)),
        (0o644, "gid = 9", access(0o640, 7, 8), access(0o640, 7, 9)),
        (0o644, "mode = \"644\"", access(0o600, 7, 8), access(0o644, 7, 8)),
        (0o644, "uid = 0\ngid = 0", access(0o600, 7, 8), access(0o600, 0, 0)),
        // The file becomes executable, unless it already is for any user.
        (0o755, "", access(0o640, 7, 8), access(0o750, 7, 8)),
        (0o755, "", access(0o744, 7, 8), access(0o744, 7, 8)),
        (0o755, "mode = \"640\"", access(0o640, 7, 8), access(0o640, 7, 8)),
        // Set-user-ID and set-group-ID.
        (0o755, "", access(0o6755, 7, 8), access(0o6755, 7, 8)),
        (0o755, "", access(0o4644, 7, 8), access(0o755, 7, 8)),
        (0o755, "uid = 0", access(0o6755, 7, 8), access(0o2755, 0, 8)),
        (0o755, "mode = \"4755\"", access(0o755, 7, 8), access(0o4755, 0, 8)),
        (0o755, "mode = \"2755\"", access(0o755, 7, 8), access(0o2755, 7, 0)),
    ];
    for (mode, keys, existing, expected) in cases {
        let resolved = Fixture::new("text", mode, keys).resolve(&[existing, existing]).unwrap();
        assert_eq!(resolved, expected, "{mode:o} with `{keys}` over {existing}");
    }
}

#[test]
fn new_private_key_is_readable_only_by_its_owner() {
    let key = pem("PRIVATE KEY");
    let new = |content: &str, mode, keys| Fixture::new(content, mode, keys).resolve(&[]).unwrap();
    assert_eq!(new(&key, 0o644, ""), access(0o600, 0, 0));
    assert_eq!(new(&key, 0o755, "uid = 7"), access(0o700, 7, 0));
    assert_eq!(new(&key, 0o600, "mode = \"644\""), access(0o644, 0, 0));
    assert_eq!(new(&pem("CERTIFICATE"), 0o600, ""), access(0o644, 0, 0));
    assert_eq!(new("text", 0o700, ""), access(0o755, 0, 0));
}

#[test]
fn nodes_must_agree_on_the_access_that_is_not_named() {
    let existing = [access(0o600, 0, 0), access(0o644, 0, 0)];
    let error = Fixture::new("text", 0o644, "uid = 0").resolve(&existing).unwrap_err().to_string();
    assert!(error.contains("(n1: mode 0600, owner 0:0; n2: mode 0644, owner 0:0)"), "{error}");
    assert_eq!(Fixture::new("text", 0o644, "mode = \"600\"").resolve(&existing).unwrap(), existing[0]);
}

#[test]
fn baseline_applies_only_if_no_node_has_the_file() {
    let mut fixture = Fixture::new("text", 0o644, "");
    let (content, defines) = (Content::Blake3(ContentHash([1; 32])), Vec::new());
    let known = Component { content, mode: 0o640, uid: 7, gid: 8, package: None, defines, symbols: None };
    fixture.validated.insert(PATH.parse().unwrap(), known);
    assert_eq!(fixture.resolve(&[]).unwrap(), access(0o640, 7, 8));
    assert_eq!(fixture.resolve(&[access(0o600, 0, 0)]).unwrap(), access(0o600, 0, 0));
}

#[test]
fn released_bundle_names_the_values_that_differ_from_the_defaults() {
    let (key, existing) = (pem("PRIVATE KEY"), access(0o400, 7, 8));
    let resolve =
        |listed, existing: &[FileAccess]| Fixture::released(&key, listed).resolve(existing).unwrap();
    assert_eq!(resolve(access(0o644, 0, 0), &[existing]), existing);
    assert_eq!(resolve(access(0o640, 0, 9), &[existing]), access(0o640, 7, 9));
    assert_eq!(resolve(access(0o644, 0, 0), &[]), access(0o600, 0, 0));
    assert_eq!(resolve(access(0o640, 0, 9), &[]), access(0o640, 0, 9));
}

#[test]
fn link_has_the_permissions_of_its_target() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name).to_str().unwrap().parse::<AbsolutePath>().unwrap();
    fs::write(at("file").as_path(), "").unwrap();
    fs::set_permissions(at("file").as_path(), Permissions::from_mode(0o4700)).unwrap();
    fs::create_dir(at("directory").as_path()).unwrap();
    symlink("file", at("link").as_path()).unwrap();
    symlink("missing", at("dangling").as_path()).unwrap();
    let found = read_existing(["file", "link", "directory", "dangling", "missing"].map(at).into());
    let modes: Vec<_> = found.into_iter().map(|(path, access)| (path, access.mode)).collect();
    assert_eq!(modes, [(at("file"), 0o4700), (at("link"), 0o700)]);
}
