//! Translates the configuration of another cluster into a declarative file, and reports what became of each part.
//!
//! * `xml` and `crmsh` read a Pacemaker configuration into one tree, which `pacemaker` translates. `keepalived` has its own.
//! * `draft` is the file that they write. It is checked like any other, and refused lines move to the report.
//! * [`compare`] plans the imported cluster in the state that a CIB describes.
//!
//! Nothing is lost in silence, and no text that looks like a password leaves this crate (`secrets`).

pub mod compare;
mod crmsh;
mod draft;
mod keepalived;
mod pacemaker;
mod report;
mod secrets;
mod words;
mod xml;

pub use report::{Finding, Unreadable, Verdict};

use model::desired::ClusterSpec;

/// The result of an import.
#[derive(Debug, serde::Serialize)]
pub struct Import {
    /// The declarative file.
    pub file: String,
    /// The fate of each part, in the order of the input's lines.
    pub findings: Vec<Finding>,
    /// The meaning of the file; none if it exceeds a limit, which a finding names.
    #[serde(skip)]
    pub spec: Option<ClusterSpec>,
    /// The state of the old cluster, if the input is a CIB with a status.
    #[serde(skip)]
    pub state: Option<compare::OldState>,
}

/// The text of a file in UTF-8, UTF-16 or Latin-1, with any line ends.
#[must_use]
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
    // crmsh colours its output for a terminal.
    let text = if !text.contains(['\x1b', '\0']) {
        text
    } else {
        words::pattern(r"\x1b(\[[0-9;]*m|\(B)|\x00").replace_all(&text, "").into_owned()
    };
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n").replace('\u{a0}', " ")
}

/// Imports a CIB, the output of `crm configure show`, or a `keepalived.conf`, whichever the text is.
///
/// # Errors
/// [`Unreadable`]: it is none of them, or is cut off.
pub fn import(text: &str) -> Result<Import, Unreadable> {
    let begins_a_line = |words: &[&str]| {
        text.lines().filter_map(|line| line.split_whitespace().next()).any(|first| words.contains(&first))
    };
    let mut report = report::Report::default();
    let (draft, state) = if text.trim_start().starts_with('<') {
        pacemaker::translate(&xml::parse(text)?, &mut report)?
    } else if begins_a_line(&["vrrp_instance", "virtual_server", "global_defs"]) {
        (keepalived::translate(text, &mut report)?, None)
    } else if begins_a_line(&["primitive", "node", "property"]) {
        pacemaker::translate(&crmsh::parse(text, &mut report)?, &mut report)?
    } else {
        return Err(Unreadable::new(
            1,
            "this is neither a CIB, nor the output of `crm configure show`, nor a keepalived.conf",
        ));
    };
    let (file, spec) = draft.into_valid_file(&mut report);
    Ok(Import { file, findings: report.into_findings(), spec, state })
}
