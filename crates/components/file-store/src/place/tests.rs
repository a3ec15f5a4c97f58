//! Tests that an interrupted replacement leaves either the old or the new file.

use super::*;
use crate::piece::look;
use model::ContentHash;
use std::collections::BTreeMap;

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

    fn file(&self, content: &[u8], mode: u32) -> Piece {
        let hash = ContentHash(*blake3::hash(content).as_bytes());
        self.store.put(&hash, &mut &content[..]).unwrap();
        Piece { holds: Holds::File(hash), access: access(mode) }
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

fn link(target: &str) -> Piece {
    Piece { holds: Holds::Link(target.to_owned()), access: access(0) }
}

fn nothing() -> Piece {
    Piece { holds: Holds::Nothing, access: Access::default() }
}

#[test]
fn files_links_and_nothing_take_each_other_s_place() {
    let fixture = Fixture::new();
    let path = fixture.path("deep/er/x");
    let states =
        [fixture.file(b"four", 0o755), link("elsewhere"), fixture.file(b"five", 0o4750), nothing(), link("y")];
    for state in &states {
        place(&path, state, &fixture.store).unwrap();
        let mut found = look(&path).unwrap();
        found.access.attributes.clear();
        assert_eq!(found, *state);
    }
    place(&path, &nothing(), &fixture.store).unwrap();
    place(&path, &nothing(), &fixture.store).unwrap();
}

#[test]
fn wherever_it_stops_the_old_or_the_new_one_is_there_and_nothing_else() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    let (old, new) = (fixture.file(b"old", 0o644), fixture.file(b"new", 0o755));
    let holds = || look(&path).unwrap().holds;
    for stop in [Step::Write, Step::Access, Step::Sync, Step::Rename, Step::SyncFolder] {
        place(&path, &old, &fixture.store).unwrap();
        let mut seen = Vec::new();
        let done = place_with(&path, &new, &fixture.store, &mut |step| {
            seen.push(step);
            if step == stop { Err(io::Error::other("stopped")) } else { Ok(()) }
        });
        assert!(done.is_err());
        assert_eq!(seen.last(), Some(&stop));
        let expected = if stop == Step::SyncFolder { &new } else { &old };
        assert_eq!(holds(), expected.holds, "stopped before {stop:?}");
        assert_eq!(fixture.names(), ["x"], "stopped before {stop:?}");
    }
}

/// A killed process leaves its temporary file behind, because the cleanup does not run.
#[test]
fn what_a_killed_life_left_beside_is_swept_and_is_no_hindrance() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    std::fs::write(beside(&path), b"half").unwrap();
    place(&path, &fixture.file(b"four", 0o644), &fixture.store).unwrap();
    assert_eq!(fixture.names(), ["x"]);
    std::fs::write(beside(&path), b"half").unwrap();
    sweep([path.as_path()]);
    assert_eq!(fixture.names(), ["x"]);
}

#[test]
fn what_is_missing_or_damaged_in_the_store_leaves_what_is_there() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    place(&path, &fixture.file(b"old", 0o644), &fixture.store).unwrap();
    let absent = Piece { holds: Holds::File(ContentHash([7; 32])), access: access(0o644) };
    assert!(matches!(place(&path, &absent, &fixture.store), Err(PlaceError::Content { .. })));
    assert_eq!(std::fs::read(&path).unwrap(), b"old");
    assert_eq!(fixture.names(), ["x"]);
}

#[test]
fn a_folder_in_the_way_is_named_with_what_helps() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    std::fs::create_dir(&path).unwrap();
    let error = place(&path, &fixture.file(b"four", 0o644), &fixture.store).unwrap_err().to_string();
    assert!(error.contains("because the path is a directory; move it away with `mv "), "{error}");
}

#[test]
fn attributes_are_kept_where_nobody_has_noted_any_and_put_where_somebody_has() {
    let fixture = Fixture::new();
    let path = fixture.path("x");
    std::fs::write(&path, b"old").unwrap();
    if setxattr(&path, "user.label", b"kept", XattrFlags::empty()).is_err() {
        return; // The file system does not support extended attributes.
    }
    let mut state = fixture.file(b"new", 0o644);
    place(&path, &state, &fixture.store).unwrap();
    assert_eq!(
        look(&path).unwrap().access.attributes.get("user.label").map(Vec::as_slice),
        Some(&b"kept"[..])
    );
    state.access.attributes.insert("user.label".to_owned(), b"noted".to_vec());
    place(&path, &state, &fixture.store).unwrap();
    assert_eq!(
        look(&path).unwrap().access.attributes.get("user.label").map(Vec::as_slice),
        Some(&b"noted"[..])
    );
}
