//! Maps the paths in a `keepalived.conf` to files on this machine.

use std::path::{Path, PathBuf};

const CONFIG_DIRECTORY: &str = "/etc/keepalived";

/// The directory of the main file, which stands for `/etc/keepalived` if it is a copy.
#[derive(Debug, Clone)]
pub(super) enum Location {
    /// The file is imported alone. Paths refer to this machine, unless only this directory has a `keepalived.conf`.
    Alone(PathBuf),
    /// Each host has its own copy. The files of this machine belong to at most one of them.
    Copy(PathBuf),
}

impl Location {
    pub(super) fn new(variant: fn(PathBuf) -> Self, directory: &Path) -> Self {
        variant(std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned()))
    }

    pub(super) fn directory(&self) -> &Path {
        let (Self::Alone(directory) | Self::Copy(directory)) = self;
        directory
    }

    /// The path or pattern under which this machine has the host's file.
    pub(super) fn map_path(&self, path: &str) -> PathBuf {
        let (path, directory) = (Path::new(path), self.directory());
        let has_main_file = |directory: &Path| directory.join("keepalived.conf").exists();
        let is_original = match self {
            Self::Alone(_) => {
                path.exists() || has_main_file(CONFIG_DIRECTORY.as_ref()) || !has_main_file(directory)
            }
            Self::Copy(_) => false,
        };
        match path.strip_prefix(CONFIG_DIRECTORY) {
            Ok(rest) if !is_original && !path.starts_with(directory) => directory.join(rest),
            _ => path.to_owned(),
        }
    }

    /// Whether an absolute path, or an absolute symbolic link in it, leads out of the host's copy.
    pub(super) fn leaves_copy(&self, path: &Path) -> bool {
        let Self::Copy(copy) = self else { return false };
        let is_outside = |path: &Path| path.is_absolute() && !path.starts_with(copy);
        let mut inner = path.ancestors().take_while(|part| part != copy);
        is_outside(path) || inner.any(|part| part.read_link().is_ok_and(|target| is_outside(&target)))
    }
}
