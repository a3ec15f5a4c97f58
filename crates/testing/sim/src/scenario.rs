//! The fault scenarios, and the mutations that test the oracles.

use crate::disk::SimDisk;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use std::time::Duration;
use store::engine::EngineSettings;

/// The kind of the third voter. In two-node clusters, voters are selected as in the daemon instead of at random.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ThirdVoter {
    /// An ordinary node.
    Node,
    Witness,
    /// A vote record in passive storage.
    Storage,
    /// The fence devices of the two nodes.
    Fence,
    /// No tiebreaker: one of the two nodes is the only voter, and can hand its vote over.
    Absent,
}

/// A mix of faults. Each fault field is the relative weight of that fault in a step.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// The name, by which `STEADFAST_SCENARIO` selects the scenario.
    pub name: &'static str,
    /// The number of steps. Each injects at most one fault.
    pub steps: u64,
    /// The maximum time between two steps, in milliseconds.
    pub pause_ms: u64,
    /// Network partitions (one node, two halves, or one direction) and their repair.
    pub network: u64,
    /// Lost, delayed and duplicated messages.
    pub network_conditions: u64,
    /// Power cuts inside transactions.
    pub power: u64,
    /// Processes killed.
    pub kills: u64,
    /// Disks that are slow, full, or fail a sync.
    pub disks: u64,
    /// Membership changes (joins, promotions, demotions and removals) and leadership transfers.
    pub members: u64,
    /// Simultaneous stalls of all machines.
    pub stalls: u64,
    /// Steps without a fault.
    pub idle: u64,
    /// Loss or rollback of the vote record.
    pub vote_storage: u64,
    pub third: ThirdVoter,
    /// The events that must occur across all seeds. Without them the scenario would not test what it is meant to.
    pub required_events: &'static [&'static str],
}

const NO_FAULTS: Scenario = Scenario {
    name: "",
    steps: 18,
    pause_ms: 300,
    network: 0,
    network_conditions: 0,
    power: 0,
    kills: 0,
    disks: 0,
    members: 0,
    stalls: 0,
    idle: 2,
    vote_storage: 0,
    third: ThirdVoter::Node,
    required_events: &[],
};

pub const SCENARIOS: [Scenario; 11] = [
    Scenario {
        name: "network: partitions, one-way cuts, loss, delay and duplication",
        // Long enough for a partition to expire the leader's lease and for the other nodes to hold an election.
        pause_ms: 900,
        network: 8,
        network_conditions: 4,
        required_events: &["snapshots sent"],
        ..NO_FAULTS
    },
    Scenario {
        name: "power: power loss during transactions, and killed processes",
        power: 6,
        kills: 4,
        required_events: &["power lost or processes killed", "restarts", "snapshots sent"],
        ..NO_FAULTS
    },
    Scenario {
        name: "disks: slow, full or failing syncs, followed by power loss",
        disks: 8,
        power: 2,
        required_events: &["engines stopped by disk errors", "power lost or processes killed", "restarts"],
        ..NO_FAULTS
    },
    Scenario {
        name: "members: membership changes and leadership transfers while nodes crash",
        members: 8,
        kills: 2,
        power: 1,
        required_events: &[
            "learners added",
            "voters changed",
            "members removed",
            "leadership transfers",
            "restarts",
        ],
        ..NO_FAULTS
    },
    Scenario {
        // A lost vote is harmful only with competing candidates and voters that restart.
        name: "elections: voters crash during elections",
        steps: 50,
        pause_ms: 120,
        network: 2,
        network_conditions: 2,
        kills: 10,
        required_events: &["power lost or processes killed", "restarts"],
        ..NO_FAULTS
    },
    Scenario {
        name: "all faults",
        network: 4,
        network_conditions: 2,
        power: 2,
        kills: 2,
        disks: 3,
        // A member is removed only after one has been added, so a run needs many changes.
        members: 12,
        steps: 36,
        required_events: &[
            "engines stopped by disk errors",
            "power lost or processes killed",
            "members removed",
        ],
        ..NO_FAULTS
    },
    Scenario {
        // These faults expose a lease that lasts too long, or a wait that ends too early.
        name: "leases: leaders are partitioned with responses in flight, replaced and restarted",
        pause_ms: 900,
        network: 8,
        network_conditions: 6,
        kills: 2,
        members: 3,
        stalls: 2,
        idle: 1,
        required_events: &[
            "leases renewed",
            "first commits of a term",
            "leaders replaced",
            "restarts",
            "machine stalls",
        ],
        ..NO_FAULTS
    },
    Scenario {
        name: "two nodes and a witness: partitions, restarts and power loss",
        steps: 26,
        pause_ms: 1_200,
        network: 6,
        network_conditions: 2,
        power: 2,
        kills: 6,
        third: ThirdVoter::Witness,
        required_events: &[
            "changes to one voter",
            "changes to three voters",
            "the witness led",
            "power lost or processes killed",
            "restarts",
            "snapshots sent",
        ],
        ..NO_FAULTS
    },
    Scenario {
        name: "two nodes and vote storage: partitions, restarts, power loss, and a slow, lost or stale record",
        steps: 26,
        pause_ms: 1_200,
        network: 6,
        network_conditions: 2,
        power: 2,
        kills: 6,
        vote_storage: 1,
        third: ThirdVoter::Storage,
        required_events: &[
            "changes to one voter",
            "changes to three voters",
            "tiebreaker acknowledgements",
            "vote records recreated",
            "power lost or processes killed",
            "restarts",
        ],
        ..NO_FAULTS
    },
    Scenario {
        name: "two nodes and fence devices: partitions, restarts, power loss and lost fence responses",
        steps: 26,
        pause_ms: 1_200,
        network: 6,
        network_conditions: 2,
        power: 2,
        kills: 6,
        idle: 4,
        third: ThirdVoter::Fence,
        required_events: &["changes to one voter", "changes to three voters", "nodes fenced", "restarts"],
        ..NO_FAULTS
    },
    Scenario {
        name: "two nodes without a tiebreaker: vote handovers during partitions and restarts",
        steps: 14,
        pause_ms: 700,
        network: 3,
        network_conditions: 2,
        power: 1,
        kills: 2,
        idle: 5,
        third: ThirdVoter::Absent,
        required_events: &["changes to one voter", "vote handovers", "leases renewed", "restarts"],
        ..NO_FAULTS
    },
];

/// A known defect, injected into a simulated component.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutation {
    /// Every other sync does nothing.
    SyncSkipped,
    /// Syncs return before the data is durable.
    AcknowledgeBeforeFlush,
    /// The disk discards writes of unchanged data. The store's write-back on open then fails to persist data that a
    /// failed sync left only in the cache.
    WriteBackSkipped,
    /// A restarted node loses its last vote.
    VoteForgotten,
    /// A leader timestamps its quorum with the arrival of the responses instead of the sending of the requests.
    MarkAtArrival,
    /// Voters do not record their responses to leaders.
    ResponsesNotRecorded,
    /// The vote storage ignores the expected version when it replaces the record.
    StorageIgnoresVersion,
    /// A cache acknowledges writes without forwarding them to the vote storage.
    StorageRespondsFromCache,
    /// A fence counts as successful although the device did not respond.
    UnconfirmedFenceCounts,
    /// A node fences its peer before the database contains its current incarnation.
    FenceByUnknownIncarnation,
    /// A fence remains valid after the fenced node has made contact again.
    FenceOutlastsContact,
}

/// Returns timers for a fast network, and a snapshot interval short enough that every run takes many snapshots.
pub fn settings() -> EngineSettings {
    let ms = Duration::from_millis;
    EngineSettings {
        snapshot_every: 25,
        retained_log_entries: 8,
        ..EngineSettings::with_timers(ms(50), ms(150), ms(300))
    }
}

/// Restores the vote that the file contained at the previous call, so that the node starts without its last vote. Does
/// nothing if the old vote contradicts the log: the store would reject such a file, which would not test the oracles.
pub(crate) fn forget_vote(disk: &SimDisk, old_vote: &mut Option<Vec<u8>>) {
    const SINGLE: TableDefinition<&str, &[u8]> = TableDefinition::new("steadfast");
    const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
    let (file, power) = disk.open();
    let Ok(database) = Database::builder().create_with_backend(file) else { return };
    let read_vote = || -> Result<_, redb::Error> {
        let transaction = database.begin_read()?;
        let vote = transaction.open_table(SINGLE)?.get("vote")?.map(|record| record.value().to_vec());
        let last = transaction.open_table(LOG)?.last()?.map(|(_, record)| record.value().to_vec());
        Ok((vote, last))
    };
    let write_vote = |vote: &[u8]| -> Result<(), redb::Error> {
        let transaction = database.begin_write()?;
        transaction.open_table(SINGLE)?.insert("vote", vote)?;
        Ok(transaction.commit()?)
    };
    if let Ok((Some(vote), last)) = read_vote() {
        let log_term = last.map_or(0, |entry| json_number(&entry, "/body/log_id/leader_id"));
        if let Some(old) = old_vote.as_deref()
            && json_number(old, "/body/leader_id/term") >= log_term
        {
            // If the disk fails here, the subsequent start fails too.
            let _ = write_vote(old);
        }
        *old_vote = Some(vote);
    }
    drop(database);
    power.cut();
}

/// Reads a number from a stored record, which is a 16-byte checksum followed by JSON.
fn json_number(record: &[u8], pointer: &str) -> u64 {
    let document: Option<serde_json::Value> =
        record.get(16..).and_then(|json| serde_json::from_slice(json).ok());
    document.and_then(|document| document.pointer(pointer)?.as_u64()).unwrap_or(0)
}
