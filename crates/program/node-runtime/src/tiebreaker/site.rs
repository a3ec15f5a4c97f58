//! Observes whether the tiebreaker is on a node of the cluster, and would be lost with it. The observation is repeated,
//! because a virtual IP moves, a name is resolved again, and a share is mounted again.

use crate::member::LocalMember;
use execution::forecast::TiebreakerSite;
use model::stored::ClusterState;
use netlink::route::{Address, dump_addresses};
use netlink::{Protocol, Socket};
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;
use vote_storage::Server;

/// The interval at which the server's addresses are compared with this node's. Equals that of the leader's probe.
const REFRESH_INTERVAL: Duration = Duration::from_secs(4);

/// Keeps `TiebreakerState::site` current.
#[derive(Default)]
pub(super) struct Locator {
    /// The server of the latest observation, and its time.
    observed: Option<(Server, Instant)>,
}

impl Locator {
    pub(super) async fn refresh(&mut self, node: &LocalMember, state: &ClusterState) {
        let Some(server) = current_server(node, state) else {
            self.observed = None;
            *node.vote.site.lock() = None;
            return;
        };
        if self
            .observed
            .as_ref()
            .is_some_and(|(known, at)| *known == server && at.elapsed() < REFRESH_INTERVAL)
        {
            return;
        }
        match locate(node, state, &server).await {
            Ok(site) => *node.vote.site.lock() = Some(site),
            Err(error) => {
                tracing::warn!(%error, "cannot list this node's addresses; keeping the tiebreaker's site");
            }
        }
        self.observed = Some((server, Instant::now()));
    }
}

fn current_server(node: &LocalMember, state: &ClusterState) -> Option<Server> {
    let (id, tiebreaker) = state.witnesses.iter().next()?;
    if tiebreaker.place.is_some() {
        return node
            .vote
            .lock_check_result()
            .as_ref()
            .filter(|last| last.voter == *id)?
            .health
            .server
            .clone();
    }
    // A cluster on loopback addresses is a trial on one machine, whose members fail as processes.
    let addresses = tiebreaker.endpoints.iter().map(|endpoint| endpoint.0.ip());
    Some(Server::Addresses(addresses.filter(|address| !address.is_loopback()).collect()))
}

/// Where this node finds `server` now.
pub(super) async fn locate(
    node: &LocalMember,
    state: &ClusterState,
    server: &Server,
) -> io::Result<TiebreakerSite> {
    Ok(match (server, node.id()) {
        (Server::Addresses(addresses), Some(own)) => {
            TiebreakerSite::of_server(state, own, &assigned_addresses(node).await?, addresses)
        }
        (Server::LocalFileSystem, _) => TiebreakerSite::LocalDirectory,
        (Server::Addresses(_) | Server::Unidentified, _) => TiebreakerSite::Elsewhere,
    })
}

async fn assigned_addresses(node: &LocalMember) -> io::Result<Vec<IpAddr>> {
    if !node.config.platform.owns_machine() {
        return Ok(Vec::new());
    }
    let list = || {
        let replies = dump_addresses(&mut Socket::open(Protocol::Route)?, None)?;
        io::Result::Ok(replies.iter().filter_map(Address::parse).map(|entry| entry.ip).collect::<Vec<_>>())
    };
    scheduling::run_at_normal_priority(list).await.map_err(io::Error::other)?
}
