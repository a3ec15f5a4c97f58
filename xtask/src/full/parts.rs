//! The parts of the third tier. Each should take less than an hour on two CPUs.
//!
//! A test belongs to the first part that selects it, and the last part for each kind of host selects all tests. So a
//! new test or module needs no entry here, until its part becomes too long.

use super::Selection;
use super::requirements::{self, Requirement};
use crate::distributions::{DEBIAN_13, Distribution, SID};
use crate::prereqs::Packages;
use crate::tiers::{Tier, module_filter};
use crate::{Failure, needs, packages, release, suite};

/// A share of the third tier that is run and recorded as a whole.
pub(super) struct Part {
    /// Also the name of its files in the results directory.
    pub(super) name: &'static str,
    work: Work,
}

enum Work {
    /// Builds the tests and the earlier releases, so that no part with tests is longer by that time.
    BuildTests,
    /// Runs tests on hosts with a distribution, or with this machine's programs.
    Tests(Option<&'static Distribution>, Tests),
    /// The same as `BuildTests`, for the packaged programs.
    BuildPackages,
    Packages(Option<&'static Distribution>),
    Arm64,
    Release(Option<&'static Distribution>),
    /// The arguments of `cargo xtask chaos`, separated by spaces.
    Chaos(&'static str),
    Kernels,
    Selinux,
}

/// The tests of a part, apart from those of earlier parts.
enum Tests {
    /// Modules of the end-to-end tests, separated by white space.
    Modules(&'static str),
    /// The tests whose names contain one of these texts.
    Named(&'static [&'static str]),
    Remaining,
}

const fn modules_part(name: &'static str, modules: &'static str) -> Part {
    Part { name, work: Work::Tests(None, Tests::Modules(modules)) }
}

const fn debian_13_part(name: &'static str, tests: Tests) -> Part {
    Part { name, work: Work::Tests(Some(&DEBIAN_13), tests) }
}

const fn chaos_part(name: &'static str, args: &'static str) -> Part {
    Part { name, work: Work::Chaos(args) }
}

/// All parts, in the order in which they run.
pub(super) static PARTS: &[Part] = &[
    Part { name: "build-tests", work: Work::BuildTests },
    modules_part("postgresql-failover", "postgresql::failover postgresql::rejoin"),
    modules_part("postgresql-settings", "postgresql::settings postgresql::serving postgresql::stalls"),
    modules_part("postgresql-other", "postgresql"),
    modules_part("e2e-containers", "container container_image virtual_machines"),
    modules_part("e2e-disks", "drbd file_servers reservation_fence shared_disks watchdog"),
    modules_part("e2e-volumes", "volumes"),
    modules_part("e2e-observation", "drills observation"),
    modules_part("e2e-files", "bundles components group_files guard os_update rollouts rpm_guard tracking"),
    modules_part(
        "e2e-services",
        "agents examples hung_services import keepalived load_balancer mariadb postgres promotable redis replicas \
         routed systemd_exclusion systemd_units types",
    ),
    modules_part(
        "e2e-quorum",
        "cluster_stop dedicated even_split failover fence_cancellation fencing third_vote tiebreaker_faults \
         two_sites witness witness_faults",
    ),
    modules_part(
        "e2e-administration",
        "ansible automation backups config_history console credentials history incident_messages logs \
         released_data rotation tokens webhooks",
    ),
    Part { name: "e2e-other", work: Work::Tests(None, Tests::Named(&["e2e::"])) },
    Part {
        name: "simulation-cluster",
        work: Work::Tests(None, Tests::Named(&["tests::cluster::cases::", "tests::cluster::swarm::"])),
    },
    Part { name: "simulation-other", work: Work::Tests(None, Tests::Named(&["tests::cluster::", "_seeds"])) },
    Part { name: "crates", work: Work::Tests(None, Tests::Remaining) },
    Part { name: "build-packages", work: Work::BuildPackages },
    Part { name: "packages", work: Work::Packages(None) },
    Part { name: "arm64", work: Work::Arm64 },
    Part { name: "release", work: Work::Release(None) },
    chaos_part("chaos-haproxy", "haproxy --topology three-nodes"),
    chaos_part("chaos-haproxy-witness", "haproxy --topology witness"),
    chaos_part("chaos-process", "process --topology three-nodes"),
    chaos_part("chaos-process-witness", "process --topology witness"),
    chaos_part("chaos-postgresql", "postgresql --topology three-nodes"),
    chaos_part("chaos-postgresql-witness", "postgresql --topology witness"),
    chaos_part("chaos-redis", "redis --topology three-nodes"),
    chaos_part("chaos-redis-witness", "redis --topology witness"),
    chaos_part("chaos-without-quorum", "haproxy --without-quorum"),
    chaos_part("chaos-nftables", "process --gate nftables"),
    chaos_part("chaos-own-kernels", "postgresql --topology witness --own-kernels --steps 30"),
    chaos_part("chaos-drbd", "drbd --steps 30"),
    chaos_part("chaos-mariadb", "mariadb --steps 30"),
    chaos_part("chaos-shared-disk", "shared-disk --steps 30"),
    chaos_part("chaos-container", "container --steps 30"),
    debian_13_part(
        "debian-13-postgresql-failover",
        Tests::Modules("postgresql::failover postgresql::rejoin postgresql::settings postgresql::stalls"),
    ),
    debian_13_part("debian-13-postgresql-other", Tests::Modules("postgresql")),
    debian_13_part("debian-13-containers", Tests::Modules("container")),
    debian_13_part("debian-13-other", Tests::Remaining),
    Part { name: "debian-13-packages", work: Work::Packages(Some(&DEBIAN_13)) },
    Part { name: "debian-13-release", work: Work::Release(Some(&DEBIAN_13)) },
    chaos_part("debian-13-chaos-haproxy", "haproxy --distribution debian-13"),
    chaos_part("debian-13-chaos-process", "process --distribution debian-13"),
    chaos_part("debian-13-chaos-postgresql", "postgresql --distribution debian-13"),
    chaos_part("debian-13-chaos-redis", "redis --distribution debian-13"),
    Part { name: "kernels", work: Work::Kernels },
    Part { name: "selinux", work: Work::Selinux },
    Part { name: "sid", work: Work::Tests(Some(&SID), Tests::Remaining) },
];

impl Tests {
    fn name_filters(&self, distribution: Option<&Distribution>) -> Vec<String> {
        match self {
            Self::Modules(modules) => modules.split_whitespace().map(module_filter).collect(),
            Self::Named(texts) => texts.iter().map(|text| (*text).to_owned()).collect(),
            Self::Remaining => distribution.map(Distribution::test_filters).unwrap_or_default(),
        }
    }
}

impl Part {
    /// One line for `--list-parts`.
    pub(super) fn description(&self) -> String {
        let hosts = |distribution: Option<&Distribution>| {
            distribution.map(|distribution| format!(" on {}", distribution.name)).unwrap_or_default()
        };
        match &self.work {
            Work::BuildTests => "builds the tests and the earlier releases".to_owned(),
            Work::Tests(distribution, Tests::Modules(modules)) => {
                format!("end-to-end tests{}: {modules}", hosts(*distribution))
            }
            Work::Tests(distribution, Tests::Named(texts)) => {
                format!(
                    "remaining tests{} with `{}` in their names",
                    hosts(*distribution),
                    texts.join("` or `")
                )
            }
            Work::Tests(distribution, Tests::Remaining) => {
                format!("all remaining tests{}", hosts(*distribution))
            }
            Work::BuildPackages => "cargo xtask deb".to_owned(),
            Work::Packages(None) => "cargo xtask test-packages".to_owned(),
            Work::Packages(Some(distribution)) => {
                format!("cargo xtask test-packages --distribution {}", distribution.name)
            }
            Work::Arm64 => "cargo xtask test-arm64".to_owned(),
            Work::Release(None) => "cargo xtask test-release".to_owned(),
            Work::Release(Some(distribution)) => {
                format!("cargo xtask test-release --distribution {}", distribution.name)
            }
            Work::Chaos(args) => format!("cargo xtask chaos {args}"),
            Work::Kernels => "cargo xtask kernels".to_owned(),
            Work::Selinux => "cargo xtask selinux".to_owned(),
        }
    }

    /// Does the work in this process, unless the machine cannot.
    pub(super) fn execute(&self) -> Result<(), Failure> {
        requirements::check_all(&self.machine_requirements())?;
        match &self.work {
            Work::BuildTests => suite::build_all(),
            Work::Tests(None, tests) => suite::run_selection(&self.select_tests(None, tests)),
            Work::Tests(Some(distribution), tests) => {
                let selection = self.select_tests(Some(distribution), tests);
                suite::run_on(distribution, Tier::Full, &selection.runner_args())
            }
            Work::BuildPackages => packages::build("deb", &[]),
            Work::Packages(distribution) => packages::test(*distribution),
            Work::Arm64 => packages::test_arm64(),
            Work::Release(distribution) => release::test(*distribution),
            Work::Chaos(args) => crate::chaos(&args.split(' ').collect::<Vec<_>>()),
            Work::Kernels => crate::kernels(&[]),
            Work::Selinux => packages::test_selinux(),
        }
    }

    /// Selects `tests` without those of the earlier parts for the same hosts.
    fn select_tests(&self, distribution: Option<&Distribution>, tests: &Tests) -> Selection {
        let earlier = PARTS.iter().take_while(|part| part.name != self.name);
        let skips = earlier.flat_map(|part| match &part.work {
            Work::Tests(other, tests) if *other == distribution => tests.name_filters(distribution),
            _ => Vec::new(),
        });
        Selection { filters: tests.name_filters(distribution), skips: skips.collect() }
    }

    /// A part with tests has few requirements, because each test skips itself if a package is missing.
    fn machine_requirements(&self) -> Vec<Requirement> {
        use Requirement::{Hosts, Installed, KernelPackages, Linux, X86_64};
        let installed = |names: &[&str]| Installed(Packages::from_names(names, self.name));
        match &self.work {
            Work::BuildTests | Work::BuildPackages => Vec::new(),
            Work::Tests(None, _) => vec![Hosts],
            Work::Tests(Some(_), _) => vec![Hosts, installed(&["mmdebstrap"])],
            Work::Packages(_) => vec![Hosts, installed(&packages::TEST_PACKAGES)],
            Work::Arm64 => vec![Hosts, installed(&packages::ARM64_TEST_PACKAGES)],
            Work::Release(_) => vec![Hosts, X86_64, Installed(release::packages_for_test())],
            Work::Chaos(args) => {
                let args: Vec<_> = args.split(' ').collect();
                let mut required = vec![Hosts];
                required.extend(needs::has_own_kernels(&args).then_some(X86_64));
                // Older kernels have no table that survives `nft flush ruleset`.
                required.extend(args.contains(&"nftables").then_some(Linux(6, 9)));
                required.extend(args.contains(&"--distribution").then(|| installed(&["mmdebstrap"])));
                required.push(Installed(needs::for_chaos(&args)));
                required
            }
            Work::Kernels => {
                vec![X86_64, installed(&["e2fsprogs", "kmod", "qemu-system-x86"]), KernelPackages]
            }
            Work::Selinux => vec![Hosts, X86_64, installed(&packages::SELINUX_TEST_PACKAGES)],
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::tiers::test_sources;

    const ALL_HOSTS: [Option<&Distribution>; 3] = [None, Some(&DEBIAN_13), Some(&SID)];

    /// A test in the sources.
    struct Test {
        /// With the path of its file as the module path, which is exact for the end-to-end tests and the simulation.
        name: String,
        /// Its attributes and its body.
        text: String,
    }

    fn all_tests() -> Vec<Test> {
        let mut tests = Vec::new();
        for (file, source) in test_sources() {
            let file = file.with_extension("");
            let path = file.iter().filter_map(|part| part.to_str()).filter(|part| *part != "mod");
            let module: Vec<_> = path.skip_while(|part| !["src", "tests"].contains(part)).skip(1).collect();
            for text in source.replace("#[tokio::test", "#[test").split("#[test").skip(1) {
                let function = text.split_once("fn ").and_then(|(_, rest)| rest.split('(').next());
                let name = format!("{}::{}", module.join("::"), function.unwrap_or_default());
                tests.push(Test { name, text: text.to_owned() });
            }
        }
        assert!(tests.len() > 3_000, "only {} tests were found", tests.len());
        tests
    }

    fn selections_on(hosts: Option<&Distribution>) -> Vec<(&'static str, Selection)> {
        let selections = PARTS.iter().filter_map(|part| match &part.work {
            Work::Tests(other, tests) if *other == hosts => {
                Some((part.name, part.select_tests(hosts, tests)))
            }
            _ => None,
        });
        selections.collect()
    }

    #[test]
    fn existing_and_future_tests_are_in_exactly_one_part() {
        let future = [
            "new_test",
            "e2e::new_module::test",
            "e2e::postgresql::new_module::test",
            "e2e::drills::tests::cluster::cases::in_all_seeds",
        ];
        let names: Vec<_> =
            all_tests().into_iter().map(|test| test.name).chain(future.map(Into::into)).collect();
        for hosts in ALL_HOSTS {
            let filters = hosts.map(Distribution::test_filters).unwrap_or_default();
            let (whole, selections) = (Selection { filters, skips: Vec::new() }, selections_on(hosts));
            for name in &names {
                let parts = selections.iter().filter(|(_, selection)| selection.selects_test(name));
                let parts: Vec<_> = parts.map(|(part, _)| part).collect();
                assert_eq!(parts.len(), usize::from(whole.selects_test(name)), "{name} is in {parts:?}");
            }
        }
    }

    #[test]
    fn every_filter_adds_a_test_to_its_part() {
        let tests = all_tests();
        for (part, selection) in ALL_HOSTS.into_iter().flat_map(selections_on) {
            for filter in selection.filters.iter().filter(|filter| !selection.skips.contains(filter)) {
                let adds = |test: &Test| test.name.contains(filter) && selection.selects_test(&test.name);
                assert!(tests.iter().any(adds), "`{filter}` selects no test for the part {part}");
            }
        }
    }

    /// The seconds that an end-to-end test adds to a part on two CPUs, where two or three tests run at a time.
    fn estimated_seconds(test: &Test, postgresql_versions: usize) -> usize {
        if test.name.starts_with("e2e::postgresql::") {
            30 * if test.text.contains("for_each_version(") { postgresql_versions } else { 1 }
        } else if test.name.starts_with("e2e::container::") || test.text.contains("own_kernels!") {
            60
        } else if test.text.contains("cargo xtask test --full") {
            25
        } else {
            5
        }
    }

    /// The rest of the hour is a margin for the error of the estimate.
    #[test]
    fn end_to_end_tests_of_a_part_are_estimated_at_45_minutes_or_less() {
        let tests: Vec<_> = all_tests().into_iter().filter(|test| test.name.starts_with("e2e::")).collect();
        for hosts in ALL_HOSTS {
            let postgresql_versions = if hosts.is_some() { 1 } else { 2 };
            for (part, selection) in selections_on(hosts) {
                let selected = tests.iter().filter(|test| selection.selects_test(&test.name));
                let minutes =
                    selected.map(|test| estimated_seconds(test, postgresql_versions)).sum::<usize>() / 60;
                println!("{part}: {minutes} minutes");
                assert!(minutes <= 45, "the part {part} takes about {minutes} minutes; divide it");
            }
        }
    }

    #[test]
    fn every_workload_of_debian_13_has_a_chaos_part() {
        for workload in DEBIAN_13.workloads {
            let command = format!("cargo xtask chaos {workload} --distribution debian-13");
            assert!(PARTS.iter().any(|part| part.description() == command), "no part runs `{command}`");
        }
    }

    #[test]
    fn names_are_unique_and_usable_as_file_names() {
        let names: BTreeSet<_> = PARTS.iter().map(|part| part.name).collect();
        assert_eq!(names.len(), PARTS.len());
        assert!(
            names.iter().all(|name| name.chars().all(|char| char.is_ascii_alphanumeric() || char == '-'))
        );
    }

    #[test]
    fn every_required_package_is_known() {
        for requirement in PARTS.iter().flat_map(Part::machine_requirements) {
            if let Requirement::Installed(packages) = requirement {
                assert_eq!(packages.missing().map(drop).map_err(|failure| failure.message), Ok(()));
            }
        }
    }
}
