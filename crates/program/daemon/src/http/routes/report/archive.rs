//! Writes the files of a support report into a compressed tar archive. Every file is masked as it is added.

use crate::logs::masking::Masker;
use flate2::Compression;
use flate2::write::GzEncoder;
use model::stored::SoftwareVersion;
use model::{NodeName, Timestamp};
use serde::Serialize;
use std::fmt::Write as _;
use std::io;

/// The description of the files, for `README.txt`.
const CONTENTS: &str = "\
plan-inputs.json         The configuration without parameters and hooks, and the planner's view of the cluster.
plans.json               The latest plans.
history.json             The latest outages and the availability of each group.
doctor.json              The known problems that match the cluster.
components.json          The files that resources depend on, and their differences from the baseline.
nodes/NODE/status.json   The cluster status according to this node.
nodes/NODE/system.json   The software, the kernel and the node configuration.
nodes/NODE/events.json   The node's latest events.
nodes/NODE/daemon.log    The end of the journal of steadfast.service. Absent if the journal has no such entries,
                         as on a host where systemd does not run the daemon. Collect its standard error there.
nodes/NODE/logs/         The end of the output of each resource.

The report contains no keys, tokens or passwords of the cluster. Events and logs contain the output of
services, in which only the secrets that the cluster knows are masked. Review them before you share the report.
";

/// An archive whose files are in one top-level directory.
pub(super) struct Archive {
    tar: tar::Builder<GzEncoder<Vec<u8>>>,
    dir: String,
    created: Timestamp,
    masker: Masker,
    /// One line for each part that could not be retrieved.
    missing: String,
}

impl Archive {
    pub(super) fn new(dir: String, created: Timestamp, masker: Masker) -> Self {
        let tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        Self { tar, dir, created, masker, missing: String::new() }
    }

    /// Adds a JSON file, or records why it is missing.
    pub(super) fn add_part(&mut self, path: &str, part: Result<impl Serialize, String>) -> io::Result<()> {
        let part = part.inspect_err(|why| self.record_missing(path, why));
        part.map_or(Ok(()), |value| self.add_json(path, &value))
    }

    pub(super) fn add_json(&mut self, path: &str, value: &impl Serialize) -> io::Result<()> {
        let mut value = serde_json::to_value(value)?;
        self.masker.mask_json(&mut value);
        self.append_file(path, &format!("{value:#}\n"))
    }

    /// Adds a text file. Control characters are escaped, because the reader may print the file on a terminal.
    pub(super) fn add_text(&mut self, path: &str, text: String) -> io::Result<()> {
        let mut escaped = String::with_capacity(text.len());
        for c in self.masker.mask_secrets(text).chars() {
            match c.is_control() && !matches!(c, '\n' | '\t') {
                true => escaped.extend(c.escape_unicode()),
                false => escaped.push(c),
            }
        }
        self.append_file(path, &escaped)
    }

    pub(super) fn record_missing(&mut self, path: &str, why: &str) {
        let _ = writeln!(self.missing, "{}{path}: {}", api::REPORT_MISSING_PREFIX, why.replace('\n', " "));
    }

    /// Adds `README.txt` and returns the compressed archive.
    pub(super) fn finish_with_readme(mut self, author: &NodeName) -> io::Result<Vec<u8>> {
        let (version, created, missing) = (SoftwareVersion::current(), self.created, &self.missing);
        let text = format!(
            "Support report of Steadfast {version}, created by {author} at {created}.\n\n{CONTENTS}\n{missing}"
        );
        self.add_text(api::REPORT_README, text)?;
        self.tar.into_inner()?.finish()
    }

    fn append_file(&mut self, path: &str, content: &str) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.created.unix_ms() / 1_000);
        self.tar.append_data(&mut header, format!("{}/{path}", self.dir), content.as_bytes())
    }
}
