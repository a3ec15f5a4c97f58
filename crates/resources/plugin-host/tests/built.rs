//! Test libraries. The C ones are compiled here; cargo builds the Rust one as an example target.

use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

fn workspace_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

/// The path of the example plug-in written in Rust.
pub(crate) fn rust_example_path() -> PathBuf {
    test_support::built_example("librust_plugin.so")
}

/// A temporary directory for compiled libraries.
pub(crate) struct Libraries(TempDir);

impl Libraries {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn compile(&self, name: &str, source: &str, options: &[&str]) -> PathBuf {
        let mut cc = Command::new("cc");
        cc.current_dir(self.0.path()).args(["-shared", "-fPIC", "-Wall", "-Wextra", "-Werror", "-pthread"]);
        cc.arg("-I").arg(workspace_root().join("crates/core/resource-api/include")).args(["-o", name]);
        let output =
            cc.arg(workspace_root().join(source)).args(options).output().expect("a C compiler is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        self.path(name)
    }

    pub(crate) fn build_unruly(&self, options: &[&str]) -> PathBuf {
        self.compile("unruly.so", "crates/resources/plugin-host/tests/plugins/unruly.c", options)
    }

    /// Builds this version of the vendor's helper library, and links it where the plug-in finds it.
    pub(crate) fn build_helper(&self, version: u32) {
        let (file, define) = (format!("libvendor.so.{version}"), format!("-DVENDOR_VERSION={version}"));
        let source = "examples/plugins/c/vendor_helper.c";
        self.compile(&file, source, &[&define, "-Wl,-soname,libvendor.so"]);
        let link = self.path("libvendor.so");
        let _ = std::fs::remove_file(&link);
        std::os::unix::fs::symlink(file, link).unwrap();
    }

    pub(crate) fn build_c_example(&self) -> PathBuf {
        let source = "examples/plugins/c/vendor_disk.c";
        self.compile("vendor_disk.so", source, &["-L.", "-lvendor", "-Wl,-rpath,$ORIGIN"])
    }
}
