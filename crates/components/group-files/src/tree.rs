//! Completes the files of a source tree. Version control keeps neither owners nor modes, and should not have keys.

use crate::access::Access;
use crate::archive::{Archive, Content, Entry, to_absolute};
use file_store::may_have_private_key;
use model::AbsolutePath;

/// Returns the files of `tree` with the access that they have in `current`. A path in `listed` that the tree lacks keeps
/// its current files.
pub fn complete_tree(mut tree: Archive, current: &Archive, listed: &[AbsolutePath]) -> Archive {
    for (path, entry) in &mut tree.entries {
        entry.access = select_access(path, entry, current);
    }
    let kept: Vec<_> =
        listed.iter().filter(|path| !tree.entries.contains_key(path) && current.has(path)).collect();
    for (path, entry) in &current.entries {
        let is_related = |kept: &&AbsolutePath| {
            path.as_path().starts_with(kept.as_path()) || kept.as_path().starts_with(path.as_path())
        };
        let parent =
            path.as_path().parent().and_then(to_absolute).and_then(|parent| tree.entries.get(&parent));
        if kept.iter().any(is_related)
            && parent.is_none_or(Entry::is_directory)
            && tree.can_hold(path, parent.is_some())
        {
            tree.entries.entry(path.clone()).or_insert_with(|| entry.clone());
        }
    }
    tree
}

impl Archive {
    /// An entry below a listed path needs its directory.
    fn can_hold(&self, path: &AbsolutePath, has_parent: bool) -> bool {
        has_parent || self.scope.root_of(path.as_path()).is_none_or(|root| root == path)
    }
}

fn select_access(path: &AbsolutePath, entry: &Entry, current: &Archive) -> Access {
    let is_same_kind =
        |known: &&Entry| std::mem::discriminant(&known.content) == std::mem::discriminant(&entry.content);
    let known = current.entries.get(path).filter(is_same_kind);
    let Content::File(bytes) = &entry.content else {
        let mode = if entry.is_directory() { 0o755 } else { 0 };
        return known.map_or_else(|| Access::of_root(mode), |known| known.access.clone());
    };
    let mut access = known.map_or_else(|| Access::of_root(0o644), |known| known.access.clone());
    let had_key = known
        .is_some_and(|known| matches!(&known.content, Content::File(old) if may_have_private_key(path, old)));
    if may_have_private_key(path, bytes) && !had_key {
        access.mode &= if known.is_some() { !0o007 } else { 0o600 };
    }
    match (entry.access.mode & 0o100 != 0, access.mode & 0o100 != 0) {
        (true, false) => access.mode |= (access.mode & 0o444) >> 2,
        (false, true) => access.mode &= !0o111,
        _ => {}
    }
    access.apply_mode_to_acl();
    access
}
