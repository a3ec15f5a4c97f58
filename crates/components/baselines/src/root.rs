//! The root hash of a set of components, which is equal on two nodes whose components are identical.
//!
//! The root hash is the hash of the per-file hashes in path order. It has only one level: finding a difference means
//! comparing a few hundred entries (about 20 KiB), which does not need a Merkle tree.

use crate::inventory::PathContent;
use model::stored::{Component, Content};
use model::{AbsolutePath, ContentHash};
use std::collections::BTreeMap;

/// Computes the root hash of baseline components.
pub fn hash_expected<'a>(
    components: impl IntoIterator<Item = (&'a AbsolutePath, &'a Component)>,
) -> ContentHash {
    hash_files(components.into_iter().map(|(path, component)| (path, Some(component))))
}

/// Computes the root hash of the files found on a node.
pub fn hash_found(files: &BTreeMap<&AbsolutePath, &PathContent>) -> ContentHash {
    hash_files(files.iter().map(|(path, found)| (*path, found.component())))
}

fn hash_files<'a>(files: impl Iterator<Item = (&'a AbsolutePath, Option<&'a Component>)>) -> ContentHash {
    let mut all = blake3::Hasher::new();
    for (path, component) in files {
        all.update(hash_leaf(path, component).as_bytes());
    }
    ContentHash(*all.finalize().as_bytes())
}

/// Hashes the path, content, mode and owner of a file. The package is excluded, because it only records how the file
/// was installed.
fn hash_leaf(path: &AbsolutePath, component: Option<&Component>) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    let mut field = |bytes: &[u8]| {
        hasher.update(&(bytes.len() as u64).to_le_bytes());
        hasher.update(bytes);
    };
    field(path.as_path().as_os_str().as_encoded_bytes());
    match component {
        None => field(b"nothing"),
        Some(component) => {
            match &component.content {
                Content::Blake3(hash) => field(&hash.0),
                Content::Link(target) => {
                    field(b"link");
                    field(target.as_bytes());
                }
            }
            for number in [component.mode, component.uid, component.gid] {
                field(&number.to_le_bytes());
            }
        }
    }
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::FoundFile;

    fn component(byte: u8, mode: u32) -> Component {
        Component {
            content: Content::Blake3(ContentHash([byte; 32])),
            mode,
            uid: 0,
            gid: 0,
            package: None,
            defines: Vec::new(),
            symbols: None,
        }
    }

    #[test]
    fn root_hash_is_equal_only_for_identical_files() {
        let (a, b): (AbsolutePath, AbsolutePath) = ("/a".parse().unwrap(), "/b".parse().unwrap());
        let there = |byte, mode| {
            PathContent::Present(Box::new(FoundFile { component: component(byte, mode), as_packaged: None }))
        };
        let file = component(1, 0o644);
        let expected = hash_expected([(&a, &file), (&b, &file)]);
        let root = |first: &PathContent, second: &PathContent| {
            hash_found(&BTreeMap::from([(&a, first), (&b, second)]))
        };
        assert_eq!(root(&there(1, 0o644), &there(1, 0o644)), expected);
        assert_ne!(root(&there(2, 0o644), &there(1, 0o644)), expected);
        assert_ne!(root(&there(1, 0o755), &there(1, 0o644)), expected);
        assert_ne!(root(&PathContent::Missing, &there(1, 0o644)), expected);
    }
}
