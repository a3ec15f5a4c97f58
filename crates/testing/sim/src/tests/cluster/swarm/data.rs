//! Application data: the data directories of the hosts, the clients that write, and streaming replication.
//!
//! The oracle "durable" requires that a database that serves clients has every acknowledged write, unless an
//! administrator has accepted its loss.

use super::asset::{Asset, Kind};
use super::defects::Defect;
use super::server::Phase;
use super::statistics::Situation;
use crate::tests::cluster::specification::index;
use crate::tests::cluster::world::World;
use model::RequestId;
use model::stored::LogPosition;
use replica_supervision::Contents;
use std::collections::{BTreeMap, BTreeSet};

/// The probability that a client writes to a database in one step.
const WRITE_PER_MILLE: u64 = 200;

/// A data directory. It survives reboots and the eviction of its host.
#[derive(Debug, Clone, Default)]
pub(super) struct Directory {
    pub(super) identity: u64,
    pub(super) timeline: u64,
    pub(super) forks: Vec<LogPosition>,
    /// The numbers of the writes, in order.
    pub(super) log: Vec<u64>,
    pub(super) has_unclaimed_timeline: bool,
    pub(super) is_half_rewound: bool,
    /// No server starts with it.
    pub(super) is_damaged: bool,
}

impl Directory {
    pub(super) fn contents(&self) -> Contents {
        if self.is_half_rewound { Contents::HalfRewound } else { Contents::Database }
    }

    pub(super) fn end(&self) -> LogPosition {
        LogPosition { timeline: self.timeline, offset: self.log.len() as u64 }
    }
}

/// An administrator's permission for a host to serve a database without the latest writes, once.
#[derive(Debug)]
pub(super) struct Consent {
    pub(super) request: RequestId,
    pub(super) host: usize,
    pub(super) asset: Asset,
}

#[derive(Debug, Default)]
pub(super) struct Data {
    /// The directories, by host and asset.
    pub(super) directories: BTreeMap<(usize, Asset), Directory>,
    pub(super) acknowledged: BTreeMap<Asset, BTreeSet<u64>>,
    pub(super) consents: Vec<Consent>,
    /// The replicated data directories of which one edit has removed one and added another.
    pub(super) replaced: BTreeSet<Asset>,
    /// The defects of hosts.
    pub(super) defects: BTreeSet<(usize, Asset, Defect)>,
    last_write: u64,
}

impl World {
    pub(super) fn directory(&self, node: usize, asset: Asset) -> Option<&Directory> {
        self.swarm.data.directories.get(&(self.swarm.nodes[node].host, asset))
    }

    pub(super) fn directory_mut(&mut self, node: usize, asset: Asset) -> &mut Directory {
        self.swarm.data.directories.entry((self.swarm.nodes[node].host, asset)).or_default()
    }

    pub(super) fn remove_directory(&mut self, node: usize, asset: Asset) {
        self.swarm.data.directories.remove(&(self.swarm.nodes[node].host, asset));
    }

    /// Lets the databases of a node replicate, and clients read from and write to them.
    pub(super) fn step_databases(&mut self, node: usize) {
        let present = self.kernel(node).activations.iter().map(|activation| activation.asset);
        for asset in present.filter(|asset| asset.kind.has_data()).collect::<Vec<_>>() {
            self.advance_server(node, asset);
            if self.is_serving(node, asset) {
                self.check_durability(node, asset);
                self.write_and_acknowledge(node, asset);
            } else if let Some(source) = self.stream_source(node, asset).filter(|_| self.rng.per_mille(800)) {
                let source = self.directory_mut(source, asset).clone();
                let own = self.directory_mut(node, asset);
                // Like PostgreSQL, the replica appends from its own offset, without comparing the earlier contents.
                own.log.extend(source.log.iter().skip(own.log.len()));
                (own.timeline, own.forks) = (source.timeline, source.forks);
            }
        }
    }

    /// Returns whether the replica on `node` can connect to a primary on `primary`.
    pub(super) fn can_connect(&self, node: usize, primary: usize, asset: Asset) -> bool {
        self.is_running(node, asset)
            && self.is_serving(primary, asset)
            && self.net.can_request(node, primary)
            && [node, primary].iter().all(|it| self.machines[*it].stalled_until_us <= self.now_us)
    }

    /// Returns the primary from which the replica on `node` is streaming.
    pub(super) fn stream_source(&self, node: usize, asset: Asset) -> Option<usize> {
        let server =
            self.server(node, asset).filter(|it| it.phase == Phase::Accepting && !it.waits_for_archive)?;
        let (primary, epoch) = server.source?;
        let (own, theirs) = (self.directory(node, asset)?, self.directory(primary, asset)?);
        let is_compatible = own.identity == theirs.identity && theirs.timeline == epoch;
        (is_compatible && self.can_connect(node, primary, asset)).then_some(primary)
    }

    /// Returns the offset that a replica of the primary on `node` has flushed, if it is connected.
    pub(super) fn flushed_offset(&self, node: usize, replica: usize, asset: Asset) -> Option<u64> {
        self.stream_source(replica, asset).filter(|source| *source == node)?;
        Some(self.directory(replica, asset)?.end().offset)
    }

    fn write_and_acknowledge(&mut self, node: usize, asset: Asset) {
        if self.rng.per_mille(WRITE_PER_MILLE) {
            self.swarm.data.last_write += 1;
            let write = self.swarm.data.last_write;
            self.directory_mut(node, asset).log.push(write);
            let offset = self.directory_mut(node, asset).end().offset;
            self.kernel(node).activation_mut(asset).unwrap().server.commits.push((offset, write));
        }
        let (durable, situation) =
            match &self.swarm.nodes[node].kernel.activation(asset).unwrap().server.awaited {
                _ if asset.kind == Kind::Database => (u64::MAX, Situation::LocalWrite),
                None => return,
                Some(replicas) => {
                    let flushed =
                        replicas.iter().map(|it| self.flushed_offset(node, index(*it), asset).unwrap_or(0));
                    (flushed.min().unwrap_or(u64::MAX), Situation::ReplicatedWrite)
                }
            };
        let commits = &mut self.swarm.nodes[node].kernel.activation_mut(asset).unwrap().server.commits;
        for (_, write) in commits.extract_if(.., |(offset, _)| *offset <= durable) {
            self.swarm.data.acknowledged.entry(asset).or_default().insert(write);
            self.swarm.statistics.count(situation);
        }
    }

    fn check_durability(&mut self, node: usize, asset: Asset) {
        let (host, data) = (self.swarm.nodes[node].host, &mut self.swarm.data);
        let Some(acknowledged) = data.acknowledged.get_mut(&asset) else { return };
        let log = data.directories.get(&(host, asset)).map_or(&[][..], |directory| &directory.log);
        let lost = acknowledged.extract_if(.., |write| !log.contains(write)).count();
        if lost == 0 {
            return;
        }
        match data.consents.iter().position(|consent| (consent.host, consent.asset) == (host, asset)) {
            Some(position) => {
                data.consents.remove(position);
                self.record(node, format!("{asset} lacks {lost} acknowledged writes, with consent"));
                self.swarm.statistics.count(Situation::AcceptedLoss);
            }
            None => {
                let name = self.node_name(node);
                self.fail(
                    "durable",
                    &format!("{asset} serves clients on {name} without {lost} acknowledged writes"),
                );
            }
        }
    }
}
