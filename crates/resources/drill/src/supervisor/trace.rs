//! Records the files and directories that the copy opens, with fanotify on its overlays.

use crate::error::{Context as _, DrillError};
use crate::mount_table::MountTable;
use model::catalogue::Feature;
use model::desired::{Value, Volume};
use nix::sys::fanotify::{EventFFlags, Fanotify, InitFlags, MarkFlags, MaskFlags};
use resource_api::drill::{DrillPlan, DrillStep, Footprint};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileTypeExt as _;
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

const DIGEST_BYTES_MAX: u64 = 16 << 20;
const LOG_BYTES_MAX: u64 = 2 << 10;

pub(super) struct Trace<'m> {
    events: Fanotify,
    mounts: &'m MountTable,
    /// The volumes of the containers, which open files under other paths.
    volumes: Vec<Volume>,
    opened: BTreeSet<PathBuf>,
}

/// The paths that a drill has opened.
pub(super) struct UsedPaths {
    read: BTreeSet<PathBuf>,
    /// Each with its location in the upper layer.
    written: BTreeMap<PathBuf, PathBuf>,
    /// The directories in the node's `/run` in which files were created. A reboot removes them.
    run_dirs: BTreeSet<PathBuf>,
}

impl<'m> Trace<'m> {
    pub(super) fn start(root: &Path, mounts: &'m MountTable, plan: &DrillPlan) -> Result<Self, DrillError> {
        let flags = InitFlags::FAN_CLASS_NOTIF | InitFlags::FAN_CLOEXEC | InitFlags::FAN_NONBLOCK;
        let access = EventFFlags::O_RDONLY | EventFFlags::O_NONBLOCK | EventFFlags::O_LARGEFILE;
        let events = Fanotify::init(flags, access).context("trace the files of the copy")?;
        let root = File::open(root).context("open the root of the copy")?;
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
            let paths = batch
                .iter()
                .filter_map(|event| fs::read_link(format!("/proc/self/fd/{}", event.fd()?.as_raw_fd())).ok());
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

    pub(super) fn finish(self, scratch_dir: &Path) -> UsedPaths {
        let mut used =
            UsedPaths { read: BTreeSet::new(), written: BTreeMap::new(), run_dirs: BTreeSet::new() };
        used.add_run_dirs(&scratch_dir.join("run"), Path::new("/run"));
        for (index, mount) in self.mounts.local.iter().enumerate() {
            used.add_sockets(&scratch_dir.join(index.to_string()).join("upper"), &mount.point);
        }
        // Python writes these files only if it can.
        for path in self.opened.into_iter().filter(|path| path.iter().all(|part| part != "__pycache__")) {
            let upper = self.mounts.upper_path(&path).map(|upper| scratch_dir.join(upper));
            match upper.filter(|upper| upper.symlink_metadata().is_ok_and(|file| file.is_file())) {
                Some(upper) => drop(used.written.insert(path, upper)),
                // Anything else that the node lacks was temporary.
                None if path.symlink_metadata().is_ok() && !path.starts_with(CNI_STATE_DIR) => {
                    used.read.insert(path);
                }
                None => {}
            }
        }
        used
    }
}

fn container_volumes(plan: &DrillPlan) -> Vec<Volume> {
    let lists = plan.steps.iter().filter_map(|step| match step {
        DrillStep::Resource { instance, .. } if instance.kind.has(Feature::Container) => {
            instance.parameters.get("volumes")
        }
        _ => None,
    });
    let items = lists.flat_map(|list| if let Value::List(items) = list { items.as_slice() } else { &[] });
    items.filter_map(|item| item.parse().ok()).collect()
}

impl UsedPaths {
    fn add_run_dirs(&mut self, copy: &Path, dir: &Path) {
        for entry in fs::read_dir(copy).into_iter().flatten().flatten() {
            let path = dir.join(entry.file_name());
            match entry.file_type() {
                Ok(kind)
                    if kind.is_symlink() || path.starts_with("/run/systemd") || path.to_str().is_none() => {}
                Ok(kind) if !kind.is_dir() => drop(self.run_dirs.insert(dir.to_owned())),
                Ok(_) if path.is_dir() => self.add_run_dirs(&entry.path(), &path),
                _ => {}
            }
        }
    }

    /// A Unix socket is created without being opened.
    fn add_sockets(&mut self, upper: &Path, dir: &Path) {
        for entry in fs::read_dir(upper).into_iter().flatten().flatten() {
            let path = dir.join(entry.file_name());
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => self.add_sockets(&entry.path(), &path),
                Ok(kind) if kind.is_socket() && path.to_str().is_some() => {
                    self.written.insert(path, entry.path());
                }
                _ => {}
            }
        }
    }

    pub(super) fn footprint(&self) -> Footprint {
        let existing_dir =
            |path: &PathBuf| path.ancestors().skip(1).find(|dir| dir.is_dir()).map(Path::to_owned);
        let written: BTreeSet<PathBuf> = self.written.keys().filter_map(existing_dir).collect();
        // A symbolic link is not opened. Replacing one changes its directory, which is usually above the target.
        let read = self.read.iter().flat_map(|path| path.ancestors()).chain(OVERRIDES.iter().map(Path::new));
        let is_busy =
            |path: &&Path| written.contains(*path) || BUSY_DIRS.iter().any(|dir| *path == Path::new(dir));
        let (mut traversed, read): (BTreeSet<&Path>, BTreeSet<&Path>) = read.partition(is_busy);
        traversed.extend(
            self.written.keys().flat_map(|path| path.ancestors()).filter(|path| !read.contains(path)),
        );
        traversed.extend(self.run_dirs.iter().map(PathBuf::as_path));
        let owned = |paths: BTreeSet<&Path>| paths.into_iter().map(Path::to_owned).collect();
        let (read, traversed) = (owned(read), owned(traversed));
        Footprint { read, traversed, written: written.into_iter().collect(), ..Footprint::default() }
    }

    pub(super) fn digests(&self) -> BTreeMap<PathBuf, String> {
        let digest = |path: &PathBuf| {
            path.metadata().ok().filter(|file| file.is_file() && file.len() <= DIGEST_BYTES_MAX)?;
            Some((path.clone(), blake3::hash(&fs::read(path).ok()?).to_hex()[..16].to_owned()))
        };
        let shared = self.read.iter().filter(|path| NODE_SPECIFIC.iter().all(|own| **path != Path::new(own)));
        shared.filter_map(digest).collect()
    }

    /// The end of what the services have appended to their log files.
    pub(super) fn new_log_lines(&self) -> String {
        let tail = |(path, upper): (&PathBuf, &PathBuf)| {
            let is_log = path.starts_with("/var/log") || path.extension().is_some_and(|end| end == "log");
            let mut file = File::open(upper).ok().filter(|_| is_log)?;
            let (before, now) = (path.metadata().map_or(0, |file| file.len()), file.metadata().ok()?.len());
            file.seek(SeekFrom::Start(before.max(now.saturating_sub(LOG_BYTES_MAX)))).ok()?;
            let mut bytes = Vec::new();
            file.take(LOG_BYTES_MAX).read_to_end(&mut bytes).ok()?;
            Some(String::from_utf8_lossy(&bytes).into_owned())
        };
        self.written.iter().filter_map(tail).collect()
    }
}
