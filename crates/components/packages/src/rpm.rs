//! Queries the rpm database by running `rpm`, because the format changed from Berkeley DB to ndb and SQLite within ten
//! years.
//!
//! Queries are batched, have a timeout, and use a custom output format. They are read-only: `--query` takes no lock
//! that would block an installation. The `install` module has the operations that modify the system.

mod install;

use crate::DatabaseError;
pub use install::RpmInstallError;
use model::stored::{PackageScheme, PackageVersion};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

/// A query for a few hundred files takes 20 to 100 ms. A query that exceeds this timeout is considered hung.
const QUERY_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum number of paths per query. The argument list is limited to 2 MiB, and a path to 4 KiB.
const QUERY_PATHS_MAX: usize = 256;

/// Maximum size of a query's output, in bytes. The largest packages list 100,000 files.
const OUTPUT_SIZE_MAX: u64 = 32 << 20;

/// Prints the package name and version, one line per queried file, in query order.
const PACKAGE_FORMAT: &str = "%{NAME}\\t%|EPOCH?{%{EPOCH}:}:{}|%{VERSION}-%{RELEASE}\\n";

/// Prints the flags and path of each file of a package, one per line.
const FILES_FORMAT: &str = "[%{FILEFLAGS}\\t%{FILENAMES}\\n]";

/// Prints each capability that a package provides, one per line.
const PROVIDES_FORMAT: &str = "[%{PROVIDENAME}\\n]";

/// File flags (`rpmfiles.h`): a configuration file, and a ghost file, which the package owns but does not contain
/// (such as a log).
pub(crate) const RPMFILE_CONFIG: u64 = 1;
pub(crate) const RPMFILE_GHOST: u64 = 1 << 6;

/// The database directories: the current location, then the legacy one.
pub(crate) const DATABASE_DIRS: [&str; 2] = ["usr/lib/sysimage/rpm", "var/lib/rpm"];

/// The database files of all formats.
const DATABASE_FILES: [&str; 4] = ["rpmdb.sqlite", "rpmdb.sqlite-wal", "Packages.db", "Packages"];

/// The rpm database of a system.
#[derive(Debug)]
pub struct Rpm {
    root: PathBuf,
    dir: &'static str,
    stamp: Option<SystemTime>,
}

impl Rpm {
    /// Locates the rpm database of the system at `root`. Returns `None` if the system has none.
    pub fn find(root: &Path) -> Option<Self> {
        let dir = DATABASE_DIRS.into_iter().find(|dir| read_stamp(root, dir).is_some())?;
        Some(Self { root: root.to_owned(), dir, stamp: read_stamp(root, dir) })
    }

    pub(crate) fn stamp(&self) -> Option<SystemTime> {
        self.stamp
    }

    pub(crate) fn current_stamp(&self) -> Option<SystemTime> {
        read_stamp(&self.root, self.dir)
    }

    /// Returns the owning package of each path. Unowned paths are omitted.
    pub fn owners(
        &self,
        paths: &BTreeSet<PathBuf>,
    ) -> Result<BTreeMap<PathBuf, PackageVersion>, DatabaseError> {
        // A path with a newline would be ambiguous in the output, and rpm has no paths that are not text.
        let is_plain = |path: &&PathBuf| path.to_str().is_some_and(|text| !text.contains('\n'));
        let plain: Vec<&PathBuf> = paths.iter().filter(is_plain).collect();
        let mut owners = BTreeMap::new();
        for batch in plain.chunks(QUERY_PATHS_MAX) {
            let mut command = self.query_command();
            command.args(["--file", "--queryformat", PACKAGE_FORMAT, "--"]).args(batch);
            let output = run_query(command)?;
            // An unowned file produces one line with a message. A file with several owners produces one line per
            // owner, so lines can no longer be matched to paths; in that case, query each path separately.
            let lines: Vec<&str> = output.lines().collect();
            if lines.len() == batch.len() {
                let read = batch
                    .iter()
                    .zip(lines)
                    .filter_map(|(path, line)| Some(((*path).clone(), parse_package(line)?)));
                owners.extend(read);
            } else if let [path] = batch {
                owners.extend(
                    lines
                        .into_iter()
                        .filter_map(parse_package)
                        .next_back()
                        .map(|owner| ((*path).clone(), owner)),
                );
            } else {
                for path in batch {
                    owners.append(&mut self.owners(&BTreeSet::from([(*path).clone()]))?);
                }
            }
        }
        Ok(owners)
    }

    /// Returns the installed version of each named package. If the query fails, the result is empty, so no package
    /// counts as newer.
    pub fn installed(&self, names: &BTreeSet<&str>) -> BTreeMap<String, PackageVersion> {
        self.installed_versions(names)
            .unwrap_or_default()
            .into_iter()
            .map(|package| (package.name.clone(), package))
            .collect()
    }

    /// Like [`Self::installed`], but returns all versions of packages that are installed side by side, and the error.
    pub fn installed_versions(&self, names: &BTreeSet<&str>) -> Result<Vec<PackageVersion>, DatabaseError> {
        let plain: Vec<&&str> = names.iter().filter(|name| !name.starts_with('-')).collect();
        if plain.is_empty() {
            return Ok(Vec::new());
        }
        let mut command = self.query_command();
        command.args(["--queryformat", PACKAGE_FORMAT, "--"]).args(plain);
        Ok(run_query(command)?.lines().filter_map(parse_package).collect())
    }

    /// Returns whether a package file is installed alongside its other versions, as kernels and their modules are.
    /// Like dnf and zypper, determines this from the capabilities that the package provides.
    pub fn is_side_by_side(&self, file: &Path) -> bool {
        let mut command = self.query_command();
        command.args(["--package", "--nosignature", "--queryformat", PROVIDES_FORMAT, "--"]).arg(file);
        run_query(command).is_ok_and(|provides| provides.lines().any(is_side_by_side_capability))
    }

    /// Returns the files and directories of an installed package, excluding `%ghost` files.
    pub fn files(&self, package: &str) -> Result<BTreeSet<PathBuf>, DatabaseError> {
        self.files_with_flags(package, |flags| flags & RPMFILE_GHOST == 0)
    }

    /// Returns the configuration files of an installed package.
    pub fn configuration(&self, package: &str) -> Result<BTreeSet<PathBuf>, DatabaseError> {
        self.files_with_flags(package, |flags| flags & RPMFILE_CONFIG != 0)
    }

    fn files_with_flags(
        &self,
        package: &str,
        is_selected: fn(u64) -> bool,
    ) -> Result<BTreeSet<PathBuf>, DatabaseError> {
        let mut command = self.query_command();
        command.args(["--queryformat", FILES_FORMAT, "--", package]);
        let parse_line = |line: &str| {
            let (flags, path) = line.split_once('\t')?;
            is_selected(flags.parse().ok()?).then(|| PathBuf::from(path))
        };
        Ok(run_query(command)?.lines().filter_map(parse_line).filter(|path| path.is_absolute()).collect())
    }

    fn query_command(&self) -> Command {
        let mut command = Command::new("rpm");
        // Pass the database path explicitly, because the default differs between distributions.
        let dir = format!("/{}", self.dir);
        command.arg("--root").arg(&self.root).args(["--dbpath", &dir, "--noplugins", "--query"]);
        command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").env("LC_ALL", "C");
        command
    }
}

/// Parses a line in [`PACKAGE_FORMAT`]. Returns `None` for a message line.
fn parse_package(line: &str) -> Option<PackageVersion> {
    let (name, version) = line.split_once('\t')?;
    (!name.is_empty() && !version.contains('\t')).then(|| PackageVersion {
        name: name.to_owned(),
        version: version.to_owned(),
        scheme: PackageScheme::Rpm,
    })
}

/// Returns whether this capability marks a package of which several versions can be installed at once.
fn is_side_by_side_capability(provided: &str) -> bool {
    let marks = ["installonlypkg(", "multiversion("];
    matches!(provided, "kernel" | "kernel-PAE") || marks.iter().any(|mark| provided.starts_with(mark))
}

fn read_stamp(root: &Path, dir: &str) -> Option<SystemTime> {
    let files = DATABASE_FILES.map(|file| root.join(dir).join(file)).into_iter();
    files.filter_map(|file| std::fs::metadata(file).and_then(|found| found.modified()).ok()).max()
}

/// Runs a query and returns its output. The exit code alone is not an error, because an unowned file also yields 1.
fn run_query(mut command: Command) -> Result<String, DatabaseError> {
    let failed = |why: String| DatabaseError::Rpm { why };
    let spawned = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = spawned.map_err(|error| failed(error.to_string()))?;
    let (out, err) = (child.stdout.take(), child.stderr.take());
    let reader = |pipe: Option<Box<dyn std::io::Read + Send>>| {
        std::thread::spawn(move || {
            let mut bytes = Vec::new();
            let _ = pipe.map(|pipe| pipe.take(OUTPUT_SIZE_MAX).read_to_end(&mut bytes));
            bytes
        })
    };
    let out = reader(out.map(|pipe| Box::new(pipe) as Box<dyn std::io::Read + Send>));
    let err = reader(err.map(|pipe| Box::new(pipe) as Box<dyn std::io::Read + Send>));
    let until = Instant::now() + QUERY_TIMEOUT;
    let status = loop {
        match child.try_wait() {
            Ok(Some(status)) => break Some(status),
            Ok(None) if Instant::now() < until => std::thread::sleep(Duration::from_millis(2)),
            Ok(None) | Err(_) => {
                let _ = child.kill();
                let _ = child.wait();
                break None;
            }
        }
    };
    let text = |thread: std::thread::JoinHandle<Vec<u8>>| {
        String::from_utf8_lossy(&thread.join().unwrap_or_default()).into_owned()
    };
    let (out, err) = (text(out), text(err));
    let Some(status) = status else {
        return Err(failed(format!("timed out after {} s", QUERY_TIMEOUT.as_secs())));
    };
    let broken = err.lines().find(|line| line.starts_with("error: ") && !line.contains("No such file"));
    match broken {
        Some(line) if !status.success() => Err(failed(line.trim_start_matches("error: ").to_owned())),
        _ if status.code().is_none() => Err(failed(format!("ended with {status}"))),
        _ => Ok(out),
    }
}

// needs-packages-full: rpm
#[cfg(test)]
mod tests {
    //! Tests against a real rpm database: packages are built and installed under a temporary root.

    use super::*;

    /// Returns whether rpm is installed. If not, records the test as skipped.
    fn rpm_is_installed(test: &str) -> bool {
        let is_installed = Command::new("rpmbuild").arg("--version").stdout(Stdio::null()).status().is_ok();
        if !is_installed {
            lab::skip(test, "rpmbuild is not installed");
        }
        is_installed
    }

    fn rpm(root: &Path) -> Command {
        let mut command = Command::new("rpm");
        command.arg("--root").arg(root).args(["--dbpath", "/var/lib/rpm"]);
        command
    }

    fn run(command: &mut Command) {
        let output = command.output().unwrap();
        assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Builds a package with one file, which contains the version.
    fn build_package(dir: &Path, version: &str, more: &str) -> PathBuf {
        let spec = dir.join("helper.spec");
        let text = format!(
            "Name: helper\nEpoch: 2\nVersion: {version}\nRelease: 1\nSummary: x\nLicense: x\nBuildArch: noarch\n\
             %define folder /opt/helper\n{more}%description\nx\n%install\nmkdir -p %{{buildroot}}%{{folder}}\necho \
             {version} > %{{buildroot}}%{{folder}}/lib\n%files\n%{{folder}}/lib\n%ghost %{{folder}}/log\n"
        );
        std::fs::write(&spec, text).unwrap();
        let top = format!("_topdir {}", dir.display());
        run(Command::new("rpmbuild").args(["--quiet", "-bb", "--define", &top]).arg(&spec));
        let built = dir.join(format!("RPMS/noarch/helper-{version}-1.noarch.rpm"));
        // Use the file name under which packages are stored.
        let repacked = dir.join(format!("helper_2%3a{version}-1_noarch.rpm"));
        std::fs::rename(built, &repacked).unwrap();
        repacked
    }

    fn install(root: &Path, version: &str) {
        let work = tempfile::tempdir().unwrap();
        let built = build_package(work.path(), version, "");
        Rpm::find(root).unwrap().install(&[built], Duration::from_secs(60)).unwrap();
    }

    #[test]
    #[ignore = "cargo xtask test --full"]
    fn file_owners_match_rpm_database() {
        if !rpm_is_installed("file_owners_match_rpm_database") {
            return;
        }
        let root = tempfile::tempdir().unwrap();
        run(rpm(root.path()).arg("--initdb"));
        install(root.path(), "4.0");
        let rpm = Rpm::find(root.path()).unwrap();
        let (lib, other) = (PathBuf::from("/opt/helper/lib"), PathBuf::from("/opt/helper/nobodys"));
        let owners = rpm.owners(&BTreeSet::from([lib.clone(), other])).unwrap();
        let owner = |version: &str| PackageVersion {
            name: "helper".to_owned(),
            version: version.to_owned(),
            scheme: PackageScheme::Rpm,
        };
        assert_eq!(owners, BTreeMap::from([(lib.clone(), owner("2:4.0-1"))]));
        assert_eq!(rpm.installed(&BTreeSet::from(["helper", "other"]))["helper"], owner("2:4.0-1"));
        assert_eq!(rpm.files("helper").unwrap(), BTreeSet::from([lib.clone()]));
        assert_eq!(rpm.configuration("helper").unwrap(), BTreeSet::new());
        install(root.path(), "3.0");
        assert_ne!(rpm.current_stamp(), rpm.stamp());
        assert_eq!(rpm.owners(&BTreeSet::from([lib.clone()])).unwrap()[&lib], owner("2:3.0-1"));
    }

    #[test]
    #[ignore = "cargo xtask test --full"]
    fn kernels_are_installed_side_by_side() {
        if !rpm_is_installed("kernels_are_installed_side_by_side") {
            return;
        }
        let root = tempfile::tempdir().unwrap();
        run(rpm(root.path()).arg("--initdb"));
        let rpm = Rpm::find(root.path()).unwrap();
        for version in ["6.1", "6.2"] {
            let work = tempfile::tempdir().unwrap();
            let more = "Provides: installonlypkg(kernel)\n";
            let kernel =
                build_package(work.path(), version, &format!("{more}%define folder /opt/{version}\n"));
            assert!(rpm.is_side_by_side(&kernel));
            rpm.install(&[kernel], Duration::from_secs(60)).unwrap();
        }
        let versions = rpm.installed_versions(&BTreeSet::from(["helper"])).unwrap();
        let versions: BTreeSet<&str> = versions.iter().map(|package| package.version.as_str()).collect();
        assert_eq!(versions, BTreeSet::from(["2:6.1-1", "2:6.2-1"]));
        assert!(root.path().join("opt/6.1/lib").exists() && root.path().join("opt/6.2/lib").exists());
    }

    #[test]
    #[ignore = "cargo xtask test --full"]
    fn unsigned_package_is_installed_despite_strict_policy() {
        if !rpm_is_installed("unsigned_package_is_installed_despite_strict_policy") {
            return;
        }
        let (root, work) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        run(rpm(root.path()).arg("--initdb"));
        let package = build_package(work.path(), "4.0", "");
        let found = Rpm::find(root.path()).unwrap();
        // The default policy of rpm 6.
        let strict = ["--define", "_pkgverify_level all"];
        let mut by_hand = rpm(root.path());
        by_hand.args(strict).arg("--upgrade").arg(&package);
        assert!(!by_hand.output().unwrap().status.success(), "the package is unsigned");
        let ours = found.install_command("--upgrade", &[package]);
        run(Command::new("rpm").args(strict).args(ours.get_args()));
        assert_eq!(found.installed(&BTreeSet::from(["helper"])).len(), 1);
    }

    #[test]
    #[ignore = "cargo xtask test --full"]
    fn unmet_dependency_is_reported_and_changes_nothing() {
        if !rpm_is_installed("unmet_dependency_is_reported_and_changes_nothing") {
            return;
        }
        let root = tempfile::tempdir().unwrap();
        run(rpm(root.path()).arg("--initdb"));
        install(root.path(), "4.0");
        let work = tempfile::tempdir().unwrap();
        let lacking = build_package(work.path(), "5.0", "Requires: another-one\n");
        let rpm = Rpm::find(root.path()).unwrap();
        let error = rpm.install(&[lacking], Duration::from_secs(60)).unwrap_err().to_string();
        for part in ["helper_2%3a5.0-1_noarch.rpm", "another-one is needed", "rpm --verify"] {
            assert!(error.contains(part), "{part}: {error}");
        }
        assert_eq!(rpm.installed(&BTreeSet::from(["helper"]))["helper"].version, "2:4.0-1");
        assert_eq!(std::fs::read(root.path().join("opt/helper/lib")).unwrap(), b"4.0\n");
    }

    #[test]
    #[ignore = "cargo xtask test --full"]
    fn rpm_lock_holder_is_identified() {
        if !rpm_is_installed("rpm_lock_holder_is_identified") {
            return;
        }
        let root = tempfile::tempdir().unwrap();
        run(rpm(root.path()).arg("--initdb"));
        assert_eq!(crate::lock::find_rpm_holder(root.path()), None);
        let work = tempfile::tempdir().unwrap();
        let waits = "while not posix.stat('/enough') do posix.sleep(1) end";
        let slow = build_package(work.path(), "4.0", &format!("%pre -p <lua>\n{waits}\n"));
        let database = Rpm::find(root.path()).unwrap();
        let installs = std::thread::spawn(move || database.install(&[slow], Duration::from_secs(60)));
        let holder = loop {
            if let Some(holder) = crate::lock::find_rpm_holder(root.path()) {
                break holder;
            }
            assert!(!installs.is_finished(), "no lock holder was observed");
            std::thread::sleep(Duration::from_millis(5));
        };
        assert!(holder.command.starts_with("rpm "), "{holder}");
        std::fs::write(root.path().join("enough"), "").unwrap();
        installs.join().unwrap().unwrap();
        assert_eq!(crate::lock::find_rpm_holder(root.path()), None);
    }

    #[test]
    #[ignore = "cargo xtask test --full"]
    fn damaged_rpm_database_is_reported() {
        if !rpm_is_installed("damaged_rpm_database_is_reported") {
            return;
        }
        let root = tempfile::tempdir().unwrap();
        run(rpm(root.path()).arg("--initdb"));
        let file = root.path().join("var/lib/rpm/rpmdb.sqlite");
        std::fs::write(&file, "this is no database").unwrap();
        for more in ["rpmdb.sqlite-wal", "rpmdb.sqlite-shm"] {
            let _ = std::fs::remove_file(root.path().join("var/lib/rpm").join(more));
        }
        let rpm = Rpm::find(root.path()).unwrap();
        let result = rpm.owners(&BTreeSet::from([PathBuf::from("/opt/helper/lib")]));
        let message = result.unwrap_err().to_string();
        assert!(message.contains("rpm query failed") && message.contains("rebuilddb"), "{message}");
    }

    #[test]
    fn system_without_database_is_detected() {
        assert!(Rpm::find(tempfile::tempdir().unwrap().path()).is_none());
    }

    #[test]
    fn killed_query_is_not_an_empty_result() {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "kill -KILL $$"]);
        assert!(run_query(command).is_err());
    }
}
