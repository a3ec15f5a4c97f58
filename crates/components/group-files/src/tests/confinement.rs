//! Links, mounts, large files and ACLs in and above the listed paths.

use super::*;
use rustix::fs::{CWD, FileType, Mode, XattrFlags, setxattr};
use rustix::mount::{UnmountFlags, mount_bind, unmount};
use std::os::unix::fs::{MetadataExt as _, lchown};

const USER: u32 = 65_534;

/// Runs the calling test again in a mount namespace, so that no mount outlives it. Returns whether this is that run.
fn is_in_mount_namespace() -> bool {
    const MARKER: &str = "STEADFAST_TEST_MOUNT_NAMESPACE";
    if std::env::var_os(MARKER).is_some() {
        return true;
    }
    let mut command = std::process::Command::new("unshare");
    command.arg("--mount").arg(std::env::current_exe().unwrap()).env(MARKER, "1");
    let output =
        command.args(["--ignored", "--exact", std::thread::current().name().unwrap()]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
    false
}

impl Node {
    fn try_install(&self, files: &FileSet) -> Result<Vec<SavedEdits>, FilesError> {
        let mut saved = Vec::new();
        self.open().install(&self.store, files, &[], &self.path("edits/app"), |edits| saved.push(edits))?;
        Ok(saved)
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn link_above_a_listed_path_is_followed_only_if_it_is_roots() {
    let node = Node::new();
    node.write("real/private/site.pem", "published", 0o600);
    symlink("real", node.path("ssl")).unwrap();
    let files = node.publish();
    node.write("real/private/site.pem", "edited", 0o600);
    node.install(&files, &[]);
    assert_eq!(fs::read(node.path("real/private/site.pem")).unwrap(), b"published");

    node.write("real/private/site.pem", "another's", 0o600);
    lchown(node.path("ssl"), Some(USER), None).unwrap();
    let drift = node.open().find_drift(&node.store, &files).err();
    for error in [node.try_install(&files).err(), capture_node(&node.scope).err(), drift] {
        let error = error.unwrap().to_string();
        assert!(error.contains("/ssl is a symbolic link that user 65534 controls"), "{error}");
    }
    assert_eq!(fs::read(node.path("real/private/site.pem")).unwrap(), b"another's");
}

#[test]
#[ignore = "cargo xtask test"]
fn link_that_appears_above_a_listed_path_during_an_installation_is_not_followed() {
    for step in 0..4 {
        let node = Node::new();
        node.write("etc/app/main.cfg", "published", 0o644);
        let files = node.publish();
        fs::remove_file(node.path("etc/app/main.cfg")).unwrap();
        ["etc/app/extra", "other/app/extra"].iter().for_each(|path| node.write(path, "", 0o644));
        let mut steps = 0..;
        let mut replace = |_| {
            if steps.next() == Some(step) {
                fs::rename(node.path("etc"), node.path("moved")).unwrap();
                symlink("other", node.path("etc"))
                    .and_then(|()| lchown(node.path("etc"), Some(USER), None))
                    .unwrap();
            }
            Ok(())
        };
        let result = node.open().install_in_steps(
            &node.store,
            &files,
            &[],
            &node.path("edits/app"),
            drop,
            &mut replace,
        );
        let names: Vec<_> =
            fs::read_dir(node.path("other/app")).unwrap().map(|it| it.unwrap().file_name()).collect();
        assert!(result.is_err() && names == ["extra"], "step {step}: {result:?}, {names:?}");
    }
}

#[test]
fn oversized_file_is_kept_on_its_own_file_system_and_is_not_copied() {
    let node = Node::new();
    ["etc/app/main.cfg", "ssl/private/site.pem"].iter().for_each(|path| node.write(path, "published", 0o644));
    let files = node.publish();
    let large =
        [("etc/app/sparse", "etc/app"), ("ssl/private/site.pem", "ssl/private")].map(|(path, holder)| {
            fs::File::create(node.path(path)).unwrap().set_len(1 << 30).unwrap();
            (
                node.path(path),
                node.path(holder).join(".steadfast-kept"),
                node.path(path).metadata().unwrap().ino(),
            )
        });
    let mut interrupt = |_| Err(FilesError::TooLarge);
    node.open()
        .install_in_steps(&node.store, &files, &[], &node.path("edits/app"), drop, &mut interrupt)
        .unwrap_err();

    let saved = node.try_install(&files).unwrap();
    assert_eq!(saved.len(), 2);
    for (saved, (path, kept_dir, inode)) in saved.iter().zip(large) {
        let kept = saved.directory.join(path.strip_prefix("/").unwrap()).metadata().unwrap();
        assert_eq!((kept.ino(), kept.nlink(), kept.len(), kept.blocks()), (inode, 1, 1 << 30, 0));
        assert_eq!((saved.directory.parent(), mode_of(&kept_dir)), (Some(kept_dir.as_path()), 0o700));
    }
    assert!(!node.path("edits").exists() && !node.path("etc/app/sparse").exists());
    assert_eq!(node.open().find_drift(&node.store, &files).unwrap(), []);
    assert_eq!(node.publish(), files);
}

#[test]
fn fifo_is_neither_read_nor_removed() {
    let node = Node::new();
    node.write("etc/app/main.cfg", "published", 0o644);
    let files = node.publish();
    rustix::fs::mknodat(CWD, node.path("etc/app/fifo"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    assert_eq!((node.install(&files, &[]), node.path("etc/app/fifo").exists()), (None, true));
}

#[test]
fn link_among_earlier_copies_is_not_followed() {
    let node = Node::new();
    node.write("etc/app/main.cfg", "published", 0o644);
    let files = node.publish();
    node.write("etc/app/site/a", "edited", 0o644);
    let saved = node.install(&files, &[]).unwrap();
    // The name of the directory has a short hash, so other edits can have the same.
    let copy = saved.directory.join(node.path("etc/app/site").strip_prefix("/").unwrap());
    node.write("outside/a", "untouched", 0o644);
    fs::remove_dir_all(&copy).and_then(|()| symlink(node.path("outside"), &copy)).unwrap();
    node.write("etc/app/site/a", "edited", 0o644);
    assert!(node.try_install(&files).is_err());
    assert_eq!(fs::read(node.path("outside/a")).unwrap(), b"untouched");
}

#[test]
#[ignore = "cargo xtask test"]
fn file_system_below_a_listed_path_is_left_alone_and_one_at_or_above_it_is_used() {
    if !is_in_mount_namespace() {
        return;
    }
    let node = Node::new();
    ["disk/app/main.cfg", "etc/app/uploads/published", "share/of-a-client"]
        .iter()
        .for_each(|it| node.write(it, "1", 0o644));
    fs::rename(node.path("etc/app/uploads"), node.path("disk/app/uploads")).unwrap();
    mount_bind(node.path("disk"), node.path("etc"))
        .and_then(|()| mount_bind(node.path("disk/app"), node.path("etc/app")))
        .unwrap();
    let covered = node.publish();
    mount_bind(node.path("share"), node.path("etc/app/uploads")).unwrap();
    let files = node.publish();
    let has = |path| node.files().has(&to_absolute(&node.path(path)).unwrap());
    assert!(has("etc/app/main.cfg") && has("etc/app/uploads") && !has("etc/app/uploads/of-a-client"));

    node.write("share/new", "2", 0o644);
    node.write("etc/app/main.cfg", "edited", 0o644);
    assert_eq!(node.install(&files, &[]).unwrap().paths.len(), 1);
    assert_eq!(node.try_install(&covered).unwrap(), []);
    let error = node.open().find_drift(&node.store, &covered).unwrap_err();
    assert!(matches!(error, FilesError::CoveredByMount(path) if path == node.path("etc/app/uploads")));
    let mut names: Vec<_> =
        fs::read_dir(node.path("share")).unwrap().map(|it| it.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["new", "of-a-client"]);
    assert_eq!(fs::read(node.path("disk/app/main.cfg")).unwrap(), b"1");
    unmount(node.path("etc"), UnmountFlags::DETACH).unwrap();
}

#[test]
#[ignore = "cargo xtask test"]
fn mode_that_a_source_tree_changes_is_applied_to_the_acl() {
    // u::rw,u:7:r,g::-,m::r,o::r
    let entries: [(u16, u16, u32); 5] = [(1, 6, !0), (2, 4, 7), (4, 0, !0), (0x10, 4, !0), (0x20, 4, !0)];
    let entries = entries
        .map(|(tag, bits, id)| [&tag.to_le_bytes()[..], &bits.to_le_bytes(), &id.to_le_bytes()].concat());
    let acl = [2_u32.to_le_bytes().to_vec(), entries.concat()].concat();
    let node = Node::new();
    let checkout = node.path("checkout");
    for (name, contents, mode) in [("etc/app/hook", "", 0o755), ("etc/app/site.pem", KEY, 0o644)] {
        node.write(name, "old", 0o644);
        setxattr(node.path(name), "system.posix_acl_access", &acl, XattrFlags::empty()).unwrap();
        write_file(&checkout.join(node.path(name).strip_prefix("/").unwrap()), contents, mode);
    }
    let install = |archive: &Archive| {
        let archive = store_archive(&node.store, &archive.encode().unwrap()).unwrap();
        node.install(&FileSet { archive, scope: node.scope.clone() }, &[]);
    };
    let current = node.files();
    let mut tree = complete_tree(capture_tree(&checkout, &node.scope).unwrap(), &current, node.scope.roots());
    install(&tree);
    assert_eq!(["etc/app/hook", "etc/app/site.pem"].map(|name| mode_of(&node.path(name))), [0o755, 0o640]);
    assert_eq!(tree.differences(&node.files(), &node.scope), []);

    // Version 0.4.0 published the new modes with the old ACLs.
    for (path, entry) in &mut tree.entries {
        entry.access.attributes = current.entries[path].access.attributes.clone();
    }
    install(&tree);
}

#[test]
fn only_a_missing_journal_means_that_nothing_is_installed() {
    let node = Node::new();
    assert!(node.open().fallback().is_none());
    assert_eq!(Installation::read_fallback_archives(node.dir.path()).unwrap(), []);
    node.write("damaged.json", "{", 0o600);
    assert!(Installation::read_fallback_archives(node.dir.path()).is_err());
    fs::create_dir(node.path("unreadable.json")).unwrap();
    for (name, words) in [("damaged.json", "is damaged"), ("unreadable.json", "cannot read")] {
        let error = Installation::open(node.path(name)).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}
