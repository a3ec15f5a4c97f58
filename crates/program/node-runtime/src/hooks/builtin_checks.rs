//! The checks of a network interface and of a process, which read `/sys` and `/proc`.

use model::desired::BuiltinCheck;
use std::fs;
use std::path::Path;

/// The kernel truncates the name of a process to this many bytes (`TASK_COMM_LEN` - 1).
const PROCESS_NAME_BYTES_MAX: usize = 15;

/// The reason why a built-in check fails.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CheckFailure {
    #[error("interface {0} does not exist")]
    NoInterface(String),
    #[error("interface {0} is down or has no carrier")]
    InterfaceDown(String),
    #[error("no process named {0} is running")]
    NoProcess(String),
}

/// Performs a check. This blocks, so call it at normal priority.
pub(super) fn perform(check: &BuiltinCheck) -> Result<(), CheckFailure> {
    match check {
        BuiltinCheck::Interface(name) => check_interface(Path::new("/sys/class/net"), name),
        BuiltinCheck::Process(name) => check_process(Path::new("/proc"), name),
    }
}

fn check_interface(interfaces: &Path, name: &str) -> Result<(), CheckFailure> {
    match fs::read_to_string(interfaces.join(name).join("operstate")) {
        // Loopback and some virtual interfaces report "unknown" while they work.
        Ok(state) if ["up", "unknown"].contains(&state.trim()) => Ok(()),
        Ok(_) => Err(CheckFailure::InterfaceDown(name.to_owned())),
        Err(_) => Err(CheckFailure::NoInterface(name.to_owned())),
    }
}

fn check_process(proc: &Path, name: &str) -> Result<(), CheckFailure> {
    let entries = fs::read_dir(proc).into_iter().flatten().flatten();
    let mut processes =
        entries.filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit));
    let is_running = processes
        .any(|entry| fs::read(entry.path().join("stat")).is_ok_and(|stat| is_live_process(&stat, name)));
    if is_running { Ok(()) } else { Err(CheckFailure::NoProcess(name.to_owned())) }
}

/// Whether `stat`, which begins with `PID (NAME) STATE`, describes a process with this name that is not a zombie.
fn is_live_process(stat: &[u8], name: &str) -> bool {
    let (open, close) =
        (stat.iter().position(|byte| *byte == b'('), stat.iter().rposition(|byte| *byte == b')'));
    let Some((open, close)) = open.zip(close) else { return false };
    let truncated = &name.as_bytes()[..name.len().min(PROCESS_NAME_BYTES_MAX)];
    stat.get(open + 1..close) == Some(truncated) && !matches!(stat.get(close + 2), Some(b'Z' | b'X'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_name_matches_exactly_and_zombies_do_not_count() {
        assert!(is_live_process(b"7 (a (b) c) S 1", "a (b) c"));
        assert!(is_live_process(b"7 (systemd-journal) S 1", "systemd-journald"));
        assert!(!is_live_process(b"7 (sshd) S 1", "ssh"));
        assert!(!is_live_process(b"7 (sshd) Z 1", "sshd"));
        assert!(!is_live_process(b") (", "sshd"));
    }

    #[test]
    fn missing_and_down_interfaces_fail() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["up", "lowerlayerdown"] {
            fs::create_dir(dir.path().join(name)).unwrap();
            fs::write(dir.path().join(name).join("operstate"), format!("{name}\n")).unwrap();
        }
        assert_eq!(check_interface(dir.path(), "up"), Ok(()));
        assert!(matches!(check_interface(dir.path(), "lowerlayerdown"), Err(CheckFailure::InterfaceDown(_))));
        assert!(matches!(check_interface(dir.path(), "eth9"), Err(CheckFailure::NoInterface(_))));
    }
}
