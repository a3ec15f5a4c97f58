//! A cluster of real daemons on the loopback network.
//!
//! It is formed and polled through the API, so that the measured times do not include the start of client processes.

use crate::daemon::Daemon;
use crate::problem::{BenchError, ErrorContext as _};
use api::{ApplyRequest, InitRequest, JoinCommand, NodeState, Status, TokenRequest};
use cluster_driver::{Installation, LoopbackNode};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// Timeout for reaching a state. It only detects failures and does not affect results.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of voters in a cluster.
const VOTERS_MAX: usize = 7;

/// Poll interval for waits that are not measured.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Settings shared by all benchmarks.
pub(crate) struct BenchSettings {
    /// The binary under test.
    pub(crate) binary: PathBuf,
    /// Data directory, on the disk that is measured.
    pub(crate) dir: PathBuf,
    /// Number of rounds for failover benchmarks.
    pub(crate) rounds: usize,
    /// Observation period of `busy`.
    pub(crate) watch: Duration,
    /// The words of `--only`.
    pub(crate) only: Vec<String>,
}

impl BenchSettings {
    /// Whether `--only` selects a case that has these names.
    pub(crate) fn selects(&self, names: &[&str]) -> bool {
        self.only.is_empty() || self.only.iter().any(|word| names.contains(&word.as_str()))
    }
}

/// A set of daemons. Dropping it kills them and removes their directories.
pub(crate) struct Cluster {
    /// `n1`, `n2`, `n3`.
    pub(crate) daemons: Vec<Daemon>,
    /// Parent of the nodes' directories.
    pub(crate) dir: PathBuf,
}

impl Cluster {
    /// Starts daemons that do not belong to a cluster yet.
    fn start(place: &BenchSettings, nodes: usize) -> Result<Self, BenchError> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let own = format!("bench-{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
        let dir = place.dir.join(&own);
        // A tmpfs, like `/run` in an installation. The build directory may also exceed the 107 bytes of a socket path.
        let sockets = std::path::Path::new("/dev/shm").join(format!("steadfast-{own}"));
        std::fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
        let dir = dir.canonicalize().with_context(|| format!("find {}", dir.display()))?;
        let nodes = LoopbackNode::create_all(nodes, &[&dir, &sockets], |name| {
            let socket = format!("{}/{name}.sock", sockets.display());
            Installation::in_dir(&place.binary, &format!("{}/{name}", dir.display()), &socket)
        })?;
        let mut cluster = Self { daemons: nodes.into_iter().map(Daemon::new).collect(), dir };
        cluster.spawn_all()?;
        Ok(cluster)
    }

    /// Forms a three-node cluster, and waits until it has a leader and all nodes are up.
    pub(crate) async fn form(place: &BenchSettings) -> Result<Self, BenchError> {
        Self::form_of(place, 3, "default").await
    }

    /// Forms a cluster of at most 200 nodes. The profile is applied before the second node joins.
    pub(crate) async fn form_of(
        place: &BenchSettings,
        nodes: usize,
        profile: &str,
    ) -> Result<Self, BenchError> {
        let mut cluster = Self::start(place, nodes)?;
        for index in 0..nodes {
            cluster.wait_for_status(index, "the first answer", |_| true).await?;
        }
        let first = cluster.daemons[0].client();
        let request = InitRequest { name: "bench".to_owned(), if_not_member: false };
        first.init(&request).await.with_context(|| "forming the cluster".to_owned())?;
        if profile != "default" {
            let text = format!("[cluster]\nname = \"bench\"\nprofile = \"{profile}\"\n");
            let request = ApplyRequest { text, ..ApplyRequest::default() };
            first.apply(&request).await.with_context(|| format!("setting the profile `{profile}`"))?;
        }
        for index in 1..nodes {
            let request = TokenRequest { node: None, ttl_s: None, witness: false };
            let made =
                first.token_create(&request).await.with_context(|| "making a join token".to_owned())?;
            let request = JoinCommand {
                address: cluster.daemons[0].node.config().address().to_string(),
                token: made.token,
                if_not_member: false,
            };
            let joined = cluster.daemons[index].client().join(&request).await;
            joined.with_context(|| format!("joining {}", cluster.daemons[index].name))?;
        }
        cluster.wait_until_healthy().await?;
        Ok(cluster)
    }

    /// Starts every daemon that is not running.
    pub(crate) fn spawn_all(&mut self) -> Result<(), BenchError> {
        for index in 0..self.daemons.len() {
            if self.daemons[index].pid().is_none() {
                self.spawn(index)?;
            }
        }
        Ok(())
    }

    /// Starts one daemon.
    pub(crate) fn spawn(&mut self, index: usize) -> Result<(), BenchError> {
        Ok(self.daemons[index].node.start(Command::env_clear)?)
    }

    /// Kills one daemon with SIGKILL.
    pub(crate) fn kill(&mut self, index: usize) -> Result<(), BenchError> {
        Ok(self.daemons[index].node.kill()?)
    }

    /// Shuts down all daemons gracefully.
    pub(crate) fn stop_all(&mut self) -> Result<(), BenchError> {
        self.daemons.iter().try_for_each(|daemon| daemon.node.terminate())?;
        Ok(self.daemons.iter_mut().try_for_each(|daemon| daemon.node.wait())?)
    }

    /// Polls one daemon until its status satisfies `wanted`.
    pub(crate) async fn wait_for_status(
        &mut self,
        index: usize,
        what: &str,
        wanted: impl Fn(&Status) -> bool,
    ) -> Result<Status, BenchError> {
        let client = self.daemons[index].client();
        let begun = Instant::now();
        loop {
            let last = match client.status().await {
                Ok(status) if wanted(&status) => return Ok(status),
                Ok(status) => status.membership.text,
                Err(error) => error.to_string(),
            };
            self.daemons[index].ensure_running()?;
            if begun.elapsed() > WAIT_TIMEOUT {
                let what = format!("{what} (polling {})", self.daemons[index].name);
                return Err(BenchError::Timeout { what, waited: WAIT_TIMEOUT, last });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until all nodes are up, all voters are present, and all agree on the leader. Returns its index.
    pub(crate) async fn wait_until_healthy(&mut self) -> Result<usize, BenchError> {
        let begun = Instant::now();
        let nodes = self.daemons.len();
        let votes = u32::try_from(nodes.min(VOTERS_MAX)).unwrap_or(u32::MAX);
        loop {
            let mut leaders = Vec::new();
            for index in 0..nodes {
                let whole = |status: &Status| {
                    let up = status.nodes.iter().filter(|node| node.state == NodeState::Up).count();
                    status.quorum.has
                        && status.quorum.present == votes
                        && status.quorum.votes == votes
                        && up == nodes
                };
                leaders.push(self.wait_for_status(index, "all nodes", whole).await?.leader);
            }
            let named = |daemon: &Daemon| leaders.iter().all(|leader| leader.as_ref() == Some(&daemon.name));
            if let Some(leader) = self.daemons.iter().position(named) {
                return Ok(leader);
            }
            if begun.elapsed() > WAIT_TIMEOUT {
                let (what, last) = ("one leader".to_owned(), format!("{leaders:?}"));
                return Err(BenchError::Timeout { what, waited: WAIT_TIMEOUT, last });
            }
        }
    }
}
