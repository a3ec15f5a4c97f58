//! A database with valid pages and checksums, but arbitrary records.
//!
//! Checksums detect corruption before a record is parsed. This target covers records written by a bug, or by an
//! older or newer version of Steadfast.

use super::database::MemoryFile;
use super::{Target, ensure};
use crate::corpus;
use blake3::Hasher;
use model::NodeId;
use redb::{Database, TableDefinition};
use store::engine::open_backend;

const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
const SINGLE: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("steadfast");

/// Opens such a database. An input is text with one record per line: `NAME DOCUMENT` or
/// `entry INDEX DOCUMENT`.
pub(super) const RECORDS: Target = Target {
    name: "records",
    description: "a database with valid checksums",
    run: |bytes| {
        let memory = MemoryFile::default();
        write_records(&memory, &String::from_utf8_lossy(bytes)).map_err(|error| error.to_string())?;
        let before = memory.bytes();
        match open_backend(memory.clone(), NodeId(1), "cluster.redb") {
            Err(error) => {
                ensure(error.to_string().contains("cluster.redb"), "the error does not name the file")?;
                ensure(memory.bytes() == before, "a rejected file was modified")
            }
            Ok(store) => {
                drop(store);
                let reopened = open_backend(memory, NodeId(1), "cluster.redb");
                reopened.map(drop).map_err(|error| format!("the file could not be reopened: {error}"))
            }
        }
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/records"]),
    dictionary: &[
        "\n",
        "marker ",
        "vote ",
        "purged ",
        "committed ",
        "snapshot ",
        "entry ",
        "{\"version\":1,\"body\":",
        "{\"version\":2,\"body\":",
        "\"leader_id\":",
        "\"index\":",
        "\"payload\":\"Blank\"",
        "null",
    ],
};

fn write_records(memory: &MemoryFile, text: &str) -> Result<(), redb::Error> {
    let database = Database::builder().create_with_backend(memory.clone())?;
    let transaction = database.begin_write()?;
    {
        let mut log = transaction.open_table(LOG)?;
        let mut single = transaction.open_table(SINGLE)?;
        for line in text.lines() {
            let (name, document) = line.split_once(' ').unwrap_or((line, ""));
            if name == "entry" {
                let (index, document) = document.split_once(' ').unwrap_or((document, ""));
                let index = index.parse().unwrap_or_default();
                log.insert(index, with_checksum(name, index, document).as_slice())?;
            } else {
                single.insert(name, with_checksum(name, 0, document).as_slice())?;
            }
        }
    }
    transaction.commit()?;
    Ok(database.close()?)
}

/// Prepends the checksum as the engine does: see `store/src/engine/record.rs`.
fn with_checksum(name: &str, index: u64, document: &str) -> Vec<u8> {
    let mut hasher = Hasher::new();
    hasher.update(&[name.len() as u8]).update(name.as_bytes());
    hasher.update(&index.to_be_bytes()).update(document.as_bytes());
    let mut bytes = vec![0; 16];
    hasher.finalize_xof().fill(&mut bytes);
    bytes.extend_from_slice(document.as_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_is_a_valid_database() {
        for seed in (RECORDS.seeds)() {
            let memory = MemoryFile::default();
            let text = String::from_utf8(seed).unwrap();
            write_records(&memory, &text).unwrap();
            assert!(open_backend(memory, NodeId(1), "seed").is_ok(), "{text}");
        }
    }
}
