//! The shelf, a directory of test packages that is copied to every host, and clusters that have a baseline of them.

use crate::e2e::cluster::{Cluster, Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use api::NotReady;
use std::path::PathBuf;
use std::process::Command;

/// The directory of the test packages on every host.
pub(crate) const SHELF: &str = "/steadfast/shelf";

/// The installed paths of the test program and its library.
pub(crate) const PROGRAM: &str = "/usr/bin/helped";
pub(crate) const LIBRARY_DIR: &str = "/usr/lib/helped";
pub(crate) const LIBRARY: &str = "/usr/lib/helped/libhelper.so.4.0";

const HELPER: &str = "int helper_open(void) { return HELPER; }\n\
#if HELPER > 3\nint helper_flush(void) { return 2; }\n#endif\n\
#if HELPER > 4\nint helper_sync(void) { return 3; }\n#endif\n";
/// The test program. It also loads a module whose path it builds at run time, so static analysis cannot find it.
const HELPED: &str = "#include <dlfcn.h>\n#include <stdio.h>\n#include <unistd.h>\n\
                      int helper_open(void);\nint helper_flush(void);\n\
                      int main(void) { char name[64]; snprintf(name, 64, \"/usr/lib/helped/%s.so\", \"module\");\n\
                      dlopen(name, RTLD_NOW);\n\
                      for (;;) { helper_open(); helper_flush(); sleep(1); } }\n";
const MODULE: &str = "int module(void) { return 1; }\n";
/// Changes one byte of a file through a memory mapping and keeps the file open, so the kernel never reports the write.
const MAPPED: &str = "#include <fcntl.h>\n#include <sys/mman.h>\n#include <unistd.h>\n\
                      int main(int count, char **words) {\n\
                      char *at = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, open(words[1], O_RDWR), 0);\n\
                      at[900] ^= 1; for (;;) pause(); }\n";

pub(crate) const FILE: &str = "[cluster]\nname = \"shop\"\n[[group]]\nname = \"db\"\npreferred_owners = [\"n1\", \"n2\", \"n3\"]\n\
                    [[group.resource]]\nname = \"data\"\ntype = \"process\"\nexclusive = \"none\"\n\
                    command = [\"/usr/bin/helped\"]\n";

/// Locally built packages: `helped` with its library in versions 3.0, 4.0 and 5.0; `option-pack`, which contains
/// the old library and declares `Replaces: helped`; and `intruder`, which contains it without that declaration.
pub(crate) struct Shelf(tempfile::TempDir);

impl Shelf {
    /// Builds the packages. Records a skip and returns `None` if a required program is not installed.
    pub(crate) fn or_skip(test: &str) -> Option<Self> {
        for program in ["cc", "dpkg-deb"] {
            if Command::new(program).arg("--version").output().is_err() {
                lab::skip(test, &format!("{program} is not installed"));
                return None;
            }
        }
        let shelf = Self(tempfile::tempdir().unwrap());
        std::fs::write(shelf.path("helper.c"), HELPER).unwrap();
        std::fs::write(shelf.path("helped.c"), HELPED).unwrap();
        std::fs::write(shelf.path("module.c"), MODULE).unwrap();
        std::fs::write(shelf.path("mapped.c"), MAPPED).unwrap();
        shelf.run("cc", &["-o", "mapped", "mapped.c"]);
        shelf.run("cc", &["-shared", "-fPIC", "-o", "module.so", "module.c"]);
        for (version, defines) in [("3.0", 3), ("4.0", 4), ("5.0", 5)] {
            let library = format!("libhelper.so.{version}");
            let define = format!("-DHELPER={defines}");
            let options = ["-shared", "-fPIC", &define, "-Wl,-soname,libhelper.so.4"];
            shelf.run("cc", &[&options[..], &["-o", &library, "helper.c"]].concat());
        }
        std::fs::copy(shelf.path("libhelper.so.4.0"), shelf.path("libhelper.so.4")).unwrap();
        let path = format!("-Wl,-rpath,{LIBRARY_DIR}");
        shelf.run("cc", &["-o", "helped", "helped.c", "-L.", "-l:libhelper.so.4", &path]);
        shelf.package("helped", "4.0-1", "", "4.0");
        shelf.package("helped", "3.0-1", "", "3.0");
        shelf.package("helped", "5.0-1", "", "5.0");
        shelf.package("option-pack", "1.0", "Replaces: helped\n", "3.0");
        shelf.package("intruder", "1.0", "", "3.0");
        Some(shelf)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn run(&self, program: &str, arguments: &[&str]) {
        let output = Command::new(program).current_dir(self.0.path()).args(arguments).output().unwrap();
        assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Builds `NAME-VERSION.deb` with the given version of the library. `more` contains additional control fields.
    pub(crate) fn package(&self, name: &str, version: &str, more: &str, library: &str) {
        let root = self.path("root");
        let at = |path: &str| root.join(path.trim_start_matches('/'));
        for dir in [LIBRARY_DIR, "/usr/bin", "/DEBIAN"] {
            std::fs::create_dir_all(at(dir)).unwrap();
        }
        let control = format!(
            "Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: x <x@example.org>\n{more}\
             Description: x\n"
        );
        std::fs::write(at("/DEBIAN/control"), control).unwrap();
        std::fs::copy(self.path(&format!("libhelper.so.{library}")), at(LIBRARY)).unwrap();
        let mut sums = Command::new("md5sum");
        let mut files = vec![LIBRARY.trim_start_matches('/')];
        if name == "helped" {
            std::fs::copy(self.path("helped"), at(PROGRAM)).unwrap();
            std::os::unix::fs::symlink("libhelper.so.4.0", at("/usr/lib/helped/libhelper.so.4")).unwrap();
            files.push(PROGRAM.trim_start_matches('/'));
        }
        let sums = sums.current_dir(&root).args(files).output().unwrap().stdout;
        std::fs::write(at("/DEBIAN/md5sums"), sums).unwrap();
        let deb = format!("{name}-{version}.deb");
        self.run("dpkg-deb", &["--root-owner-group", "--build", root.to_str().unwrap(), &deb]);
        std::fs::remove_dir_all(&root).unwrap();
    }

    /// Copies the shelf to a host, and installs version 4.0 of `helped`.
    pub(crate) fn install_on(&self, node: Node<'_>) {
        for entry in std::fs::read_dir(self.0.path()).unwrap().flatten().filter(|file| file.path().is_file())
        {
            let name = entry.file_name().into_string().unwrap();
            node.write_file(&format!("{SHELF}/{name}"), std::fs::read(entry.path()).unwrap());
        }
        sh(node, "dpkg -i helped-4.0-1.deb");
    }
}

/// Runs a shell command in the host's shelf directory, and asserts that it succeeds.
pub(crate) fn sh(node: Node<'_>, line: &str) {
    node.sh(&format!("cd {SHELF}; {line}"));
}

/// Returns the resources for which node `of` is not ready, according to `observer`.
pub(crate) fn not_ready(observer: Node<'_>, of: &str) -> Vec<NotReady> {
    let nodes = observer.try_status().map(|status| status.nodes).unwrap_or_default();
    nodes.into_iter().find(|node| node.name == of).map(|node| node.not_ready).unwrap_or_default()
}

/// Returns the resources for which node `of` has lowered readiness, according to `observer`.
pub(crate) fn lowered(observer: Node<'_>, of: &str) -> Vec<NotReady> {
    let nodes = observer.try_status().map(|status| status.nodes).unwrap_or_default();
    nodes.into_iter().find(|node| node.name == of).map(|node| node.lowered).unwrap_or_default()
}

/// Installs the packages on three nodes, and starts the group that depends on them on n1.
pub(crate) fn set_up_running(cluster: &Cluster, shelf: &Shelf) {
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        shelf.install_on(node);
    }
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.apply(FILE).ok();
    wait_until_group_on(n2, "db", "n1");
}

/// Like [`set_up_running`], then captures a baseline and waits until all nodes match it.
pub(crate) fn set_up_validated(cluster: &Cluster, shelf: &Shelf) {
    let [n1, n2, n3] = cluster.all();
    set_up_running(cluster, shelf);
    n1.ok("baseline capture");
    eventually("n3 to use baseline 1", || n3.status().baseline.generation == Some(1));
    let has_no_findings =
        |node: Node<'_>| n1.run(&format!("component diff {} --json", node.name())).stdout.contains("[]");
    eventually("all nodes to match the baseline", || [n1, n2, n3].into_iter().all(has_no_findings));
}

/// Returns the class and path of every finding on `node`, according to `observer`.
pub(crate) fn findings_on(observer: Node<'_>, node: &str) -> Vec<(String, String)> {
    let findings = observer.run(&format!("component diff {node} --json")).stdout;
    let findings: std::collections::BTreeMap<String, Vec<api::FindingInfo>> =
        serde_json::from_str(&findings).unwrap_or_default();
    findings.into_values().flatten().map(|finding| (finding.class.to_string(), finding.what)).collect()
}
