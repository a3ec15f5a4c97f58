//! The server's child processes, as `/proc` shows them. They can be observed while the server accepts no connections.

use crate::types::process::Program;
use process::ProcessIdentity;
use rustix::process::Signal;
use std::fs;

/// A kind of child process.
#[derive(Debug, Clone, Copy)]
pub(super) enum Child {
    Archiver,
    Startup,
    WalReceiver,
    WalSender,
}

impl Child {
    /// The word in the process title. It is neither translated nor affected by `update_process_title`.
    fn title(self) -> &'static str {
        match self {
            Self::Archiver => "archiver",
            Self::Startup => "startup",
            Self::WalReceiver => "walreceiver",
            Self::WalSender => "walsender",
        }
    }

    /// Matches `postgres: [CLUSTER_NAME: ]WORD …`. The title of a session has the user's name in that place.
    fn has_title(self, title: &str) -> bool {
        let Some(rest) = title.strip_prefix("postgres: ") else { return false };
        let begins = |text: &str| text.split([' ', '\0']).next() == Some(self.title());
        begins(rest) || rest.split_once(": ").is_some_and(|(_, rest)| begins(rest))
    }

    pub(super) fn find_all(self, program: &Program) -> Vec<ProcessIdentity> {
        let is_match = |pid: &i32| {
            fs::read(format!("/proc/{pid}/cmdline"))
                .is_ok_and(|title| self.has_title(&String::from_utf8_lossy(&title)))
        };
        program.members().into_iter().filter(is_match).filter_map(ProcessIdentity::from_pid).collect()
    }

    /// A WAL sender then exits at once, and the archiver after its current file.
    pub(super) fn terminate_all(self, program: &Program) {
        self.find_all(program).into_iter().for_each(|child| _ = child.signal(Signal::TERM));
    }
}

/// The state letter and the parent of a process.
fn read_state(pid: i32) -> Option<(char, i32)> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    Some((fields.next()?.chars().next()?, fields.next()?.parse().ok()?))
}

/// Whether the startup process sleeps, and not because it runs `restore_command`.
pub(super) fn is_startup_sleeping(program: &Program) -> bool {
    Child::Startup.find_all(program).first().is_some_and(|startup| {
        read_state(startup.pid).is_some_and(|(state, _)| state == 'S')
            && program.members().into_iter().filter_map(read_state).all(|(_, parent)| parent != startup.pid)
    })
}

/// Whether the server has processes, but none that can execute another instruction. A killed process remains for as long
/// as it waits for a frozen or hung disk.
pub(super) fn are_all_killed(program: &Program) -> bool {
    let members = program.members();
    !members.is_empty()
        && members.into_iter().all(|pid| match fs::read_to_string(format!("/proc/{pid}/status")) {
            Ok(status) => has_pending_kill(&status),
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
        })
}

fn has_pending_kill(status: &str) -> bool {
    let masks =
        status.lines().filter_map(|line| line.strip_prefix("SigPnd:").or(line.strip_prefix("ShdPnd:")));
    let mut masks = masks.filter_map(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    masks.any(|mask| mask & (1 << (Signal::KILL.as_raw() - 1)) != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_are_recognized_with_and_without_a_cluster_name() {
        assert!(Child::Startup.has_title("postgres: startup recovering 000000010000000000000003\0"));
        assert!(Child::Archiver.has_title("postgres: 15/main: archiver \0\0"));
        assert!(!Child::Startup.has_title("postgres: app startup 10.0.0.9(4242) idle\0"));
        assert!(!Child::Startup.has_title("sh\0-c\0startup\0"));
    }

    #[test]
    fn only_a_pending_sigkill_counts() {
        assert!(has_pending_kill("SigPnd:\t0000000000000000\nShdPnd:\t0000000000000100\n"));
        assert!(!has_pending_kill("SigPnd:\t0000000000004002\nSigBlk:\t0000000000000100\n"));
    }
}
