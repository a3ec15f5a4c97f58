//! Confirms the reload of a server that replaces its worker processes.
//!
//! nginx and HAProxy keep their old workers if they reject a configuration, and the sender of the signal is not told. All
//! health checks then pass with the old files. A new worker alone is no evidence of success: since HAProxy 3.1, it is the
//! worker that reads the configuration and binds, and it can fail after seconds. Both masters stop their old workers only
//! when the new ones are ready, so a reload has taken effect when those have exited or closed their listening sockets.

use crate::types::port::parse_sockets;
use process::ProcessStat;
use resource_api::{Failure, Outcome};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::sleep;

/// The programs whose master process starts new workers at every successful reload.
const PROGRAMS: [&str; 2] = ["haproxy", "nginx"];

/// How long a master without a new worker, or a new worker beside the old ones, may be idle. nginx repeats a failed `bind`
/// for 2.5 s, and a name lookup may take 5 s. The time in which a process reads a large configuration does not count.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The number of a worker's descriptors that are examined. Its listeners are opened first, and its connections can be many.
const DESCRIPTORS_MAX: usize = 4_096;

/// A descriptor in `/proc`, and the listening socket that it refers to.
type Listener = (PathBuf, PathBuf);

/// The workers of a server before its reload.
pub(in crate::types) struct Workers {
    master: i32,
    program: String,
    /// The TCP listeners of each worker. One that is still stopping after an earlier reload has none.
    before: BTreeMap<i32, Vec<Listener>>,
}

impl Workers {
    /// Returns `None` unless the process is the master of one of the [`PROGRAMS`].
    pub(in crate::types) fn find(master: i32) -> Option<Self> {
        let program = ProcessStat::read(master)?.name;
        let sockets = PROGRAMS.contains(&program.as_str()).then(|| listening_sockets(master))?;
        let workers = list_workers(master, &program).into_iter();
        let before: BTreeMap<_, _> =
            workers.map(|stat| (stat.pid, find_listeners(stat.pid, &sockets))).collect();
        (!before.is_empty()).then_some(Self { master, program, before })
    }

    /// Waits until new workers have replaced the old ones.
    pub(in crate::types) async fn wait_for_new(&self) -> Result<(), Outcome> {
        let mut progress = Progress::default();
        while let Some(master) = ProcessStat::read(self.master).filter(|master| !master.has_exited()) {
            match progress.advance(self.observe(&master)) {
                Some(Verdict::Reloaded) => return Ok(()),
                Some(Verdict::Rejected) => {
                    let text = format!(
                        "{} started no new worker, so it still uses its old files (a change that needs a restart \
                         requires `on_publish = \"restart\"`)",
                        self.program
                    );
                    return Err(Outcome::failed(Failure::Generic, text));
                }
                None => sleep(POLL_INTERVAL).await,
            }
        }
        Err(Outcome::failed(Failure::Generic, format!("{} exited during the reload", self.program)))
    }

    fn observe(&self, master: &ProcessStat) -> Observation {
        let (old, new): (Vec<_>, Vec<_>) = list_workers(self.master, &self.program)
            .into_iter()
            .partition(|stat| self.before.contains_key(&stat.pid));
        let is_open =
            |(descriptor, socket): &Listener| fs::read_link(descriptor).is_ok_and(|found| found == *socket);
        let mut listeners = self.before.values().flatten().peekable();
        let have_old_stopped =
            if listeners.peek().is_some() { !listeners.any(is_open) } else { old.is_empty() };
        // The process runs, or waits for a disk.
        let is_busy = new.iter().chain([master]).any(|stat| matches!(stat.state, 'R' | 'D'));
        Observation { new: new.iter().map(|stat| stat.pid).collect(), have_old_stopped, is_busy }
    }
}

/// The result of one poll.
#[derive(Debug, Clone, Default)]
struct Observation {
    new: BTreeSet<i32>,
    have_old_stopped: bool,
    is_busy: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Reloaded,
    Rejected,
}

#[derive(Default)]
struct Progress {
    /// The new workers of the previous poll.
    previous: BTreeSet<i32>,
    /// The idle time since the new workers appeared or disappeared.
    idle: Duration,
}

impl Progress {
    fn advance(&mut self, observed: Observation) -> Option<Verdict> {
        let has_survivor = !observed.new.is_disjoint(&self.previous);
        let is_unchanged = has_survivor || observed.new == self.previous;
        self.previous = observed.new;
        if !is_unchanged {
            self.idle = Duration::ZERO;
        } else if !observed.is_busy {
            self.idle += POLL_INTERVAL;
        }
        match has_survivor {
            // Old workers can keep their listeners for a while, as with HAProxy's `grace`.
            true => (observed.have_old_stopped || self.idle >= IDLE_TIMEOUT).then_some(Verdict::Reloaded),
            false => (self.idle >= IDLE_TIMEOUT).then_some(Verdict::Rejected),
        }
    }
}

fn list_workers(master: i32, program: &str) -> Vec<ProcessStat> {
    ProcessStat::list_running().filter(|stat| stat.parent == master && stat.name == program).collect()
}

/// The listening TCP sockets in the network namespace of a process, as its descriptors name them. The kernel lists them
/// first. If they are unreadable, only the exit of the old workers or [`IDLE_TIMEOUT`] confirms the reload.
fn listening_sockets(pid: i32) -> BTreeSet<PathBuf> {
    let tables = ["tcp", "tcp6"].into_iter().flat_map(|table| File::open(format!("/proc/{pid}/net/{table}")));
    let inodes = tables.flat_map(|table| {
        BufReader::new(table)
            .lines()
            .skip(1)
            .map_while(|line| Some(parse_sockets(&line.ok()?, "0A").pop()?.1))
    });
    inodes.map(|inode| format!("socket:[{inode}]").into()).collect()
}

fn find_listeners(pid: i32, sockets: &BTreeSet<PathBuf>) -> Vec<Listener> {
    let descriptors =
        fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().take(DESCRIPTORS_MAX);
    let targets = descriptors.filter_map(|entry| Some((entry.path(), fs::read_link(entry.path()).ok()?)));
    targets.filter(|(_, target)| sockets.contains(target)).collect()
}

// needs-packages-full: haproxy
#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::ports::ReservedPort;
    use rustix::process::{Pid, Signal, kill_process, kill_process_group};
    use std::io::{Read as _, Write as _};
    use std::net::{SocketAddr, TcpListener, TcpStream};
    use std::os::unix::process::CommandExt as _;

    /// The verdict and the number of polls before it. Each phase has its number of polls.
    fn verdict(phases: &[(usize, &Observation)]) -> Option<(Verdict, usize)> {
        let polls = phases.iter().flat_map(|(count, observed)| std::iter::repeat_n(*observed, *count));
        let mut progress = Progress::default();
        polls.enumerate().find_map(|(index, observed)| Some((progress.advance(observed.clone())?, index)))
    }

    #[test]
    fn new_worker_counts_only_when_the_old_ones_stop_or_it_has_outlasted_its_retries() {
        let none = Observation::default();
        let waiting = Observation { new: [7].into(), ..none };
        let loading = Observation { is_busy: true, ..waiting.clone() };
        let replaced = Observation { have_old_stopped: true, ..loading.clone() };
        assert_eq!(verdict(&[(9, &replaced)]), Some((Verdict::Reloaded, 1)));
        assert_eq!(verdict(&[(100, &loading), (9, &replaced)]), Some((Verdict::Reloaded, 100)));
        assert_eq!(verdict(&[(99, &waiting)]), Some((Verdict::Reloaded, 40)));
        // The worker repeats a failed `bind` for 2 s, after many certificates or without them.
        assert_eq!(verdict(&[(8, &waiting), (99, &none)]), Some((Verdict::Rejected, 48)));
        assert_eq!(verdict(&[(100, &loading), (8, &waiting), (99, &none)]), Some((Verdict::Rejected, 148)));
        assert_eq!(verdict(&[(99, &none)]), Some((Verdict::Rejected, 39)));
    }

    #[test]
    fn old_worker_has_stopped_when_it_has_closed_its_listener() {
        let own = i32::try_from(std::process::id()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let descriptor =
            PathBuf::from(format!("/proc/{own}/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&listener)));
        let mut found = find_listeners(own, &listening_sockets(own));
        found.retain(|(path, _)| *path == descriptor);
        assert_eq!(found.len(), 1);
        let workers = Workers { master: own, program: "haproxy".to_owned(), before: [(own, found)].into() };
        let have_stopped = || workers.observe(&ProcessStat::read(own).unwrap()).have_old_stopped;
        assert!(!have_stopped());
        drop(listener);
        assert!(have_stopped());
    }

    /// Kills a master and its workers.
    struct Master(std::process::Child);

    impl Drop for Master {
        fn drop(&mut self) {
            let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
            let _ = self.0.wait();
        }
    }

    #[tokio::test]
    #[ignore = "cargo xtask test --full"]
    async fn haproxy_reload_succeeds_beside_an_open_connection_and_fails_for_a_port_in_use() {
        let program = std::env::var_os("STEADFAST_HAPROXY").unwrap_or("/usr/sbin/haproxy".into());
        let (dir, taken) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
        let (file, port) = (dir.path().join("haproxy.cfg"), ReservedPort::new());
        let configure = |addresses: &[SocketAddr]| {
            let binds: String = addresses.iter().map(|address| format!(" bind {address}\n")).collect();
            let rule = " mode http\n timeout client 1h\n http-request return status 200\n";
            fs::write(&file, format!("global\n maxconn 100\nfrontend web\n{binds}{rule}")).unwrap();
        };
        configure(&[port.on_loopback()]);
        let mut command = std::process::Command::new(program);
        let master = Master(command.args(["-W", "-q", "-f"]).arg(&file).process_group(0).spawn().unwrap());
        let pid = Pid::from_child(&master.0);
        let reload = async || {
            // The master ignores the signal until it has entered its event loop.
            let is_waiting =
                || fs::read_to_string(format!("/proc/{}/wchan", master.0.id())).unwrap().contains("poll");
            lab::eventually("the master", Duration::from_secs(60), is_waiting);
            let workers = Workers::find(pid.as_raw_nonzero().get()).unwrap();
            kill_process(pid, Signal::USR2).unwrap();
            (workers.wait_for_new().await, workers)
        };
        lab::eventually("the port", Duration::from_secs(60), || {
            TcpStream::connect(port.on_loopback()).is_ok()
        });
        let mut open = TcpStream::connect(port.on_loopback()).unwrap();
        open.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\nGET /").unwrap();
        open.read_exact(&mut [0; 12]).unwrap();

        let (reloaded, old) = reload().await;
        reloaded.unwrap();
        assert!(
            old.before.keys().all(|worker| ProcessStat::read(*worker).is_some()),
            "it serves the connection"
        );
        assert!(old.observe(&ProcessStat::read(old.master).unwrap()).have_old_stopped);
        configure(&[port.on_loopback(), taken.local_addr().unwrap()]);
        let failure = reload().await.0.unwrap_err();
        assert!(failure.text.contains("still uses its old files"), "{failure}");
    }
}
