//! Finds the packages that dpkg is about to install, for its hook `pre-invoke` (dpkg(1)).
//!
//! dpkg passes the action to the hook (`DPKG_HOOK_ACTION`), but not the files, so they are read from dpkg's command
//! line in `/proc`. Files that are unpacked without dpkg are detected afterwards.

use crate::Change;
use rustix::process::{Pid, getppid};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

/// Maximum number of ancestors searched for dpkg. It runs the hook through a shell, which may start another.
const ANCESTORS_MAX: usize = 4;

/// Maximum number of files; more than any command line names, even with `--recursive`.
const FILES_MAX: usize = 100_000;

/// Options that take a value, which may be the next argument.
const OPTIONS_WITH_VALUE: [&str; 15] = [
    "--admindir",
    "--root",
    "--instdir",
    "--path-exclude",
    "--path-include",
    "--verify-format",
    "--status-fd",
    "--status-logger",
    "--log",
    "--ignore-depends",
    "--debug",
    "--force",
    "--no-force",
    "--refuse",
    "--abort-after",
];

/// An invocation of dpkg.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invocation {
    /// The arguments, without the program name.
    pub arguments: Vec<OsString>,
    /// The working directory.
    pub working_dir: PathBuf,
}

impl Invocation {
    /// Finds the dpkg among the ancestors of this process, if there is one.
    pub fn of_this_process() -> Option<Self> {
        let mut process = getppid()?;
        for _ in 0..ANCESTORS_MAX {
            let proc_path = |name: &str| PathBuf::from(format!("/proc/{}/{name}", process.as_raw_nonzero()));
            let line = std::fs::read(proc_path("cmdline")).ok()?;
            let mut words = line.split(|byte| *byte == 0).map(|word| OsString::from_vec(word.to_vec()));
            let name = words.next()?;
            if Path::new(&name).file_name().is_some_and(|name| name == "dpkg") {
                let mut arguments: Vec<OsString> = words.collect();
                // Drop the empty string after the final NUL.
                arguments.pop();
                let dir = std::fs::read_link(proc_path("cwd")).ok()?;
                return Some(Self { arguments, working_dir: dir });
            }
            process = parse_parent_pid(&std::fs::read_to_string(proc_path("stat")).ok()?)?;
        }
        None
    }

    /// Returns the packages that will be unpacked, or `None` if dpkg is installing into another root directory.
    pub fn changes(&self) -> Option<Vec<Change>> {
        let (mut named, mut recursive, mut only_names) = (Vec::new(), false, false);
        let mut words = self.arguments.iter();
        while let Some(word) = words.next() {
            let Some(text) = word.to_str().filter(|text| !only_names && text.starts_with('-')) else {
                named.push(self.working_dir.join(word));
                continue;
            };
            let (option, value) = match text.split_once('=') {
                Some((option, value)) => (option, Some(value.to_owned())),
                None if OPTIONS_WITH_VALUE.contains(&text) => {
                    (text, words.next().map(|value| value.to_string_lossy().into_owned()))
                }
                None => (text, None),
            };
            match option {
                "--" => only_names = true,
                "--recursive" => recursive = true,
                "--root" | "--instdir" if value.as_deref().is_some_and(|to| !is_this_system(to)) => {
                    return None;
                }
                "-D" => drop(words.next()),
                // Combined short options, as in `-iR`.
                _ if !option.starts_with("--") => recursive |= option.contains('R'),
                _ => {}
            }
        }
        let files =
            named.into_iter().flat_map(|path| if recursive { find_deb_files(&path) } else { vec![path] });
        let is_file = |path: &PathBuf| path.is_file();
        let change = |file| Change { name: None, installed: None, version: None, file: Some(file) };
        Some(files.filter(is_file).take(FILES_MAX).map(change).collect())
    }
}

fn is_this_system(root: &str) -> bool {
    root.is_empty() || std::fs::canonicalize(root).is_ok_and(|root| root == Path::new("/"))
}

/// Finds every `*.deb` file under a directory, as `dpkg --recursive` does.
fn find_deb_files(path: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut open = vec![path.to_owned()];
    let mut visited = 0;
    while let Some(path) = open.pop() {
        visited += 1;
        if visited > FILES_MAX {
            break;
        }
        match std::fs::read_dir(&path) {
            Ok(entries) => open.extend(entries.flatten().map(|entry| entry.path())),
            Err(_) if path.extension().is_some_and(|extension| extension == "deb") => found.push(path),
            Err(_) => {}
        }
    }
    found.sort();
    found
}

/// Parses the parent PID from `/proc/PID/stat`. It is the second field after the process name, which may contain any
/// character but ends at the last closing parenthesis.
fn parse_parent_pid(stat: &str) -> Option<Pid> {
    let after = stat.rsplit_once(')')?.1;
    Pid::from_raw(after.split_ascii_whitespace().nth(1)?.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(dir: &Path, words: &[&str]) -> Option<Vec<PathBuf>> {
        let arguments = words.iter().map(OsString::from).collect();
        let changes = Invocation { arguments, working_dir: dir.to_owned() }.changes()?;
        Some(changes.into_iter().map(|change| change.file.unwrap()).collect())
    }

    #[test]
    fn package_files_are_found_in_command_line() {
        let dir = tempfile::tempdir().unwrap();
        let (a, deep) = (dir.path().join("a.deb"), dir.path().join("below/deep/b.deb"));
        std::fs::create_dir_all(deep.parent().unwrap()).unwrap();
        std::fs::write(&a, "").unwrap();
        std::fs::write(&deep, "").unwrap();
        std::fs::write(dir.path().join("below/readme"), "").unwrap();
        let files_for = |words: &[&str]| run(dir.path(), words);
        let only_a = Some(vec![a.clone()]);
        assert_eq!(files_for(&["-i", "a.deb"]), only_a);
        assert_eq!(files_for(&["--force-all", "--install", a.to_str().unwrap()]), only_a);
        assert_eq!(
            files_for(&["--status-fd", "21", "--no-triggers", "--unpack", "a.deb", "gone.deb"]),
            only_a
        );
        assert_eq!(files_for(&["--log=/dev/null", "-D", "2", "-i", "--", "a.deb"]), only_a);
        assert_eq!(files_for(&["-iR", "below"]), Some(vec![deep.clone()]));
        assert_eq!(files_for(&["--unpack", "--auto-deconfigure", "--recursive", "."]), Some(vec![a, deep]));
        assert_eq!(files_for(&["--configure", "-a"]), Some(Vec::new()));
        assert_eq!(files_for(&["--root=/", "-i", "a.deb"]), only_a);
        assert_eq!(files_for(&["--root", "/mnt", "-i", "a.deb"]), None, "another root directory");
        assert_eq!(files_for(&["--instdir=below", "-i", "a.deb"]), None);
        assert_eq!(files_for(&["-i", "--root"]), Some(Vec::new()), "option without a value");
    }

    #[test]
    fn parent_pid_is_parsed_for_any_process_name() {
        assert_eq!(parse_parent_pid("12 (a) S) R 7 12 12 0").map(|pid| pid.as_raw_nonzero().get()), Some(7));
        assert_eq!(parse_parent_pid("12 (a"), None);
        assert_eq!(parse_parent_pid("12 (a) S"), None);
        assert!(Invocation::of_this_process().is_none());
    }
}
