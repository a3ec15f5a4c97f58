//! Records the files and directories that the copy opens, with fanotify on its overlays.
//!
//! The services choose these paths, and still run while this process reads them with the privileges of the node.

use crate::error::{Context as _, DrillError};
use crate::mount_table::MountTable;
use confined::{Dir, DirEntry, descriptor_path};
use model::desired::{Value, Volume};
use nix::sys::fanotify::{EventFFlags, Fanotify, InitFlags, MarkFlags, MaskFlags};
use observation::replace_bytecode_with_source;
use resource_api::drill::{DrillPlan, DrillStep, Footprint};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// A program that opens more paths is reading data. Those that it needs in order to start come first.
const PATHS_MAX: usize = 5_000;

/// Places in which a new file takes precedence over one that the drill has opened. A failed lookup opens nothing.
const OVERRIDES: [&str; 6] = [
    "/etc/alternatives",
    "/etc/ld.so.preload",
    "/usr/local/bin",
    "/usr/local/sbin",
    "/usr/local/lib",
    "/usr/sbin",
];

/// Directories whose entries change all the time.
const BUSY_DIRS: [&str; 5] = ["/root", "/tmp", "/var/tmp", "/var/log", "/var/cache"];

/// Files that differ between any two nodes.
const NODE_SPECIFIC: [&str; 4] = ["/etc/hostname", "/etc/hosts", "/etc/ld.so.cache", "/etc/machine-id"];

/// The addresses of the containers that run on a node.
const CNI_STATE_DIR: &str = "/var/lib/cni";

/// The number of directory levels in which sockets and runtime files are found.
const DEPTH_MAX: usize = 64;

const DIGEST_BYTES_MAX: usize = 16 << 20;
const LOG_BYTES_MAX: u64 = 2 << 10;

pub(super) struct Trace<'m> {
    events: Fanotify,
    mounts: &'m MountTable,
    /// The volumes of the containers, which open files under other paths.
    volumes: Vec<Volume>,
    opened: BTreeSet<PathBuf>,
}

/// The paths that a drill has opened.
#[derive(Default)]
pub(super) struct UsedPaths {
    read: BTreeSet<PathBuf>,
    written: BTreeSet<PathBuf>,
    /// The end of what the services have appended to their log files.
    new_log_lines: String,
    /// The directories in the node's `/run` in which files were created. A reboot removes them.
    run_dirs: BTreeSet<PathBuf>,
}

impl<'m> Trace<'m> {
    pub(super) fn start(root: &Path, mounts: &'m MountTable, plan: &DrillPlan) -> Result<Self, DrillError> {
        let flags = InitFlags::FAN_CLASS_NOTIF | InitFlags::FAN_CLOEXEC | InitFlags::FAN_NONBLOCK;
        let access = EventFFlags::O_RDONLY | EventFFlags::O_NONBLOCK | EventFFlags::O_LARGEFILE;
        let events = Fanotify::init(flags, access).context("trace the files of the copy")?;
        let root = Dir::open_unconfined(root)
            .and_then(|root| root.open_file())
            .context("open the root of the copy")?;
        for (index, mount) in mounts.local.iter().enumerate() {
            let relative = Path::new(".").join(mount.point.strip_prefix("/").unwrap_or(&mount.point));
            let scope =
                MarkFlags::FAN_MARK_ADD | MarkFlags::FAN_MARK_FILESYSTEM | MarkFlags::FAN_MARK_ONLYDIR;
            let marked =
                events.mark(scope, MaskFlags::FAN_OPEN | MaskFlags::FAN_ONDIR, &root, Some(&relative));
            // Any other mount may be a single file, or absent from the copy.
            if index == 0 {
                marked.context("trace the files of the copy")?;
            }
        }
        Ok(Self { events, mounts, volumes: container_volumes(plan), opened: BTreeSet::new() })
    }

    /// Reads the pending events, but not indefinitely.
    pub(super) fn collect(&mut self) {
        for batch in std::iter::from_fn(|| self.events.read_events().ok()).take(32) {
            let paths = batch.iter().filter_map(|event| descriptor_path(&event.fd()?).read_link().ok());
            let paths = paths.flat_map(|path| {
                let on_node = |volume: &Volume| {
                    let inside = path.strip_prefix(volume.target()).ok()?;
                    Some(volume.host_path()?.components().chain(inside.components()).collect())
                };
                let sources: Vec<PathBuf> = self.volumes.iter().filter_map(on_node).collect();
                sources.into_iter().chain([path])
            });
            for path in paths.filter(|path| path.to_str().is_some() && self.mounts.is_copied(path)) {
                if self.opened.len() < PATHS_MAX {
                    self.opened.insert(path);
                }
            }
        }
    }

    pub(super) fn finish(self, scratch: &Dir) -> UsedPaths {
        UsedPaths::classify(self.opened, self.mounts, scratch)
    }
}

/// The entries of a directory, without those that have disappeared.
fn list_entries(dir: &Dir) -> impl Iterator<Item = (std::ffi::OsString, DirEntry)> {
    let names = dir.list_names().into_iter().flatten().flatten();
    names.filter_map(|(name, _)| dir.entry(&name).ok().map(|entry| (name, entry)))
}

/// The end of what was appended to the log file `path`, whose version in the upper layer is `upper`.
fn read_new_lines(path: &Path, upper: &DirEntry) -> Option<String> {
    let is_log = path.starts_with("/var/log") || path.extension().is_some_and(|end| end == "log");
    let mut file = is_log.then(|| upper.open_file().ok())??;
    let (now, dir) = (file.metadata().ok()?, upper.parent_dir());
    // A user who can write to a directory can give a private file of root's the name of a log.
    if dir.is_shared() && now.uid() == 0 && now.mode() & 0o004 == 0 {
        return None;
    }
    let before = confined::find_entry(path).map_or(0, |entry| entry.metadata().len());
    file.seek(SeekFrom::Start(before.max(now.len().saturating_sub(LOG_BYTES_MAX)))).ok()?;
    let mut bytes = Vec::new();
    file.take(LOG_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn container_volumes(plan: &DrillPlan) -> Vec<Volume> {
    let lists = plan.steps.iter().filter_map(|step| match step {
        DrillStep::Resource { instance, .. } => {
            instance.parameters.get(instance.kind.facts().container?.volumes)
        }
        _ => None,
    });
    let items = lists.flat_map(|list| if let Value::List(items) = list { items.as_slice() } else { &[] });
    items.filter_map(|item| item.parse().ok()).collect()
}

impl UsedPaths {
    fn classify(opened: BTreeSet<PathBuf>, mounts: &MountTable, scratch: &Dir) -> Self {
        let mut used = Self::default();
        if let Ok(run) = scratch.descend("run") {
            used.add_run_dirs(&run, Path::new("/run"));
        }
        for (index, mount) in mounts.local.iter().enumerate() {
            if let Ok(upper) = scratch.descend(format!("{index}/upper")) {
                used.add_sockets(&upper, &mount.point);
            }
        }
        for path in opened.into_iter().filter_map(replace_bytecode_with_source) {
            // The upper layer of a single file is a mount point.
            let find = |upper: PathBuf| {
                scratch.descend(upper.parent()?).ok()?.entry_or_mount(upper.file_name()?).ok()
            };
            match mounts.upper_path(&path).and_then(find).filter(|upper| upper.metadata().is_file()) {
                Some(upper) => {
                    used.new_log_lines.extend(read_new_lines(&path, &upper));
                    used.written.insert(path);
                }
                // Anything else that the node lacks was temporary.
                None if confined::find_entry(&path).is_ok() && !path.starts_with(CNI_STATE_DIR) => {
                    used.read.insert(path);
                }
                None => {}
            }
        }
        used
    }

    fn add_run_dirs(&mut self, copy: &Dir, dir: &Path) {
        for (name, entry) in list_entries(copy) {
            let (path, kind) = (dir.join(name), entry.metadata().file_type());
            if kind.is_symlink() || path.starts_with("/run/systemd") || path.to_str().is_none() {
                continue;
            }
            match entry.into_dir() {
                Ok(below) if path.iter().count() <= DEPTH_MAX && Dir::open(&path).is_ok() => {
                    self.add_run_dirs(&below, &path);
                }
                Ok(_) => {}
                Err(_) => drop(self.run_dirs.insert(dir.to_owned())),
            }
        }
    }

    /// A Unix socket is created without being opened.
    fn add_sockets(&mut self, upper: &Dir, dir: &Path) {
        for (name, entry) in list_entries(upper) {
            let path = dir.join(name);
            if entry.metadata().file_type().is_socket() && path.to_str().is_some() {
                self.written.insert(path);
            } else if let Some(below) = entry.into_dir().ok().filter(|_| path.iter().count() <= DEPTH_MAX) {
                self.add_sockets(&below, &path);
            }
        }
    }

    pub(super) fn footprint(&self) -> Footprint {
        let existing_dir =
            |path: &PathBuf| path.ancestors().skip(1).find(|dir| dir.is_dir()).map(Path::to_owned);
        let written: BTreeSet<PathBuf> = self.written.iter().filter_map(existing_dir).collect();
        // A symbolic link is not opened. Replacing one changes its directory, which is usually above the target.
        let read = self.read.iter().flat_map(|path| path.ancestors()).chain(OVERRIDES.iter().map(Path::new));
        let is_busy =
            |path: &&Path| written.contains(*path) || BUSY_DIRS.iter().any(|dir| *path == Path::new(dir));
        let (mut traversed, read): (BTreeSet<&Path>, BTreeSet<&Path>) = read.partition(is_busy);
        traversed.extend(
            self.written.iter().flat_map(|path| path.ancestors()).filter(|path| !read.contains(path)),
        );
        traversed.extend(self.run_dirs.iter().map(PathBuf::as_path));
        let owned = |paths: BTreeSet<&Path>| paths.into_iter().map(Path::to_owned).collect();
        let (read, traversed) = (owned(read), owned(traversed));
        Footprint { read, traversed, written: written.into_iter().collect(), ..Footprint::default() }
    }

    pub(super) fn digests(&self) -> BTreeMap<PathBuf, String> {
        let digest = |path: &PathBuf| {
            let bytes = confined::read_file(path, DIGEST_BYTES_MAX).ok()?;
            Some((path.clone(), blake3::hash(&bytes).to_hex()[..16].to_owned()))
        };
        let shared = self.read.iter().filter(|path| NODE_SPECIFIC.iter().all(|own| **path != Path::new(own)));
        shared.filter_map(digest).collect()
    }

    pub(super) fn new_log_lines(&self) -> String {
        self.new_log_lines.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    fn read_logs(scratch: &Path, opened: &[&str]) -> String {
        let mounts = MountTable::parse("/dev/vda / ext4 rw 0 0", &BTreeSet::new());
        let opened = opened.iter().map(|name| Path::new("/var/log/drilled").join(name)).collect();
        UsedPaths::classify(opened, &mounts, &Dir::open(scratch).unwrap()).new_log_lines()
    }

    #[test]
    fn log_is_not_read_through_a_link_in_the_upper_layer() {
        let (scratch, node) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let logs = scratch.path().join("0/upper/var/log/drilled");
        fs::create_dir_all(&logs).and_then(|()| fs::write(logs.join("main"), "started\n")).unwrap();
        fs::write(node.path().join("db.conf"), "secret\n").unwrap();
        symlink(node.path(), logs.join("old")).unwrap();
        symlink(node.path().join("db.conf"), logs.join("last")).unwrap();
        assert_eq!(read_logs(scratch.path(), &["main", "old/db.conf", "last"]), "started\n");
    }

    #[test]
    #[ignore = "cargo xtask test"]
    fn private_file_of_root_in_a_directory_of_the_service_is_no_log() {
        let scratch = tempfile::tempdir().unwrap();
        let logs = scratch.path().join("0/upper/var/log/drilled");
        fs::create_dir_all(&logs).unwrap();
        for (name, owner, mode) in [("own", 65_534, 0o600), ("public", 0, 0o644), ("renamed", 0, 0o600)] {
            fs::write(logs.join(name), format!("{name} ")).unwrap();
            fs::set_permissions(logs.join(name), fs::Permissions::from_mode(mode)).unwrap();
            std::os::unix::fs::chown(logs.join(name), Some(owner), None).unwrap();
        }
        std::os::unix::fs::chown(&logs, Some(65_534), None).unwrap();
        assert_eq!(read_logs(scratch.path(), &["own", "public", "renamed"]), "own public ");
    }
}
