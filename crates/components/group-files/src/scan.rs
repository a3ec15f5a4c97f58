//! Reads the files within the listed paths, on a node or in a source tree.
//!
//! Sockets, FIFOs, devices, mounted file systems and the ignored names do not exist for this crate: they are neither
//! read nor removed.

use crate::access::Access;
use crate::accounts::Accounts;
use crate::archive::{Archive, CONTENT_BYTES_MAX, Content, ENTRIES_MAX, Entry, to_absolute};
use crate::directories::find_root;
use crate::error::{Context as _, FilesError};
use confined::{Dir, DirEntry, Refusal, if_found};
use model::AbsolutePath;
use model::desired::FileScope;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The name prefix of the files that an installation has not renamed yet.
pub(crate) const TEMP_PREFIX: &str = ".steadfast-new.";

/// The directory for replaced files that are too large to be copied.
pub(crate) const KEPT_DIR: &str = ".steadfast-kept";

/// The maximum number of directory levels below a listed path.
pub(crate) const DEPTH_MAX: usize = 64;

/// A node may have more entries than can be published, which an installation then removes.
const LOCAL_ENTRIES_MAX: usize = 10 * ENTRIES_MAX;

/// A file whose change time is this recent may change again without getting another.
const TIMESTAMP_GRANULARITY: Duration = Duration::from_secs(1);

/// Whether a name belongs to git, to a running certbot or editor, or to an installation.
pub(crate) fn is_ignored(name: &OsStr) -> bool {
    let name = name.as_bytes();
    let is_swap_file =
        name.starts_with(b".") && [b".swp", b".swo", b".swx"].iter().any(|end| name.ends_with(*end));
    matches!(name, b".git" | b".certbot.lock")
        || is_swap_file
        || name == KEPT_DIR.as_bytes()
        || name.starts_with(TEMP_PREFIX.as_bytes())
}

/// The entries within the listed paths.
pub(crate) struct Scan<'a> {
    pub(crate) archive: Archive,
    /// The temporary files of an interrupted installation.
    pub(crate) leftovers: Vec<PathBuf>,
    /// The entries that do not exist for this crate.
    pub(crate) ignored: Vec<PathBuf>,
    /// The mount points below the listed paths, each with whether it is a directory.
    mount_points: BTreeMap<PathBuf, bool>,
    /// The first reason why the entries cannot be published.
    unsupported: Option<FilesError>,
    bytes_left: usize,
    accounts: &'a Accounts,
}

impl<'a> Scan<'a> {
    /// Reads the paths of `scope` below `base`, which is `/` for the files of the node.
    pub(crate) fn run(base: &Path, scope: &FileScope, accounts: &'a Accounts) -> Result<Self, FilesError> {
        let archive = Archive { scope: scope.clone(), ..Archive::default() };
        let mut scan = Self {
            archive,
            leftovers: Vec::new(),
            ignored: Vec::new(),
            mount_points: BTreeMap::new(),
            unsupported: None,
            bytes_left: 2 * CONTENT_BYTES_MAX,
            accounts,
        };
        for root in scope.roots().iter().map(AbsolutePath::as_path) {
            let actual = |path: &Path| base.join(path.strip_prefix("/").unwrap_or(path));
            for ancestor in root.ancestors().skip(1) {
                let actual = actual(ancestor);
                let Some(dir) = if_found(Dir::open(&actual)).context("open", &actual)? else { break };
                let access = scan.read_dir_access(&dir).context("read", &actual)?;
                scan.archive.entries.extend(
                    to_absolute(ancestor).map(|path| (path, Entry { content: Content::Directory, access })),
                );
            }
            scan.add_entry(find_root(&actual(root)), root, 0)?;
        }
        Ok(scan)
    }

    /// The paths within `scope` that differ from `other`, except for mount points and what they cover.
    pub(crate) fn find_differences(&self, other: &Archive, scope: &FileScope) -> Vec<AbsolutePath> {
        let mut paths = self.archive.differences(other, scope);
        paths.retain(|path| path.as_path().ancestors().all(|above| !self.mount_points.contains_key(above)));
        paths
    }

    /// A mount point that covers contents of `archive`, which the node therefore does not have.
    pub(crate) fn find_covering_mount(&self, archive: &Archive) -> Option<&Path> {
        self.mount_points.keys().map(PathBuf::as_path).find(|point| {
            archive.entries_in(&archive.scope).any(|(path, entry)| {
                path.as_path().starts_with(point) && (path.as_path() != *point || !entry.is_directory())
            })
        })
    }

    fn add_entry(
        &mut self,
        entry: io::Result<DirEntry>,
        path: &Path,
        depth: usize,
    ) -> Result<(), FilesError> {
        if self.archive.entries.len() > LOCAL_ENTRIES_MAX {
            return Err(FilesError::TooManyEntries);
        }
        let Some(entry) = if_found(entry).context("open", path)? else { return Ok(()) };
        let (kind, key) = (entry.metadata().file_type(), to_absolute(path).filter(|_| depth <= DEPTH_MAX));
        match key {
            Some(key) if kind.is_symlink() => match entry.read_link().context("read", path)?.to_str() {
                Some(target) => {
                    self.insert(
                        key,
                        Content::Link(target.to_owned()),
                        Access::of_link(entry.metadata(), self.accounts),
                    );
                }
                None => self.reject(FilesError::UnsupportedName(path.to_owned())),
            },
            Some(key) if kind.is_dir() => {
                self.add_dir(&entry.into_dir().context("open", path)?, key, depth)?;
            }
            Some(key) if kind.is_file() => drop(if_found(self.add_file(&entry, key)).context("read", path)?),
            Some(_) => self.ignored.push(path.to_owned()),
            None => self.reject(FilesError::UnsupportedName(path.to_owned())),
        }
        Ok(())
    }

    fn add_dir(&mut self, dir: &Dir, key: AbsolutePath, depth: usize) -> Result<(), FilesError> {
        let path = &key.to_path_buf();
        self.insert(key, Content::Directory, self.read_dir_access(dir).context("read", path)?);
        for name in dir.list_names().context("list", path)? {
            let (name, is_directory) = name.context("list", path)?;
            let path = path.join(&name);
            if name.as_bytes().starts_with(TEMP_PREFIX.as_bytes()) {
                self.leftovers.push(path);
            } else if is_ignored(&name) {
                self.ignored.push(path);
            } else {
                match dir.entry(&name) {
                    Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                        self.ignored.push(path.clone());
                        self.mount_points.insert(path, is_directory);
                    }
                    entry => self.add_entry(entry, &path, depth + 1)?,
                }
            }
        }
        Ok(())
    }

    fn read_dir_access(&self, dir: &Dir) -> io::Result<Access> {
        Access::read(&dir.open_file()?, self.accounts)
    }

    fn add_file(&mut self, entry: &DirEntry, key: AbsolutePath) -> io::Result<()> {
        let file = match entry.open_file() {
            Err(source) if matches!(Refusal::from_error(&source), Some(Refusal::ForeignHardLink(_))) => {
                self.reject(FilesError::Io { action: "read", path: key.to_path_buf(), source });
                self.insert(key, Content::Unread, Access::of_link(entry.metadata(), self.accounts));
                return Ok(());
            }
            file => file?,
        };
        let content = match entry.read_open_file(&file, self.bytes_left.min(CONTENT_BYTES_MAX)) {
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Content::Unread,
            bytes => Content::File(bytes.inspect(|bytes| self.bytes_left -= bytes.len())?),
        };
        self.insert(key, content, Access::read(&file, self.accounts)?);
        Ok(())
    }

    fn reject(&mut self, reason: FilesError) {
        self.unsupported.get_or_insert(reason);
    }

    fn insert(&mut self, path: AbsolutePath, content: Content, access: Access) {
        self.archive.entries.insert(path, Entry { content, access });
    }
}

/// Reads the files that a source tree has for the paths of `scope`, and checks that they can be published.
pub fn capture_tree(base: &Path, scope: &FileScope) -> Result<Archive, FilesError> {
    let accounts = Accounts::read()?;
    // The links in this path are the choice of the user who has typed it.
    let resolved = if_found(base.canonicalize()).context("open", base)?;
    let resolved = resolved.ok_or_else(|| FilesError::Empty(base.to_owned()))?;
    let Scan { mut archive, unsupported, mount_points, .. } = Scan::run(&resolved, scope, &accounts)?;
    if archive.entries_in(scope).next().is_none() {
        return Err(FilesError::Empty(base.to_owned()));
    }
    // A node on which the file system is not mounted at the moment must keep its mount point.
    let directories = mount_points.into_iter().filter(|(_, is_directory)| *is_directory);
    for path in directories.filter_map(|(path, _)| to_absolute(&path)) {
        archive.entries.insert(path, Entry { content: Content::Directory, access: Access::of_root(0o755) });
    }
    unsupported.map_or_else(|| archive.check_limits().map(|()| archive), Err)
}

/// Reads this node's files. There may be none.
pub fn capture_node(scope: &FileScope) -> Result<Archive, FilesError> {
    match capture_tree(Path::new("/"), scope) {
        Err(FilesError::Empty(_)) => Ok(Archive { scope: scope.clone(), ..Archive::default() }),
        result => result,
    }
}

/// A hash of the metadata within `scope`, which changes whenever a file does. `None` if that is not certain yet.
pub(crate) fn read_stamp(scope: &FileScope) -> Option<u64> {
    let settled = (SystemTime::now() - TIMESTAMP_GRANULARITY).duration_since(UNIX_EPOCH).ok()?;
    let mut stamp = Stamp { hasher: DefaultHasher::new(), settled, entries_left: LOCAL_ENTRIES_MAX };
    scope.roots().iter().try_for_each(|root| stamp.add_entry(find_root(root.as_path()), 0))?;
    Some(stamp.hasher.finish())
}

struct Stamp {
    hasher: DefaultHasher,
    /// Change times before this one are final.
    settled: Duration,
    entries_left: usize,
}

impl Stamp {
    /// Returns `None` after an error too, so that a scan reports it.
    fn add_entry(&mut self, entry: io::Result<DirEntry>, depth: usize) -> Option<()> {
        self.entries_left = self.entries_left.checked_sub(1)?;
        let entry = match entry {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::CrossesDevices) => {
                error.kind().hash(&mut self.hasher);
                return Some(());
            }
            entry => entry.ok()?,
        };
        let stat = entry.metadata();
        let changed =
            Duration::new(u64::try_from(stat.ctime()).ok()?, u32::try_from(stat.ctime_nsec()).ok()?);
        // A time in the future is from before a step of the clock.
        if (self.settled..self.settled + 2 * TIMESTAMP_GRANULARITY).contains(&changed) {
            return None;
        }
        (entry.display_path(), stat.ino(), stat.size(), changed).hash(&mut self.hasher);
        if stat.is_dir() && depth <= DEPTH_MAX {
            let dir = entry.into_dir().ok()?;
            for name in dir.list_names().ok()? {
                let (name, _) = name.ok()?;
                if !is_ignored(&name) {
                    self.add_entry(dir.entry(name), depth + 1)?;
                }
            }
        }
        Some(())
    }
}
