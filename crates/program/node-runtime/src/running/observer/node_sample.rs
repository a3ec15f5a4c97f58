//! Lists the sockets of a network namespace once, for all services in it.

use model::Moment;
use observation::ServiceCgroups;
use observation::sockets::{self, BoundSocket};
use resource_api::listener::Listener;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::ops::RangeInclusive;

/// The sockets of one network namespace in one round.
pub(super) struct NodeSample {
    pub(super) now: Moment,
    /// `None` if the kernel does not tell which service a socket belongs to.
    pub(super) sockets: Option<NodeSockets>,
    pub(super) packet_sockets: BTreeSet<u32>,
    /// Read when a service first asks for them.
    peers: OnceCell<BTreeMap<u64, BTreeSet<SocketAddr>>>,
}

pub(super) struct NodeSockets {
    by_cgroup: BTreeMap<u64, Vec<BoundSocket>>,
    ephemeral_ports: RangeInclusive<u16>,
}

impl NodeSample {
    /// Also returns the error that has left the sample without sockets.
    pub(super) fn read(now: Moment, packet_sockets: BTreeSet<u32>) -> (Self, io::Result<()>) {
        match NodeSockets::read() {
            Ok(sockets) => {
                (Self { now, sockets: Some(sockets), packet_sockets, peers: OnceCell::new() }, Ok(()))
            }
            Err(error) => (Self { now, sockets: None, packet_sockets, peers: OnceCell::new() }, Err(error)),
        }
    }

    /// The addresses to which the processes of a service have opened a connection.
    pub(super) fn list_peers(&self, cgroups: &ServiceCgroups) -> io::Result<BTreeSet<SocketAddr>> {
        let peers = match self.peers.get() {
            Some(peers) => peers,
            None => {
                let listed = sockets::list_outgoing_peers()?;
                self.peers.get_or_init(|| listed)
            }
        };
        Ok(cgroups.ids().iter().filter_map(|id| peers.get(id)).flatten().copied().collect())
    }
}

impl NodeSockets {
    fn read() -> io::Result<Self> {
        let mut by_cgroup: BTreeMap<u64, Vec<BoundSocket>> = BTreeMap::new();
        for socket in sockets::list_bound()? {
            let unsupported = || io::Error::other("the cgroup of a socket is known only since Linux 5.8");
            by_cgroup.entry(socket.cgroup_id.ok_or_else(unsupported)?).or_default().push(socket);
        }
        Ok(Self { by_cgroup, ephemeral_ports: sockets::read_ephemeral_ports()? })
    }

    /// The sockets that a service has created, and those that it has `inherited`.
    pub(super) fn select_owned(
        &self,
        cgroups: &ServiceCgroups,
        inherited: &[BoundSocket],
    ) -> Vec<BoundSocket> {
        let created = cgroups.ids().iter().filter_map(|id| self.by_cgroup.get(id)).flatten();
        let find_again = |known: &BoundSocket| {
            self.by_cgroup.get(&known.cgroup_id?)?.iter().find(|it| it.inode == known.inode)
        };
        created.chain(inherited.iter().filter_map(find_again)).copied().collect()
    }

    /// The sockets among these inodes that another cgroup has created, as systemd does for a socket unit.
    pub(super) fn select_inherited(
        &self,
        cgroups: &ServiceCgroups,
        inodes: &BTreeSet<u32>,
    ) -> Vec<BoundSocket> {
        let all = self.by_cgroup.values().flatten();
        all.filter(|socket| inodes.contains(&socket.inode) && !cgroups.owns_socket(socket)).copied().collect()
    }

    /// Whether the service could not start while another program has this listener. It would choose another ephemeral
    /// port, and can share a port that it shares here.
    pub(super) fn is_needed_exclusively(&self, listener: &Listener, cgroups: &ServiceCgroups) -> bool {
        let mut foreign = self.by_cgroup.values().flatten().filter(|socket| !cgroups.owns_socket(socket));
        !self.ephemeral_ports.contains(&listener.address.port())
            && !foreign.any(|socket| socket.listener.conflicts_with(listener))
    }
}
