//! Selects the files that a service needs on every node: its programs, modules, configuration and certificates. Content
//! that it serves, its state and the files that it writes are omitted, and so are the files that describe one node.

use crate::state::{find_service_dir, is_durable_file};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::time::Instant;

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

/// When a path was used.
#[derive(Debug, Clone, Copy)]
pub struct UseTime {
    pub at: Instant,
    /// The last change of the file before that, if it is known.
    pub file_changed_at: Option<Instant>,
}

/// The files that one run of a service has used.
#[derive(Debug, Default)]
pub struct UsedFiles {
    /// Each with the time of its latest read.
    read: BTreeMap<PathBuf, Instant>,
    written: BTreeSet<PathBuf>,
}

impl UsedFiles {
    /// Records uses at this time, and returns whether one of them is new.
    pub fn add_uses(&mut self, at: Instant, uses: impl IntoIterator<Item = (PathBuf, FileUse)>) -> bool {
        let mut has_changed = false;
        for (path, how) in uses.into_iter().filter(|(path, how)| how.is_relevant(path)) {
            has_changed |= match how {
                FileUse::Written => self.written.len() < FILES_MAX && self.written.insert(path),
                _ => {
                    (self.read.len() < FILES_MAX || self.read.contains_key(&path))
                        && self.read.insert(path, at).is_none()
                }
            };
        }
        has_changed
    }

    /// A service that reads a file again after another program has changed it has reloaded, and may no longer need what it
    /// had read before that change. Forgets those files, and returns whether these uses show a reload.
    pub fn forget_before_reload(&mut self, uses: &[(PathBuf, FileUse, UseTime)]) -> bool {
        let is_own = |path: &PathBuf| {
            self.is_written(path)
                || uses.iter().any(|(other, how, _)| *how == FileUse::Written && has_prefix(other, path))
        };
        let edits = uses.iter().filter_map(|(path, _, time)| {
            time.file_changed_at
                .filter(|changed| self.read.get(path).is_some_and(|read| read < changed) && !is_own(path))
        });
        let Some(edit) = edits.max() else { return false };
        self.read.retain(|_, read| *read >= edit);
        true
    }

    /// The files that the service has read and has not written.
    pub fn list_needed(&self) -> BTreeSet<PathBuf> {
        self.read.keys().filter(|path| !self.is_written(path)).cloned().collect()
    }

    fn is_written(&self, path: &Path) -> bool {
        let next = self.written.range::<Path, _>((Bound::Included(path), Bound::Unbounded)).next();
        next.is_some_and(|written| has_prefix(written, path))
    }
}

/// A program often writes `NAME.tmp`, and renames it.
fn has_prefix(written: &Path, path: &Path) -> bool {
    written.as_os_str().as_encoded_bytes().starts_with(path.as_os_str().as_encoded_bytes())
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
        assert!(files.add_uses(Instant::now(), uses()) && !files.add_uses(Instant::now(), uses()));
        assert_eq!(files.list_needed(), needed.map(|(path, _)| PathBuf::from(path)).into());
    }

    #[test]
    fn files_are_learned_again_when_the_service_reads_one_that_has_changed() {
        let (start, mut files) = (Instant::now(), UsedFiles::default());
        let at = |second| start + std::time::Duration::from_secs(second);
        let read = |path: &str| (PathBuf::from(path), FileUse::Read);
        files.add_uses(at(1), ["/etc/a/site.conf", "/etc/a/old.pem", "/etc/a/own"].map(read));
        files.add_uses(at(2), [("/etc/a/own".into(), FileUse::Written)]);
        files.add_uses(at(6), [read("/etc/a/main.conf")]);
        let mut is_reload = |path: &str, changed| {
            files.forget_before_reload(&[(
                path.into(),
                FileUse::Read,
                UseTime { at: at(7), file_changed_at: Some(at(changed)) },
            )])
        };
        assert!(
            !is_reload("/etc/a/site.conf", 0)
                && !is_reload("/etc/a/own", 5)
                && !is_reload("/etc/a/new.conf", 5)
        );
        assert!(is_reload("/etc/a/site.conf", 5));
        assert_eq!(files.list_needed(), ["/etc/a/main.conf".into()].into());
    }
}
