//! Identifies the source that a part was run with: the commit, and any uncommitted changes.
//!
//! The documentation is included. Tests read every page and execute the commands of some, and the packages contain them.

use std::ffi::OsStr;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::Command;
use std::{fmt, fs};

/// Lists the untracked files, except those to which the output of a run is usually redirected.
const LIST_UNTRACKED: [&str; 6] =
    ["ls-files", "-z", "--others", "--exclude-standard", "--exclude=*.log", "--exclude=nohup.out"];

/// `COMMIT`, or `COMMIT+HASH` with a hash of the uncommitted changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Source(pub(super) String);

impl Source {
    /// Reads the state of a Git working tree, without writing to the repository.
    pub(super) fn read(work_tree: &Path) -> Result<Self, String> {
        let commit = git_output(work_tree, &["rev-parse", "HEAD"])?;
        let commit = String::from_utf8_lossy(commit.trim_ascii());
        let diff = git_output(work_tree, &["diff-index", "--patch", "--binary", "HEAD", "--"])?;
        let untracked = git_output(work_tree, &LIST_UNTRACKED)?;
        if diff.is_empty() && untracked.is_empty() {
            return Ok(Self(commit.into_owned()));
        }
        // Another Rust release may hash differently. That only causes parts to run again.
        let mut hasher = DefaultHasher::new();
        (&diff, &untracked).hash(&mut hasher);
        for name in untracked.split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
            let path = work_tree.join(OsStr::from_bytes(name));
            fs::read_link(&path).ok().hash(&mut hasher);
            if path.is_file() {
                let content = fs::read(&path);
                content
                    .map_err(|error| format!("could not read {}: {error}", path.display()))?
                    .hash(&mut hasher);
            }
        }
        Ok(Self(format!("{commit}+{:016x}", hasher.finish())))
    }
}

/// Abbreviates both hashes.
impl fmt::Display for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.split_once('+') {
            Some((commit, changes)) => write!(formatter, "{commit:.8}+{changes:.4}"),
            None => write!(formatter, "{:.8}", self.0),
        }
    }
}

fn git_output(work_tree: &Path, args: &[&str]) -> Result<Vec<u8>, String> {
    let failed =
        |cause: &str| format!("could not identify the source: `git {}` failed: {cause}", args.join(" "));
    let output = Command::new("git").args(args).current_dir(work_tree).output();
    let output = output.map_err(|error| failed(&error.to_string()))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(output.stdout)
}
