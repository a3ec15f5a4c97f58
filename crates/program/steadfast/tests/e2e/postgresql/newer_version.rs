//! Installs a newer PostgreSQL beside the distribution's, as its packages would.

use crate::e2e::cluster::Node;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The newest version in `STEADFAST_POSTGRESQL_BINS`.
pub(super) struct NewerVersion {
    pub(super) major: u32,
    bin_dir: PathBuf,
}

impl NewerVersion {
    /// Returns `None` if the test is skipped.
    pub(super) fn find_or_skip(test: &str) -> Option<Self> {
        let listed = std::env::var_os("STEADFAST_POSTGRESQL_BINS").unwrap_or_default();
        let dirs = std::env::split_paths(&listed).filter(|dir| !dir.as_os_str().is_empty());
        let versions = dirs.map(|bin_dir| Self { major: read_major_version(&bin_dir), bin_dir });
        let newer = versions
            .filter(|version| version.major > newest_installed_version())
            .max_by_key(|version| version.major);
        if newer.is_none() {
            lab::skip(test, "STEADFAST_POSTGRESQL_BINS names no newer version than the distribution's");
        }
        newer
    }

    pub(super) fn install_on(&self, node: Node<'_>) {
        let (from, to) = (self.bin_dir.display(), format!("/usr/lib/postgresql/{}", self.major));
        node.sh(&format!("mkdir {to}; cd {from}/..; cp -a bin lib share {to}"));
    }
}

/// Zero if the distribution's PostgreSQL is not installed.
fn newest_installed_version() -> u32 {
    let entries = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).max().unwrap_or(0)
}

fn read_major_version(bin_dir: &Path) -> u32 {
    let output = Command::new(bin_dir.join("postgres")).arg("--version").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let (_, version) = text.split_once("(PostgreSQL) ").expect("the program prints its version");
    version.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse().unwrap()
}
