//! The packages that each task needs, with the reasons.
//!
//! A test file lists its own packages in a line `// needs-packages: nginx-light, e2fsprogs`, or
//! `// needs-packages-full: samba` if only its tests of the third tier need them. So no central list can become outdated.

use std::fs;
use std::path::Path;

use crate::cargo::workspace;
use crate::prereqs::{Packages, is_root};
use crate::tiers::{Tier, test_sources};

/// The prefixes of the lines that list packages, and the first tier that needs them.
const PACKAGE_LINES: [(&str, Tier); 2] =
    [("// needs-packages: ", Tier::Standard), ("// needs-packages-full: ", Tier::Full)];

/// The directory of the end-to-end tests, from the workspace root.
pub(crate) const END_TO_END_DIR: &str = "crates/program/steadfast/tests/e2e";

/// For hosts made of network namespaces.
const HOST_PACKAGES: [&str; 2] = ["iproute2", "nftables"];

/// For hosts with their own kernel, and their iSCSI disks.
const OWN_KERNEL_PACKAGES: [&str; 7] =
    ["dbus", "e2fsprogs", "kmod", "multipath-tools", "open-iscsi", "udev", "user-mode-linux"];

/// Benchmarks that need other programs. These are installed only if the benchmark is selected by name.
const BENCHMARK_PACKAGES: [(&str, &[&str]); 7] = [
    ("console", &["chromium", "python3"]),
    ("drill", &["nginx-light"]),
    ("observation", &["haproxy", "nginx-light", "wrk"]),
    ("pacemaker-components", &["corosync", "pacemaker", "pacemaker-cli-utils"]),
    ("postgresql", &["curl", "etcd-server", "patroni", "postgresql", "python3-etcd"]),
    ("routed", &["bird2", "frr"]),
    ("verify", &["aide"]),
];

/// Packages for the demo. It creates hosts only for root; other users get daemons on loopback addresses.
pub(crate) fn for_demo() -> Packages {
    let mut packages = Packages::for_build();
    if !is_root() {
        return packages;
    }
    for package in HOST_PACKAGES {
        packages.add(package, "the demo's three machines, made of network namespaces");
    }
    packages.add("nginx-light", "the demo's web site");
    packages.add("e2fsprogs", "the demo's shared disk");
    packages
}

/// Packages for `bench ARGS`.
pub(crate) fn for_bench(args: &[&str]) -> Packages {
    let mut packages = Packages::for_build();
    for package in HOST_PACKAGES {
        packages.add(package, "hosts made of network namespaces");
    }
    packages.add("resource-agents", "the agents that benchmarks run");
    for (bench, peers) in BENCHMARK_PACKAGES.iter().filter(|(bench, _)| args.contains(bench)) {
        for package in *peers {
            packages.add(package, &format!("the benchmark `{bench}`"));
        }
    }
    packages
}

/// Packages for `fuzz`.
pub(crate) fn for_fuzzing() -> Packages {
    let mut packages = Packages::for_build();
    packages.add("afl++", "coverage-guided fuzzing");
    packages
}

/// Whether the nodes of `chaos ARGS` have their own kernel.
pub(crate) fn has_own_kernels(args: &[&str]) -> bool {
    args.iter().any(|arg| ["--own-kernels", "drbd", "mariadb", "shared-disk", "container"].contains(arg))
}

/// Packages for `chaos ARGS`. Each workload names its own in a line `# needs-packages: …` of its `install.sh`.
pub(crate) fn for_chaos(args: &[&str]) -> Packages {
    let mut packages = Packages::for_build();
    for package in HOST_PACKAGES.into_iter().chain(["systemd"]) {
        packages.add(package, "hosts made of network namespaces, with systemd");
    }
    packages.add("e2fsprogs", "the disks of the members");
    packages.add("procps", "finding the process to stall");
    if has_own_kernels(args) {
        for package in OWN_KERNEL_PACKAGES {
            packages.add(package, "hosts with their own kernel");
        }
    }
    // The default workload, those that are named, and the disk of the container.
    let disk = args.contains(&"container").then_some(&"shared-disk");
    for example in ["haproxy"].iter().chain(args).chain(disk) {
        let script = workspace().join("examples").join(example).join("install.sh");
        let script = fs::read_to_string(script).unwrap_or_default();
        let lists = script.lines().filter_map(|line| line.strip_prefix("# needs-packages: "));
        for package in lists.flat_map(|list| list.split(',')) {
            packages.add(package.trim(), &format!("the workload `{example}`"));
        }
    }
    packages
}

/// Packages for the tests of a tier: of the crates that `-p CRATE` selects in `args`, or of all.
pub(crate) fn for_tests(tier: Tier, args: &[&str]) -> Packages {
    let crates: Vec<_> =
        args.windows(2).filter(|pair| ["-p", "--package"].contains(&pair[0])).map(|pair| pair[1]).collect();
    listed_in(tier, |file| {
        crates.is_empty() || file.iter().any(|part| part == "lab" || crates.iter().any(|name| part == *name))
    })
}

/// Packages for these modules of the end-to-end tests, in all tiers.
pub(crate) fn for_modules(modules: &[&str]) -> Packages {
    let dirs: Vec<_> = modules.iter().map(|module| Path::new(END_TO_END_DIR).join(module)).collect();
    let mut packages =
        listed_in(Tier::Full, |file| dirs.iter().any(|dir| file.with_extension("").starts_with(dir)));
    if packages.names().any(|name| name == "user-mode-linux") {
        for package in OWN_KERNEL_PACKAGES {
            packages.add(package, "hosts with their own kernel");
        }
    }
    packages
}

/// Packages that the selected source files list for a tier.
fn listed_in(tier: Tier, is_selected: impl Fn(&Path) -> bool) -> Packages {
    let mut packages = Packages::for_build();
    for (file, text) in test_sources().iter().filter(|(file, _)| is_selected(file)) {
        for (prefix, _) in PACKAGE_LINES.iter().filter(|(_, first_tier)| *first_tier <= tier) {
            let lists = text.lines().filter_map(|line| line.strip_prefix(prefix));
            for package in lists.flat_map(|list| list.split(',')) {
                packages.add(package.trim(), &file.display().to_string());
            }
        }
    }
    packages
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `xtask` depends on no crate, so it cannot ask the chaos test.
    #[test]
    fn workloads_with_a_disk_get_the_packages_for_their_own_kernels() {
        let source = fs::read_to_string(workspace().join("crates/testing/chaos/src/workload.rs")).unwrap();
        let workloads: Vec<_> = source.split("\n        name: \"").skip(1).collect();
        assert!(workloads.len() >= 8, "only {} workloads were found", workloads.len());
        for workload in workloads {
            let (name, fields) = workload.split_once('"').unwrap();
            let has_kernel = for_chaos(&[name]).names().any(|package| package == "user-mode-linux");
            assert_eq!(has_kernel, fields.contains("storage: Some("), "{name}");
        }
    }
}
