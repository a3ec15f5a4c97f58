//! Tests on real directories. Those with a second user or a mount need root.

use crate::entry::open_without_openat2;
use crate::*;
use rustix::fs::{CWD, FileType, Gid, Mode, OFlags, Uid};
use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink};

const USER: u32 = 65_534;

/// A directory with `real/sub/file`.
struct Tree(tempfile::TempDir);

impl Tree {
    fn new() -> Self {
        let tree = Self(tempfile::tempdir().unwrap());
        fs::create_dir_all(tree.at("real/sub")).unwrap();
        fs::write(tree.at("real/sub/file"), "text").unwrap();
        tree
    }

    fn at(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn dir(&self) -> Dir {
        Dir::open(self.0.path()).unwrap()
    }

    fn give_to_user(&self, path: &str) {
        lchown(self.at(path), Some(USER), None).unwrap();
    }
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: io::Result<T>, words: &str) {
    let error = result.unwrap_err();
    assert!(Refusal::from_error(&error).is_some() && error.to_string().contains(words), "{error}");
}

#[test]
fn own_links_are_followed_above_a_path_and_none_below_it() {
    let tree = Tree::new();
    symlink(tree.at("real"), tree.at("absolute")).unwrap();
    symlink("../absolute/./sub/", tree.at("real/relative")).unwrap();
    symlink("..", tree.at("real/sub/up")).unwrap();
    symlink("sub/file", tree.at("real/last")).unwrap();
    for path in
        ["absolute/sub/file", "real/relative/file", "real/relative/../last", "real/sub/up/../real/last"]
    {
        assert_eq!(read_file(&tree.at(path), 4).unwrap(), b"text", "{path}");
    }
    assert!(tree.dir().descend("real/sub").is_ok());
    assert_refused(tree.dir().descend("absolute/sub"), "absolute is not a directory");
    assert_refused(
        tree.dir().descend("real").unwrap().entry("last").unwrap().open_file(),
        "not a regular file",
    );
    symlink("loop", tree.at("loop")).unwrap();
    assert_eq!(Dir::open(&tree.at("loop")).unwrap_err().raw_os_error(), Some(40));
}

#[test]
fn names_cannot_leave_their_directory() {
    let tree = Tree::new();
    let dir = tree.dir().descend("real").unwrap();
    for name in ["..", "sub/file", "/real", ""] {
        assert_refused(dir.entry(name), "not the name");
        assert_refused(dir.remove_file(name), "not the name");
        assert_refused(dir.create_dir(name, 0o700), "not the name");
    }
    assert_refused(dir.descend("sub/../.."), "not the name");
}

#[test]
fn absolute_links_and_parent_directories_stay_within_a_root() {
    let (tree, outside) = (Tree::new(), Tree::new());
    symlink(outside.at("new"), tree.at("outside")).unwrap();
    symlink("/real/new", tree.at("inside")).unwrap();
    symlink("../../../../real", tree.at("real/up")).unwrap();
    let root = tree.dir();
    assert!(if_found(root.resolve_or_create_file(Path::new("/outside"))).unwrap().is_none());
    assert!(if_found(root.resolve_or_create(Path::new("/outside/dir"), 0o755)).unwrap().is_none());
    root.resolve_or_create_file(Path::new("/inside")).unwrap();
    root.resolve_or_create(Path::new("/real/up/a/b"), 0o700).unwrap();
    assert!(tree.at("real/new").is_file() && tree.at("real/a/b").is_dir() && !outside.at("new").exists());
}

#[test]
fn fifo_device_and_oversized_file_are_not_read() {
    let tree = Tree::new();
    rustix::fs::mknodat(CWD, tree.at("fifo"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    File::create(tree.at("sparse")).unwrap().set_len(1 << 30).unwrap();
    assert_refused(read_file(&tree.at("fifo"), 4), "not a regular file");
    assert_refused(read_file(Path::new("/dev/zero"), 4), "not a regular file");
    assert_refused(read_file(&tree.at("sparse"), 1 << 20), "more than 1048576 bytes");
    assert_refused(read_file(&tree.at("real/sub/file"), 3), "more than 3 bytes");
    // The kernel reports no size for this file.
    assert_refused(read_file(Path::new("/proc/version"), 3), "more than 3 bytes");

    let entry = find_entry(&tree.at("real/sub/file")).unwrap();
    fs::rename(tree.at("fifo"), tree.at("real/sub/file")).unwrap();
    assert_refused(entry.open_file(), "not a regular file");
}

#[test]
fn mount_point_is_entered_only_if_it_was_named() {
    let root = Dir::system_root().unwrap();
    assert_refused(root.entry("proc"), "/proc is a mount point");
    assert!(root.entry_or_mount("proc").unwrap().metadata().is_dir());
}

#[test]
fn lookup_without_openat2_has_the_same_limits() {
    let tree = Tree::new();
    symlink("real", tree.at("link")).unwrap();
    let open = |dir: &Dir, name: &str| {
        open_without_openat2(dir, name.as_ref(), OFlags::RDONLY | OFlags::NOFOLLOW, Mode::empty())
    };
    assert!(open(&tree.dir(), "real").is_ok() && open(&tree.dir(), "link").is_err());
    assert_eq!(open(&Dir::system_root().unwrap(), "proc").unwrap_err().kind(), io::ErrorKind::CrossesDevices);
}

#[test]
fn hard_link_in_a_shared_directory_is_foreign_unless_the_kernel_restricts_linking() {
    let tree = Tree::new();
    let is_foreign = |dir_mode, is_protected| {
        fs::set_permissions(tree.at("real/sub"), fs::Permissions::from_mode(dir_mode)).unwrap();
        let [file, dir] = ["real/sub/file", "real/sub"].map(|path| tree.at(path).metadata().unwrap());
        trust::is_foreign_hard_link(&file, &dir, || is_protected)
    };
    assert!(!is_foreign(0o775, false));
    fs::hard_link(tree.at("real/sub/file"), tree.at("second")).unwrap();
    assert!(is_foreign(0o775, false) && !is_foreign(0o775, true) && !is_foreign(0o755, false));
}

#[test]
fn fuse_mount_belongs_to_the_user_in_its_options() {
    let table = "4 1 0:50 / /srv/a rw - fuse.glusterfs g:/v rw,user_id=0,group_id=0,allow_other\n\
                 41 1 0:51 / /srv/b rw,nosuid - fuse.sshfs x,user_id=0 rw,user_id=1000,group_id=0\n\
                 42 1 0:52 / /srv/c rw - virtiofs share rw\n";
    assert_eq!(
        [4, 41, 42, 43].map(|id| trust::find_fuse_user(table, id)),
        [Some(0), Some(1000), Some(0), None]
    );
}

#[test]
fn private_directory_is_verified_and_is_no_link() {
    let tree = Tree::new();
    let dir = tree.dir();
    assert!(dir.ensure_private_dir("new").is_ok() && dir.ensure_private_dir("new").is_ok());
    symlink("new", tree.at("link")).unwrap();
    fs::set_permissions(tree.at("real"), fs::Permissions::from_mode(0o750)).unwrap();
    assert_refused(dir.ensure_private_dir("link"), "accessible to other users");
    assert_refused(dir.ensure_private_dir("real"), "accessible to other users");
}

#[test]
#[ignore = "cargo xtask test"]
fn link_that_another_user_controls_is_not_followed() {
    let tree = Tree::new();
    ["home/release", "data"].iter().for_each(|dir| fs::create_dir_all(tree.at(dir)).unwrap());
    for (link, target) in
        [("own", "real"), ("home/out", "../real"), ("home/in", "release"), ("home/data", "../data")]
    {
        symlink(target, tree.at(link)).unwrap();
    }
    symlink("own/sub", tree.at("indirect")).unwrap();
    ["own", "home", "data"].iter().for_each(|path| tree.give_to_user(path));
    for (path, link) in [("own/sub", "own"), ("indirect", "own"), ("home/out/sub", "out")] {
        assert_refused(
            Dir::open(&tree.at(path)),
            &format!("/{link} is a symbolic link that user {USER} controls"),
        );
        assert_refused(Dir::open_or_create(&tree.at(path).join("new"), 0o755), "symbolic link");
    }
    assert!(!tree.at("real/sub/new").exists());
    assert!(Dir::open(&tree.at("home/in")).is_ok() && Dir::open(&tree.at("home/data")).is_ok());
}

#[test]
#[ignore = "cargo xtask test"]
fn new_link_in_a_directory_of_another_user_gets_its_owner_and_leaves_nothing_else() {
    let tree = Tree::new();
    tree.give_to_user("real");
    let dir = Dir::open(&tree.at("real")).unwrap();
    // An interrupted attempt has left this.
    dir.ensure_private_dir("new~").unwrap();
    symlink("old", tree.at("real/new~/link")).unwrap();
    dir.create_link("new", Path::new("sub"), Uid::from_raw(USER), Gid::ROOT).unwrap();
    let link = dir.entry("new").unwrap();
    assert_eq!((link.metadata().uid(), link.read_link().unwrap()), (USER, "sub".into()));
    assert_eq!((dir.list_names().unwrap().count(), tree.at("real/sub").metadata().unwrap().uid()), (2, 0));
}
