//! The node's half: compares the groups that run here with those that may, and starts or stops them
//! accordingly.
//!
//! It does what the leader orders, and nothing else, but for one thing: what may not run here any more, it
//! stops without being asked. The rules:
//!
//! * A group is *opened* before anything of it starts: the lease lets it, its monitors know the deadline, and
//!   its gate is open until then. It is *closed* last of all, once nothing of it runs, and only then is its
//!   ownership released.
//! * When the lease has ended, or the ownership is gone, the whole group is stopped here, whatever the plan
//!   was. The kernel's gate and the monitors do so by themselves at the same moment; this half finds out how
//!   far they came, finishes it, and says so.
//! * What is released is not opened again in that ownership: the database may hold the release already, and
//!   somebody else the group, before this node knows. Nor is anything started in an ownership that a life
//!   before this one may have released: where nothing of it runs any more, it is given back.
//! * Orders name the ownership that they are about. One of an older leader, or for an ownership that this
//!   node does not have, is refused.
//! * A resource does one thing at a time. Who is to stop while it starts is cut short.
//! * What cannot be stopped is tried to be ended at any price, and where that fails too, it stays, marked,
//!   and is tried again: nobody starts it elsewhere meanwhile.
//!
//! The caller gives it the time, what happened, and the database; and carries out the [`Effect`]s in their
//! order.
//!
//! * `local`: one group on this node. `opening`: opening and closing it under the lease.
//! * `calls`: calls to monitors and their results. `obstacles`: external causes that keep a resource from running here.
//! * `reconfiguration`: changes of the configuration. `newcomers`: resources that are new in a running group.
//! * `notes`: the parameters with which resources were started.
//! * `records`: this node's copies in the database. `maintenance`: groups that outlast a daemon restart.
//! * `feeding`: the deadline of the watchdog.

mod calls;
mod feeding;
mod local;
mod maintenance;
mod newcomers;
mod notes;
mod obstacles;
mod opening;
mod reconfiguration;
mod records;
#[cfg(test)]
mod tests;

pub use feeding::Feeding;

use crate::order::{Order, Report};
use lease::{Granted, Holder, Pair, Settings};
use local::{Local, Opened, Phase};
use model::desired::{ClusterSpec, ResourceSpec};
use model::stored::{Command, LeaseGrant, LeaseRequest};
use model::{Generation, GroupName, Incarnation, Moment, NodeId, ResourceName, Revision, Timestamp};
use planner::Action;
use resource_api::{Instance, ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The readings of a node's clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Clock {
    /// Since boot, for everything that counts.
    pub boot: Moment,
    /// For people.
    pub wall: Timestamp,
}

/// The target of a gate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// A clustered address.
    Address(IpAddr),
    /// The processes of a resource.
    Processes(ResourceId),
    /// The systemd unit of a resource, in a slice of its own.
    Unit(ResourceId),
}

/// An action for the caller to carry out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// The monitors may be asked for this resource from now on; of a known one: with these parameters.
    Open(Instance),
    /// Nobody asks for it any more.
    Forget(ResourceId),
    /// It may run like this from now on. Written down where a restart of the machine forgets it, before anything that
    /// follows; the next life of the daemon gets it by [`Runner::started_before`].
    NoteStart(ResourceId, ResourceSpec),
    /// It surely does not run any more: the note goes.
    NoteEnd(ResourceId),
    /// It was found running by its address, although this node does not own it: somebody gave the address to this node.
    StrayAddress(ResourceId, IpAddr),
    /// It is looked after, or no more.
    Watch(ResourceId, bool),
    /// Ask its monitor. Answered by [`Runner::outcome`].
    Call {
        /// By which the answer is recognised.
        call: u64,
        /// The resource to call.
        id: ResourceId,
        /// The verb to call it with.
        verb: Verb,
        /// How long it may take.
        within: Duration,
        /// What the verb has to know besides.
        arguments: BTreeMap<String, String>,
    },
    /// The answer to that call is not wanted any more: it is to be cut short.
    Cancel(u64),
    /// Tell the monitors the deadline, end the sessions that the addresses had, and open the gates until
    /// then. Answered by [`Runner::gate_opened`].
    OpenGate {
        /// For whom.
        pair: Pair,
        /// The gates to write.
        targets: Vec<Target>,
        /// Deadline, on CLOCK_BOOTTIME.
        until: Moment,
        /// It was found running in this ownership: a daemon before this one had opened it. Sessions are ended
        /// only where the gate has been closed since.
        found: bool,
        /// What monitors stop first if the deadline passes: all of a list at once.
        stops: Vec<Vec<ResourceName>>,
    },
    /// Gates and monitors get a later deadline.
    Renew {
        /// The group.
        group: GroupName,
        /// Its gates.
        targets: Vec<Target>,
        /// Addresses that are up, and that nobody is taking away: the kernel may be told to keep them until
        /// then. One that is on its way out must not be: to keep it would bring it back (the kernel adds an
        /// address that it is told to change and does not have), on a node that has just given it up.
        up: Vec<IpAddr>,
        /// Deadline, on CLOCK_BOOTTIME.
        until: Moment,
    },
    /// The resources of an open group have changed: the monitors get a new order in which to stop them at the deadline.
    StopOrder {
        /// The group.
        group: GroupName,
        /// Deadline, on CLOCK_BOOTTIME.
        until: Moment,
        /// As in [`Self::OpenGate`].
        stops: Vec<Vec<ResourceName>>,
    },
    /// Remove these gates. Their resources are stopped, and no longer configured with them.
    RemoveGates(Vec<Target>),
    /// Propose this command once. The runner repeats it until the database shows the result.
    Propose(Command),
    /// Raise an event.
    Notify(Notice),
    /// The gates are closed, and stay.
    CloseGate(Vec<Target>),
    /// Nothing of the group is here: its gates go, and the monitors' deadline does.
    Closed {
        /// The group.
        group: GroupName,
        /// Its gates.
        targets: Vec<Target>,
    },
    /// Write down that this node has the group no more in that ownership.
    Release(Pair),
    /// Write down a failure, then call [`Runner::recorded`].
    Record(GroupName, crate::order::FailureSeen),
}

/// An interruption of service that must appear in the event log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// A resource that ran in this ownership is started again, after it was stopped for this reason.
    Restarting(ResourceId, String),
    /// A group is stopped because its lease expired or its ownership was revoked.
    LeaseExpired(GroupName),
    /// A resource that a previous daemon had started is no longer running.
    StoppedWithoutDaemon(ResourceId),
}

/// How long a resource may take to come online, if the file does not say: Windows' pending time-out, which
/// administrators know.
pub const ONLINE_WITHIN: Duration = Duration::from_secs(180);

/// And to go offline. Shorter, because all others wait for it: after it, it is ended at any price.
pub const OFFLINE_WITHIN: Duration = Duration::from_secs(60);

/// Ending something at any price is a signal, and some looks at whether it worked.
const TERMINATE_WITHIN: Duration = Duration::from_secs(20);

/// What could not be stopped is ended again so often.
const AGAIN: Duration = Duration::from_secs(10);

/// A release is written down within milliseconds where there is a majority; one that is not in the database
/// after so long is asked for again.
const WRITTEN: Duration = Duration::from_secs(2);

/// A node's half.
#[derive(Debug)]
pub struct Runner {
    me: NodeId,
    incarnation: Incarnation,
    /// No grant of a life before this one lasts longer than that.
    latest_of_before: Moment,
    holder: Holder,
    held: BTreeMap<GroupName, Generation>,
    /// The latest ownership of each group that was released here, or may have been before this life.
    spent: BTreeMap<GroupName, Generation>,
    /// What earlier lives of this daemon started and did not stop, as far as it is not taken up yet.
    notes: BTreeMap<ResourceId, ResourceSpec>,
    /// When each of them was released again last.
    released: BTreeMap<GroupName, Moment>,
    /// What a life before this one may have had, until it is found running or given back; nothing: it is not
    /// known yet, since there was no lease.
    inherited: Option<BTreeMap<GroupName, Generation>>,
    following: BTreeSet<GroupName>,
    records: records::Records,
    /// Nothing of a life before this one is left that its watchdog has to be thought of for.
    settled: bool,
    revision: Revision,
    /// The file as it was taken up last.
    spec: Arc<ClusterSpec>,
    groups: BTreeMap<GroupName, Local>,
    calls: BTreeMap<u64, (ResourceId, Verb)>,
    last_call: u64,
    number: u64,
    leaving: bool,
    /// What the database says of this node's gates and watchdog is so.
    keeps_its_word: bool,
    /// Programs here can write to no storage that other machines have too.
    has_own_storage: bool,
    effects: Vec<Effect>,
}

/// An order is not followed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// Of an older or a newer ownership than this node has.
    #[error("{group} in generation {ordered} is not this node's; it has it in {}", in_words(*.held))]
    OtherOwnership {
        /// The group that the order is about.
        group: GroupName,
        /// The order's.
        ordered: Generation,
        /// What this node has.
        held: Option<Generation>,
    },
    /// There is none of that name.
    #[error("{0} is not known here")]
    Unknown(String),
    /// Something else has to happen first.
    #[error("{0}")]
    NotNow(String),
    /// The lease says no.
    #[error(transparent)]
    Lease(#[from] lease::Refusal),
}

fn in_words(generation: Option<Generation>) -> String {
    generation.map_or_else(|| "none".to_owned(), |generation| format!("generation {generation}"))
}

impl Runner {
    /// A life of a daemon begins, at `born`.
    #[must_use]
    pub fn new(me: NodeId, incarnation: Incarnation, settings: Settings, born: Moment) -> Self {
        Self {
            me,
            incarnation,
            latest_of_before: born.plus(settings.lease()),
            holder: Holder::new(me, incarnation, settings),
            held: BTreeMap::new(),
            spent: BTreeMap::new(),
            released: BTreeMap::new(),
            notes: BTreeMap::new(),
            inherited: None,
            following: BTreeSet::new(),
            records: records::Records::default(),
            settled: false,
            revision: Revision(0),
            spec: Arc::default(),
            groups: BTreeMap::new(),
            calls: BTreeMap::new(),
            last_call: 0,
            number: 1,
            leaving: false,
            keeps_its_word: true,
            has_own_storage: false,
            effects: Vec::new(),
        }
    }

    /// Forgets the previous membership of a node that was evicted and has joined a cluster as `me`. Nothing may be open.
    /// Reports and calls keep counting, so that a late response is not taken for a new one.
    pub fn rejoin(&mut self, me: NodeId, settings: Settings, now: Moment) {
        let (number, last_call) = (self.number + 1, self.last_call);
        *self = Self { number, last_call, ..Self::new(me, self.incarnation, settings, now) };
    }

    /// Other timers are in force.
    pub fn set_settings(&mut self, settings: Settings) {
        self.holder.set_settings(settings);
    }

    /// What has to be done, in this order; asked for after each call of anything here.
    pub fn effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// The database here is at `revision`: this is the file, and these ownerships are this node's, of which
    /// some follow at once on another one of the same group.
    pub fn applied(
        &mut self,
        clock: Clock,
        revision: Revision,
        spec: &Arc<ClusterSpec>,
        held: BTreeMap<GroupName, Generation>,
        following: BTreeSet<GroupName>,
    ) {
        if revision < self.revision {
            return;
        }
        self.revision = revision;
        // Most changes are of ownerships, and a file may have a thousand groups.
        if !Arc::ptr_eq(&self.spec, spec) {
            self.follow_file(spec);
        }
        self.held.clone_from(&held);
        self.following = following;
        self.released.retain(|name, _| held.contains_key(name));
        self.holder.applied(revision, held);
        self.expire(clock);
        self.go_on(clock);
    }

    /// The latest revision of the database that was applied here.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// A heartbeat is due: what has ended is stopped, and the lease is asked for.
    pub fn beat(&mut self, clock: Clock) -> LeaseRequest {
        self.go_on(clock);
        self.expire(clock);
        self.try_again(clock);
        self.look_for_obstacles(clock);
        self.try_newcomers(clock);
        self.give_back(clock);
        self.update_records(clock);
        self.holder.ask(clock.boot)
    }

    /// A grant has come.
    pub fn granted(&mut self, clock: Clock, grant: &LeaseGrant) -> Granted {
        let granted = self.holder.granted(clock.boot, grant);
        self.expire(clock);
        self.go_on(clock);
        granted
    }

    /// Whether this node owns no group, and so needs no lease at the moment.
    #[must_use]
    pub fn owns_nothing(&self) -> bool {
        self.held.is_empty()
    }

    /// How much is left of the lease.
    #[must_use]
    pub fn remaining(&self, clock: Clock) -> Duration {
        self.holder.remaining(clock.boot)
    }

    /// Does what the leader wants, as far as it may.
    ///
    /// # Errors
    /// [`Refused`]; nothing was done.
    pub fn order(&mut self, clock: Clock, order: &Order) -> Result<u64, Refused> {
        let held = self.held.get(&order.group).copied();
        let stops = matches!(order.action, Action::Stop | Action::Probe);
        // What nobody owns here may be stopped; what was started in another ownership may not.
        if held != Some(order.generation) && !(stops && held.is_none()) {
            let (group, ordered) = (order.group.clone(), order.generation);
            return Err(Refused::OtherOwnership { group, ordered, held });
        }
        let pair = Pair { group: order.group.clone(), generation: order.generation };
        match (order.action, &order.resource) {
            (Action::Probe, Some(one)) => self.probe(&order.group, one)?,
            (Action::Start, Some(one)) => self.start(clock, &pair, one)?,
            (Action::Stop, Some(one)) => {
                self.unit(&order.group, one)?.note_stop_reason(&order.reason);
                self.stop(&order.group, one)?;
            }
            (Action::Promote, _) => self.turn(&pair, Verb::Promote)?,
            (Action::Demote, _) => self.turn(&pair, Verb::Demote)?,
            (Action::Release, _) => self.release(&pair)?,
            (action, resource) => {
                let whom = resource.as_ref().map_or_else(String::new, |one| format!("/{one}"));
                return Err(Refused::Unknown(format!("`{action}` of {}{whom}", order.group)));
            }
        }
        Ok(self.number)
    }

    /// What is the case here, as far as it has changed since a report of this life; zero: all of it.
    #[must_use]
    pub fn report(&self, since: u64) -> Report {
        let changed = self.groups.iter().filter(|(_, local)| local.changed > since);
        let groups = changed.map(|(name, local)| (name.clone(), local.report())).collect();
        let (node, incarnation, number) = (self.me, self.incarnation, self.number);
        let (revision, leaving) = (self.revision, self.leaving);
        Report { node, incarnation, number, since, revision, leaving, groups }
    }

    /// Grows with every change of what [`Self::report`] says.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The daemon is asked to stop; the leader is told so.
    pub fn leave(&mut self) {
        self.leaving = true;
        self.number += 1;
    }

    /// Whether nothing is open here.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.groups.values().all(|local| local.opened.is_none())
    }

    /// Everything is stopped here, and closed.
    pub fn close_all(&mut self, clock: Clock) {
        self.close_all_except(clock, &BTreeMap::new());
    }

    /// As [`Self::close_all`], but these groups keep running.
    pub fn close_all_except(&mut self, clock: Clock, kept: &BTreeMap<GroupName, Generation>) {
        let open: Vec<GroupName> = self
            .groups
            .iter()
            .filter(|(name, local)| local.opened.is_some() && !kept.contains_key(*name))
            .map(|(name, _)| name.clone())
            .collect();
        for name in open {
            if let Some(opened) = self.groups.get_mut(&name).and_then(|local| local.opened.as_mut()) {
                opened.phase = Phase::Closing;
            }
            self.wind_down(&name);
        }
        self.expire(clock);
    }

    /// A failure is in the database.
    pub fn recorded(&mut self, group: &GroupName, failure: &crate::order::FailureSeen) {
        if let Some(local) = self.groups.get_mut(group) {
            local.failures.retain(|other| other != failure);
            self.touch(group);
        }
    }

    /// The gates of a group are open, or could not be opened.
    pub fn gate_opened(&mut self, clock: Clock, pair: &Pair, opened: Result<(), String>) {
        let Some(local) = self.groups.get_mut(&pair.group) else { return };
        let Some(open) = &mut local.opened else { return };
        if open.generation != pair.generation || open.phase != Phase::Opening {
            return;
        }
        let waiting = std::mem::take(&mut local.waiting);
        match opened {
            Ok(()) => {
                open.phase = Phase::Open;
                for one in waiting {
                    self.begin(&pair.group, &one);
                }
            }
            Err(why) => {
                for one in waiting {
                    self.fail(clock, &pair.group, &one, true, format!("its gate cannot be opened: {why}"));
                }
                if let Some(local) = self.groups.get_mut(&pair.group) {
                    // Nothing of it was started.
                    local.opened = Some(Opened { generation: pair.generation, phase: Phase::Closing });
                    local.settle_failed_starts();
                }
                self.wind_down(&pair.group);
            }
        }
        self.touch(&pair.group);
    }

    fn local_group(&mut self, group: &GroupName) -> Result<&mut Local, Refused> {
        self.groups.get_mut(group).ok_or_else(|| Refused::Unknown(group.to_string()))
    }

    fn touch(&mut self, group: &GroupName) {
        self.number += 1;
        if let Some(local) = self.groups.get_mut(group) {
            local.changed = self.number;
        }
    }
}
