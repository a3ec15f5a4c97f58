//! The server's child processes, as `/proc` shows them. They can be observed while the server accepts no connections.

use super::names::REPLICATION_ROLE;
use crate::types::process::Program;
use process::{ProcessIdentity, ProcessStat};
use replica_supervision::{Activity, Startup};
use rustix::process::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

/// A kind of child process.
#[derive(Debug, Clone, Copy)]
pub(super) enum Child {
    Archiver,
    SlotSync,
    Startup,
    /// A WAL sender for a logical subscriber, or another one that streams neither to a replica nor physically.
    Subscriber,
    WalReceiver,
    WalSender,
}

impl Child {
    /// The word in the process title. It is neither translated nor affected by `update_process_title`.
    fn title(self) -> &'static str {
        match self {
            Self::Archiver => "archiver",
            Self::SlotSync => "slotsync",
            Self::Startup => "startup",
            Self::WalReceiver => "walreceiver",
            Self::WalSender | Self::Subscriber => "walsender",
        }
    }

    /// Matches `postgres: [CLUSTER_NAME: ]WORD …`. The title of a session has the user's name in that place.
    fn has_title(self, title: &str) -> bool {
        let Some(rest) = title.strip_prefix("postgres: ") else { return false };
        let begins = |text: &str| text.split([' ', '\0']).next() == Some(self.title());
        let is_physical = || rest.split(' ').any(|word| word == REPLICATION_ROLE || word == "streaming");
        (begins(rest) || rest.split_once(": ").is_some_and(|(_, rest)| begins(rest)))
            && !(matches!(self, Self::Subscriber) && is_physical())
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

/// The runs of `restore_command` since it was last given a new file. The server sleeps between two failed runs only if
/// they take less than `wal_retrieve_retry_interval`.
#[derive(Debug, Default)]
pub(super) struct StartupWatch(BTreeMap<Vec<u8>, BTreeSet<i32>>);

impl StartupWatch {
    /// The server requests a file up to twice even if it exists.
    const RETRY_RUNS_MIN: usize = 3;
    const COMMANDS_MAX: usize = 256;

    pub(super) fn sample(&mut self, program: &Program) -> Activity {
        let Some(startup) = Child::Startup.find_all(program).pop() else { return Activity::Working };
        let is_child = |pid: &i32| ProcessStat::read(*pid).is_some_and(|stat| stat.parent == startup.pid);
        match program.members().into_iter().find(is_child) {
            Some(pid) => self.record_run(pid, fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default()),
            None if ProcessStat::read(startup.pid).is_some_and(|stat| stat.state == 'S') => {
                Activity::Sleeping
            }
            None => Activity::Working,
        }
    }

    pub(super) fn observe_startup(&mut self, program: &Program) -> Startup {
        let has_receiver = !Child::WalReceiver.find_all(program).is_empty();
        Startup { activity: self.sample(program), work: measure_recovery(program), has_receiver }
    }

    fn record_run(&mut self, pid: i32, command: Vec<u8>) -> Activity {
        // The process has not executed the command yet, or has exited.
        if command.is_empty() || command.starts_with(b"postgres: ") {
            return Activity::Restoring;
        }
        if !self.0.contains_key(&command) {
            // A round of attempts consists of several commands, so the earlier ones stay known.
            self.0.values_mut().for_each(BTreeSet::clear);
            if self.0.len() >= Self::COMMANDS_MAX {
                self.0.clear();
            }
        }
        let runs = self.0.entry(command).or_default();
        if runs.len() < Self::RETRY_RUNS_MIN {
            runs.insert(pid);
        }
        if runs.len() < Self::RETRY_RUNS_MIN { Activity::Restoring } else { Activity::Retrying }
    }
}

/// A counter of the work of these processes: the MiB that they have read and written, and their seconds of CPU time.
/// `None` if there are none, if the kernel does not tell, or if one waits for a disk, as during a long sync.
pub(super) fn measure_work(pids: &[i32]) -> Option<u64> {
    let measure = |pid: &i32| {
        ProcessStat::read(*pid).filter(|stat| stat.state != 'D')?;
        let read = |name| fs::read_to_string(format!("/proc/{pid}/{name}")).ok();
        let (io, times) = (read("io")?, read("schedstat")?);
        let counts =
            io.lines().filter_map(|line| line.strip_prefix("rchar: ").or(line.strip_prefix("wchar: ")));
        let bytes = counts.filter_map(|count| count.parse().ok()).fold(0, u64::wrapping_add);
        let nanos: u64 = times.split(' ').next()?.parse().ok()?;
        Some((bytes >> 20) + nanos / 1_000_000_000)
    };
    pids.iter().map(measure).sum::<Option<u64>>().filter(|_| !pids.is_empty())
}

/// The work of the startup process.
pub(super) fn measure_recovery(program: &Program) -> Option<u64> {
    measure_work(&Vec::from_iter(Child::Startup.find_all(program).iter().map(|startup| startup.pid)))
}

/// Whether the server has processes, but none that can execute another instruction. A killed process remains for as long
/// as it waits for a frozen or hung disk.
pub(super) fn are_all_killed(program: &Program) -> bool {
    let members = program.members();
    !members.is_empty()
        && members.into_iter().all(|pid| {
            let status = optional_fs::kernel::read_text(format!("/proc/{pid}/status"));
            status.is_ok_and(|status| status.is_none_or(|status| has_pending_kill(&status)))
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
    fn physical_sender_is_no_subscriber() {
        assert!(
            Child::Subscriber.has_title("postgres: walsender app shop 10.0.0.9(4242) START_REPLICATION\0")
        );
        assert!(
            !Child::Subscriber.has_title("postgres: walsender barman 10.0.0.9(4242) streaming 0/3000060\0")
        );
        assert!(!Child::Subscriber.has_title("postgres: walsender steadfast_replication 10.0.0.2(4242) \0"));
    }

    #[test]
    fn restore_command_is_retrying_only_in_its_third_round_without_a_new_file() {
        let mut watch = StartupWatch::default();
        let runs = [
            (1, "a"),
            (1, "a"),
            (1, "a"),
            (2, "a"),
            (3, "b"),
            (4, "a"),
            (5, "b"),
            (6, "a"),
            (7, "b"),
            (8, "c"),
            (9, "b"),
        ];
        let is_retrying =
            |(pid, file): &(i32, &str)| watch.record_run(*pid, file.as_bytes().into()) == Activity::Retrying;
        assert_eq!(runs.into_iter().filter(is_retrying).collect::<Vec<_>>(), [(7, "b")]);
    }

    #[test]
    fn only_a_pending_sigkill_counts() {
        assert!(has_pending_kill("SigPnd:\t0000000000000000\nShdPnd:\t0000000000000100\n"));
        assert!(!has_pending_kill("SigPnd:\t0000000000004002\nSigBlk:\t0000000000000100\n"));
    }
}
