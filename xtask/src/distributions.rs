//! The distributions that test hosts can run instead of this machine's, and the tests that run on each.
//!
//! `xtask/bootstrap` builds their root file systems in `target/roots`, with the packages that these tests list.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::prereqs::{Packages, is_root};
use crate::tiers::module_filter;
use crate::{Failure, cargo, needs};

const OPTION: &str = "--distribution";

/// Packages of an ordinary server, which no test lists.
const BASE_PACKAGES: [&str; 11] = [
    "binutils",
    "curl",
    "dbus",
    "mount",
    "needrestart",
    "netbase",
    "openssl",
    "procps",
    "python3",
    "systemd",
    "xz-utils",
];

/// A Debian release.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Distribution {
    /// The value of `--distribution`, and the name of the directory.
    pub(crate) name: &'static str,
    pub(crate) suite: &'static str,
    /// The modules of the end-to-end tests that depend on the distribution's programs.
    modules: &'static [&'static str],
    /// The chaos workloads whose packages are installed.
    pub(crate) workloads: &'static [&'static str],
    /// Packages of Debian 12 and their successors.
    replacements: &'static [(&'static str, &'static str)],
}

pub(crate) const DEBIAN_13: Distribution = Distribution {
    name: "debian-13",
    suite: "trixie",
    modules: &[
        "container",
        "drills",
        "guard",
        "os_update",
        "packaged_witness",
        "postgresql",
        "quick_start",
        "reconfiguration",
        "routed",
        "rpm_guard",
        "systemd_exclusion",
        "systemd_units",
    ],
    workloads: &["haproxy", "process", "postgresql", "redis"],
    replacements: &[("bird2", "bird3")],
};

pub(crate) const SID: Distribution = Distribution {
    name: "sid",
    suite: "sid",
    modules: &[
        "guard",
        "packaged_witness",
        "reconfiguration",
        "routed",
        "rpm_guard",
        "systemd_exclusion",
        "systemd_units",
    ],
    workloads: &["haproxy", "process"],
    replacements: &[("bird2", "bird3"), ("dnf", "dnf5")],
};

impl Distribution {
    /// Returns the distribution that `args` select, and the other arguments.
    pub(crate) fn take_option<'a>(
        args: &[&'a str],
    ) -> Result<(Option<&'static Self>, Vec<&'a str>), Failure> {
        let mut rest = args.to_vec();
        let Some(position) = args.iter().position(|arg| arg.split('=').next() == Some(OPTION)) else {
            return Ok((None, rest));
        };
        let inline = rest.remove(position).split_once('=').map(|(_, name)| name);
        let name = inline.or_else(|| (position < rest.len()).then(|| rest.remove(position)));
        let found = [&DEBIAN_13, &SID].into_iter().find(|known| Some(known.name) == name);
        let found = found
            .ok_or_else(|| format!("{OPTION} must be followed by {} or {}", DEBIAN_13.name, SID.name))?;
        Ok((Some(found), rest))
    }

    /// The filters that select the tests for this distribution.
    pub(crate) fn test_filters(&self) -> Vec<String> {
        self.modules.iter().copied().map(module_filter).collect()
    }

    fn dir(&self) -> PathBuf {
        cargo::target_dir().join("roots").join(self.name)
    }

    /// The directory of the root file system, if an earlier run has built it.
    pub(crate) fn built_dir(&self) -> Option<PathBuf> {
        Some(self.dir()).filter(|dir| dir.is_dir())
    }

    /// Builds the root file system unless it has all packages, and returns its directory.
    pub(crate) fn build(&self) -> Result<PathBuf, Failure> {
        if !is_root() {
            return Err(format!("building the root file system of {} requires root", self.name).into());
        }
        Packages::from_names(&["mmdebstrap"], "the root file system of another distribution").ensure()?;
        let mut bootstrap = cargo::build_command(cargo::workspace().join("xtask/bootstrap"));
        cargo::pass_through(bootstrap.arg(self.suite).arg(self.dir()).args(self.packages()))?;
        Ok(self.dir())
    }

    fn packages(&self) -> BTreeSet<String> {
        let needed = [needs::for_modules(self.modules), needs::for_chaos(self.workloads)];
        let successor =
            |name| self.replacements.iter().find(|(old, _)| *old == name).map_or(name, |(_, new)| *new);
        needed
            .iter()
            .flat_map(Packages::names)
            .chain(BASE_PACKAGES)
            .map(successor)
            .map(str::to_owned)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn option_is_removed_from_the_arguments() {
        let take = |args| Distribution::take_option(args).ok();
        assert_eq!(take(&["redis", "--distribution", "sid", "-x"]), Some((Some(&SID), vec!["redis", "-x"])));
        assert_eq!(take(&["--distribution=debian-13"]), Some((Some(&DEBIAN_13), vec![])));
        assert_eq!(take(&["redis"]), Some((None, vec!["redis"])));
        assert_eq!((take(&["--distribution"]), take(&["--distribution", "rhel"])), (None, None));
    }

    #[test]
    fn packages_follow_from_existing_modules() {
        for module in DEBIAN_13.modules.iter().chain(SID.modules) {
            let file = format!("{}/{module}.rs", needs::END_TO_END_DIR);
            assert!(cargo::workspace().join(file).is_file(), "{module}");
        }
        let packages = SID.packages();
        assert_eq!(
            ["bird2", "bird3", "haproxy", "podman"].map(|name| packages.contains(name)),
            [false, true, true, false]
        );
    }
}
