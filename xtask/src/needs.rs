//! The packages that each task needs, with the reasons.
//!
//! A test names its own: its file has a line `// needs-packages: samba, smbclient`. So what one test needs is
//! installed for that test, and a list here cannot be out of date.

use std::fs;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use crate::cargo::workspace;
use crate::prereqs::{Wanted, is_root};

/// Begins the line in which a test names its packages, separated by commas.
const MARK: &str = "// needs-packages: ";

/// For hosts made of network namespaces.
const HOSTS: [&str; 2] = ["iproute2", "nftables"];

/// Benchmarks that need other programs. Only a benchmark that is asked for by name has them installed.
const PEERS: [(&str, &[&str]); 3] = [
    ("console", &["chromium", "python3"]),
    ("pacemaker-components", &["corosync", "pacemaker", "pacemaker-cli-utils"]),
    ("verify", &["aide"]),
];

/// Packages for `demo ARGS`. The demo makes hosts only for root; others get daemons on loopback addresses.
pub(crate) fn of_demo(args: &[&str]) -> Wanted {
    let mut wanted = Wanted::to_build();
    if !is_root() {
        return wanted;
    }
    for package in HOSTS {
        wanted.add(package, "the demo's three machines, made of network namespaces");
    }
    let given = args.iter().position(|arg| *arg == "--scenario").and_then(|at| args.get(at + 1).copied());
    let scenario = given.or_else(|| args.iter().find_map(|arg| arg.strip_prefix("--scenario=")));
    // Without a name the demo asks on a terminal, and runs all scenarios elsewhere.
    let asks = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    if scenario == Some("failover") || (scenario.is_none() && !asks) {
        wanted.add("nginx-light", "the web site that the scenario `failover` moves");
        wanted.add("e2fsprogs", "the disk that the scenario `failover` moves");
    }
    wanted
}

/// Packages for `bench ARGS`.
pub(crate) fn of_bench(args: &[&str]) -> Wanted {
    let mut wanted = Wanted::to_build();
    for package in HOSTS {
        wanted.add(package, "hosts made of network namespaces");
    }
    wanted.add("resource-agents", "the agents that benchmarks run");
    for (bench, packages) in PEERS.iter().filter(|(bench, _)| args.contains(bench)) {
        for package in *packages {
            wanted.add(package, &format!("the benchmark `{bench}`"));
        }
    }
    wanted
}

/// Packages for `chaos`. Each workload names its own in a line `# needs-packages: …` of its `install.sh`.
pub(crate) fn of_chaos() -> Wanted {
    let mut wanted = Wanted::to_build();
    for package in HOSTS.into_iter().chain(["systemd"]) {
        wanted.add(package, "hosts made of network namespaces, with systemd");
    }
    for example in fs::read_dir(workspace().join("examples")).into_iter().flatten().flatten() {
        let script = fs::read_to_string(example.path().join("install.sh")).unwrap_or_default();
        let lists = script.lines().filter_map(|line| line.strip_prefix("# needs-packages: "));
        for package in lists.flat_map(|list| list.split(',')) {
            wanted.add(package.trim(), &format!("the workload `{}`", example.file_name().display()));
        }
    }
    wanted
}

/// Packages for the tests that `ARGS` choose: of one crate after `-p CRATE`, else of all.
pub(crate) fn of_tests(args: &[&str]) -> Wanted {
    let mut wanted = Wanted::to_build();
    let chosen: Vec<_> =
        args.windows(2).filter(|pair| ["-p", "--package"].contains(&pair[0])).map(|pair| pair[1]).collect();
    let is_chosen = |file: &Path| {
        let shared = file.iter().any(|part| part == "lab");
        shared || chosen.is_empty() || file.iter().any(|part| chosen.iter().any(|name| part == *name))
    };
    let root = workspace();
    for file in sources(&root.join("crates")) {
        let shown = file.strip_prefix(&root).unwrap_or(&file);
        let text = fs::read_to_string(&file).unwrap_or_default();
        for packages in text.lines().filter_map(|line| line.strip_prefix(MARK)).filter(|_| is_chosen(shown)) {
            for package in packages.split(',').map(str::trim) {
                wanted.add(package, &shown.display().to_string());
            }
        }
    }
    wanted
}

/// All Rust files below a folder.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path);
            }
        }
    }
    found
}
