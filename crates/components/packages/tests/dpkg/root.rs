//! A minimal test system: a dpkg database, a shell for maintainer scripts, and a package builder.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

pub(crate) struct Root(tempfile::TempDir);

/// The definition of a package to build.
pub(crate) struct Package<'a> {
    pub(crate) name: &'a str,
    pub(crate) version: &'a str,
    /// Additional lines for the control file.
    pub(crate) more: &'a str,
    /// Path, content and mode of each file. The content `-> TARGET` creates a symlink.
    pub(crate) files: &'a [(&'a str, &'a str, u32)],
    /// The paths of the configuration files.
    pub(crate) configuration: &'a str,
    /// The body of the `postinst` script.
    pub(crate) postinst: &'a str,
}

impl Default for Package<'_> {
    fn default() -> Self {
        Self { name: "helped", version: "4.0-1", more: "", files: &[], configuration: "", postinst: "" }
    }
}

impl Root {
    pub(crate) fn or_skip(test: &str) -> Option<Self> {
        let has = |program: &str| Command::new(program).arg("--version").output().is_ok();
        if !has("dpkg") || !has("dpkg-deb") {
            lab::machine_lacks(test, "dpkg");
            return None;
        }
        if !rustix::process::geteuid().is_root() {
            lab::skip(test, "dpkg requires root");
            return None;
        }
        let root = Self(tempfile::tempdir().unwrap());
        for dir in ["usr/bin", "usr/lib", "usr/lib64", "etc", "out"] {
            std::fs::create_dir_all(root.path(dir)).unwrap();
        }
        for link in ["bin", "lib", "lib64"] {
            std::os::unix::fs::symlink(format!("usr/{link}"), root.path(link)).unwrap();
        }
        for dir in ["info", "updates", "triggers"] {
            std::fs::create_dir_all(root.path("var/lib/dpkg").join(dir)).unwrap();
        }
        // A base package must own the top-level directories and links, or dpkg removes them with their last package.
        let base = "Package: base\nStatus: install ok installed\nArchitecture: all\nVersion: 1\n\
                    Maintainer: x <x@example.org>\nDescription: x\n\n";
        std::fs::write(root.path("var/lib/dpkg/status"), base).unwrap();
        let dirs = "/.\n/bin\n/etc\n/lib\n/lib64\n/usr\n/usr/bin\n/usr/lib\n";
        std::fs::write(root.path("var/lib/dpkg/info/base.list"), dirs).unwrap();
        // The shell redirects the input of background jobs from `/dev/null`.
        std::fs::create_dir(root.path("dev")).unwrap();
        std::fs::write(root.path("dev/null"), "").unwrap();
        for program in ["/bin/sh", "/bin/sleep"] {
            let output = Command::new("ldd").arg(program).output().unwrap();
            let needed = String::from_utf8(output.stdout).unwrap();
            for path in needed.split_whitespace().filter(|word| word.starts_with('/')).chain([program]) {
                let to = root.path(path);
                std::fs::create_dir_all(to.parent().unwrap()).unwrap();
                std::fs::copy(path, to).unwrap();
            }
        }
        Some(root)
    }

    pub(crate) fn root(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(path.as_ref().strip_prefix("/").unwrap_or(path.as_ref()))
    }

    pub(crate) fn read(&self, path: &str) -> String {
        std::fs::read_to_string(self.path(path)).unwrap()
    }

    /// Builds a package file.
    pub(crate) fn make(&self, package: &Package<'_>) -> PathBuf {
        let Package { name, version, more, files, configuration, postinst } = package;
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path.trim_start_matches('/'));
        std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
        let control = format!(
            "Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: x <x@example.org>\n{more}\
             Description: helps\n with much\n"
        );
        let (configuration, postinst) =
            (format!("{configuration}\n"), format!("#!/bin/sh\nset -e\n{postinst}\n"));
        let about = [
            ("/DEBIAN/control", control.as_str(), 0o644),
            ("/DEBIAN/conffiles", configuration.trim_start(), 0o644),
            ("/DEBIAN/postinst", &postinst, 0o755),
        ];
        for (path, content, mode) in about.iter().chain(*files) {
            let to = at(path);
            std::fs::create_dir_all(to.parent().unwrap()).unwrap();
            if let Some(target) = content.strip_prefix("-> ") {
                std::os::unix::fs::symlink(target, to).unwrap();
                continue;
            }
            std::fs::write(&to, content).unwrap();
            std::fs::set_permissions(&to, std::fs::Permissions::from_mode(*mode)).unwrap();
        }
        let file = self.path(format!("out/{name}-{version}.deb"));
        let mut build = Command::new("dpkg-deb");
        run_checked(build.args(["-Znone", "--root-owner-group", "--build"]).arg(dir.path()).arg(&file));
        file
    }

    /// Returns a dpkg command as an administrator would run it.
    pub(crate) fn dpkg(&self) -> Command {
        let mut dpkg = Command::new("dpkg");
        dpkg.arg("--root").arg(self.root()).stdin(std::process::Stdio::null());
        dpkg
    }

    pub(crate) fn install(&self, package: &Package<'_>) -> PathBuf {
        let file = self.make(package);
        run_checked(self.dpkg().arg("--install").arg(&file));
        file
    }

    /// Returns the owner of a file according to dpkg.
    pub(crate) fn owner(&self, path: &str) -> String {
        let text = run_checked(self.dpkg().args(["--search", path]));
        text.lines().next().unwrap().split(": ").next().unwrap().to_owned()
    }

    /// Describes every file under the root, except dpkg's database and the package files.
    pub(crate) fn snapshot(&self) -> BTreeMap<PathBuf, String> {
        let mut found = BTreeMap::new();
        let mut open = vec![self.root().to_owned()];
        while let Some(dir) = open.pop() {
            for entry in std::fs::read_dir(dir).unwrap().flatten() {
                let (path, about) = (entry.path(), entry.metadata().unwrap());
                if path == self.path("var/lib/dpkg") || path == self.path("out") {
                    continue;
                }
                let content = if about.is_dir() {
                    open.push(path.clone());
                    String::new()
                } else if about.is_symlink() {
                    format!("{:?}", std::fs::read_link(&path).unwrap())
                } else {
                    // Binary files are compared by size only.
                    let bytes = std::fs::read(&path).unwrap();
                    let text = String::from_utf8(bytes).unwrap_or_default();
                    format!("{} names, {} bytes: {text}", about.nlink(), about.len())
                };
                let about = format!("{:o} {}:{} {content}", about.mode(), about.uid(), about.gid());
                found.insert(path, about);
            }
        }
        found
    }
}

/// Runs a command, asserts that it succeeds, and returns its output.
#[track_caller]
pub(crate) fn run_checked(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{command:?}: {text}");
    text
}

/// Waits up to a minute for a condition.
#[track_caller]
pub(crate) fn eventually(what: &str, condition: impl Fn() -> bool) {
    let since = Instant::now();
    while !condition() {
        assert!(since.elapsed() < Duration::from_secs(60), "timed out after 60 s waiting for {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}
