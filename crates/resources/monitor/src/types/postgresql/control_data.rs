//! The control file of a data directory, as `pg_controldata` prints it.

use super::host::{Host, TOOL_TIMEOUT, run_tool};
use super::operation::{OperationResult, failed};
use super::timelines::parse_lsn;
use model::stored::{DataIdentity, LogPosition};
use replica_supervision::Control;

/// The settings that a standby needs at least as high as its primary, with their labels in the output.
pub(super) const STANDBY_LIMITS: [(&str, &str); 5] = [
    ("max_connections", "max_connections setting"),
    ("max_worker_processes", "max_worker_processes setting"),
    ("max_wal_senders", "max_wal_senders setting"),
    ("max_prepared_transactions", "max_prepared_xacts setting"),
    ("max_locks_per_transaction", "max_locks_per_xact setting"),
];

/// The facts that can be read without starting the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ControlData {
    pub(super) identity: DataIdentity,
    /// The data contains changes up to at least this position.
    pub(super) reached: LogPosition,
    /// The data is a base backup that is not consistent yet.
    pub(super) is_backup: bool,
    /// A primary has written its shutdown checkpoint.
    pub(super) is_shut_down: bool,
    /// A standby has shut down cleanly.
    pub(super) is_standby_shut_down: bool,
    pub(super) segment_bytes: u64,
    /// The primary's value of each of the [`STANDBY_LIMITS`].
    pub(super) limits: Vec<(&'static str, u64)>,
}

impl ControlData {
    pub(super) async fn read(host: &Host) -> OperationResult<Self> {
        let output =
            run_tool(&host.tool_job("pg_controldata").arg("-D").arg(&host.data_dir), TOOL_TIMEOUT).await?;
        Self::parse(&output, host.major).ok_or_else(|| {
            let dir = host.data_dir.display();
            failed(format!(
                "the control file in {dir} is damaged; move the directory away to clone the primary"
            ))
        })
    }

    pub(super) fn to_control(&self) -> Control {
        let Self { reached, is_backup, is_standby_shut_down, .. } = *self;
        Control { identity: self.identity.clone(), reached, is_backup, is_standby_shut_down }
    }

    fn parse(output: &str, major: u32) -> Option<Self> {
        let field = |label: &str| {
            output.lines().find_map(|line| Some(line.strip_prefix(label)?.strip_prefix(':')?.trim()))
        };
        let number = |label: &str| field(label)?.parse::<u64>().ok();
        let position = |timeline: &str, lsn: &str| {
            Some(LogPosition { timeline: number(timeline)?, offset: parse_lsn(field(lsn)?)? })
        };
        let mut checkpoint = position("Latest checkpoint's TimeLineID", "Latest checkpoint location")?;
        // This is the start of the checkpoint record, which the data contains.
        checkpoint.offset = checkpoint.offset.checked_add(1)?;
        let limits = STANDBY_LIMITS.iter().map(|(name, label)| Some((*name, number(label)?)));
        let parsed = Self {
            identity: DataIdentity { id: number("Database system identifier")?.to_string(), format: major },
            reached: checkpoint
                .max(position("Min recovery ending loc's timeline", "Minimum recovery ending location")?),
            is_backup: parse_lsn(field("Backup start location")?)? != 0,
            is_shut_down: field("Database cluster state") == Some("shut down"),
            is_standby_shut_down: field("Database cluster state") == Some("shut down in recovery"),
            segment_bytes: number("Bytes per WAL segment")
                .filter(|bytes| (1 << 20..=1 << 30).contains(bytes))?,
            limits: limits.collect::<Option<_>>()?,
        };
        (!output.contains("CRC")).then_some(parsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = "Database system identifier:           7642\nLatest checkpoint location:           1/28\n\
        Latest checkpoint's TimeLineID:       2\nMinimum recovery ending location:     0/0\n\
        Min recovery ending loc's timeline:   0\nBackup start location:                0/0\n\
        max_connections setting:              100\nmax_worker_processes setting:         8\n\
        max_wal_senders setting:              10\nmax_prepared_xacts setting:           0\n\
        max_locks_per_xact setting:           64\nBytes per WAL segment:                16777216\n";

    #[test]
    fn control_data_is_parsed() {
        let parsed = ControlData::parse(OUTPUT, 15).unwrap();
        assert_eq!(parsed.identity, DataIdentity { id: "7642".to_owned(), format: 15 });
        assert_eq!(parsed.reached, LogPosition { timeline: 2, offset: 0x1_0000_0029 });
        assert_eq!((parsed.is_backup, parsed.limits[0]), (false, ("max_connections", 100)));
    }

    #[test]
    fn damaged_control_data_is_rejected() {
        let warning =
            format!("WARNING: Calculated CRC checksum does not match value stored in file.\n{OUTPUT}");
        for output in ["", &warning, &OUTPUT.replace("16777216", "0"), &OUTPUT.replace("1/28", "x")] {
            assert_eq!(ControlData::parse(output, 15), None);
        }
    }
}
