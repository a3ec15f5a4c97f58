//! Scripted agents for tests, in a directory laid out like `/usr/lib/ocf`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

pub(super) struct Scripts(TempDir);

impl Scripts {
    pub(super) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(super) fn root(&self) -> &Path {
        self.0.path()
    }

    pub(super) fn state_dir(&self) -> PathBuf {
        self.0.path().join("state")
    }

    /// Creates the agent `ocf:test:NAME`, which prints `metadata` for `meta-data` and runs `script_body` for other
    /// actions (in `$1`). Returns the path of a scratch file that the script finds in `$F`.
    pub(super) fn add_agent(&self, name: &str, metadata: &str, script_body: &str) -> PathBuf {
        let file = self.0.path().join(name);
        let script = format!(
            "#!/bin/sh\nF='{}'\ncase $1 in\nmeta-data) cat <<'END'\n{metadata}\nEND\nexit 0;;\nesac\n{script_body}\n",
            file.display()
        );
        self.add_program(name, script.as_bytes());
        file
    }

    pub(super) fn add_program(&self, name: &str, content: &[u8]) {
        let dir = self.0.path().join("resource.d/test");
        fs::create_dir_all(&dir).unwrap();
        // Write under another name first: a file that is open for writing cannot be executed, and another test in
        // this process may fork while it is open.
        let (temporary, agent) = (dir.join(format!(".{name}")), dir.join(name));
        let written = std::process::Command::new("/bin/sh")
            .args(["-c", "cat >\"$0\" && chmod 755 \"$0\" && mv \"$0\" \"$1\""])
            .args([&temporary, &agent])
            .stdin(std::process::Stdio::piped())
            .spawn()
            .and_then(|mut child| {
                use std::io::Write as _;
                child.stdin.take().unwrap().write_all(content)?;
                child.wait()
            });
        assert!(written.unwrap().success());
        assert!(fs::metadata(&agent).unwrap().permissions().mode() & 0o111 != 0);
    }
}

/// Metadata with these actions.
pub(super) fn metadata(actions: &[&str]) -> String {
    let actions: String =
        actions.iter().map(|name| format!("<action name=\"{name}\" timeout=\"20s\"/>")).collect();
    format!(
        "<?xml version=\"1.0\"?>\n<!DOCTYPE resource-agent SYSTEM \"ra-api-1.dtd\">\n\
         <resource-agent name=\"x\"><version>1.0</version><shortdesc>x</shortdesc>\
         <parameters><parameter name=\"value\"><content type=\"string\"/></parameter>\
         <parameter name=\"count\"><content type=\"integer\"/></parameter></parameters>\
         <actions>{actions}<action name=\"monitor\" timeout=\"20s\"/>\
         <action name=\"monitor\" depth=\"10\" timeout=\"30s\"/></actions></resource-agent>"
    )
}
