//! Selects the files that a service needs on every node: its programs, modules, configuration and certificates. Content
//! that it serves, its state and the files that it writes are omitted, and so are the files that describe one node.

use crate::state::{find_service_dir, is_durable_file};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::path::{Path, PathBuf};

/// The files that are kept for one service, of those that it reads and again of those that it writes.
pub(crate) const FILES_MAX: usize = 2_000;

/// The directories of programs and libraries.
const PROGRAM_DIRS: [&str; 8] = [
    "/bin",
    "/sbin",
    "/usr/bin",
    "/usr/libexec",
    "/usr/local/bin",
    "/usr/local/libexec",
    "/usr/local/sbin",
    "/usr/sbin",
];

const CODE_EXTENSIONS: [&str; 12] =
    ["class", "jar", "lua", "node", "php", "pl", "pm", "py", "rb", "sh", "so", "war"];

const CONFIGURATION_EXTENSIONS: [&str; 13] =
    ["cfg", "cnf", "conf", "crt", "env", "ini", "jks", "key", "pem", "properties", "toml", "yaml", "yml"];

/// The entries of `/etc` that describe the node, its users or its trust store, and that any program may read.
const NODE_ENTRIES: [&str; 23] = [
    "adjtime",
    "aliases.db",
    "alternatives",
    "gai.conf",
    "group",
    "gshadow",
    "host.conf",
    "hostname",
    "hosts",
    "ld.so.cache",
    "localtime",
    "machine-id",
    "mailname",
    "nsswitch.conf",
    "passwd",
    "pki/ca-trust",
    "resolv.conf",
    "selinux",
    "shadow",
    "ssl/certs/ca-certificates.crt",
    "steadfast",
    "systemd",
    "timezone",
];

/// How a process has used a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum FileUse {
    Read,
    /// It has listed the directory.
    Listed,
    Written,
    /// It runs the file, or its command line names it.
    Started,
}

impl FileUse {
    /// Whether the use can make a difference to [`UsedFiles`].
    pub(crate) fn is_relevant(self, path: &Path) -> bool {
        let in_etc = path.strip_prefix("/etc").ok();
        let is_shared = path.is_absolute()
            && path.to_str().is_some()
            && is_durable_file(path)
            && find_service_dir(path).is_none()
            && !in_etc.is_some_and(|entry| NODE_ENTRIES.iter().any(|own| entry.starts_with(own)));
        is_shared
            && match self {
                Self::Written | Self::Started => true,
                Self::Read => in_etc.is_some() || is_code_or_configuration(path),
                // A directory such as `conf.d`, whose entries are all included.
                Self::Listed => in_etc.is_some_and(|entry| {
                    let is_trust_store = entry.starts_with("ssl") || entry.starts_with("pki");
                    !is_trust_store
                        && (entry.iter().count() > 1 || entry.extension().is_some_and(|end| end == "d"))
                }),
            }
    }
}

fn is_code_or_configuration(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
    // Browsers also get JavaScript, so only that of a package manager is known to be code.
    let is_module = matches!(extension, "js" | "cjs" | "mjs") && path.iter().any(|dir| dir == "node_modules");
    is_module
        || name.contains(".so.")
        || CODE_EXTENSIONS.contains(&extension)
        || CONFIGURATION_EXTENSIONS.contains(&extension)
        || PROGRAM_DIRS.iter().any(|dir| path.starts_with(dir))
}

/// Python opens a module's cached bytecode instead of its source, and writes that cache only if it can.
pub fn replace_bytecode_with_source(path: PathBuf) -> Option<PathBuf> {
    match path.ancestors().find(|dir| dir.ends_with("__pycache__")) {
        Some(cache) => {
            let (module, _) = path.file_name()?.to_str()?.split_once('.')?;
            Some(cache.with_file_name(format!("{module}.py")))
        }
        None => Some(path),
    }
}

/// The files that one run of a service has used.
#[derive(Debug, Default)]
pub struct UsedFiles {
    read: BTreeSet<PathBuf>,
    written: BTreeSet<PathBuf>,
}

impl UsedFiles {
    /// Records uses, and returns whether one of them is new.
    pub fn add_uses(&mut self, uses: impl IntoIterator<Item = (PathBuf, FileUse)>) -> bool {
        let mut has_changed = false;
        for (path, how) in uses.into_iter().filter(|(path, how)| how.is_relevant(path)) {
            let known = if how == FileUse::Written { &mut self.written } else { &mut self.read };
            has_changed |= known.len() < FILES_MAX && known.insert(path);
        }
        has_changed
    }

    /// The files that the service has read and has not written. A program often writes `NAME.tmp`, and renames it.
    pub fn list_needed(&self) -> BTreeSet<PathBuf> {
        let is_written = |path: &Path| {
            let next = self.written.range::<Path, _>((Bound::Included(path), Bound::Unbounded)).next();
            next.is_some_and(|it| {
                it.as_os_str().as_encoded_bytes().starts_with(path.as_os_str().as_encoded_bytes())
            })
        };
        self.read.iter().filter(|path| !is_written(path)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_needs_its_code_and_configuration_but_not_its_content_or_its_own_files() {
        let needed = [
            ("/etc/nginx/conf.d", FileUse::Listed),
            ("/etc/nginx/sites-available/shop", FileUse::Read),
            ("/opt/app/server.js", FileUse::Started),
            ("/srv/app/node_modules/pg/index.js", FileUse::Read),
            ("/srv/app/report.py", FileUse::Read),
            ("/usr/lib/libpq.so.5.15", FileUse::Read),
        ];
        let others = [
            ("/etc", FileUse::Listed),
            ("/etc/hosts", FileUse::Read),
            ("/etc/ssl/certs", FileUse::Listed),
            ("/opt/app/state.yaml", FileUse::Read),
            ("/opt/app/state.yaml.new", FileUse::Written),
            ("/srv/app/cache/page.php", FileUse::Read),
            ("/srv/www/app.js", FileUse::Read),
            ("/srv/www/uploads/photo.jpg", FileUse::Read),
            ("/var/lib/app/node.conf", FileUse::Read),
            ("relative.conf", FileUse::Started),
        ];
        let uses = || needed.into_iter().chain(others).map(|(path, how)| (PathBuf::from(path), how));
        let mut files = UsedFiles::default();
        assert!(files.add_uses(uses()) && !files.add_uses(uses()));
        assert_eq!(files.list_needed(), needed.map(|(path, _)| PathBuf::from(path)).into());
    }
}
