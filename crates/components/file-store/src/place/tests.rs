//! Tests that an interrupted replacement leaves either the old or the new file.

use super::*;
use crate::path_state::read_path_state;
use model::ContentHash;
use rustix::fs::setxattr;
use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt as _, lchown, symlink};

struct Fixture {
    dir: tempfile::TempDir,
    store: Store,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("store")).unwrap();
        Self { dir, store }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn file(&self, content: &[u8], mode: u32) -> PathState {
        let hash = ContentHash(*blake3::hash(content).as_bytes());
        self.store.put(&hash, &mut &content[..]).unwrap();
        PathState { content: EntryContent::File(hash), access: access(mode) }
    }

    /// Lists the directory's entries, except for the store.
    fn names(&self) -> Vec<String> {
        let all = std::fs::read_dir(self.dir.path()).unwrap().flatten();
        let mut names: Vec<String> = all.map(|entry| entry.file_name().into_string().unwrap()).collect();
        names.retain(|name| name != "store");
        names.sort();
        names
    }
}

fn access(mode: u32) -> Access {
    let (uid, gid) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    Access { mode, uid, gid, attributes: BTreeMap::new() }
}

fn link(target: &str) -> PathState {
    PathState { content: EntryContent::Link(target.to_owned()), access: access(0) }
}

fn nothing() -> PathState {
    PathState { content: EntryContent::Absent, access: Access::default() }
}

#[test]
fn files_links_and_absence_replace_each_other() {
    let fixture = Fixture::new();
    let path = fixture.path("deep/er/x");
    let states = [
        fixture.file(b"four", 0o755),
        link("elsewhere"),
        fixture.file(b"five", 0o4750),
        nothing(),
        link("y"),
    ];
    for state in &states {
        apply_path_state(&path, state, &fixture.store).unwrap();
        let mut found = read_path_state(&path).unwrap();
        found.access.attributes.clear();
        assert_eq!(found, *state);
    }
    apply_path_state(&path, &nothing(), &fixture.store).unwrap();
    apply_path_state(&path, &nothing(), &fixture.store).unwrap();
}

#[test]
fn interrupted_replacement_leaves_old_or_new_file() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    let (old, new) = (fixture.file(b"old", 0o644), fixture.file(b"new", 0o755));
    let holds = || read_path_state(&path).unwrap().content;
    for stop in [Step::Write, Step::Access, Step::Sync, Step::Rename, Step::SyncDir] {
        apply_path_state(&path, &old, &fixture.store).unwrap();
        let mut observed = Vec::new();
        let done = apply_with_hook(&path, &new, &fixture.store, &mut |step| {
            observed.push(step);
            if step == stop { Err(io::Error::other("stopped")) } else { Ok(()) }
        });
        assert!(done.is_err());
        assert_eq!(observed.last(), Some(&stop));
        let expected = if stop == Step::SyncDir { &new } else { &old };
        assert_eq!(holds(), expected.content, "stopped before {stop:?}");
        assert_eq!(fixture.names(), ["x"], "stopped before {stop:?}");
    }
}

/// A killed process leaves its temporary file behind, because the cleanup does not run.
#[test]
fn leftover_temp_file_is_replaced_or_removed() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    std::fs::write(fixture.path(".steadfast-new.x"), b"half").unwrap();
    apply_path_state(&path, &fixture.file(b"four", 0o644), &fixture.store).unwrap();
    assert_eq!(fixture.names(), ["x"]);
    std::fs::write(fixture.path(".steadfast-new.x"), b"half").unwrap();
    remove_temp_files([path.as_path()]);
    assert_eq!(fixture.names(), ["x"]);
}

#[test]
fn missing_blob_leaves_target_unchanged() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    apply_path_state(&path, &fixture.file(b"old", 0o644), &fixture.store).unwrap();
    let absent = PathState { content: EntryContent::File(ContentHash([7; 32])), access: access(0o644) };
    assert!(matches!(apply_path_state(&path, &absent, &fixture.store), Err(PlaceError::Content { .. })));
    assert_eq!(std::fs::read(&path).unwrap(), b"old");
    assert_eq!(fixture.names(), ["x"]);
}

#[test]
fn directory_at_target_is_reported_with_remedy() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    std::fs::create_dir(&path).unwrap();
    let error =
        apply_path_state(&path, &fixture.file(b"four", 0o644), &fixture.store).unwrap_err().to_string();
    assert!(error.contains("because the path is a directory; move it away with `mv "), "{error}");
}

#[test]
#[ignore = "cargo xtask test"]
fn xattrs_are_preserved_unless_specified() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    std::fs::write(&path, b"old").unwrap();
    match setxattr(&path, "user.label", b"kept", XattrFlags::empty()) {
        Err(rustix::io::Errno::NOTSUP) => {
            let requirement = "extended attributes in its temporary directory";
            return lab::machine_lacks("xattrs_are_preserved_unless_specified", requirement);
        }
        result => result.unwrap(),
    }
    let mut state = fixture.file(b"new", 0o644);
    apply_path_state(&path, &state, &fixture.store).unwrap();
    assert_eq!(
        read_path_state(&path).unwrap().access.attributes.get("user.label").map(Vec::as_slice),
        Some(&b"kept"[..])
    );
    state.access.attributes.insert("user.label".to_owned(), b"noted".to_vec());
    apply_path_state(&path, &state, &fixture.store).unwrap();
    assert_eq!(
        read_path_state(&path).unwrap().access.attributes.get("user.label").map(Vec::as_slice),
        Some(&b"noted"[..])
    );
}

/// Encodes the ACL `u::rw,u:7:r,g::-,m::r,o::-` as an extended attribute.
fn acl() -> Vec<u8> {
    let entries: [(u16, u16, u32); 5] = [(1, 6, !0), (2, 4, 7), (4, 0, !0), (0x10, 4, !0), (0x20, 0, !0)];
    let mut value = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions, id) in entries {
        value.extend([&tag.to_le_bytes()[..], &permissions.to_le_bytes(), &id.to_le_bytes()].concat());
    }
    value
}

#[test]
#[ignore = "cargo xtask test"]
fn replacement_keeps_its_own_acl_and_gets_the_requested_mode() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    std::fs::write(&path, b"old").unwrap();
    match setxattr(fixture.dir.path(), "system.posix_acl_default", &acl(), XattrFlags::empty()) {
        Err(Errno::NOTSUP) => {
            let test = "replacement_keeps_its_own_acl_and_gets_the_requested_mode";
            return lab::machine_lacks(test, "ACLs in its temporary directory");
        }
        result => result.unwrap(),
    }
    let replace = |content: &[u8], mode| {
        apply_path_state(&path, &fixture.file(content, mode), &fixture.store).unwrap();
        let mut access = read_path_state(&path).unwrap().access;
        assert_eq!(access.mode, mode);
        access.attributes.remove(ACCESS_ACL)
    };
    assert_eq!(replace(b"one", 0o640), None, "the default ACL is not inherited");
    setxattr(&path, ACCESS_ACL, &acl(), XattrFlags::empty()).unwrap();
    assert_eq!(replace(b"two", 0o640), Some(acl()));
    assert!(replace(b"three", 0o600).is_some());
}

#[test]
#[ignore = "cargo xtask test"]
fn change_of_mode_keeps_capabilities() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    std::fs::write(&path, b"same").unwrap();
    // Revision 2 of the format, with CAP_NET_BIND_SERVICE permitted.
    let capability = [0x0200_0000_u32, 1 << 10, 0, 0, 0].map(u32::to_le_bytes).concat();
    match setxattr(&path, "security.capability", &capability, XattrFlags::empty()) {
        Err(Errno::NOTSUP | Errno::PERM) => {
            return lab::machine_lacks("change_of_mode_keeps_capabilities", "file capabilities");
        }
        result => result.unwrap(),
    }
    apply_path_state(&path, &fixture.file(b"same", 0o750), &fixture.store).unwrap();
    assert!(read_attributes(&File::open(&path).unwrap()).unwrap().contains_key("security.capability"));
}

#[test]
#[ignore = "cargo xtask test"]
fn link_of_another_user_above_a_path_is_not_followed() {
    let fixture = Fixture::new();
    let (file, path) = (fixture.file(b"old", 0o600), fixture.path("link/x"));
    std::fs::create_dir(fixture.path("real")).unwrap();
    symlink("real", fixture.path("link")).unwrap();
    apply_path_state(&path, &file, &fixture.store).unwrap();
    lchown(fixture.path("link"), Some(65_534), None).unwrap();
    for state in [fixture.file(b"new", 0o644), fixture.file(b"old", 0o666), nothing()] {
        let error = apply_path_state(&path, &state, &fixture.store).unwrap_err().to_string();
        assert!(error.contains("link is a symbolic link that user 65534 controls"), "{error}");
    }
    assert!(read_path_state(&path).is_err() && crate::open_content(&path).is_err());
    let after = read_path_state(&fixture.path("real/x")).unwrap();
    assert_eq!((after.content, after.access.mode), (file.content, 0o600));
}

#[test]
#[ignore = "cargo xtask test"]
fn file_that_takes_the_place_of_the_temporary_one_keeps_its_owner() {
    let fixture = Fixture::new();
    let (other, temp) = (fixture.path("other"), fixture.path(".steadfast-new.x"));
    std::fs::write(&other, "").unwrap();
    let mut state = fixture.file(b"new", 0o644);
    state.access.uid = 65_534;
    let mut replace = |step| match step {
        Step::Access => std::fs::remove_file(&temp).and_then(|()| std::fs::hard_link(&other, &temp)),
        _ => Ok(()),
    };
    apply_with_hook(&fixture.path("x"), &state, &fixture.store, &mut replace).unwrap();
    assert_eq!(other.metadata().unwrap().uid(), 0);
}
