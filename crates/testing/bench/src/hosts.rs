//! Three members and a client on lab hosts, for faults that cannot be simulated on the loopback network.
//!
//! The kernel of a failed node must stop replying, partitions affect single hosts, and a client must probe the
//! virtual IP. These benchmarks therefore use a [`Lab`], which requires root. `n1` to `n3` are the members; the
//! referee runs on `n4`. The cluster is controlled through its command line, as an administrator would do it.
//! Status is read from the local sockets, which is cheaper than starting a process for each poll.

use crate::problem::{BenchError, ErrorContext as _};
use api::Status;
use api::client::Client;
use cluster_driver::{Installation, Node, SOCKET};
use lab::{Host, Lab, Network, Referee, WatchdogModel};
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

/// The address that clients use.
pub(crate) const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 200);
/// The group that owns the virtual IP in these benchmarks.
pub(crate) const GROUP: &str = "web";
/// How many members there are.
pub(crate) const MEMBERS: usize = 3;

/// Only detects failures and does not affect results.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Poll interval. Each poll queries every daemon and adds load to the measured machine.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// Time for which the cluster must be unchanged before the next action.
const STABLE_PERIOD: Duration = Duration::from_millis(700);
/// Timeout of a status request, because a frozen daemon does not respond.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

const WATCHDOG: &str = "/run/watchdog";

/// The tiebreaker that joins the first two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tiebreaker {
    /// A node like the others.
    Node,
    Witness,
    /// A directory that both nodes mount.
    Directory,
}

/// The member hosts and a client host. Dropping this destroys them.
pub(crate) struct Hosts {
    lab: Lab,
    installation: Installation,
    third: Tiebreaker,
    members: usize,
}

impl Hosts {
    /// Forms a three-node cluster, applies `file`, and waits until all groups are online.
    pub(crate) async fn form(binary: &Path, file: &str) -> Result<Self, BenchError> {
        Self::form_with(binary, file, Tiebreaker::Node).await
    }

    /// Like [`Self::form`], with the given tiebreaker.
    pub(crate) async fn form_with(binary: &Path, file: &str, third: Tiebreaker) -> Result<Self, BenchError> {
        Self::form_members(binary, file, third, MEMBERS).await
    }

    /// Like [`Self::form_with`], with the given number of members.
    pub(crate) async fn form_members(
        binary: &Path,
        file: &str,
        third: Tiebreaker,
        members: usize,
    ) -> Result<Self, BenchError> {
        let hosts = Self::form_empty(binary, third, members).await?;
        hosts.node(0).apply(file)?.checked()?;
        hosts.wait_until_stable().await?;
        Ok(hosts)
    }

    /// A cluster without groups.
    pub(crate) async fn form_empty(
        binary: &Path,
        third: Tiebreaker,
        members: usize,
    ) -> Result<Self, BenchError> {
        let installation = Installation::in_dir(binary, "/steadfast", SOCKET);
        let hosts = Self { lab: Lab::new(members + 1)?, installation, third, members };
        let programs = if third == Tiebreaker::Directory { members - 1 } else { members };
        for index in 0..programs {
            let node = hosts.node(index);
            node.configure(&node.config().to_string())?;
            hosts.start(index)?;
        }
        hosts
            .wait_until("all daemons to respond", |all| all.iter().all(Option::is_some).then_some(()))
            .await?;
        hosts.node(0).form("bench", (1..hosts.nodes()).map(|index| hosts.node(index)))?;
        if third == Tiebreaker::Witness {
            hosts.node(members - 1).join(hosts.node(0), &["--witness"])?;
        }
        if third == Tiebreaker::Directory {
            hosts.run(0, &["quorum", "set", "dir:/srv/shared"], "")?;
        }
        hosts.wait_until("three members", |all| nodes_agree(all).then_some(())).await?;
        Ok(hosts)
    }

    /// How many members are nodes.
    fn nodes(&self) -> usize {
        if self.third == Tiebreaker::Node { self.members } else { self.members - 1 }
    }

    /// The lab, for its faults.
    pub(crate) fn lab(&self) -> &Lab {
        &self.lab
    }

    /// A member by its index: 0 is `n1`.
    pub(crate) fn host(&self, index: usize) -> &Host {
        &self.lab.hosts()[index]
    }

    fn node(&self, index: usize) -> Node<'_> {
        Node::new(self.host(index), &self.installation)
    }

    /// Adds a watchdog to a running host, and configures the daemon to arm it on its next start.
    pub(crate) fn use_watchdog(&self, index: usize) -> Result<(), BenchError> {
        let host = self.host(index);
        host.watchdog(WATCHDOG, WatchdogModel::default())?;
        let path = self.installation.config_path();
        let add = || {
            let text = fs::read_to_string(&path)?;
            let line = format!("watchdog = {WATCHDOG:?}\n");
            if text.contains(&line) { Ok(()) } else { fs::write(&path, text + &line) }
        };
        host.within(add)?.with_context(|| format!("write {path} on {}", host.name()))
    }

    /// Starts a member's daemon without waiting for it.
    pub(crate) fn start(&self, index: usize) -> Result<(), BenchError> {
        if index < self.nodes() {
            self.node(index).start()?;
        } else {
            self.node(index).start_witness()?;
        }
        Ok(())
    }

    /// `kill -9` of its daemon.
    pub(crate) fn kill_daemon(&self, index: usize) -> Result<(), BenchError> {
        if let Some(daemon) = self.node(index).daemon() {
            daemon.kill()?;
        }
        Ok(())
    }

    /// Runs the command line on a member.
    pub(crate) fn run(&self, index: usize, arguments: &[&str], input: &str) -> Result<String, BenchError> {
        Ok(self.node(index).run(arguments, input)?.checked()?)
    }

    /// Starts a shell on a member that repeats a command until it is killed.
    pub(crate) fn repeat(&self, index: usize, arguments: &[&str]) -> Result<std::process::Child, BenchError> {
        let shell = self.node(index).client_command("sh");
        let shell = shell.args(["-c", "while :; do \"$@\" >/dev/null 2>&1; done", "sh"]);
        Ok(shell.arg(&self.installation.program).args(arguments).spawn()?)
    }

    /// Moves the group to this member.
    pub(crate) async fn move_group_to(&self, index: usize) -> Result<(), BenchError> {
        self.wait_until_stable().await?;
        let name = self.host(index).name();
        if self.owner().await.as_deref() != Some(name) {
            self.run(index, &["group", "move", GROUP, "--to", name], "")?;
            self.wait_until_stable().await?;
        }
        Ok(())
    }

    /// Returns the group's owner, according to the first node that reports one.
    pub(crate) async fn owner(&self) -> Option<String> {
        self.poll_statuses().await.iter().flatten().find_map(|status| owner(status, GROUP))
    }

    /// Starts probing [`ADDRESS`] from the client host.
    pub(crate) fn referee(&self) -> Result<Referee, BenchError> {
        Ok(self.host(MEMBERS).watch_address(ADDRESS, Network::First)?)
    }

    /// Counts the occurrences of `text` in a member's log.
    pub(crate) fn count_in_log(&self, index: usize, text: &str) -> usize {
        self.node(index).log().matches(text).count()
    }

    /// Reads a member's file without starting a process; `None` if it does not exist.
    pub(crate) fn read_file(&self, index: usize, path: &str) -> Option<String> {
        fs::read_to_string(self.local_path(index, path)?).ok()
    }

    /// Translates a member's path into this mount namespace; `None` while the host is down.
    fn local_path(&self, index: usize, path: &str) -> Option<String> {
        self.host(index).pid().map(|pid| format!("/proc/{pid}/root{path}"))
    }

    async fn status(&self, index: usize) -> Option<Status> {
        let client = Client::unix(self.local_path(index, SOCKET)?);
        tokio::time::timeout(STATUS_TIMEOUT, client.status()).await.ok()?.ok()
    }

    /// Returns a node other than `than`, alternating by round.
    pub(crate) fn another(&self, than: usize, round: usize) -> usize {
        (than + 1 + round % (self.nodes() - 1)) % self.nodes()
    }

    /// Returns the status of each node; `None` for nodes that do not respond.
    pub(crate) async fn poll_statuses(&self) -> Vec<Option<Status>> {
        futures::future::join_all((0..self.nodes()).map(|index| self.status(index))).await
    }

    /// Polls until `wanted` returns a value.
    pub(crate) async fn wait_until<T>(
        &self,
        what: &str,
        mut wanted: impl FnMut(&[Option<Status>]) -> Option<T>,
    ) -> Result<T, BenchError> {
        let begun = Instant::now();
        loop {
            let all = self.poll_statuses().await;
            if let Some(found) = wanted(&all) {
                return Ok(found);
            }
            if begun.elapsed() > WAIT_TIMEOUT {
                let words = |status: &Status| format!("{}: {}", status.node, status.membership.text);
                let last: Vec<_> = all.iter().flatten().map(words).collect();
                return Err(BenchError::Timeout {
                    what: what.to_owned(),
                    waited: WAIT_TIMEOUT,
                    last: last.join("; "),
                });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until all members agree on everything, everything is online, and nothing has changed for a
    /// while. Returns the index of the leader.
    pub(crate) async fn wait_until_stable(&self) -> Result<usize, BenchError> {
        let mut since: Option<(Instant, u64)> = None;
        let leader = |all: &[Option<Status>]| {
            let Some(first) = all.first().and_then(Option::as_ref).filter(|_| nodes_agree(all)) else {
                since = None;
                return None;
            };
            let (began, revision) = *since.get_or_insert((Instant::now(), first.revision));
            if revision != first.revision || !all.iter().flatten().all(is_online) {
                since = None;
                return None;
            }
            first.leader.clone().filter(|_| began.elapsed() > STABLE_PERIOD)
        };
        let leader = self.wait_until("a stable cluster", leader).await?;
        let index = (0..self.members).find(|index| self.host(*index).name() == leader);
        index.ok_or(BenchError::Timeout {
            what: "a known leader".to_owned(),
            waited: WAIT_TIMEOUT,
            last: leader,
        })
    }
}

/// Whether all nodes see all voters (at most seven), and agree on the leader and the revision.
fn nodes_agree(all: &[Option<Status>]) -> bool {
    let Some(Some(first)) = all.first() else { return false };
    let agrees = |status: &Status| {
        status.quorum.has
            && status.quorum.present as usize == all.len().clamp(MEMBERS, 7)
            && status.quorum.votes as usize == all.len().clamp(MEMBERS, 7)
            && status.leader.is_some()
            && status.leader == first.leader
            && status.revision == first.revision
    };
    all.iter().all(|one| one.as_ref().is_some_and(agrees))
}

/// Whether there are groups and all of them are online.
pub(crate) fn is_online(status: &Status) -> bool {
    !status.groups.is_empty() && status.groups.iter().all(|group| group.state == api::GroupState::Online)
}

/// Returns the owner of a group if it is online.
pub(crate) fn owner(status: &Status, group: &str) -> Option<String> {
    let shown = status.groups.iter().find(|shown| shown.name == group)?;
    shown.owner.clone().filter(|_| shown.state == api::GroupState::Online)
}
