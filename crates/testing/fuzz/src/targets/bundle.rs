//! Bundle files, and their manifests as if a trusted signer had signed them.

use super::{Target, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baselines::signature::sign_bundle;
use bundle::read::{open, verify_blob};
use model::stored::{Bundle, BundledFile, Content, SignedBundle, Versioned};
use model::{BaselineGeneration, ContentHash, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;

/// An untrusted bundle.
pub(super) const BUNDLE: Target = Target {
    name: "bundle",
    description: "an untrusted bundle",
    run: |bytes| {
        let mut from = Cursor::new(bytes);
        let opened = match open(&mut from) {
            Ok(opened) => opened,
            Err(error) => return ensure(!error.to_string().is_empty(), "the error message is empty"),
        };
        let verified = opened.verified_manifest(&BTreeMap::new(), Timestamp::from_unix_ms(1));
        ensure(verified.is_err(), "a bundle without a trusted signature was accepted")?;
        // Continue as if a trusted signer had signed this manifest by mistake.
        let bundle = match opened.unverified_manifest() {
            Ok(manifest) => manifest.bundle,
            Err(error) => return ensure(!error.to_string().is_empty(), "the error message is empty"),
        };
        let wanted = bundle.blobs();
        let mut taken = Vec::new();
        let done = opened.read_blobs(&bundle, &mut |hash, from| {
            let length = verify_blob(hash, from)?;
            taken.push((*hash, length));
            Ok(length)
        });
        ensure(wanted.starts_with(&taken), "a blob was read that is not in the manifest, or out of order")?;
        ensure(done.is_err() || taken == wanted, "the bundle was accepted although blobs are missing")
    },
    seeds: || vec![seed()],
    dictionary: &[
        "blobs/",
        "manifest.json",
        "../",
        "\"link\":",
        "\"size\":",
        "\"version\":",
        "ustar",
        "\0\0\0\0",
    ],
};

fn seed() -> Vec<u8> {
    let contents: [&[u8]; 2] = [b"four", &[7; 700]];
    let hash = |bytes: &[u8]| ContentHash(*blake3::hash(bytes).as_bytes());
    let file = |bytes: &[u8]| {
        let (content, size) = (Content::Blake3(hash(bytes)), bytes.len() as u64);
        BundledFile { content, size, mode: 0o644, uid: 0, gid: 0 }
    };
    let link = BundledFile { content: Content::Link("a".to_owned()), size: 0, mode: 0, uid: 0, gid: 0 };
    let files = [file(contents[0]), file(contents[1]), link];
    let paths = ["/usr/lib/a", "/usr/lib/b", "/usr/lib/c"].into_iter().filter_map(|path| path.parse().ok());
    let bundle = Bundle {
        name: "service-pack".to_owned(),
        version: "4.1".to_owned(),
        cluster: None,
        requires: BaselineGeneration(0),
        made: Timestamp::from_unix_ms(0),
        reason: "x".to_owned(),
        files: paths.zip(files).collect(),
        packages: Vec::new(),
        floors: BTreeMap::new(),
        order: Vec::new(),
        lowers: BTreeSet::new(),
    };
    let text = String::from_utf8_lossy(&Versioned::encode(&bundle)).into_owned();
    let signatures = sign_bundle("alice", &STANDARD.encode([1; 32]), &text).into_iter().collect();
    let mut out = Vec::new();
    let open = &mut |wanted: &ContentHash| {
        let found = contents.into_iter().find(|bytes| hash(bytes) == *wanted);
        Ok(Box::new(Cursor::new(found.unwrap_or_default())) as Box<dyn std::io::Read>)
    };
    // A truncated bundle is a usable seed too.
    let _ = bundle::write::write(&SignedBundle { text, signatures }, &mut out, open);
    out
}
