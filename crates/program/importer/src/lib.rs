//! Translates the configuration of another cluster manager into a cluster configuration, and reports the result for
//! each part.
//!
//! * `xml` and `crmsh` parse a Pacemaker configuration into a common tree, which `pacemaker` translates. `keepalived`
//!   has its own parser.
//! * `draft` is the output file. It is validated like any other configuration, and rejected lines are reported.
//! * [`compare`] plans the imported cluster in the state that a CIB describes.
//!
//! Nothing is dropped without a finding: both trees record which of their values have been read, and a final pass
//! (`pacemaker::unread`, `keepalived::unread`) reports the others. No text that looks like a password leaves this crate
//! (`secrets`).

mod advice;
pub mod compare;
mod crmsh;
mod draft;
mod keepalived;
mod limits;
mod pacemaker;
mod report;
mod requirements;
mod secrets;
mod without_quorum;
mod words;
mod xml;

pub use advice::{decompression_step, next_step};
pub use keepalived::HostFile;
pub use pacemaker::FenceFile;
pub use report::{Fidelity, Finding, ParseError, lost_parts};

use model::desired::ClusterSpec;

/// The result of an import.
#[derive(Debug, serde::Serialize)]
pub struct Import {
    /// The generated cluster configuration.
    pub file: String,
    /// The result for each part of the input, in line order.
    pub findings: Vec<Finding>,
    /// The requirements for a failover, beyond the configuration.
    pub requirements: Vec<String>,
    /// The files of the fence devices that the configuration refers to. It also ends with them, as comments.
    pub fence_files: Vec<FenceFile>,
    /// The parsed configuration; `None` if it exceeds a limit, which a finding reports.
    #[serde(skip)]
    pub spec: Option<ClusterSpec>,
    /// The state of the old cluster, if the input is a CIB with a status.
    #[serde(skip)]
    pub state: Option<compare::OldState>,
}

impl Import {
    /// The findings about resources and mandatory constraints that are missing in the file.
    pub fn losses(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.is_lost)
    }

    fn new(draft: draft::Draft, extras: pacemaker::Extras, mut report: report::Report) -> Self {
        let (body, spec) = draft.into_valid_file(&mut report);
        let (findings, mut file) = (report.into_findings(), String::new());
        let lost = lost_parts(&findings);
        if !lost.is_empty() {
            file +=
                "# INCOMPLETE: these parts are missing or do not work as before. The report explains why.\n";
            file.extend(lost.iter().map(|part| draft::commented(&format!("  {part}"))));
        }
        file += &body;
        for FenceFile { path, text } in &extras.fence_files {
            file += &format!("\n# Install as {path} on every node, with owner root and mode 0600:\n");
            file += &draft::commented(text);
        }
        let requirements = spec.as_ref().map(requirements::list_requirements).unwrap_or_default();
        Self { file, findings, requirements, fence_files: extras.fence_files, spec, state: extras.state }
    }
}

/// Whether the text is a listing of `pcs`, whose format changes with every version and omits parts of the CIB.
fn is_pcs_listing(text: &str) -> bool {
    text.lines().map(str::trim).any(|line| {
        ["Cluster Name:", "Cluster name:", "pcs resource create ", "pcs -f "]
            .iter()
            .any(|start| line.starts_with(start))
            || line.starts_with("Resource: ") && line.contains("(class=")
    })
}

/// Decodes a file in UTF-8, UTF-16 or Latin-1, and normalizes its line endings.
pub fn decode(bytes: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&bytes.as_chunks().0.iter().map(|pair| unit(*pair)).collect::<Vec<_>>())
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=255, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8(bytes.to_vec())
            .unwrap_or_else(|_| bytes.iter().copied().map(char::from).collect()),
    };
    // Strip the terminal colour codes that crmsh emits.
    let text = if !text.contains(['\x1b', '\0']) {
        text
    } else {
        words::compile_pattern(r"\x1b(\[[0-9;]*m|\(B)|\x00").replace_all(&text, "").into_owned()
    };
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n").replace('\u{a0}', " ")
}

/// Imports a CIB, the output of `crm configure show`, or a `keepalived.conf`. The format is detected from the text.
pub fn import(text: &str) -> Result<Import, ParseError> {
    import_in(text, None)
}

/// Imports the `keepalived.conf` of each host into one configuration. An error has the index of its file.
pub fn import_hosts(files: &[HostFile<'_>]) -> Result<Import, (usize, ParseError)> {
    let mut report = report::Report::default();
    let draft = keepalived::translate_hosts(files, &mut report)?;
    Ok(Import::new(draft, pacemaker::Extras::default(), report))
}

/// Like [`import`], but also reads the files that a `keepalived.conf` includes, relative to `directory`, and looks for
/// its scripts on this machine.
pub fn import_in(text: &str, directory: Option<&std::path::Path>) -> Result<Import, ParseError> {
    let begins_a_line = |words: &[&str]| {
        text.lines().filter_map(|line| line.split_whitespace().next()).any(|first| words.contains(&first))
    };
    let mut report = report::Report::default();
    if text.trim().is_empty() {
        return Err(ParseError::new(1, "the input is empty"));
    }
    let is_xml = text.trim_start().starts_with('<');
    if !is_xml {
        limits::check_plain_text(text)?;
    }
    let (draft, extras) = if is_xml {
        pacemaker::translate(&xml::parse(text)?, &mut report)?
    } else if keepalived::is_keepalived(text) {
        (keepalived::translate(text, directory, &mut report)?, pacemaker::Extras::default())
    } else if is_pcs_listing(text) {
        return Err(ParseError::new(
            1,
            "this is a listing or a script of pcs, which cannot be imported; export the CIB instead",
        ));
    } else if begins_a_line(&["primitive", "node", "property"]) {
        pacemaker::translate(&crmsh::parse(text, &mut report)?, &mut report)?
    } else {
        return Err(ParseError::new(
            1,
            "unknown format; expected a CIB, the output of `crm configure show`, or a keepalived.conf",
        ));
    };
    Ok(Import::new(draft, extras, report))
}
