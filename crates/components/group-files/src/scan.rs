//! Reads the files within the listed paths, on a node or in a source tree.
//!
//! Sockets, FIFOs, devices and the ignored names do not exist for this crate: they are neither read nor removed.

use crate::access::Access;
use crate::accounts::Accounts;
use crate::archive::{Archive, CONTENT_BYTES_MAX, Content, ENTRIES_MAX, Entry, to_absolute};
use crate::directories::{open_dir, open_entry};
use crate::error::{Context as _, FilesError};
use model::AbsolutePath;
use model::desired::FileScope;
use rustix::fs::{AtFlags, Dir, FileType, fstat, readlinkat, statat};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The name prefix of the files that an installation has not renamed yet.
pub(crate) const TEMP_PREFIX: &str = ".steadfast-new.";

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
    matches!(name, b".git" | b".certbot.lock") || is_swap_file || name.starts_with(TEMP_PREFIX.as_bytes())
}

/// The entries within the listed paths.
pub(crate) struct Scan<'a> {
    pub(crate) archive: Archive,
    /// The temporary files of an interrupted installation.
    pub(crate) leftovers: Vec<PathBuf>,
    /// The entries that do not exist for this crate.
    pub(crate) ignored: Vec<PathBuf>,
    /// The first entry that an archive cannot have. It is left alone.
    unsupported: Option<PathBuf>,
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
            unsupported: None,
            bytes_left: 2 * CONTENT_BYTES_MAX,
            accounts,
        };
        for root in scope.roots().iter().map(AbsolutePath::as_path) {
            let mut parent = None;
            for ancestor in root.ancestors().skip(1) {
                let actual = base.join(ancestor.strip_prefix("/").unwrap_or(ancestor));
                let dir = match open_dir(&actual) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                    dir => dir.context("open", &actual)?,
                };
                let access = Access::read(&dir, &fstat(&dir).context("read", &actual)?, accounts);
                scan.archive.entries.extend(
                    to_absolute(ancestor).map(|path| (path, Entry { content: Content::Directory, access })),
                );
                parent.get_or_insert(dir);
            }
            parent.map_or(Ok(()), |parent| scan.add_entry(&parent, root, 0))?;
        }
        Ok(scan)
    }

    fn add_entry(&mut self, dir: &OwnedFd, path: &Path, depth: usize) -> Result<(), FilesError> {
        if self.archive.entries.len() > LOCAL_ENTRIES_MAX {
            return Err(FilesError::TooManyEntries);
        }
        let name = path.file_name().unwrap_or_default();
        let stat = match statat(dir, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => return Ok(()),
            stat => stat.context("read", path)?,
        };
        let key = to_absolute(path).filter(|_| depth <= DEPTH_MAX);
        match (FileType::from_raw_mode(stat.st_mode), key) {
            (FileType::Symlink, Some(key)) => match readlinkat(dir, name, Vec::new())
                .context("read", path)?
                .into_string()
            {
                Ok(target) => self.insert(key, Content::Link(target), Access::of_link(&stat, self.accounts)),
                Err(_) => drop(self.unsupported.get_or_insert_with(|| path.to_owned())),
            },
            (FileType::Directory | FileType::RegularFile, Some(key)) => {
                self.add_open_entry(open_entry(dir, name).context("open", path)?, key, depth)?;
            }
            (_, None) => drop(self.unsupported.get_or_insert_with(|| path.to_owned())),
            (_, Some(_)) => self.ignored.push(path.to_owned()),
        }
        Ok(())
    }

    fn add_open_entry(&mut self, file: OwnedFd, key: AbsolutePath, depth: usize) -> Result<(), FilesError> {
        let path = &key.to_path_buf();
        let stat = fstat(&file).context("read", path)?;
        let access = Access::read(&file, &stat, self.accounts);
        if FileType::from_raw_mode(stat.st_mode) != FileType::Directory {
            let content = self.read_file(file, stat.st_size).context("read", path)?;
            self.insert(key, content, access);
            return Ok(());
        }
        self.insert(key, Content::Directory, access);
        for entry in Dir::read_from(&file).context("list", path)? {
            let entry = entry.context("list", path)?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if name.as_bytes().starts_with(TEMP_PREFIX.as_bytes()) {
                self.leftovers.push(path.join(name));
            } else if is_ignored(name) {
                self.ignored.push(path.join(name));
            } else if name != "." && name != ".." {
                self.add_entry(&file, &path.join(name), depth + 1)?;
            }
        }
        Ok(())
    }

    fn read_file(&mut self, file: OwnedFd, size: i64) -> io::Result<Content> {
        let (limit, mut bytes) = (self.bytes_left.min(CONTENT_BYTES_MAX), Vec::new());
        if usize::try_from(size).is_ok_and(|size| size <= limit)
            && std::fs::File::from(file).take(limit as u64 + 1).read_to_end(&mut bytes)? <= limit
        {
            self.bytes_left -= bytes.len();
            return Ok(Content::File(bytes));
        }
        Ok(Content::Unread)
    }

    fn insert(&mut self, path: AbsolutePath, content: Content, access: Access) {
        self.archive.entries.insert(path, Entry { content, access });
    }
}

/// Reads the files that a source tree has for the paths of `scope`, and checks that they can be published.
pub fn capture_tree(base: &Path, scope: &FileScope) -> Result<Archive, FilesError> {
    let accounts = Accounts::read();
    let Scan { archive, unsupported, .. } = Scan::run(base, scope, &accounts)?;
    if archive.entries_in(scope).next().is_none() {
        return Err(FilesError::Empty(base.to_owned()));
    }
    unsupported.map_or_else(
        || archive.check_limits().map(|()| archive),
        |path| Err(FilesError::UnsupportedName(path)),
    )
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
    let mut pending: Vec<PathBuf> = scope.roots().iter().map(AbsolutePath::to_path_buf).collect();
    let mut hasher = DefaultHasher::new();
    for _ in 0..LOCAL_ENTRIES_MAX {
        let Some(path) = pending.pop() else { return Some(hasher.finish()) };
        let Ok(stat) = path.symlink_metadata() else { continue };
        let changed =
            Duration::new(u64::try_from(stat.ctime()).ok()?, u32::try_from(stat.ctime_nsec()).ok()?);
        // A time in the future is from before a step of the clock.
        if (settled..settled + 2 * TIMESTAMP_GRANULARITY).contains(&changed) {
            return None;
        }
        (&path, stat.ino(), stat.size(), changed).hash(&mut hasher);
        if stat.is_dir() {
            let entries = path.read_dir().ok()?.flatten().filter(|entry| !is_ignored(&entry.file_name()));
            pending.extend(entries.map(|entry| entry.path()));
        }
    }
    None
}
