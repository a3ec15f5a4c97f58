//! Examines the files that a service uses, in the same way on its owner and on a standby. A service chooses these paths,
//! so their content is read through `confined`. All functions block.

use execution::observation::files::FileContent;
use execution::observation::network::find_named_backends;
use model::stored::{ClusterState, PackageVersion};
use std::collections::{BTreeSet, HashMap};
use std::fs::Metadata;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A larger file is no configuration.
const CONTENT_BYTES_MAX: usize = 1 << 20;

/// The paths that are taken from one text.
const NAMED_PATHS_MAX: usize = 256;

/// The names in a directory that are compared.
const ENTRIES_MAX: usize = 4_096;

/// The ends of the names that editors and package managers leave in a directory, and that services do not include.
const BACKUP_SUFFIXES: [&str; 9] =
    ["~", ".bak", ".dpkg-dist", ".dpkg-old", ".old", ".orig", ".rpmnew", ".rpmsave", ".ucf-dist"];

const ACL_ATTRIBUTE: &str = "system.posix_acl_access";

/// The permission bits of other users. Those of the group and the owner are three and six bits higher.
const READ_BIT: u32 = 0o4;
const SEARCH_BIT: u32 = 0o1;

/// The results that stay valid until a file changes. Each pass keeps only those that it has used.
#[derive(Default)]
pub(crate) struct FileCache(HashMap<PathBuf, CachedFile>);

struct CachedFile {
    /// The inode number and the change time.
    stamp: (u64, i64, i64),
    is_dir: bool,
    /// `None` until it has been looked up.
    package: Option<Option<PackageVersion>>,
    content: Option<Arc<Content>>,
}

/// A file or directory that exists.
pub(crate) struct FileFacts {
    pub(crate) is_dir: bool,
    /// The package that [`FilePass::look_up_packages`] has found.
    pub(crate) package: Option<PackageVersion>,
}

/// The facts that follow from the bytes of a file.
#[derive(Default)]
pub(crate) struct Content {
    /// `None` for a file that is not compared.
    pub(crate) compared: Option<FileContent>,
    pub(crate) backends: BTreeSet<SocketAddr>,
    pub(crate) named_paths: BTreeSet<PathBuf>,
}

/// The IDs that give a user access to a file.
struct Credentials {
    user_id: u32,
    group_ids: BTreeSet<u32>,
}

/// One look at the node, in which each path is examined once.
pub(crate) struct FilePass<'c> {
    cache: &'c mut FileCache,
    previous: FileCache,
    inspection: drill::Inspection,
    local_dirs: HashMap<PathBuf, bool>,
    metadata: HashMap<PathBuf, Option<Metadata>>,
    users: HashMap<String, Option<Arc<Credentials>>>,
}

impl<'c> FilePass<'c> {
    pub(crate) fn new(cache: &'c mut FileCache, state: &ClusterState) -> Self {
        let resources = state.spec.groups.iter().flat_map(|group| &group.resources);
        let mounts =
            resources.flat_map(|resource| resource.mounted_directories()).map(PathBuf::from).collect();
        let (previous, inspection) = (std::mem::take(cache), drill::Inspection::new(&mounts));
        Self {
            cache,
            previous,
            inspection,
            local_dirs: HashMap::new(),
            metadata: HashMap::new(),
            users: HashMap::new(),
        }
    }

    /// Returns `None` if the path does not exist, and fails if it is not on one of the node's own disks.
    pub(crate) fn inspect_file(&mut self, path: &Path) -> io::Result<Option<FileFacts>> {
        Ok(self
            .find_cached(path)?
            .map(|file| FileFacts { is_dir: file.is_dir, package: file.package.clone().flatten() }))
    }

    fn find_cached(&mut self, path: &Path) -> io::Result<Option<&mut CachedFile>> {
        if !self.cache.0.contains_key(path) {
            let Some(file) = self.read_metadata(path)? else { return Ok(None) };
            let stamp = (file.ino(), file.ctime(), file.ctime_nsec());
            let known = self.previous.0.remove(path).filter(|known| known.stamp == stamp);
            let new = CachedFile { stamp, is_dir: file.is_dir(), package: None, content: None };
            self.cache.0.insert(path.to_owned(), known.unwrap_or(new));
        }
        Ok(self.cache.0.get_mut(path))
    }

    /// A network file system could block, so it is not accessed.
    fn read_metadata(&mut self, path: &Path) -> io::Result<Option<Metadata>> {
        if let Some(known) = self.metadata.get(path) {
            return Ok(known.clone());
        }
        let dir = path.parent().unwrap_or(path);
        let is_local =
            *self.local_dirs.entry(dir.to_owned()).or_insert_with(|| self.inspection.is_on_local_disk(dir));
        let is_plain = is_local && self.inspection.has_local_name(path);
        let found = match is_plain.then(|| path.symlink_metadata()) {
            Some(Ok(file)) if !file.is_symlink() => Some(file),
            _ if is_plain && self.inspection.is_on_local_disk(path) => optional_fs::read_metadata(path)?,
            _ => return Err(io::Error::other("it is not on a disk of this node")),
        };
        Ok(self.metadata.entry(path.to_owned()).or_insert(found).clone())
    }

    /// Follows the symbolic links of a path, unless it leaves the node's own disks.
    pub(super) fn resolve_links(&self, path: &Path) -> Option<PathBuf> {
        self.inspection.resolve(path)
    }

    /// Finds the packages of those files that are new or have changed. After an error, the next pass asks again.
    pub(crate) fn look_up_packages<'p>(
        &mut self,
        paths: impl Iterator<Item = &'p PathBuf>,
    ) -> Result<(), packages::DatabaseError> {
        let is_new =
            |path: &&PathBuf| matches!(self.find_cached(path), Ok(Some(CachedFile { package: None, .. })));
        let new: BTreeSet<PathBuf> = paths.filter(is_new).cloned().collect();
        if new.is_empty() {
            return Ok(());
        }
        let (database, errors) = packages::Packages::read(Path::new("/"));
        let mut owners = errors.into_iter().next().map_or_else(|| database.file_owners(&new), Err)?;
        for (path, file) in self.cache.0.iter_mut().filter(|(path, _)| new.contains(*path)) {
            file.package = Some(owners.remove(path).map(|owner| owner.package));
        }
        Ok(())
    }

    pub(crate) fn read_content(&mut self, path: &Path) -> io::Result<Arc<Content>> {
        let file = self.find_cached(path)?.ok_or(io::ErrorKind::NotFound)?;
        match &file.content {
            Some(content) => Ok(content.clone()),
            None => Ok(file.content.insert(Arc::new(Content::read(path)?)).clone()),
        }
    }

    /// False only if the mode of the file, or of a directory above it, certainly denies the user access.
    pub(crate) fn is_readable(&mut self, path: &Path, user: Option<&str>) -> bool {
        let look_up = |name: &str| Credentials::look_up(name).map(Arc::new);
        let user =
            user.and_then(|name| self.users.entry(name.to_owned()).or_insert_with(|| look_up(name)).clone());
        let Some(user) = user else { return true };
        let has_acl = |path: &Path| rustix::fs::getxattr(path, ACL_ATTRIBUTE, &mut [0_u8; 0][..]).is_ok();
        path.ancestors().zip(std::iter::once(READ_BIT).chain(std::iter::repeat(SEARCH_BIT))).all(
            |(path, bit)| {
                !matches!(self.read_metadata(path), Ok(Some(file)) if !user.has_permission(&file, bit))
                    || has_acl(path)
            },
        )
    }
}

impl Credentials {
    fn look_up(name: &str) -> Option<Self> {
        let (ids, groups) = (process::local_account(name)?.ids, std::fs::read_to_string("/etc/group").ok()?);
        let supplementary = groups.lines().filter_map(|line| {
            let mut fields = line.split(':').skip(2);
            let id = fields.next()?.parse().ok()?;
            fields.next()?.split(',').any(|member| member == name).then_some(id)
        });
        Some(Self { user_id: ids.uid, group_ids: supplementary.chain([ids.gid]).collect() })
    }

    fn has_permission(&self, file: &Metadata, bit: u32) -> bool {
        let shift = match file.uid() == self.user_id {
            true => 6,
            false if self.group_ids.contains(&file.gid()) => 3,
            false => 0,
        };
        file.mode() & bit << shift != 0
    }
}

impl Content {
    fn read(path: &Path) -> io::Result<Self> {
        let entry = confined::find_entry(path)?;
        if entry.metadata().is_dir() {
            let names = entry.into_dir()?.list_names()?.take(ENTRIES_MAX).collect::<io::Result<Vec<_>>>()?;
            let mut names = Vec::from_iter(names.iter().map(|(name, _)| name.to_string_lossy()));
            names.retain(|name| {
                !name.starts_with('.') && !BACKUP_SUFFIXES.iter().any(|end| name.ends_with(end))
            });
            names.sort();
            let compared = Some(FileContent::Directory(compute_digest(names.join("/").as_bytes())));
            return Ok(Self { compared, ..Self::default() });
        }
        match entry.metadata().is_file() && entry.metadata().len() <= CONTENT_BYTES_MAX as u64 {
            true => Ok(Self::from_bytes(path, &entry.read_bytes(CONTENT_BYTES_MAX)?)),
            false => Ok(Self::default()),
        }
    }

    fn from_bytes(path: &Path, bytes: &[u8]) -> Self {
        let named = path.to_str().and_then(|path| path.parse().ok());
        if let Some(validity) = named.and_then(|path| group_files::read_validity(&path, bytes)) {
            return Self { compared: Some(FileContent::Certificate(validity)), ..Self::default() };
        }
        // Each node may have its own keys and its own trust store.
        let text = String::from_utf8_lossy(bytes);
        match text.contains('\0') || text.contains("-----BEGIN ") {
            true => Self::default(),
            false => Self {
                compared: Some(FileContent::Text(compute_digest(bytes))),
                backends: find_named_backends(&text),
                named_paths: find_named_paths(&text),
            },
        }
    }
}

/// The first absolute paths in a configuration file or a command line, outside comments.
pub(super) fn find_named_paths(text: &str) -> BTreeSet<PathBuf> {
    let is_separator = |c: char| c.is_whitespace() || "\0\"'(),:;<=>".contains(c);
    let words =
        text.lines().filter_map(|line| line.split('#').next()).flat_map(|line| line.split(is_separator));
    let paths = words.filter(|word| word.starts_with('/') && !word.starts_with("//") && !word.contains(".."));
    paths.take(NAMED_PATHS_MAX).map(PathBuf::from).collect()
}

fn compute_digest(bytes: &[u8]) -> u64 {
    execution::digest::to_short_digest(blake3::Hasher::new().update(bytes))
}
