//! An exhaustive check of a replicated volume: `volume::Replica` and the replica record, around a model of DRBD 8.4.
//!
//! There is no lease. The leader may replace a primary that is alive, requests are committed late, and the upkeep of a
//! node may stall for any time. A node reads the current record. The data of a disk is reduced to whether it has every
//! acknowledged write.

use model::NodeId;
use model::stored::{DataIdentity, ReplicaChange, ReplicaRecord, ReplicaRequest};
use replication::record::{apply_request, check_node};
use replication::volume::{Disk, Link, Membership, Replica, Role, Standing, Step};
use stateright::{Checker as _, Model, Property};
use std::collections::BTreeSet;

/// The protocol, or the protocol without one of its rules or assumptions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Variant {
    Complete,
    /// Against V1: the successor disconnects without `--force`, and is promoted by force.
    OrderlyTakeover,
    /// Against V2: the I/O of a replaced primary is resumed while its writers live.
    WritersSurvive,
    /// Against V3: a member connects after a restart.
    MemberConnects,
    /// Against V4: a failed disk is attached again without a record of the failure.
    FailureIsForgotten,
    /// The remaining risk: a node loses power between the failure of its disk and the record of it.
    PowerFailsWithDisk,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Action {
    Write,
    Designate,
    BeginEpoch,
    Promote,
    Demote,
    /// The handler or the upkeep of a primary requests the set that it observes.
    Request,
    Commit,
    /// The handler has seen its request committed.
    Resume,
    Upkeep,
    Handshake,
    FinishResync,
    LoseLink,
    /// The upkeep no longer wants the link, as in a pause or after an attempt to connect has timed out.
    AbandonLink,
    /// An administrator disconnects a replica without `--force`.
    DisconnectOrderly,
    Reboot,
    FailDisk,
}

const STEPS: [Action; 10] = {
    use Action::*;
    [Write, BeginEpoch, Promote, Demote, Request, Commit, Resume, Upkeep, Handshake, FinishResync]
};
const DISTURBANCES: [Action; 6] = {
    use Action::*;
    [Designate, LoseLink, AbandonLink, DisconnectOrderly, Reboot, FailDisk]
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Progress {
    Idle,
    /// The epoch has begun, and DRBD is not primary yet.
    Promoting,
    /// The handler's request for the current suspension is on its way.
    FenceRequested,
    FenceCommitted,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Node {
    role: Role,
    disk: Disk,
    /// The state with which the disk would be attached.
    metadata: Disk,
    /// The last known state of the peer's disk.
    peer_disk: Disk,
    link: Link,
    standing: Standing,
    progress: Progress,
    has_all_writes: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    nodes: [Node; 2],
    is_connected: bool,
    record: ReplicaRecord,
    designated: usize,
    /// The sets that were requested for the current version of the record, each with the index of its sender.
    requests: BTreeSet<(usize, BTreeSet<NodeId>)>,
    disturbances_left: u8,
}

fn id(index: usize) -> NodeId {
    NodeId(index as u64 + 1)
}

impl Node {
    fn set_disk(&mut self, disk: Disk) {
        (self.disk, self.metadata) = (disk, disk.min(Disk::Consistent));
    }
}

impl World {
    fn replica(&self, me: usize) -> Replica {
        let Node { role, disk, peer_disk, link, standing, .. } = self.nodes[me];
        Replica {
            membership: Membership::new(&self.record, Some(id(self.designated)), id(me)),
            role,
            disk,
            peer_disk,
            link,
            standing,
        }
    }

    /// The nodes whose disks receive a write of the primary `me`.
    fn current_disks(&self, me: usize) -> impl Iterator<Item = usize> {
        (0..2).filter(move |at| (*at == me || self.is_connected) && self.nodes[*at].disk == Disk::UpToDate)
    }

    fn acknowledge_write(&mut self, me: usize) {
        let written: Vec<usize> = self.current_disks(me).collect();
        (0..2)
            .filter(|at| !written.is_empty() && !written.contains(at))
            .for_each(|at| self.nodes[at].has_all_writes = false);
    }

    /// A change invalidates all other requests, so the counters need not distinguish states.
    fn change_record(&mut self, me: usize, change: ReplicaChange) -> Option<()> {
        (self.designated == me).then_some(())?;
        apply_request(&mut self.record, id(me), &ReplicaRequest { if_version: 0, token: 1, change }, false)
            .ok()?;
        (self.record.version, self.record.epoch, self.requests) = (0, 1, BTreeSet::new());
        Some(())
    }

    /// A primary suspends its writes unless it knows that the peer's disk is marked as stale.
    fn break_link(&mut self) {
        let was_connected = std::mem::take(&mut self.is_connected);
        for node in self
            .nodes
            .iter_mut()
            .filter(|it| was_connected && !matches!(it.peer_disk, Disk::Inconsistent | Disk::Outdated))
        {
            node.peer_disk = Disk::Unknown;
            if node.role == Role::Primary {
                (node.role, node.progress) = (Role::Suspended, Progress::Idle);
            }
        }
    }

    fn disconnect(&mut self, me: usize) {
        self.break_link();
        self.nodes[me].link = Link::StandAlone;
    }

    fn disconnect_orderly(&mut self, me: usize) -> Option<()> {
        (self.nodes[1 - me].role == Role::Primary && self.current_disks(me).count() == 2).then_some(())?;
        self.nodes[me].set_disk(Disk::Outdated);
        self.nodes[1 - me].peer_disk = Disk::Outdated;
        self.disconnect(me);
        Some(())
    }

    fn restart(&mut self, me: usize) {
        self.disconnect(me);
        let node = &mut self.nodes[me];
        (node.role, node.disk, node.peer_disk, node.progress) =
            (Role::Secondary, node.metadata, Disk::Unknown, Progress::Idle);
    }

    fn promote(&mut self, me: usize, variant: Variant) -> Option<()> {
        (self.nodes[me].progress == Progress::Promoting && self.nodes[me].disk >= Disk::Consistent)
            .then_some(())?;
        let is_orderly = variant == Variant::OrderlyTakeover && self.disconnect_orderly(me).is_some();
        if !is_orderly && (!self.is_connected || self.nodes[1 - me].role != Role::Secondary) {
            self.disconnect(me);
        }
        self.nodes[me].set_disk(Disk::UpToDate);
        self.change_record(
            me,
            ReplicaChange::SetMembers { members: self.current_disks(me).map(id).collect() },
        )?;
        let node = &mut self.nodes[me];
        (node.role, node.progress, node.peer_disk) = (Role::Primary, Progress::Idle, Disk::Outdated);
        Some(())
    }

    fn request(&mut self, me: usize) -> Option<()> {
        let (members, role): (BTreeSet<_>, _) =
            (self.current_disks(me).map(id).collect(), self.nodes[me].role);
        match role {
            _ if members.is_empty() || self.designated != me => return None,
            Role::Suspended => self.nodes[me].progress = Progress::FenceRequested,
            Role::Primary if members != self.record.in_sync => {}
            _ => return None,
        }
        self.requests.insert((me, members)).then_some(())
    }

    /// `choice` selects the first or the last request.
    fn commit(&mut self, choice: usize) -> Option<()> {
        let (me, members) = [self.requests.first(), self.requests.last()][choice]?.clone();
        if self.nodes[me].progress == Progress::FenceRequested {
            self.nodes[me].progress =
                if members == [id(me)].into() { Progress::FenceCommitted } else { Progress::Idle };
        }
        self.change_record(me, ReplicaChange::SetMembers { members })
    }

    fn run_upkeep(&mut self, me: usize, replica: Replica, variant: Variant) -> Option<()> {
        match replica.next_step() {
            // The promotion holds the lock.
            _ if self.nodes[me].progress == Progress::Promoting => return None,
            Some(Step::Record(Standing::Suspect)) if variant == Variant::FailureIsForgotten => {
                self.restart(me);
            }
            Some(Step::Record(standing)) => self.nodes[me].standing = standing,
            Some(Step::CutOff) if variant == Variant::WritersSurvive => self.acknowledge_write(me),
            Some(Step::CutOff | Step::Restart | Step::Erase) => self.restart(me),
            Some(Step::Disconnect) => self.disconnect(me),
            Some(Step::Connect) => {
                let node = &mut self.nodes[me];
                node.link = Link::Configured;
                if node.role == Role::Secondary {
                    node.set_disk(node.disk.min(Disk::Outdated));
                    node.standing = Standing::Stale;
                }
            }
            None if variant == Variant::MemberConnects => self.nodes[me].link = Link::Configured,
            None => return None,
        }
        Some(())
    }

    /// `me` is the primary.
    fn shake_hands(&mut self, me: usize) -> Option<()> {
        let (own, peer) = (self.nodes[me].clone(), self.nodes[1 - me].clone());
        let are_ready =
            [&own, &peer].iter().all(|it| it.link == Link::Configured && it.disk != Disk::Diskless);
        (are_ready && !self.is_connected && own.role != Role::Secondary && peer.role == Role::Secondary)
            .then_some(())?;
        match (own.role, peer.disk) {
            // "Can not thaw IO with an only Consistent peer": DRBD completes the suspended writes locally.
            (Role::Suspended, Disk::Consistent) => {
                self.acknowledge_write(me);
                return Some(());
            }
            // The generation identifiers show that the peer has been primary since.
            _ if self.record.primary != Some(id(me)) && !self.record.in_sync.contains(&id(me)) => {
                return None;
            }
            (Role::Suspended, Disk::UpToDate) => {}
            _ => self.nodes[1 - me].set_disk(Disk::Inconsistent),
        }
        (self.is_connected, self.nodes[me].role, self.nodes[me].progress) =
            (true, Role::Primary, Progress::Idle);
        Some(())
    }

    /// `None` if the action is not possible.
    fn act(&mut self, action: Action, me: usize, variant: Variant) -> Option<()> {
        let (node, replica) = (self.nodes[me].clone(), self.replica(me));
        match action {
            Action::Write if node.role == Role::Primary => self.acknowledge_write(me),
            Action::Designate if self.designated != me && check_node(&self.record, id(me), false).is_ok() => {
                self.designated = me;
            }
            Action::BeginEpoch if node.role == Role::Secondary && replica.is_promotable() => {
                self.change_record(
                    me,
                    ReplicaChange::Promote { identity: self.record.identity.clone()?, position: None },
                )?;
                self.nodes[me].progress = Progress::Promoting;
            }
            Action::Promote => self.promote(me, variant)?,
            Action::Demote if node.role == Role::Primary => self.nodes[me].role = Role::Secondary,
            Action::Request => self.request(me)?,
            Action::Commit => self.commit(me)?,
            Action::Resume if node.progress == Progress::FenceCommitted => {
                self.nodes[me] =
                    Node { role: Role::Primary, progress: Progress::Idle, peer_disk: Disk::Outdated, ..node };
            }
            Action::Upkeep => self.run_upkeep(me, replica, variant)?,
            Action::AbandonLink if node.link == Link::Configured => {
                self.run_upkeep(me, Replica { link: Link::Obsolete, ..replica }, variant)?;
            }
            Action::Handshake => self.shake_hands(me)?,
            Action::FinishResync
                if node.disk == Disk::Inconsistent && self.current_disks(me).count() == 1 =>
            {
                self.nodes[me].set_disk(Disk::UpToDate);
                self.nodes[me].has_all_writes = self.nodes[1 - me].has_all_writes;
            }
            Action::LoseLink if self.is_connected => self.break_link(),
            Action::DisconnectOrderly => self.disconnect_orderly(me)?,
            Action::Reboot
                if variant == Variant::PowerFailsWithDisk || !replica.has_unrecorded_disk_failure() =>
            {
                self.restart(me);
            }
            Action::FailDisk => self.nodes[me].disk = Disk::Diskless,
            _ => return None,
        }
        if self.is_connected {
            (self.nodes[0].peer_disk, self.nodes[1].peer_disk) = (self.nodes[1].disk, self.nodes[0].disk);
        }
        Some(())
    }
}

impl Model for Variant {
    type State = World;
    type Action = (Action, usize);

    fn init_states(&self) -> Vec<World> {
        let (disk, metadata, link, standing) =
            (Disk::UpToDate, Disk::Consistent, Link::Configured, Standing::Current);
        let node = |role| Node {
            role,
            disk,
            metadata,
            peer_disk: disk,
            link,
            standing,
            progress: Progress::Idle,
            has_all_writes: true,
        };
        let identity = Some(DataIdentity::of_drbd_resource("v"));
        let record = ReplicaRecord {
            identity,
            epoch: 1,
            token: 1,
            primary: Some(id(0)),
            in_sync: [id(0), id(1)].into(),
            ..Default::default()
        };
        let nodes = [Role::Primary, Role::Secondary].map(node);
        vec![World {
            nodes,
            is_connected: true,
            record,
            designated: 0,
            requests: BTreeSet::new(),
            disturbances_left: 6,
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Self::Action>) {
        let all = STEPS.iter().chain(DISTURBANCES.iter().filter(|_| world.disturbances_left > 0));
        actions.extend(all.flat_map(|action| [(*action, 0), (*action, 1)]));
    }

    fn next_state(&self, world: &World, (action, me): Self::Action) -> Option<World> {
        let mut next = world.clone();
        next.disturbances_left -= u8::from(DISTURBANCES.contains(&action));
        next.act(action, me, *self).map(|()| next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NO_LOSS, |_, world: &World| {
                let mut primaries = (0..2).filter(|at| world.nodes[*at].role == Role::Primary);
                primaries.all(|me| world.current_disks(me).all(|at| world.nodes[at].has_all_writes))
            }),
            Property::sometimes("a living primary is replaced", |_, world: &World| {
                world.nodes.each_ref().map(|it| it.role) == [Role::Suspended, Role::Primary]
            }),
            Property::sometimes("the former primary rejoins", |_, world: &World| {
                world.nodes[1].role == Role::Primary
                    && world.nodes[0].standing == Standing::Stale
                    && world.record.in_sync.len() == 2
            }),
        ]
    }
}

const NO_LOSS: &str = "a primary that completes I/O has every acknowledged write";

#[test]
fn volume_loses_no_acknowledged_write_in_six_faults_and_takeovers() {
    let checker = Variant::Complete.checker().spawn_bfs().join();
    checker.assert_properties();
    println!("{} states", checker.unique_state_count());
}

#[test]
fn volume_loses_a_write_without_any_one_rule_or_assumption() {
    use Variant::{FailureIsForgotten, MemberConnects, OrderlyTakeover, PowerFailsWithDisk, WritersSurvive};
    for variant in [OrderlyTakeover, WritersSurvive, MemberConnects, FailureIsForgotten, PowerFailsWithDisk] {
        assert!(variant.checker().spawn_bfs().join().discovery(NO_LOSS).is_some(), "{variant:?}");
    }
}
