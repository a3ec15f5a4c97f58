//! Compares and combines archives: the contents that an installation would replace, and concurrent changes.

use crate::archive::{Archive, Content, Entry, to_absolute};
use model::AbsolutePath;
use model::desired::FileScope;
use std::ffi::OsStr;

impl Entry {
    /// Whether both have the same contents and grant the same access.
    pub(crate) fn matches(&self, other: &Self, path: &AbsolutePath) -> bool {
        self.has_content_of(other, path) && self.access.matches(&other.access)
    }

    fn has_content_of(&self, other: &Self, path: &AbsolutePath) -> bool {
        match (&self.content, &other.content) {
            (Content::File(own), Content::File(other)) if is_certbot_renewal_file(path) => {
                certbot_settings(own).eq(certbot_settings(other))
            }
            (own, other) => own == other,
        }
    }
}

fn is_certbot_renewal_file(path: &AbsolutePath) -> bool {
    let path = path.as_path();
    path.extension() == Some(OsStr::new("conf")) && path.parent().is_some_and(|dir| dir.ends_with("renewal"))
}

/// The lines of a renewal file without the time of the next query to the CA, which certbot 5 rewrites even if nothing is due.
fn certbot_settings(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let is_cache = |line: &[u8]| line == b"[acme_renewal_info]" || line.starts_with(b"ari_retry_after =");
    bytes.split(|byte| *byte == b'\n').filter(move |line| !is_cache(line))
}

impl Archive {
    /// The part of the archive that is within `scope`.
    #[must_use]
    pub fn restricted_to(mut self, scope: &FileScope) -> Self {
        let scope = self.scope.intersection(scope);
        self.entries.retain(|path, entry| {
            let is_above = || scope.roots().iter().any(|root| root.as_path().starts_with(path.as_path()));
            scope.contains(path.as_path()) || entry.is_directory() && is_above()
        });
        Self { scope, ..self }
    }

    /// The files and links.
    pub fn file_paths(&self) -> impl Iterator<Item = &AbsolutePath> {
        self.entries_in(&self.scope).filter(|(_, entry)| !entry.is_directory()).map(|(path, _)| path)
    }

    /// Whether both archives have the same contents at `path`, whatever their owner and mode.
    pub fn has_content_of(&self, other: &Self, path: &AbsolutePath) -> bool {
        self.entry(path).zip(other.entry(path)).is_some_and(|(own, other)| own.has_content_of(other, path))
    }

    /// Applies the changes from `base` to this archive to `current`, which is a later version than `base`.
    ///
    /// # Errors
    /// The paths that both have changed in different ways. Without a common base, these are all that differ.
    pub fn rebase_onto(&self, base: &Self, current: &Self) -> Result<Self, Vec<AbsolutePath>> {
        let (scope, mut merged) = (&self.scope, current.clone());
        let mut conflicts = self.differences(current, scope);
        if base.scope == *scope && current.scope == *scope {
            let (own, theirs) = (base.differences(self, scope), base.differences(current, scope));
            conflicts.retain(|path| own.contains(path) && theirs.contains(path));
            for path in own {
                match self.entry(&path) {
                    Some(entry) => merged.entries.insert(path, entry.clone()),
                    None => merged.entries.remove(&path),
                };
            }
            // One side has removed the directory in which the other has added a file.
            let orphans = merged.entries_in(scope).map(|(path, _)| path).filter(|it| merged.is_orphan(it));
            conflicts.extend(orphans.cloned());
        }
        if conflicts.is_empty() { Ok(merged) } else { Err(conflicts) }
    }

    fn is_orphan(&self, path: &AbsolutePath) -> bool {
        let parent = path.as_path().parent().and_then(to_absolute).and_then(|it| self.entry(&it));
        !self.scope.roots().contains(path) && !parent.is_some_and(Entry::is_directory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Access;

    /// An archive of `/etc/app`. A name without contents is a directory.
    fn archive(entries: &[&str]) -> Archive {
        let entry = |text: &&str| {
            let (name, content) = match text.split_once(':') {
                Some((name, bytes)) => (name, Content::File(bytes.into())),
                None => (*text, Content::Directory),
            };
            (format!("/etc/app{name}").parse().unwrap(), Entry { content, access: Access::of_root(0o644) })
        };
        let entries = [""].iter().chain(entries).map(entry).collect();
        Archive { scope: vec!["/etc/app".parse().unwrap()].into(), entries }
    }

    fn conflicts(own: &[&str], base: &Archive, current: &[&str]) -> Vec<String> {
        let paths = archive(own).rebase_onto(base, &archive(current)).err().unwrap_or_default();
        paths.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn concurrent_changes_are_merged_unless_they_change_one_path_differently() {
        let base = archive(&["/a:1", "/b:1", "/c:1", "/dir"]);
        let (own, current) = (["/a:2", "/b:1", "/dir", "/same:2"], ["/a:1", "/b:3", "/c:1", "/same:2"]);
        let merged = archive(&own).rebase_onto(&base, &archive(&current));
        assert!(merged == Ok(archive(&["/a:2", "/b:3", "/same:2"])));
        assert_eq!(conflicts(&["/a:2"], &base, &["/a:3"]), ["/etc/app/a"]);
        assert_eq!(conflicts(&["/a:2"], &base, &[]), ["/etc/app/a"]);
        assert_eq!(conflicts(&["/dir", "/dir/new:2"], &base, &[]), ["/etc/app/dir/new"]);
    }

    #[test]
    fn two_first_versions_are_never_merged() {
        assert_eq!(conflicts(&["/a:1"], &Archive::default(), &["/b:1"]), ["/etc/app/a", "/etc/app/b"]);
        assert_eq!(conflicts(&["/a:1"], &Archive::default(), &["/a:1"]), [""; 0]);
    }

    #[test]
    fn restricted_archive_can_be_stored() {
        let scope: FileScope = vec!["/etc/app/dir/a".parse().unwrap(), "/srv".parse().unwrap()].into();
        let part = archive(&["/b:1", "/dir", "/dir/a:1"]).restricted_to(&scope);
        assert_eq!(part.file_paths().map(ToString::to_string).collect::<Vec<_>>(), ["/etc/app/dir/a"]);
        assert!(Archive::decode(&part.encode().unwrap()).unwrap() == part);
    }

    /// The lines are those that certbot 5.9 writes.
    #[test]
    fn time_of_the_next_query_of_certbot_is_no_change() {
        let differs = |name: &str, old: &str, new: &str| {
            let [old, new] = [old, new].map(|text| archive(&[&format!("{name}:{text}")]));
            !old.differences(&new, old.scope()).is_empty()
        };
        let issued = "version = 5.9.0\n[renewalparams]\nkey_type = ecdsa\n";
        let queried = format!("{issued}[acme_renewal_info]\nari_retry_after = 2026-01-01T06:00:00\n");
        assert!(!differs("/renewal/shop.conf", issued, &queried));
        assert!(!differs("/renewal/shop.conf", &queried, &queried.replace("T06", "T12")));
        assert!(differs("/renewal/shop.conf", &queried, &queried.replace("ecdsa", "rsa")));
        assert!(differs("/shop.conf", issued, &queried));
    }
}
