//! The database file of the plan record.
//!
//! | Table | Key | Value |
//! |---|---|---|
//! | `made` | sequence number | summary as JSON: [`PlanMade`], and the hash of the cluster configuration |
//! | `inputs` | sequence number | the planner's view and the abbreviated steps: JSON, LZ4 |
//! | `asked` | BLAKE3 of the JSON | the cluster configuration: JSON, LZ4 |
//! | `asked_last` | BLAKE3 of the JSON | the last plan that was made from that configuration |
//! | `kept` | `bytes` | the total size of the values, in bytes |

use super::{Bounds, MadePlan};
use crate::auxiliary_database::{self, DamagedFile};
use api::{PlanInputs, PlanSummary};
use model::NodeName;
use model::desired::ClusterSpec;
use planner::View;
use redb::{
    Database, Durability, ReadableDatabase as _, ReadableTable as _, TableDefinition, WriteTransaction,
};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;

const SUMMARIES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("made");
const INPUTS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("inputs");
const SPECS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("asked");
const SPEC_LAST_USE: TableDefinition<'_, &str, u64> = TableDefinition::new("asked_last");
const USAGE: TableDefinition<'_, &str, u64> = TableDefinition::new("kept");
const USAGE_BYTES_KEY: &str = "bytes";

/// The size of the page cache. Plans are written once and rarely read.
const CACHE_BYTES: usize = 256 << 10;

/// The maximum decompressed size of a value. The input for 20,000 resources is below 10 MiB. A corrupt length must not
/// exhaust the machine's memory.
const UNPACKED_BYTES_MAX: usize = 256 << 20;

/// A value of the table `made`.
#[derive(Debug, Serialize, Deserialize)]
struct IndexEntry {
    #[serde(flatten)]
    made: PlanSummary,
    #[serde(rename = "asked")]
    spec_hash: String,
}

/// A value of the table `inputs`.
#[derive(Debug, Serialize, Deserialize)]
struct Inputs {
    view: View,
    steps: Vec<String>,
}

/// A serialized and compressed plan.
pub(super) struct Packed {
    made: PlanSummary,
    inputs: Vec<u8>,
    hash: String,
    spec: Vec<u8>,
}

/// Serializes and compresses a plan for storage.
pub(super) fn pack(node: &NodeName, made: &MadePlan) -> Result<Packed, serde_json::Error> {
    let inputs = Inputs {
        view: made.view.clone(),
        steps: made.plan.steps.iter().map(planner::Step::summary).collect(),
    };
    let requested_spec = serde_json::to_vec(&*made.state.spec)?;
    Ok(Packed {
        made: PlanSummary {
            seq: 0,
            node: node.to_string(),
            time: made.time.to_string(),
            cause: made.cause.clone(),
            revision: made.revision.0,
            version: made.version.to_string(),
            steps: made.plan.steps.len() as u64,
            groups: made.affected_groups(),
        },
        inputs: compress(&serde_json::to_vec(&inputs)?),
        hash: blake3::hash(&requested_spec).to_hex().to_string(),
        spec: compress(&requested_spec),
    })
}

fn compress(bytes: &[u8]) -> Vec<u8> {
    lz4_flex::block::compress_prepend_size(bytes)
}

fn decompress_json<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, redb::Error> {
    let damaged = |why: String| redb::Error::Corrupted(why);
    let (length, packed) =
        lz4_flex::block::uncompressed_size(bytes).map_err(|error| damaged(error.to_string()))?;
    if length > UNPACKED_BYTES_MAX {
        return Err(damaged(format!("a plan has the invalid size of {length} bytes")));
    }
    let plain = lz4_flex::block::decompress(packed, length).map_err(|error| damaged(error.to_string()))?;
    serde_json::from_slice(&plain).map_err(|error| damaged(error.to_string()))
}

pub(super) struct Disk {
    database: Arc<Database>,
    bounds: Bounds,
}

/// A read handle that does not block the writer.
pub(super) struct Reader(Arc<Database>);

fn open_file(path: &Path) -> Result<Database, redb::Error> {
    auxiliary_database::open(path, CACHE_BYTES, |transaction| {
        transaction.open_table(SUMMARIES)?.last()?;
        transaction.open_table(INPUTS)?;
        transaction.open_table(SPECS)?;
        transaction.open_table(SPEC_LAST_USE)?;
        transaction.open_table(USAGE)?;
        Ok(())
    })
}

/// Opens the record. A damaged file is renamed and replaced.
pub(super) fn open(path: &Path, bounds: Bounds) -> Result<(Disk, Option<DamagedFile>), redb::Error> {
    let (database, damage) = auxiliary_database::open_or_recreate(path, open_file)?;
    Ok((Disk { database: Arc::new(database), bounds }, damage))
}

impl Disk {
    pub(super) fn reader(&self) -> Reader {
        Reader(self.database.clone())
    }

    /// Assigns sequence numbers to the plans, and writes them atomically.
    pub(super) fn append(
        &mut self,
        plans: Vec<Result<Packed, serde_json::Error>>,
    ) -> Result<(), redb::Error> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_durability(Durability::Immediate)?;
        for packed in plans {
            insert(&transaction, packed.map_err(|error| redb::Error::Corrupted(error.to_string()))?)?;
        }
        while exceeds_bounds(&transaction, self.bounds)? {
            remove_oldest(&transaction)?;
        }
        transaction.commit()?;
        Ok(())
    }
}

fn insert(transaction: &WriteTransaction, packed: Packed) -> Result<(), redb::Error> {
    let Packed { mut made, inputs, hash, spec: spec_key } = packed;
    let mut lines = transaction.open_table(SUMMARIES)?;
    let seq = lines.last()?.map_or(0, |(seq, _)| seq.value()) + 1;
    made.seq = seq;
    let line = IndexEntry { made, spec_hash: hash.clone() };
    let line = serde_json::to_vec(&line).map_err(|error| redb::Error::Corrupted(error.to_string()))?;
    let mut added = line.len() + inputs.len();
    lines.insert(seq, line.as_slice())?;
    transaction.open_table(INPUTS)?.insert(seq, inputs.as_slice())?;
    if transaction.open_table(SPEC_LAST_USE)?.insert(hash.as_str(), seq)?.is_none() {
        added += spec_key.len();
        transaction.open_table(SPECS)?.insert(hash.as_str(), spec_key.as_slice())?;
    }
    update_usage(transaction, |bytes| bytes.saturating_add(added as u64))
}

fn update_usage(transaction: &WriteTransaction, change: impl Fn(u64) -> u64) -> Result<(), redb::Error> {
    let mut usage_table = transaction.open_table(USAGE)?;
    let bytes = usage_table.get(USAGE_BYTES_KEY)?.map_or(0, |value| value.value());
    usage_table.insert(USAGE_BYTES_KEY, change(bytes))?;
    Ok(())
}

/// Whether the record exceeds its limits. The latest plan is always retained.
fn exceeds_bounds(transaction: &WriteTransaction, bounds: Bounds) -> Result<bool, redb::Error> {
    let lines = transaction.open_table(SUMMARIES)?;
    let first = lines.first()?.map_or(0, |(seq, _)| seq.value());
    let last = lines.last()?.map_or(0, |(seq, _)| seq.value());
    let bytes = transaction.open_table(USAGE)?.get(USAGE_BYTES_KEY)?.map_or(0, |value| value.value());
    Ok(first < last && (last - first >= bounds.plans || bytes > bounds.bytes))
}

fn remove_oldest(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    let mut lines = transaction.open_table(SUMMARIES)?;
    let Some((seq, line)) = lines.pop_first()?.map(|(seq, line)| (seq.value(), line.value().to_vec())) else {
        return Ok(());
    };
    let mut removed = line.len();
    removed += transaction.open_table(INPUTS)?.remove(seq)?.map_or(0, |inputs| inputs.value().len());
    if let Ok(IndexEntry { spec_hash, .. }) = serde_json::from_slice::<IndexEntry>(&line) {
        let mut last = transaction.open_table(SPEC_LAST_USE)?;
        let is_last = last.get(spec_hash.as_str())?.is_some_and(|last| last.value() == seq);
        if is_last {
            last.remove(spec_hash.as_str())?;
            let mut all = transaction.open_table(SPECS)?;
            removed += all.remove(spec_hash.as_str())?.map_or(0, |removed_spec| removed_spec.value().len());
        }
    }
    update_usage(transaction, |bytes| bytes.saturating_sub(removed as u64))
}

impl Reader {
    /// The latest plans, oldest first.
    pub(super) fn latest(&self, limit: usize) -> Result<Vec<PlanSummary>, redb::Error> {
        let lines = self.0.begin_read()?.open_table(SUMMARIES)?;
        let mut found = Vec::new();
        for entry in lines.iter()?.rev().take(limit) {
            if let Ok(line) = serde_json::from_slice::<IndexEntry>(entry?.1.value()) {
                found.push(line.made);
            }
        }
        found.reverse();
        Ok(found)
    }

    /// Returns the inputs of the plan with this sequence number.
    pub(super) fn inputs(&self, seq: u64) -> Result<Option<PlanInputs>, redb::Error> {
        let transaction = self.0.begin_read()?;
        let summaries = transaction.open_table(SUMMARIES)?;
        let Some(line) = summaries.get(seq)? else { return Ok(None) };
        let line: IndexEntry = serde_json::from_slice(line.value())
            .map_err(|error| redb::Error::Corrupted(format!("plan {seq}: {error}")))?;
        let missing = || redb::Error::Corrupted(format!("a part of plan {seq} is missing"));
        let inputs = transaction.open_table(INPUTS)?;
        let Inputs { view, steps } = decompress_json(inputs.get(seq)?.ok_or_else(missing)?.value())?;
        let specs_table = transaction.open_table(SPECS)?;
        let spec: ClusterSpec =
            decompress_json(specs_table.get(line.spec_hash.as_str())?.ok_or_else(missing)?.value())?;
        let (node, revision) = (line.made.node.clone(), line.made.revision);
        Ok(Some(PlanInputs {
            made: Some(line.made),
            node,
            leads: true,
            revision,
            spec,
            view,
            steps,
            remarks: Vec::new(),
        }))
    }
}

#[cfg(test)]
crate::golden::formats!("plan-record-disk": IndexEntry, Inputs);
