//! Writes the files of a support report into a compressed tar archive. Every file is masked as it is added. If the
//! secrets are unknown, the archive takes only the parts that a node has masked itself.

use flate2::Compression;
use flate2::write::GzEncoder;
use model::stored::SoftwareVersion;
use model::{NodeName, SecretMask, Timestamp};
use serde::Serialize;
use std::fmt::Write as _;
use std::io;
use std::sync::Arc;

/// The reason why a part is omitted if the secrets are unknown.
const WITHHELD: &str = "withheld, because secrets cannot be masked without the cluster database; create the report on \
                        a node whose database is open";

/// The description of the files, for `README.txt`.
const CONTENTS: &str = "\
plan-inputs.json         The configuration as viewers may read it, and the planner's view of the cluster.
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
    mask: Arc<SecretMask>,
    /// One line for each part that could not be retrieved.
    missing: String,
}

impl Archive {
    pub(super) fn new(dir: String, created: Timestamp, mask: Arc<SecretMask>) -> Self {
        let tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        Self { tar, dir, created, mask, missing: String::new() }
    }

    /// Whether the archive can mask a part that its node has not masked.
    pub(super) fn can_mask(&self) -> bool {
        self.mask.is_known()
    }

    /// Adds a JSON file that is not masked yet, or records why it is missing.
    pub(super) fn add_part(&mut self, path: &str, part: Result<impl Serialize, String>) -> io::Result<()> {
        let part = part.and_then(|value| if self.can_mask() { Ok(value) } else { Err(WITHHELD.to_owned()) });
        let part = part.inspect_err(|why| self.record_missing(path, why));
        part.map_or(Ok(()), |value| self.add_json(path, &value))
    }

    /// Adds a JSON file. Unless [`Self::can_mask`] holds, it must be masked already.
    pub(super) fn add_json(&mut self, path: &str, value: &impl Serialize) -> io::Result<()> {
        let mut value = serde_json::to_value(value)?;
        if self.can_mask() {
            self.mask.apply_to_json(&mut value);
        }
        self.append_file(path, &format!("{value:#}\n"))
    }

    /// Like [`Self::add_json`], for text. Control characters are escaped, because the reader may print the file on a terminal.
    pub(super) fn add_text(&mut self, path: &str, text: String) -> io::Result<()> {
        let mut escaped = String::with_capacity(text.len());
        let text = if self.can_mask() { self.mask.apply(&text) } else { text };
        for c in text.chars() {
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
