//! Finds commands and scripts that control or query the keepalived daemon. A check often gives up the address by
//! stopping the daemon, and then exits with 0. Scripts are read, but never run or quoted.

use super::includes::read_file;
use super::location::Location;
use crate::report::{Origin, Report};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Programs whose arguments are only a message.
const MESSAGE_PROGRAMS: [&str; 7] = ["echo", "log", "logger", "mail", "print", "printf", "wall"];
/// Words that can precede the program of a shell command.
const LEADING_KEYWORDS: [&str; 3] = ["then", "else", "do"];
/// The extensions of scripts that are passed to an interpreter, and so need not be executable.
const SCRIPT_EXTENSIONS: [&str; 5] = ["sh", "bash", "py", "pl", "rb"];

/// Searches the commands of one host, and reads each script once.
pub(super) struct DaemonSearch<'l> {
    /// `None` if no files are read.
    location: Option<&'l Location>,
    /// The first line of each script that names the daemon.
    scripts: BTreeMap<PathBuf, io::Result<Option<usize>>>,
}

impl<'l> DaemonSearch<'l> {
    pub(super) fn new(location: Option<&'l Location>) -> Self {
        Self { location, scripts: BTreeMap::new() }
    }

    /// Reports a loss if the command, or a script in it, names the daemon.
    pub(super) fn check_command(&mut self, command: &str, origin: &Origin, report: &mut Report) {
        let Some(place) = self.find_use(command, origin, report) else { return };
        let text = format!(
            "{place} names keepalived, which no longer moves the addresses; change it, and import again. To give up \
             the addresses, let a tracked script without `weight` exit with 1"
        );
        report.lost(origin, text);
    }

    fn find_use(&mut self, command: &str, origin: &Origin, report: &mut Report) -> Option<String> {
        if names_daemon(command) {
            return Some("the command".to_owned());
        }
        let location = self.location?;
        absolute_paths(command).map(|path| location.map_path(path)).find_map(|path| {
            let searched = self.scripts.entry(path.clone()).or_insert_with(|| search_script(&path));
            if let Err(error) = searched {
                let text = format!(
                    "cannot check whether {} controls keepalived: {error}; import as root",
                    path.display()
                );
                report.lost(origin, text);
            }
            Some(format!("line {} of {}", (*searched.as_ref().ok()?)?, path.display()))
        })
    }
}

fn absolute_paths(command: &str) -> impl Iterator<Item = &str> {
    split_words(command).filter(|word| word.starts_with('/') && !word.starts_with("//"))
}

pub(super) fn has_script_extension(path: &Path) -> bool {
    path.extension().is_some_and(|given| SCRIPT_EXTENSIONS.iter().any(|known| given == *known))
}

pub(super) fn is_executable(path: &Path) -> bool {
    std::fs::metadata(path).is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// The number of the first line that names the daemon.
fn search_script(path: &Path) -> io::Result<Option<usize>> {
    if !has_script_extension(path) && !is_executable(path) {
        return Ok(None);
    }
    match read_file(path) {
        Ok(text) if !text.starts_with("\x7fELF") => {
            Ok(text.lines().position(names_daemon).map(|index| index + 1))
        }
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
        // A missing script has its own remark, and a large file is a program.
        _ => Ok(None),
    }
}

fn split_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && !"/._-".contains(c)).filter(|word| !word.is_empty())
}

/// Whether a line names the daemon outside a comment and a message.
fn names_daemon(line: &str) -> bool {
    let is_comment_start = |index: &usize| line[..*index].chars().next_back().is_none_or(char::is_whitespace);
    let end = line.match_indices('#').map(|(index, _)| index).find(is_comment_start).unwrap_or(line.len());
    // The patterns of `grep` and `pkill` often have brackets, or only a part of the name.
    let (code, kills) = (line[..end].replace("[k]", "k"), line[..end].contains("kill"));
    code.split([';', '|', '&']).any(|command| {
        let mut words = split_words(command).skip_while(|word| LEADING_KEYWORDS.contains(word)).peekable();
        let program = words.peek().and_then(|program| program.rsplit('/').next()).unwrap_or_default();
        !MESSAGE_PROGRAMS.contains(&program)
            && words.any(|word| is_daemon(word) || kills && word == "keepalive")
    })
}

/// Whether a word is the daemon's program, unit, init script or PID file, as opposed to its directories and logs.
fn is_daemon(word: &str) -> bool {
    match word.rsplit_once('/').unwrap_or(("", word)) {
        (_, "keepalived.service" | "keepalived.pid" | "vrrp.pid") | ("", "keepalived") => true,
        (directory, "keepalived") => ["bin", "init.d", "rc.d"].iter().any(|end| directory.ends_with(end)),
        _ => false,
    }
}
