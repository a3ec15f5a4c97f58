//! The state of the model and its possible steps.
//!
//! Real time advances in ticks of 4 ms. A slow clock advances 3 ms per tick and a fast clock 5 ms, a drift of 25 % in
//! either direction. Rates in between are no worse. The parameters make every bound a whole number of ticks on a fast
//! clock, so that omitting any term has a visible effect.

use lease::settings::LeaseConfig;
use lease::{
    Authority, Bound, Enforcement, FencingCapabilities, GroupGeneration, LeaseHolder, Ownership,
    ProtectionNeed, Settings, Stage, Voter, Wait,
};
use model::desired::{Exclusive, StallPolicy};
use model::stored::{LeaseGrant, LeaseRequest};
use model::{Generation, GroupName, Incarnation, Moment, NodeId};
use stateright::{Model, Property};
use std::collections::BTreeMap;
use std::time::Duration;

/// The nodes, as indexes into the arrays of the state.
pub(crate) const A: usize = 0;
pub(crate) const B: usize = 1;
pub(crate) const H: usize = 2;

pub(crate) const SLOW: u64 = 3;
pub(crate) const FAST: u64 = 5;
pub(crate) const TICK: u64 = 4;

/// The initial clock reading in milliseconds. Large enough that time zero lies before any wait.
const START_MS: u64 = 100;

pub(crate) fn id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

/// A mutation: a broken rule or an omitted term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mutation {
    None,
    /// ρ is assumed to be zero.
    NoDrift,
    /// ε is assumed to be zero.
    NoInFlight,
    /// The wait omits the pause of a guest.
    NoPause,
    /// The wait includes the watchdog timeout twice instead of three times.
    WatchdogTwice,
    /// The lease starts when the grant arrives.
    FromReceipt,
    /// The leader dates a request with a clock reading taken before it arrived.
    ArrivalDatedEarly,
    /// Grants are issued without a quorum.
    NoQuorum,
    /// A round that started before the request arrived confirms the request.
    RoundBefore,
    /// The wait starts when the revocation is proposed instead of when it is applied.
    WaitBeforeRevocation,
    /// A grant takes effect regardless of the revision that its node has applied.
    RenewedAfterRevocation,
    /// The successor starts before its ownership is committed.
    StartBeforeCommit,
    /// A new leader does not wait for the leases of its predecessor.
    NewLeaderDoesNotWait,
    /// A new leader accepts evidence from less than a majority.
    EvidenceOfOne,
    /// A restarted voter reports that it never responded to a leader.
    RestartedVoterForgets,
    /// A voter keeps responding to the old leader after it has reported to the new one.
    VoterAnswersBoth,
    /// The gate gets a relative timeout instead of an absolute deadline.
    RelativeGate,
}

/// The mechanism that stops the group on H.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Its gate closes.
    Gate,
    /// A watchdog resets the node.
    Process,
}

/// The scenario to check.
#[derive(Debug, Clone, Copy)]
pub(crate) struct World {
    pub(crate) mutation: Mutation,
    pub(crate) kind: Kind,
    /// Whether B may succeed A.
    pub(crate) succession: bool,
    /// Whether H may be paused for one tick.
    pub(crate) pauses: bool,
    /// Whether voters may be restarted.
    pub(crate) restarts: bool,
    /// Whether A has completed a round with H before the first step.
    pub(crate) round_before: bool,
    /// Whether H may regain the group.
    pub(crate) may_regain: bool,
    /// The last tick.
    pub(crate) end: u64,
    /// The maximum number of requests that H sends, no later than tick `last_request_tick`.
    pub(crate) requests: u64,
    pub(crate) last_request_tick: u64,
    pub(crate) rounds: u64,
}

/// The lease duration, L.
pub(crate) const LEASE: Duration = Duration::from_millis(12);
/// The in-flight time ε, and also the longest pause: one tick.
pub(crate) const IN_FLIGHT: Duration = Duration::from_millis(TICK);
/// W+δ: four ticks of a slow clock. In each watchdog period, the next event occurs at least one tick before expiry.
pub(crate) const WATCHDOG: Duration = Duration::from_millis(4 * SLOW);

impl World {
    pub(crate) fn settings(&self) -> Settings {
        Settings::new(LeaseConfig {
            // Any step can occur at any time in the model. Liveness is not checked, so these timers are irrelevant.
            heartbeat: Duration::from_nanos(1),
            election_max: Duration::from_nanos(1),
            lease: LEASE,
            in_flight: IN_FLIGHT,
            drift_ppm: if self.mutation == Mutation::NoDrift { 0 } else { 250_000 },
            stall_policy: StallPolicy::Strict,
            assume_pause_below: self.pauses.then_some(IN_FLIGHT),
        })
        .unwrap()
    }

    pub(crate) fn wait(&self) -> Wait {
        let settings = self.settings();
        let timeout = if self.mutation == Mutation::WatchdogTwice { WATCHDOG * 2 / 3 } else { WATCHDOG };
        let watchdog = settings.validate_watchdog(timeout, Duration::ZERO).unwrap();
        let capabilities = FencingCapabilities {
            watchdog: (self.kind == Kind::Process).then_some(watchdog),
            guest: self.pauses && self.mutation != Mutation::NoPause,
        };
        let (exclusive, guard) = match self.kind {
            Kind::Gate => (Exclusive::Gate, Enforcement::Gate),
            Kind::Process => (Exclusive::Process, Enforcement::None),
        };
        let need = ProtectionNeed { resource: "ip".parse().unwrap(), exclusive, enforcement: guard };
        match Bound::new(&settings, capabilities, &[need]).takeover_wait() {
            Wait::For(wait) if self.mutation == Mutation::NoInFlight => Wait::For(wait - IN_FLIGHT * 5 / 4),
            wait => wait,
        }
    }

    /// Returns the ownerships at a position of the log.
    pub(crate) fn groups(log: Log) -> BTreeMap<GroupName, Ownership> {
        let of = |owner, generation, stage| Ownership { owner: id(owner), generation, stage };
        let ownership = match log {
            Log::HeldByH => of(H, Generation(1), Stage::Held),
            Log::Revoked => of(H, Generation(1), Stage::Revoked),
            Log::GivenToB => of(B, Generation(2), Stage::Held),
            Log::GivenToH => of(H, Generation(2), Stage::Held),
        };
        BTreeMap::from([(group(), ownership)])
    }
}

pub(crate) fn group() -> GroupName {
    "g".parse().unwrap()
}

pub(crate) fn group_generation(generation: u64) -> GroupGeneration {
    GroupGeneration { group: group(), generation: Generation(generation) }
}

/// The committed position of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Log {
    HeldByH,
    Revoked,
    GivenToB,
    GivenToH,
}

impl Log {
    /// Returns the revision, which increases with the position.
    pub(crate) fn revision(self) -> model::Revision {
        model::Revision(match self {
            Self::HeldByH => 1,
            Self::Revoked => 2,
            Self::GivenToB | Self::GivenToH => 3,
        })
    }
}

/// The state of a leader.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    pub(crate) authority: Authority,
    pub(crate) applied: Log,
    /// The number of rounds started. `quorum` is the latest round that a majority has responded to.
    pub(crate) rounds: u64,
    pub(crate) quorum: u64,
    /// Whether a request may be pending.
    pub(crate) waiting: bool,
    /// The number of voters whose evidence has arrived.
    pub(crate) evidence_count: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct State {
    pub(crate) tick: u64,
    pub(crate) rates: [u64; 3],
    pub(crate) clocks: [u64; 3],
    pub(crate) paused: bool,
    pub(crate) restarted: bool,
    pub(crate) voters: [Voter; 3],
    /// The persisted term of each voter.
    pub(crate) terms: [u64; 3],
    pub(crate) leaders: [Option<Leader>; 2],
    pub(crate) log: Log,
    pub(crate) holder: LeaseHolder,
    pub(crate) holder_applied: Log,
    pub(crate) requests: Vec<LeaseRequest>,
    pub(crate) grants: Vec<LeaseGrant>,
    pub(crate) requests_sent: u64,
    /// A deadline that H has computed but not yet written, and the time at which it was computed.
    pub(crate) writing: Option<(Moment, Moment)>,
    /// The deadline in H's gate.
    pub(crate) gate: Option<Moment>,
    /// Whether H's processes are running.
    pub(crate) running: bool,
    /// The time at which H's watchdog was last fed.
    pub(crate) fed: Moment,
    /// Whether H has found its lease valid and is about to feed the watchdog.
    pub(crate) feeding: bool,
    /// Whether H's daemon was killed. The processes that it started keep running.
    pub(crate) killed: bool,
    /// The last tick in which H was effective.
    pub(crate) last_effect: Option<u64>,
    /// Whether B runs the group.
    pub(crate) successor: bool,
}

/// A transition of the model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Step {
    Tick,
    /// A tick during which H's clock is paused.
    TickPaused,
    Restart(usize),
    Request,
    Arrive(usize, LeaseRequest),
    /// A leader starts a round, and one other voter responds.
    Round(usize, usize),
    Issue(usize),
    Receive(LeaseGrant),
    Write,
    /// H's daemon feeds its watchdog for the last time.
    Feed,
    /// H's daemon is killed, which closes the watchdog device.
    Kill,
    HolderApplies,
    LeaderApplies(usize),
    Revoke(usize),
    /// A leader assigns the group: back to H if the flag is set, otherwise to B.
    Assign(usize, bool),
    Elect(usize),
    Evidence(usize),
}

impl Model for World {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        // A slow clock on a leader, or on a voter that then understates the age of its response, only lengthens the
        // wait. H needs both rates: it is a voter, and also the holder, whose lease lasts longer on a slow clock.
        [SLOW, FAST].map(|holder| self.initial_state([FAST, FAST, holder])).into()
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        self.add_candidate_steps(state, steps);
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        self.apply_step(&mut next, step).then_some(next).filter(|next| next != state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one owner is effective at a time", |_, state: &State| !state.has_two_owners()),
            Property::sometimes("H is effective", |_, state: &State| state.last_effect.is_some()),
            Property::sometimes("a successor starts after H", |_, state: &State| {
                state.successor && state.last_effect.is_some()
            }),
        ]
    }
}

impl World {
    fn initial_state(&self, rates: [u64; 3]) -> State {
        let mut voters = std::array::from_fn(|_| Voter::new(Moment::default()));
        let electorate = (0..3).map(id).collect();
        let authority = Authority::new(Moment::from_ms(START_MS), id(A), 1, vec![electorate], &mut voters[A]);
        let rounds = u64::from(self.round_before);
        if self.round_before {
            voters[H].record_leader_message(Moment::from_ms(START_MS), 1).unwrap();
        }
        let mut leader = Leader {
            authority,
            applied: Log::HeldByH,
            rounds,
            quorum: rounds,
            evidence_count: 0,
            waiting: false,
        };
        self.apply_on_leader(&mut leader, Log::HeldByH, 1);
        let mut holder = LeaseHolder::new(id(H), Incarnation([1; 8]), self.settings());
        holder.apply_ownerships(Log::HeldByH.revision(), BTreeMap::from([(group(), Generation(1))]));
        State {
            tick: 0,
            rates,
            clocks: [START_MS; 3],
            paused: false,
            restarted: false,
            voters,
            terms: [1; 3],
            leaders: [Some(leader), None],
            log: Log::HeldByH,
            holder,
            holder_applied: Log::HeldByH,
            requests: Vec::new(),
            grants: Vec::new(),
            requests_sent: 0,
            writing: None,
            gate: None,
            running: false,
            fed: Moment::from_ms(START_MS),
            feeding: false,
            killed: false,
            last_effect: None,
            successor: false,
        }
    }
}

impl State {
    pub(crate) fn now(&self, node: usize) -> Moment {
        Moment::from_ms(self.clocks[node])
    }

    /// Returns whether H is effective during the current tick.
    pub(crate) fn is_effective(&self) -> bool {
        self.gate.is_some_and(|deadline| self.now(H) < deadline) || self.running && self.is_watchdog_pending()
    }

    /// Returns whether H's watchdog has not expired yet.
    pub(crate) fn is_watchdog_pending(&self) -> bool {
        self.now(H) < self.fed.plus(WATCHDOG)
    }

    /// Returns whether H and its successor overlap. Packets from H's last effective tick are in flight for one more.
    fn has_two_owners(&self) -> bool {
        let last = if self.is_effective() { Some(self.tick) } else { self.last_effect };
        self.successor && last.is_some_and(|last| self.tick <= last + 1)
    }
}
