//! The backup file, which is also the body of the backup response and of the restore request.
//!
//! It has two lines: a header, and a [`Backup`] as JSON. The length and the checksum cover the second line without its
//! line ending, so a transfer that converts line endings does no harm.
//!
//! ```text
//! steadfast-backup version=1 bytes=LENGTH sha256=HEX
//! {"cluster":…}
//! ```
//!
//! If groups have published files, the JSON object also has `archives`: their current versions, in base64.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use model::stored::{Backup, FileRecord, PROTOCOL};

/// The size limit of the database in a backup. A restore writes it as one log entry, which must fit into a Raft message
/// even when it is encrypted for a witness.
const DATABASE_BYTES_MAX: usize = 32 << 20;

/// The size limit of a backup file.
pub const BYTES_MAX: usize = DATABASE_BYTES_MAX + FileRecord::CLUSTER_BYTES_MAX as usize * 3 / 2;

/// The first word of the file.
const MAGIC: &str = "steadfast-backup";

/// The format version that this software writes, and the newest that it reads.
const FORMAT_VERSION: u32 = 1;

/// The highest accepted revision, node ID and generation. It ensures that incrementing them cannot overflow.
const COUNTER_MAX: u64 = 1 << 62;

const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The signatures of gzip, xz, zstd and zip.
const COMPRESSED_SIGNATURES: [&[u8]; 4] = [b"\x1f\x8b", b"\xfd7zXZ", b"\x28\xb5\x2f\xfd", b"PK\x03\x04"];

/// The reason why a backup file cannot be written or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupFileError {
    /// The file has no contents.
    #[error("the file is empty")]
    Empty,
    /// The file exceeds [`BYTES_MAX`].
    #[error("the file is larger than {} MiB, the size limit of a backup", BYTES_MAX >> 20)]
    TooLarge,
    /// The database exceeds its own limit.
    #[error("the cluster database is larger than {} MiB, its size limit in a backup", DATABASE_BYTES_MAX >> 20)]
    DatabaseTooLarge,
    /// The file has no backup header.
    #[error("the file is not a Steadfast backup: it does not begin with `{MAGIC}`")]
    Foreign,
    /// The file is an archive.
    #[error("the file is compressed; decompress it first")]
    Compressed,
    /// A shell or an editor has changed the encoding.
    #[error(
        "the file is encoded in UTF-16, but a backup is UTF-8; convert it with `iconv -f UTF-16 -t UTF-8`"
    )]
    Utf16,
    /// The format version is unknown.
    #[error(
        "the backup has format version {0}, but this software reads up to version {FORMAT_VERSION}; \
         install a newer version of Steadfast"
    )]
    NewerFormat(u32),
    /// The state may contain data that this software would drop.
    #[error(
        "the backup is from a cluster with protocol {0}, but this software supports up to protocol {max}; \
         install a newer version of Steadfast",
        max = PROTOCOL.max
    )]
    NewerProtocol(u32),
    /// The end of the file is missing.
    #[error("the backup is truncated: it has {found} of {expected} bytes of data")]
    Truncated {
        /// The length of the data.
        found: usize,
        /// The length according to the header.
        expected: usize,
    },
    /// The header, the checksum or the data is invalid.
    #[error("the backup is damaged: {0}")]
    Damaged(String),
}

fn damaged(reason: impl std::fmt::Display) -> BackupFileError {
    BackupFileError::Damaged(reason.to_string())
}

fn sha256_hex(data: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, data);
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Encodes a backup as a file, with the archives of the published files.
///
/// Fails if a size limit would be exceeded, so that every backup that is written can be restored.
pub fn encode(backup: &Backup, archives: &[Vec<u8>]) -> Result<Vec<u8>, BackupFileError> {
    let mut data = serde_json::to_vec(backup).map_err(damaged)?;
    if data.len() > DATABASE_BYTES_MAX {
        return Err(BackupFileError::DatabaseTooLarge);
    }
    if !archives.is_empty() {
        // Replaces the closing brace. `serde(flatten)` could not read the numeric keys of the state back.
        data.pop();
        for (index, archive) in archives.iter().enumerate() {
            data.extend_from_slice(if index == 0 { b",\"archives\":[\"" } else { b"\",\"" });
            data.extend_from_slice(BASE64_STANDARD.encode(archive).as_bytes());
        }
        data.extend_from_slice(b"\"]}");
    }
    let file = with_header(&data);
    if file.len() > BYTES_MAX { Err(BackupFileError::TooLarge) } else { Ok(file) }
}

fn with_header(data: &[u8]) -> Vec<u8> {
    let header =
        format!("{MAGIC} version={FORMAT_VERSION} bytes={} sha256={}\n", data.len(), sha256_hex(data));
    [header.as_bytes(), data, b"\n"].concat()
}

/// Whether a file that begins with these bytes is a backup, intact or not.
pub fn has_header(start: &[u8]) -> bool {
    skip_preamble(start).starts_with(MAGIC.as_bytes())
}

fn skip_preamble(file: &[u8]) -> &[u8] {
    file.strip_prefix(UTF8_BOM).unwrap_or(file).trim_ascii_start()
}

/// Verifies and decodes a backup file.
///
/// Fails if the file is not a backup, is truncated or damaged, or requires newer software.
pub fn decode(file: &[u8]) -> Result<Backup, BackupFileError> {
    decode_with_archives(file).map(|(backup, _)| backup)
}

/// As [`decode`], and also returns the archives of the published files.
pub fn decode_with_archives(file: &[u8]) -> Result<(Backup, Vec<Vec<u8>>), BackupFileError> {
    #[derive(serde::Deserialize)]
    struct Attachments<'a> {
        #[serde(default, borrow)]
        archives: Vec<&'a str>,
    }
    /// The part that is read first, so that a newer state is reported as such even if it cannot be parsed.
    #[derive(serde::Deserialize)]
    struct Head {
        protocol: u32,
    }
    let data = verified_data(file)?;
    let Head { protocol } = serde_json::from_slice(data).map_err(damaged)?;
    if protocol > PROTOCOL.max {
        return Err(BackupFileError::NewerProtocol(protocol));
    }
    let Attachments { archives } = serde_json::from_slice(data).map_err(damaged)?;
    let attached: usize = archives.iter().map(|text| text.len() + "\"\",".len()).sum();
    if data.len().saturating_sub(attached + ",\"archives\":[".len()) > DATABASE_BYTES_MAX {
        return Err(BackupFileError::DatabaseTooLarge);
    }
    let backup: Backup = serde_json::from_slice(data).map_err(damaged)?;
    let state = &backup.state;
    let has_valid_ids = state.nodes.keys().chain(state.evicted.keys()).all(|id| *id <= state.last_node);
    if state.nodes.is_empty() || !has_valid_ids || highest_counter(state) > COUNTER_MAX {
        return Err(damaged("it lists no nodes, or its node IDs or counters are out of range"));
    }
    let archives = archives.into_iter().map(|text| BASE64_STANDARD.decode(text).map_err(damaged));
    Ok((backup, archives.collect::<Result<_, _>>()?))
}

/// The highest of the counters that a restored cluster increments.
fn highest_counter(state: &model::stored::ClusterState) -> u64 {
    let removed_replicas = state.removed_data.iter().filter_map(|data| data.replicas.as_ref());
    let replicas = state.replicas.values().chain(removed_replicas);
    let of_replicas = replicas.flat_map(|record| [record.version, record.epoch]);
    let of_groups = state.groups.values().map(|record| record.generation.0);
    let of_cluster = [state.revision.0, state.last_node.0, state.last_generation.0];
    of_replicas.chain(of_groups).chain(of_cluster).max().unwrap_or_default()
}

/// Returns the JSON of a file whose length and checksum match its header.
fn verified_data(file: &[u8]) -> Result<&[u8], BackupFileError> {
    if file.len() > BYTES_MAX {
        return Err(BackupFileError::TooLarge);
    }
    if !has_header(file) {
        return Err(classify_foreign(file));
    }
    let mut lines = skip_preamble(file).splitn(2, |byte| matches!(byte, b'\n' | b'\r'));
    let (header, data) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default().trim_ascii());
    let header = std::str::from_utf8(header).unwrap_or_default();
    let field = |key: &str| header.split_ascii_whitespace().find_map(|word| word.strip_prefix(key));
    let invalid_header = || damaged("its first line is incomplete or invalid");
    match field("version=").and_then(|version| version.parse().ok()) {
        Some(FORMAT_VERSION) => {}
        Some(0) | None => return Err(invalid_header()),
        Some(version) => return Err(BackupFileError::NewerFormat(version)),
    }
    let expected: usize = field("bytes=").and_then(|bytes| bytes.parse().ok()).ok_or_else(invalid_header)?;
    let checksum = field("sha256=").ok_or_else(invalid_header)?;
    if data.len() < expected {
        return Err(BackupFileError::Truncated { found: data.len(), expected });
    }
    if data.len() > expected {
        return Err(damaged(format!("it has {} bytes of data instead of {expected}", data.len())));
    }
    if sha256_hex(data) != checksum {
        return Err(damaged("its checksum does not match its data"));
    }
    Ok(data)
}

fn classify_foreign(file: &[u8]) -> BackupFileError {
    match file {
        _ if skip_preamble(file).is_empty() => BackupFileError::Empty,
        _ if COMPRESSED_SIGNATURES.iter().any(|start| file.starts_with(start)) => BackupFileError::Compressed,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => BackupFileError::Utf16,
        _ => BackupFileError::Foreign,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// A file of format version 1. Every later version must read it, so it is never regenerated.
    const GOLDEN: &str = include_str!("../tests/golden/shop.v1.backup");

    fn golden_with(pointer: &str, value: Value) -> Vec<u8> {
        let mut body: Value = serde_json::from_str(GOLDEN.lines().nth(1).unwrap()).unwrap();
        *body.pointer_mut(pointer).unwrap() = value;
        with_header(body.to_string().as_bytes())
    }

    #[test]
    fn golden_backup_is_read_and_written_back() {
        let backup = decode(GOLDEN.as_bytes()).unwrap();
        assert_eq!((backup.name.as_str(), backup.state.nodes.len()), ("shop", 1));
        assert_eq!(with_header(GOLDEN.lines().nth(1).unwrap().as_bytes()), GOLDEN.as_bytes());
        assert_eq!(decode(&encode(&backup, &[]).unwrap()).as_ref(), Ok(&backup));
        let archives = vec![b"one".to_vec(), vec![0xff; 7]];
        assert_eq!(decode_with_archives(&encode(&backup, &archives).unwrap()), Ok((backup, archives)));
    }

    #[test]
    fn converted_line_endings_and_a_byte_order_mark_are_accepted() {
        let expected = decode(GOLDEN.as_bytes()).unwrap();
        let (crlf, bom) = (GOLDEN.replace('\n', "\r\n"), format!("\u{feff}{GOLDEN}"));
        for file in [&crlf, &GOLDEN.replace('\n', "\r"), &bom, GOLDEN.trim_end(), &format!("\n{GOLDEN}\n")] {
            assert_eq!(decode(file.as_bytes()).as_ref(), Ok(&expected));
        }
    }

    #[test]
    fn every_truncation_and_every_changed_byte_is_detected() {
        let file = GOLDEN.trim_end().as_bytes();
        let data_start = GOLDEN.find('\n').unwrap() + 1;
        for index in 0..file.len() {
            let error = decode(&file[..index]).unwrap_err();
            assert!(
                index < data_start || matches!(error, BackupFileError::Truncated { .. }),
                "{index}: {error}"
            );
            let mut changed = file.to_vec();
            changed[index] ^= 1;
            assert!(decode(&changed).is_err(), "byte {index}");
        }
    }

    #[test]
    fn unusable_files_are_rejected_with_their_cause() {
        let cases: [(Vec<u8>, &str); 12] = [
            (Vec::new(), "is empty"),
            (b"[cluster]\nname = \"shop\"\n".into(), "not a Steadfast backup"),
            (b"\x1f\x8b\x08".into(), "compressed"),
            (b"\xff\xfes\0t\0".into(), "UTF-16"),
            (vec![b's'; BYTES_MAX + 1], "larger than 128 MiB"),
            (b"steadfast-backup version=2 cipher=x\n\xff".into(), "format version 2"),
            (with_header(br#"{"protocol":99,"state":[]}"#), "protocol 99"),
            (GOLDEN.repeat(2).into(), "bytes of data instead of"),
            (GOLDEN.replace("shop", "shoq").into(), "checksum"),
            (golden_with("/state/nodes", json!({})), "lists no nodes"),
            (golden_with("/state/last_node", json!(0)), "out of range"),
            (golden_with("/state/revision", json!(u64::MAX)), "out of range"),
        ];
        for (file, cause) in cases {
            let error = decode(&file).unwrap_err().to_string();
            assert!(error.contains(cause), "{cause}: {error}");
        }
    }

    #[test]
    fn counter_of_a_group_that_would_overflow_is_rejected() {
        use model::stored::{ClusterState, ReplicaRecord};
        let changes: [fn(&mut ReplicaRecord, &mut model::Generation); 3] = [
            |replicas, _| replicas.version = u64::MAX,
            |replicas, _| replicas.epoch = u64::MAX,
            |_, generation| generation.0 = u64::MAX,
        ];
        for change in changes {
            let mut backup = decode(GOLDEN.as_bytes()).unwrap();
            let ClusterState { replicas, groups, .. } = &mut backup.state;
            let name: model::GroupName = "db".parse().unwrap();
            change(
                replicas.entry(name.clone()).or_default(),
                &mut groups.entry(name).or_default().generation,
            );
            let result = encode(&backup, &[]).and_then(|file| decode(&file));
            assert!(result.is_err_and(|error| error.to_string().contains("out of range")));
        }
    }

    #[test]
    fn backup_that_could_not_be_restored_is_not_written() {
        let mut backup = decode(GOLDEN.as_bytes()).unwrap();
        backup.state.declaration = "#".repeat(DATABASE_BYTES_MAX).into();
        assert_eq!(encode(&backup, &[]), Err(BackupFileError::DatabaseTooLarge));
    }
}
