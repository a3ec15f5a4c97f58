//! Locates the extension files of a PostgreSQL installation.
//!
//! `pg_config` would print the directories, but nothing is executed here, and some distributions ship it only with the
//! development files. They are derived from the directory of the programs instead, and recognized by PL/pgSQL, which
//! every installation has.

use std::path::{Path, PathBuf};

/// The programs that the resource type `postgresql` runs. The first is the server.
pub(crate) const PROGRAMS: [&str; 5] = ["postgres", "initdb", "pg_basebackup", "pg_controldata", "pg_rewind"];

/// The locations of `pkglibdir` relative to the installation prefix.
const LIBRARY_DIRS: [&str; 6] = ["lib", "lib64", "lib/postgresql", "lib64/pgsql", "lib/pgsql", ""];

/// The locations of the control files relative to the installation prefix.
const CONTROL_DIRS: [&str; 4] =
    ["share/extension", "share/postgresql/extension", "share/pgsql/extension", "extension"];

/// The directory of the extension libraries (`pkglibdir`), with symbolic links resolved.
pub(crate) fn find_library_dir(bin_dir: &Path) -> Option<PathBuf> {
    find_dir(bin_dir, "lib", &LIBRARY_DIRS, "plpgsql.so")
}

/// The directory of the control files (`sharedir/extension`), with symbolic links resolved.
pub(crate) fn find_control_dir(bin_dir: &Path) -> Option<PathBuf> {
    find_dir(bin_dir, "share", &CONTROL_DIRS, "plpgsql.control")
}

/// Debian, SUSE and Alpine split an installation: the programs are below `/usr/lib/NAME` or `/usr/libexec/NAME`, and the
/// other files below `/usr/{tree}/NAME`.
fn find_dir(bin_dir: &Path, tree: &str, relative: &[&str], marker: &str) -> Option<PathBuf> {
    let bin_dir = std::fs::canonicalize(bin_dir).ok()?;
    let prefix = if bin_dir.ends_with("bin") { bin_dir.parent()? } else { &bin_dir };
    let split_at = prefix.ancestors().find(|dir| dir.ends_with("lib") || dir.ends_with("libexec"));
    let split = split_at.and_then(|dir| Some(dir.with_file_name(tree).join(prefix.strip_prefix(dir).ok()?)));
    let prefixes = [Some(prefix.to_owned()), split].into_iter().flatten();
    let mut dirs = prefixes.flat_map(|prefix| relative.iter().map(move |dir| prefix.join(dir)));
    std::fs::canonicalize(dirs.find(|dir| dir.join(marker).is_file())?).ok()
}

/// The libraries that the server can load, sorted. Client libraries share the directory in some layouts, and are left
/// out. So is the JIT provider, which is optional and depends on more than 100 MB of LLVM.
pub(crate) fn list_libraries(dir: &Path) -> Vec<PathBuf> {
    list_files(dir, |name| {
        let is_client_library = name.starts_with("lib") && name != "libpqwalreceiver.so";
        name.strip_suffix(".so").is_some_and(|stem| !is_client_library && stem != "llvmjit")
    })
}

/// The control files, sorted.
pub(crate) fn list_control_files(dir: &Path) -> Vec<PathBuf> {
    list_files(dir, |name| name.strip_suffix(".control").is_some())
}

fn list_files(dir: &Path, is_wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let wanted = entries.filter(|entry| entry.file_name().to_str().is_some_and(&is_wanted));
    let mut files: Vec<PathBuf> = wanted.map(|entry| entry.path()).collect();
    files.sort();
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extension_directories_are_found_in_every_layout() {
        for (bin, libraries, controls) in [
            ("lib/postgresql/15/bin", "lib/postgresql/15/lib", "share/postgresql/15/extension"),
            ("pgsql-16/bin", "pgsql-16/lib", "pgsql-16/share/extension"),
            ("bin", "lib64/pgsql", "share/pgsql/extension"),
            ("local/bin", "local/lib/postgresql", "local/share/postgresql/extension"),
            ("lib/postgresql17/bin", "lib/postgresql17/lib64", "share/postgresql17/extension"),
            ("libexec/postgresql17", "lib/postgresql17", "share/postgresql17/extension"),
        ] {
            let root = tempfile::tempdir().unwrap();
            let usr = std::fs::canonicalize(root.path()).unwrap().join("usr");
            let [bin, libraries, controls] = [bin, libraries, controls].map(|dir| usr.join(dir));
            [&bin, &libraries, &controls].iter().for_each(|dir| std::fs::create_dir_all(dir).unwrap());
            assert_eq!((find_library_dir(&bin), find_control_dir(&bin)), (None, None));
            for name in ["plpgsql.so", "libpq.so", "libpqwalreceiver.so", "llvmjit.so", "x.bc"] {
                std::fs::write(libraries.join(name), "").unwrap();
            }
            std::fs::write(controls.join("plpgsql.control"), "").unwrap();
            assert_eq!(find_library_dir(&bin).as_ref(), Some(&libraries));
            assert_eq!(find_control_dir(&bin), Some(controls));
            let expected = ["libpqwalreceiver.so", "plpgsql.so"].map(|name| libraries.join(name));
            assert_eq!(list_libraries(&libraries), expected);
        }
    }
}
