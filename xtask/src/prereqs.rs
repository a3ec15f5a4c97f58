//! Packages of the system, beyond a Rust toolchain: named with the reason, then installed.
//!
//! As root on Debian or Ubuntu they are installed, without starting their services; elsewhere the command to paste
//! is printed. Without a C compiler nothing can be built, so that ends the task. Without the others it goes on, and
//! the tests, scenarios and benchmarks that need them are skipped by name.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::Failure;

/// A file that a package brings, by which it is known to be installed.
enum Sign {
    /// A program in the search path.
    Program(&'static str),
    /// A file, relative to /usr.
    File(&'static str),
    /// A file in the folder of the architecture below /usr/lib, or in /usr/lib64.
    Library(&'static str),
    /// A file in the folder of any version below this folder of /usr/lib.
    OfAnyVersion(&'static str, &'static str),
}

/// Names of Debian and Ubuntu; both have all of them in their main archive (libfaketime in Ubuntu's universe).
/// Programs of every installation (`sh`, `find`, `setsid`) are not listed.
const PACKAGES: [(&str, Sign); 39] = [
    ("aide", Sign::Program("aide")),
    ("apache2-bin", Sign::Program("apache2")),
    ("bind9", Sign::Program("named")),
    ("bind9-dnsutils", Sign::Program("nsupdate")),
    ("bindfs", Sign::Program("bindfs")),
    ("btrfs-progs", Sign::Program("mkfs.btrfs")),
    ("chromium", Sign::Program("chromium")),
    ("conntrackd", Sign::Program("conntrackd")),
    ("corosync", Sign::Program("corosync")),
    ("curl", Sign::Program("curl")),
    ("dosfstools", Sign::Program("mkfs.vfat")),
    ("drbd-utils", Sign::File("lib/ocf/resource.d/linbit/drbd")),
    ("e2fsprogs", Sign::Program("mkfs.ext4")),
    ("fence-agents", Sign::Program("fence_dummy")),
    ("gcc", Sign::Program("cc")),
    ("haproxy", Sign::Program("haproxy")),
    ("iproute2", Sign::Program("ip")),
    ("kmod", Sign::Program("modprobe")),
    ("libc6-dev", Sign::File("include/stdio.h")),
    ("libfaketime", Sign::Library("faketime/libfaketimeMT.so.1")),
    ("libnfs-utils", Sign::Program("nfs-ls")),
    ("mariadb-server", Sign::Program("mariadbd")),
    ("mmdebstrap", Sign::Program("mmdebstrap")),
    ("nfs-ganesha", Sign::Program("ganesha.nfsd")),
    ("nfs-ganesha-vfs", Sign::Library("ganesha/libfsalvfs.so")),
    ("nftables", Sign::Program("nft")),
    ("nginx-light", Sign::Program("nginx")),
    ("pacemaker", Sign::Program("pacemakerd")),
    ("pacemaker-cli-utils", Sign::Program("crm_mon")),
    ("postgresql", Sign::OfAnyVersion("postgresql", "bin/initdb")),
    ("python3", Sign::Program("python3")),
    ("redis-server", Sign::Program("redis-server")),
    ("resource-agents", Sign::File("lib/ocf/resource.d/heartbeat/Dummy")),
    ("resource-agents-paf", Sign::File("lib/ocf/resource.d/heartbeat/pgsqlms")),
    ("rpm", Sign::Program("rpmbuild")),
    ("samba", Sign::Program("smbd")),
    ("smbclient", Sign::Program("smbclient")),
    ("systemd", Sign::Program("systemctl")),
    ("xfsprogs", Sign::Program("mkfs.xfs")),
];

/// Packages without which nothing can be built.
const BUILD: [&str; 2] = ["gcc", "libc6-dev"];

/// Installs packages without starting their services.
const INSTALL: &str = include_str!("install.sh");

/// Packages by name, each with the reasons for which it is needed.
#[derive(Default)]
pub(crate) struct Wanted(BTreeMap<String, BTreeSet<String>>);

impl Wanted {
    /// The packages that every build needs.
    pub(crate) fn to_build() -> Self {
        let mut wanted = Self::default();
        for package in BUILD {
            wanted.add(package, "compiling and linking");
        }
        wanted
    }

    pub(crate) fn add(&mut self, package: &str, reason: &str) {
        self.0.entry(package.to_owned()).or_default().insert(reason.to_owned());
    }

    /// Installs the missing packages where that is possible, after it has printed them with their reasons.
    pub(crate) fn ensure(&self) -> Result<(), Failure> {
        let missing = self.missing()?;
        if missing.is_empty() {
            return Ok(());
        }
        eprintln!("These packages are needed and not installed:");
        for package in &missing {
            eprintln!("  {package:<20} {}", self.reason(package));
        }
        let by_hand = format!("apt-get install --no-install-recommends {}", missing.join(" "));
        if !may_install() {
            eprintln!("To install them on Debian or Ubuntu, as root:\n    {by_hand}");
        } else {
            eprintln!("Installing them, without starting any service:\n    {by_hand}");
            install(&missing);
        }
        let missing = self.missing()?;
        if let Some(package) = missing.iter().find(|package| BUILD.contains(package)) {
            return Err(format!("nothing can be built without {package}; install it and try again").into());
        }
        if !missing.is_empty() {
            eprintln!("Without {}, what needs them is skipped.", missing.join(", "));
        }
        Ok(())
    }

    fn missing(&self) -> Result<Vec<&str>, Failure> {
        let mut missing = Vec::new();
        for package in self.0.keys() {
            let known = PACKAGES.iter().find(|(name, _)| name == package);
            let Some((_, sign)) = known else {
                return Err(format!("xtask/src/prereqs.rs does not list the package `{package}`").into());
            };
            if !sign.is_there() {
                missing.push(package.as_str());
            }
        }
        Ok(missing)
    }

    /// One reason, and how many more there are.
    fn reason(&self, package: &str) -> String {
        let reasons = &self.0[package];
        let first = reasons.first().map_or("", String::as_str);
        match reasons.len() {
            0 | 1 => first.to_owned(),
            more => format!("{first}, and {} more", more - 1),
        }
    }
}

impl Sign {
    fn is_there(&self) -> bool {
        match self {
            Self::Program(name) => search_path().iter().any(|folder| folder.join(name).is_file()),
            Self::File(path) => Path::new("/usr").join(path).is_file(),
            Self::OfAnyVersion(folder, path) => {
                let versions =
                    fs::read_dir(Path::new("/usr/lib").join(folder)).into_iter().flatten().flatten();
                versions.map(|entry| entry.path().join(path)).any(|file| file.is_file())
            }
            Self::Library(path) => {
                let folders =
                    fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
                folders.chain(["/usr/lib64".into()]).any(|folder| folder.join(path).is_file())
            }
        }
    }
}

/// The search path, with the folders of the administrator's programs even if they are not in it.
fn search_path() -> Vec<PathBuf> {
    let given = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&given).chain(["/usr/local/sbin".into(), "/usr/sbin".into(), "/sbin".into()]).collect()
}

pub(crate) fn is_root() -> bool {
    let id = Command::new("id").arg("-u").output();
    id.is_ok_and(|output| output.stdout.trim_ascii() == b"0")
}

fn may_install() -> bool {
    is_root() && Sign::Program("apt-get").is_there()
}

/// Failing is no error here: what is still missing afterwards decides.
fn install(packages: &[&str]) {
    let installed =
        Command::new("sh").args(["-c", INSTALL, "install"]).args(packages).stdin(Stdio::null()).status();
    match installed {
        Ok(status) if status.success() => {}
        Ok(status) => eprintln!("apt-get did not succeed: {status}"),
        Err(error) => eprintln!("could not start sh: {error}"),
    }
}
