//! Tests that a valid bundle is accepted, and that a malformed or modified one is rejected.

// needs-packages-full: rpm

use crate::contents::{contents_with_limit, store_packaged_files};
use crate::header::{BLOCK, MANIFEST, blob_name, header, padding};
use crate::read::{BundleError, open, verify_blob};
use crate::source_dir::{self, SourceDirError};
use crate::write::write;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baselines::signature::{public_key, sign_bundle};
use file_store::Store;
use model::stored::{Bundle, BundledFile, Content, PackageScheme, SignedBundle, SignerRecord, Versioned};
use model::{ClusterId, ContentHash, Timestamp};
use packages::System;
use packages::deb::NewFile;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Cursor, Read};
use std::path::Path;
use std::process::{Command, Stdio};

const BUNDLE_TOML: &str = "name = \"service-pack\"\nversion = \"4.1\"\nreason = \"4.0 loses data\"\n";
const CONTROL: &str = "Package: helper\nVersion: 4.1-1\nArchitecture: all\nDescription: x\n";

fn at(ms: u64) -> Timestamp {
    Timestamp::from_unix_ms(ms)
}

fn write_file(dir: &Path, name: &str, content: &[u8]) {
    let path = dir.join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, content).unwrap();
}

/// Creates a source directory with two files, a link and a package.
fn create_source_dir(config: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    write_file(dir.path(), "bundle.toml", config.as_bytes());
    write_file(dir.path(), "files/usr/lib/libhelper.so.4.1", b"four one");
    write_file(dir.path(), "files/usr/share/tool/rules", &[7; 3 * BLOCK]);
    std::os::unix::fs::symlink("libhelper.so.4.1", dir.path().join("files/usr/lib/libhelper.so.4")).unwrap();
    let file = NewFile { path: "usr/bin/helper", content: b"#!/bin/sh\n", mode: 0o755 };
    write_file(dir.path(), "packages/helper.deb", &packages::deb::write(CONTROL, &[file]).unwrap());
    dir
}

fn seed(byte: u8) -> String {
    STANDARD.encode([byte; 32])
}

fn signers() -> BTreeMap<String, SignerRecord> {
    let public_key = public_key(&seed(1)).unwrap();
    let record = SignerRecord {
        public_key,
        private_key: None,
        added: at(0),
        by: "root".to_owned(),
        expires: Some(at(9_000)),
    };
    BTreeMap::from([("alice".to_owned(), record)])
}

fn sign_manifest(bundle: &Bundle) -> SignedBundle {
    let text = String::from_utf8(Versioned::encode(bundle)).unwrap();
    SignedBundle { signatures: vec![sign_bundle("alice", &seed(1), &text).unwrap()], text }
}

/// Builds a source directory into a manifest and an archive.
fn build_bundle(dir: &Path) -> (Bundle, Vec<u8>) {
    let filled = source_dir::read(dir, Some(ClusterId([5; 16])), at(1_000)).unwrap();
    let mut out = Vec::new();
    write(&sign_manifest(&filled.manifest.bundle), &mut out, &mut |hash| {
        Ok(Box::new(File::open(&filled.sources[hash])?))
    })
    .unwrap();
    (filled.manifest.bundle, out)
}

/// Verifies and reads a bundle to its end. Returns the number of blobs.
fn read_bundle(bytes: &[u8]) -> Result<usize, BundleError> {
    let opened = open(Cursor::new(bytes))?;
    let (bundle, _) = opened.verified_manifest(&signers(), at(2_000))?;
    let mut count = 0;
    opened.read_blobs(&bundle, &mut |hash, from| {
        count += 1;
        verify_blob(hash, from)
    })?;
    Ok(count)
}

#[track_caller]
fn assert_rejected(bytes: &[u8], why: &str) {
    let error = read_bundle(bytes).expect_err(why).to_string();
    assert!(error.contains(why), "expected `{why}`: {error}");
}

/// Builds an archive from members with arbitrary headers.
fn build_archive(members: &[([u8; BLOCK], &[u8])]) -> Vec<u8> {
    let mut out = Vec::new();
    for (header, content) in members {
        out.extend_from_slice(header);
        out.extend_from_slice(content);
        out.resize(out.len() + padding(content.len() as u64), 0);
    }
    out.resize(out.len() + 2 * BLOCK, 0);
    out
}

/// Builds a signed bundle with one file, whose content is `four` and whose header is modified by `change`.
fn with_header(change: impl FnOnce(&mut tar::Header)) -> Vec<u8> {
    let hash = ContentHash(*blake3::hash(b"four").as_bytes());
    let file = BundledFile { content: Content::Blake3(hash), size: 4, mode: 0o644, uid: 0, gid: 0 };
    let dir = create_source_dir(BUNDLE_TOML);
    let mut bundle = source_dir::read(dir.path(), None, at(1_000)).unwrap().manifest.bundle;
    bundle.packages.clear();
    bundle.files = BTreeMap::from([("/usr/lib/a".parse().unwrap(), file)]);
    let manifest = Versioned::encode(sign_manifest(&bundle));
    let mut changed = tar::Header::from_byte_slice(&header(&blob_name(&hash), 4)).clone();
    change(&mut changed);
    changed.set_cksum();
    build_archive(&[(header(MANIFEST, manifest.len() as u64), &manifest), (*changed.as_bytes(), b"four")])
}

#[test]
fn build_is_reproducible_and_round_trips() {
    let config = format!(
        "{BUNDLE_TOML}requires = 3\norder = [[\"option-pack\", \"service-pack\"]]\n[floors]\nhelper = \"4.0\"\n"
    );
    let (bundle, bytes) = build_bundle(create_source_dir(&config).path());
    assert_eq!(bytes, build_bundle(create_source_dir(&config).path()).1, "the build is reproducible");
    assert_eq!(read_bundle(&bytes).unwrap(), 3, "a package and two files");
    let modes: Vec<String> =
        bundle.files.iter().map(|(path, file)| format!("{path} {:o}", file.mode)).collect();
    assert_eq!(
        modes,
        ["/usr/lib/libhelper.so.4 0", "/usr/lib/libhelper.so.4.1 644", "/usr/share/tool/rules 644"]
    );
    assert_eq!((bundle.requires.0, bundle.floors["helper"].version.as_str()), (3, "4.0"));
    let names = tar::Archive::new(Cursor::new(&bytes)).entries().unwrap().count();
    assert_eq!(names, 4, "the bundle is a valid tar archive");
}

#[test]
fn contents_include_packaged_files() {
    let dir = create_source_dir(BUNDLE_TOML);
    let (bundle, bytes) = build_bundle(dir.path());
    let store = Store::open(&dir.path().join("store")).unwrap();
    open(Cursor::new(&bytes)).unwrap().read_blobs(&bundle, &mut |hash, from| store.put(hash, from)).unwrap();
    let found = contents_with_limit(&bundle, &store, &System::default(), 1 << 20).unwrap();
    assert_eq!(found.files.len(), 3);
    let (package, files) = &found.packages[0];
    let (path, program) = files.iter().next().unwrap();
    assert_eq!((package.version.as_str(), path.to_string().as_str()), ("4.1-1", "/usr/bin/helper"));
    let hash = ContentHash(*blake3::hash(b"#!/bin/sh\n").as_bytes());
    assert_eq!((&program.component.content, program.component.mode), (&Content::Blake3(hash), 0o755));
    let required = BTreeMap::from([(path.clone(), program.component.clone())]);
    store_packaged_files(&bundle, &store, &System::default(), &required).unwrap();
    assert!(store.has(&hash), "the file is stored for later repairs");
}

/// Builds an RPM package with rpmbuild.
fn rpm(version: &str) -> Vec<u8> {
    let work = tempfile::tempdir().unwrap();
    let spec = format!(
        "Name: tool\nEpoch: 1\nVersion: {version}\nRelease: 1\nSummary: x\nLicense: x\nBuildArch: noarch\n\
         %description\nx\n%install\ncd %{{buildroot}}; mkdir -p usr/bin etc; echo {version} > usr/bin/tool\n\
         echo x > etc/tool.conf\n%files\n%attr(755,root,root) /usr/bin/tool\n%config /etc/tool.conf\n"
    );
    write_file(work.path(), "tool.spec", spec.as_bytes());
    let top = format!("_topdir {}", work.path().display());
    let mut build = Command::new("rpmbuild");
    build.args(["--quiet", "-bb", "--define", &top]).arg(work.path().join("tool.spec"));
    assert!(build.status().unwrap().success());
    std::fs::read(work.path().join(format!("RPMS/noarch/tool-{version}-1.noarch.rpm"))).unwrap()
}

#[test]
#[ignore = "cargo xtask test --full"]
fn rpm_and_deb_packages_can_be_mixed() {
    if Command::new("rpmbuild").arg("--version").stdout(Stdio::null()).status().is_err() {
        return lab::skip("rpm_and_deb_packages_can_be_mixed", "rpmbuild is not installed");
    }
    let rpm = rpm("4.1");
    let config = format!(
        "{BUNDLE_TOML}packages = [\"tool.rpm\"]\n[floors]\ntool = \"1:4.0-1\"\nhelper = \"4.0\"\nother = \"4.0\"\n\
         third = {{ version = \"4.0\", scheme = \"rpm\" }}\n"
    );
    let dir = create_source_dir(&config);
    write_file(dir.path(), "packages/tool.rpm", &rpm);
    let (bundle, bytes) = build_bundle(dir.path());
    let scheme = |name: &str| bundle.floors[name].scheme;
    assert_eq!((scheme("tool"), scheme("helper")), (PackageScheme::Rpm, PackageScheme::Dpkg));
    assert_eq!((scheme("other"), scheme("third")), (PackageScheme::Dpkg, PackageScheme::Rpm));
    let store = Store::open(&dir.path().join("store")).unwrap();
    open(Cursor::new(&bytes)).unwrap().read_blobs(&bundle, &mut |hash, from| store.put(hash, from)).unwrap();
    let found = contents_with_limit(&bundle, &store, &System::default(), 1 << 20).unwrap();
    let (package, files) = &found.packages[0];
    let identity = (package.name.as_str(), package.version.as_str(), package.scheme);
    assert_eq!(identity, ("tool", "1:4.1-1", PackageScheme::Rpm));
    let (path, tool) = files.iter().next().unwrap();
    assert_eq!((files.len(), path.to_string().as_str()), (1, "/usr/bin/tool"), "%config is excluded");
    let hash = ContentHash(*blake3::hash(b"4.1\n").as_bytes());
    assert_eq!((&tool.component.content, tool.component.mode), (&Content::Blake3(hash), 0o755));
    let required = BTreeMap::from([(path.clone(), tool.component.clone())]);
    store_packaged_files(&bundle, &store, &System::default(), &required).unwrap();
    assert!(store.has(&hash), "the file is stored for later repairs");
    let mut another = bundle;
    another.packages[0].package.version = "4.1-1".to_owned();
    let error = contents_with_limit(&another, &store, &System::default(), 1 << 20).unwrap_err().to_string();
    assert!(error.contains("the package tool 4.1-1, but the archive contains tool 1:4.1-1"), "{error}");
}

#[test]
fn oversized_package_returns_error() {
    let dir = create_source_dir(BUNDLE_TOML);
    let zeroes = vec![0; 8 << 20];
    let bomb = packages::deb::write(CONTROL, &[NewFile { path: "usr/lib/a", content: &zeroes, mode: 0o644 }])
        .unwrap();
    assert!(bomb.len() < 64 << 10);
    write_file(dir.path(), "packages/helper.deb", &bomb);
    let (bundle, bytes) = build_bundle(dir.path());
    let store = Store::open(&dir.path().join("store")).unwrap();
    open(Cursor::new(&bytes)).unwrap().read_blobs(&bundle, &mut |hash, from| store.put(hash, from)).unwrap();
    let error = contents_with_limit(&bundle, &store, &System::default(), 1 << 20).unwrap_err().to_string();
    assert!(
        error.contains("the package helper: the package contains files of more than 1048576 bytes"),
        "{error}"
    );
}

#[test]
fn invalid_signature_is_rejected_before_blobs_are_read() {
    let (bundle, bytes) = build_bundle(create_source_dir(BUNDLE_TOML).path());
    let text = sign_manifest(&bundle).text;
    let by = |signer: &str, byte| {
        let signatures = vec![sign_bundle(signer, &seed(byte), &text).unwrap()];
        let manifest = Versioned::encode(SignedBundle { text: text.clone(), signatures });
        build_archive(&[(header(MANIFEST, manifest.len() as u64), &manifest)])
    };
    assert_rejected(&by("mallory", 2), "`mallory` is not an enrolled signer");
    assert_rejected(&by("alice", 2), "used a different key");
    let late =
        open(Cursor::new(&bytes)).unwrap().verified_manifest(&signers(), at(9_000)).unwrap_err().to_string();
    assert!(late.contains("has an expired key"), "{late}");
    let at = bytes.windows(5).position(|window| window == b"loses").unwrap();
    let mut changed = bytes;
    changed[at] = b'L';
    assert_rejected(&changed, "signed different content");
}

#[test]
fn unexpected_archive_headers_are_rejected() {
    assert_eq!(read_bundle(&with_header(|_| ())).unwrap(), 1);
    let name = |name: &'static str| {
        with_header(|header| {
            header.as_old_mut().name = [0; 100];
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        })
    };
    assert_rejected(&name("../../etc/passwd"), "found a file `../../etc/passwd`");
    assert_rejected(&name("/etc/passwd"), "found a file `/etc/passwd`");
    let kind = |kind| with_header(|header| header.set_entry_type(kind));
    assert_rejected(&kind(tar::EntryType::Symlink), "found a link");
    assert_rejected(&kind(tar::EntryType::Link), "found a link");
    assert_rejected(&kind(tar::EntryType::Char), "found a device");
    assert_rejected(&kind(tar::EntryType::Fifo), "found a device");
    assert_rejected(&kind(tar::EntryType::GNULongName), "found a special entry");
    assert_rejected(&with_header(|header| header.set_size(1 << 40)), "of 1099511627776 bytes");
    assert_rejected(&with_header(|header| header.set_mode(0o4755)), "expected the file `blobs/");
}

#[test]
fn reordered_modified_extended_or_truncated_archive_is_rejected() {
    let (bundle, bytes) = build_bundle(create_source_dir(BUNDLE_TOML).path());
    let blobs = bundle.blobs();
    let range_of = |hash: &ContentHash| {
        let at = bytes.windows(70).position(|window| window == blob_name(hash).as_bytes()).unwrap();
        let size = blobs.iter().find(|(other, _)| other == hash).unwrap().1;
        (at, at + BLOCK + usize::try_from(size).unwrap() + padding(size))
    };
    let ((a, b), (c, d)) = (range_of(&blobs[1].0), range_of(&blobs[2].0));
    assert_eq!(b, c);
    let swapped = [&bytes[..a], &bytes[c..d], &bytes[a..b], &bytes[d..]].concat();
    assert_rejected(&swapped, "expected the file `blobs/");
    let mut changed = bytes.clone();
    changed[a + BLOCK] ^= 1;
    assert_rejected(&changed, "hash mismatch");
    assert_rejected(&[&bytes[..], b"x"].concat(), "after the end of the archive");
    for end in (0..bytes.len()).step_by(BLOCK / 2) {
        assert_rejected(&bytes[..end], "truncated");
    }
    assert_rejected(b"PK\x03\x04", "truncated");
    assert_rejected(&[b'x'; 4 * BLOCK], "does not begin with a manifest");
    assert_rejected(&header(MANIFEST, 7 << 20), "truncated");
}

#[test]
fn signed_manifest_is_still_validated() {
    let (good, _) = build_bundle(create_source_dir(BUNDLE_TOML).path());
    let with = |change: &dyn Fn(&mut Bundle)| {
        let mut bundle = good.clone();
        change(&mut bundle);
        let manifest = Versioned::encode(sign_manifest(&bundle));
        build_archive(&[(header(MANIFEST, manifest.len() as u64), &manifest)])
    };
    let link = |path: &'static str, target: &'static str| {
        with(&|bundle| {
            let file =
                BundledFile { content: Content::Link(target.to_owned()), size: 0, mode: 0, uid: 0, gid: 0 };
            bundle.files.insert(path.parse().unwrap(), file);
        })
    };
    assert_rejected(&link("/usr/lib/x", "../../../etc/passwd"), "escapes the root directory");
    assert_rejected(&link("/usr/lib/x", "/tmp/x"), "is under /tmp, which is not allowed");
    assert_rejected(&link("/proc/sysrq-trigger", "x"), "must not install files under /proc");
    assert_rejected(&link("/usr/lib/libhelper.so.4/x", "y"), "is under /usr/lib/libhelper.so.4");
    assert_rejected(&link("/usr/lib/", "x"), "does not name a file");
    assert_rejected(&with(&|bundle| bundle.name = "../x".to_owned()), "invalid name");
    assert_rejected(&with(&|bundle| bundle.packages[0].size = 9 << 30), "more than 8 GiB");
    assert_rejected(&with(&|bundle| bundle.packages.push(bundle.packages[0].clone())), "listed twice");
    // An invalid path is already rejected when the manifest is parsed.
    let text = sign_manifest(&good).text.replace("/usr/share/tool/rules", "/usr/../etc/passwd");
    let signatures = vec![sign_bundle("alice", &seed(1), &text).unwrap()];
    let manifest = Versioned::encode(SignedBundle { text, signatures });
    assert_rejected(
        &build_archive(&[(header(MANIFEST, manifest.len() as u64), &manifest)]),
        "without `.` or `..`",
    );
}

#[test]
fn source_dir_errors_include_line_number() {
    let error_for = |config: &str| match source_dir::read(create_source_dir(config).path(), None, at(0)) {
        Err(SourceDirError::Invalid { path, line, why }) => {
            (path.file_name().unwrap().to_str().unwrap().to_owned(), line, why)
        }
        other => panic!("{other:?}"),
    };
    let cases = [
        ("name = \"x\"\nversion = 4\nreason = \"x\"\n".to_owned(), Some(2), "expected a string"),
        (
            "name = \"x\"\nversion = \"four\"\nreason = \"x\"\n".to_owned(),
            Some(2),
            "expected one such as 4.1",
        ),
        (format!("{BUNDLE_TOML}colour = \"red\"\n"), Some(4), "expected one of"),
        (
            format!("{BUNDLE_TOML}packages = [\"gone.deb\"]\n"),
            Some(4),
            "packages/gone.deb, which does not exist",
        ),
        (
            format!("{BUNDLE_TOML}[access.\"/usr/lib/gone\"]\nmode = \"0755\"\n"),
            Some(4),
            "not a file of this bundle",
        ),
        (format!("{BUNDLE_TOML}[floors]\nhelper = \"x y\"\n"), Some(5), "invalid floor of helper"),
    ];
    for (config, line, part) in cases {
        let (name, at, why) = error_for(&config);
        assert_eq!((name.as_str(), at), ("bundle.toml", line), "{why}");
        assert!(why.contains(part), "{part}: {why}");
    }
    let dir = create_source_dir(BUNDLE_TOML);
    write_file(dir.path(), "packages/helper.rpm", b"x");
    let error = source_dir::read(dir.path(), None, at(0)).unwrap_err().to_string();
    assert!(
        error.contains("packages/helper.rpm: the file is neither a Debian package nor an RPM package"),
        "{error}"
    );
    std::fs::remove_file(dir.path().join("packages/helper.rpm")).unwrap();
    std::os::unix::net::UnixListener::bind(dir.path().join("files/socket")).unwrap();
    let error = source_dir::read(dir.path(), None, at(0)).unwrap_err().to_string();
    assert!(error.contains("only regular files and symbolic links"), "{error}");
}

/// The reader must not trust a declared size before the data has arrived.
#[test]
fn declared_manifest_size_is_not_preallocated() {
    let first = header(MANIFEST, 8 << 20);
    let mut endless = first.chain(std::io::repeat(b'x').take(1 << 10));
    let error = open(&mut endless).map(|_| ()).unwrap_err().to_string();
    assert!(error.contains("truncated"), "{error}");
    assert_rejected(&header(MANIFEST, 1 << 40), "does not begin with a manifest");
}
