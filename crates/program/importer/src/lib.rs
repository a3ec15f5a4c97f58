//! Translates the configuration of another cluster manager into a cluster configuration, and reports the result for
//! each part.
//!
//! * `xml` and `crmsh` parse a Pacemaker configuration into a common tree, which `pacemaker` translates. `keepalived`
//!   has its own parser.
//! * `draft` is the output file. It is validated like any other configuration, and rejected lines are reported.
//! * [`compare`] plans the imported cluster in the state that a CIB describes.
//!
//! Nothing is dropped without a finding, and no text that looks like a password leaves this crate (`secrets`).

pub mod compare;
mod crmsh;
mod draft;
mod keepalived;
mod pacemaker;
mod report;
mod secrets;
mod words;
mod xml;

pub use report::{Finding, ParseError, Verdict};

use model::desired::ClusterSpec;

/// The result of an import.
#[derive(Debug, serde::Serialize)]
pub struct Import {
    /// The generated cluster configuration.
    pub file: String,
    /// The result for each part of the input, in line order.
    pub findings: Vec<Finding>,
    /// The parsed configuration; `None` if it exceeds a limit, which a finding reports.
    #[serde(skip)]
    pub spec: Option<ClusterSpec>,
    /// The state of the old cluster, if the input is a CIB with a status.
    #[serde(skip)]
    pub state: Option<compare::OldState>,
}

/// Decodes a file in UTF-8, UTF-16 or Latin-1, and normalizes its line endings.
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
    // Strip the terminal colour codes that crmsh emits.
    let text = if !text.contains(['\x1b', '\0']) {
        text
    } else {
        words::compile_pattern(r"\x1b(\[[0-9;]*m|\(B)|\x00").replace_all(&text, "").into_owned()
    };
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n").replace('\u{a0}', " ")
}

/// Imports a CIB, the output of `crm configure show`, or a `keepalived.conf`. The format is detected from the text.
///
/// # Errors
/// [`ParseError`]: the text is in none of these formats, or is truncated.
pub fn import(text: &str) -> Result<Import, ParseError> {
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
        return Err(ParseError::new(
            1,
            "unknown format; expected a CIB, the output of `crm configure show`, or a keepalived.conf",
        ));
    };
    let (file, spec) = draft.into_valid_file(&mut report);
    Ok(Import { file, findings: report.into_findings(), spec, state })
}
