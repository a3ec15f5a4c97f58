//! Determines whether an interactive shell started this process itself.
//!
//! A script inherits the terminal of its caller, so the standard streams do not show this. An interactive shell makes
//! each command the leader of a new process group, whereas the commands of a script stay in the script's group.

use std::{fs, io};

/// The programs that run a command as another user. `sudo` creates a terminal and a process group even in a script, so
/// the outermost of these programs is examined instead of the command.
const PRIVILEGE_WRAPPERS: [&str; 3] = ["sudo", "sudo-rs", "doas"];

/// The options of shells whose value is a separate argument.
const OPTIONS_WITH_VALUE: [&str; 5] = ["--rcfile", "--init-file", "--init-command", "-o", "-O"];

/// Fields of `/proc/PID/stat`.
struct ProcessStat {
    pid: i32,
    name: String,
    parent: i32,
    group: i32,
    session: i32,
    /// The foreground process group of the controlling terminal; -1 without a terminal.
    foreground_group: i32,
}

/// Whether this process is the foreground job of an interactive shell.
pub(crate) fn is_started_by_interactive_shell() -> io::Result<bool> {
    is_interactive_job(|file| Ok(String::from_utf8_lossy(&fs::read(format!("/proc/{file}"))?).into_owned()))
}

/// `read_proc` returns the content of a file below `/proc`.
fn is_interactive_job(read_proc: impl Fn(&str) -> io::Result<String>) -> io::Result<bool> {
    let read_stat = |pid: &str| -> io::Result<ProcessStat> {
        parse_stat(&read_proc(&format!("{pid}/stat"))?).ok_or_else(|| io::ErrorKind::InvalidData.into())
    };
    let mut job = read_stat("self")?;
    let mut parent = read_stat(&job.parent.to_string())?;
    while PRIVILEGE_WRAPPERS.contains(&parent.name.as_str()) {
        job = parent;
        parent = read_stat(&job.parent.to_string())?;
    }
    let leads_group = job.group == job.pid;
    // A background job would be stopped if it read from its terminal.
    let is_foreground = job.foreground_group == job.group;
    // `ssh -t HOST COMMAND` starts the command in a new session.
    let shares_session = job.session == parent.session;
    // A script can enable job control with `set -m`.
    let runs_script = has_operand(&read_proc(&format!("{}/cmdline", parent.pid))?);
    Ok(leads_group && is_foreground && shares_session && !runs_script)
}

fn parse_stat(text: &str) -> Option<ProcessStat> {
    let (pid, rest) = text.split_once(" (")?;
    let (name, fields) = rest.rsplit_once(") ")?;
    let field = |index: usize| -> Option<i32> { fields.split(' ').nth(index)?.parse().ok() };
    Some(ProcessStat {
        pid: pid.parse().ok()?,
        name: name.to_owned(),
        parent: field(1)?,
        group: field(2)?,
        session: field(3)?,
        foreground_group: field(5)?,
    })
}

/// Whether a shell's NUL-separated command line has a script or a command string.
fn has_operand(command_line: &str) -> bool {
    let words: Vec<&str> = command_line.split('\0').filter(|word| !word.is_empty()).collect();
    words.windows(2).any(|pair| !pair[1].starts_with(['-', '+']) && !OPTIONS_WITH_VALUE.contains(&pair[0]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each process is the parent of the next, and PIDs begin at 1. The numbers are the process group, the session and
    /// the foreground process group.
    fn is_asked(processes: &[(&str, [i32; 3])]) -> bool {
        let result = is_interactive_job(|file| {
            let (pid, file) = file.split_once('/').unwrap();
            let pid = pid.parse::<usize>().unwrap_or(processes.len());
            let (line, [group, session, foreground]) = processes[pid - 1];
            Ok(match file {
                "stat" => format!("{pid} ({line}) S {} {group} {session} 34816 {foreground} 0", pid - 1),
                _ => line.replace(' ', "\0"),
            })
        });
        result.unwrap()
    }

    #[test]
    fn only_foreground_job_of_interactive_shell_is_asked() {
        let job = ("steadfast", [2, 1, 2]);
        for shell in ["-bash", "sh -i", "bash --init-file /etc/rc"] {
            assert!(is_asked(&[(shell, [1, 1, 2]), job]), "{shell}");
        }
        assert!(!is_asked(&[("bash", [1, 1, 1]), ("steadfast", [2, 1, 1])]), "a background job");
        assert!(!is_asked(&[("bash", [1, 1, 2]), ("make", [2, 1, 2]), job]), "another program");
        assert!(!is_asked(&[("sh -m drain.sh", [1, 1, 2]), job]), "a script with job control");
        assert!(!is_asked(&[("sshd", [1, 1, -1]), ("steadfast", [2, 2, 2])]), "a remote command");
    }

    #[test]
    fn caller_of_sudo_decides() {
        let (shell, script, sudo) = (("bash", [1, 1, 2]), ("sh drain.sh", [2, 1, 2]), ("sudo", [2, 1, 2]));
        assert!(is_asked(&[shell, sudo, ("steadfast", [2, 1, 2])]));
        assert!(is_asked(&[shell, sudo, ("sudo", [3, 3, 4]), ("steadfast", [4, 3, 4])]));
        assert!(!is_asked(&[shell, script, sudo, ("sudo", [4, 4, 5]), ("steadfast", [5, 4, 5])]));
    }
}
