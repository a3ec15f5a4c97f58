//! Reads the output of the resources on this node.
//!
//! * [`file`]: the log files of programs and agents. [`journal`]: the journal of systemd units.
//! * Every line passes through the node's [`SecretMask`] before it leaves this node.
//!
//! Reading keeps no state. The caller passes the [`Position`]s of its previous response to get only new lines.

mod file;
pub(crate) mod journal;

use crate::http::{ApiState, compute};
use api::{LogLine, Problem};
use model::desired::GroupSpec;
use model::stored::ClusterState;
use model::{GroupName, NodeName, ResourceName, SecretMask, Timestamp};
use resource_api::ResourceId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The time after which a node reads no further logs for one request.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The amount of text that a node returns for one request. It is divided evenly among the resources.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// Longer lines are truncated.
const LINE_BYTES_MAX: usize = 8 << 10;

/// The position after the last line that was read from a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Position {
    /// A position in a log file.
    File(file::FilePosition),
    /// A journal cursor.
    Journal(String),
}

/// The positions in one node's logs, by `GROUP/RESOURCE`.
pub(crate) type Positions = BTreeMap<String, Position>;

/// Selects the logs of one node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct LogRequest {
    /// `None` selects all groups.
    pub(crate) group: Option<GroupName>,
    /// `None` selects all resources of the group.
    pub(crate) resource: Option<ResourceName>,
    /// The maximum number of lines for each resource.
    pub(crate) lines: u32,
    /// The logs that have a position are read from there.
    pub(crate) after: Positions,
}

/// The logs of one node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeLogs {
    pub(crate) lines: Vec<LogLine>,
    pub(crate) warnings: Vec<String>,
    pub(crate) positions: Positions,
}

/// The limits for reading one log. The most recent lines within both are returned.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) lines: usize,
    pub(crate) bytes: usize,
}

/// The lines that were read from one log. They are not masked yet.
#[derive(Debug, Default)]
pub(crate) struct Excerpt {
    pub(crate) lines: Vec<(Option<Timestamp>, String)>,
    /// Whether lines that the caller asked for were skipped.
    has_gap: bool,
    /// `None` if the log has no line after the requested position, or does not exist.
    position: Option<Position>,
}

impl Excerpt {
    /// Drops the oldest lines that exceed `limits`. Dropping lines is a gap if the caller wants all new lines, or if it
    /// gets fewer lines than it asked for.
    fn enforce_limits(&mut self, limits: Limits, wants_all: bool) {
        let mut bytes = 0;
        let fits = |(_, text): &&(_, String)| {
            bytes += text.len().min(LINE_BYTES_MAX) + 1;
            bytes <= limits.bytes
        };
        let kept = self.lines.iter().rev().take(limits.lines).take_while(fits).count();
        let dropped = self.lines.len() - kept;
        self.lines.drain(..dropped);
        self.has_gap = (self.has_gap || dropped > 0) && (wants_all || kept < limits.lines);
    }
}

/// Reads the selected logs of this node.
pub(crate) async fn read_local_logs(api: &ApiState, request: LogRequest) -> Result<NodeLogs, Problem> {
    let (state, until) = (api.node.state()?, Instant::now() + READ_TIMEOUT);
    let (sources, names) = (select_sources(&state, &request), state.runtime_names.clone());
    let limits = Limits {
        lines: request.lines.min(api::LogQuery::LINES_MAX) as usize,
        bytes: RESPONSE_BYTES_MAX / sources.len().max(1),
    };
    let mask = api.node.secret_mask();
    let mut excerpts = Vec::new();
    for (id, unit) in sources {
        let after = request.after.get(&id.to_string()).cloned();
        let excerpt = match unit {
            Some(unit) => journal::read_unit(&unit, after, limits, until).await,
            None => {
                let (path, mask) = (id.to_runtime(&names).log_file(api.monitors.run_dir()), mask.clone());
                let excerpt =
                    compute::run_short(move || file::read_log(&path, after.as_ref(), limits, &mask));
                excerpt.await?.map_err(|error| error.to_string())
            }
        };
        excerpts.push((id, excerpt));
    }
    let name = api.node.name().clone();
    compute::run_short(move || assemble_logs(&name, &mask, request.after, excerpts)).await
}

/// Returns the selected resources, each with the name of its systemd unit if it is one.
fn select_sources(state: &Arc<ClusterState>, request: &LogRequest) -> Vec<(ResourceId, Option<String>)> {
    let is_selected = |group: &&GroupSpec| request.group.as_ref().is_none_or(|name| group.name == *name);
    let groups = state.spec.groups.iter().filter(is_selected);
    let resources = groups.flat_map(|group| group.resources.iter().map(move |resource| (group, resource)));
    resources
        .filter(|(_, resource)| request.resource.as_ref().is_none_or(|name| resource.name == *name))
        .map(|(group, resource)| {
            let id = ResourceId { group: group.name.clone(), resource: resource.name.clone() };
            (id, resource.kind.unit().map(str::to_owned))
        })
        .collect()
}

fn assemble_logs(
    node: &NodeName,
    mask: &SecretMask,
    positions: Positions,
    excerpts: Vec<(ResourceId, Result<Excerpt, String>)>,
) -> NodeLogs {
    let mut logs = NodeLogs { positions, ..NodeLogs::default() };
    for (id, excerpt) in excerpts {
        let excerpt = excerpt.unwrap_or_else(|why| {
            logs.warnings.push(format!("could not read the log of {id} on {node}: {why}"));
            Excerpt::default()
        });
        if excerpt.has_gap {
            logs.warnings.push(format!("lines of {id} on {node} were skipped because of a size limit"));
        }
        logs.positions.extend(excerpt.position.map(|position| (id.to_string(), position)));
        logs.lines.extend(excerpt.lines.into_iter().map(|(time, text)| LogLine {
            node: node.to_string(),
            resource: id.to_string(),
            time: time.map(|time| time.to_string()),
            // Mask first: a truncated secret would not be recognized.
            text: truncate_line(mask.apply(&text)),
        }));
    }
    logs
}

fn truncate_line(mut text: String) -> String {
    if text.len() > LINE_BYTES_MAX {
        text.truncate(text.floor_char_boundary(LINE_BYTES_MAX));
        text.push('…');
    }
    text
}

#[cfg(test)]
crate::golden::formats!("logs": Position, LogRequest, NodeLogs);

#[cfg(test)]
mod tests {
    use super::*;

    fn limited(lines: usize, bytes: usize, wants_all: bool) -> (String, bool) {
        let all = ["one", "two", "three"].map(|text| (None, text.to_owned())).to_vec();
        let mut excerpt = Excerpt { lines: all, ..Excerpt::default() };
        excerpt.enforce_limits(Limits { lines, bytes }, wants_all);
        (excerpt.lines.into_iter().map(|(_, text)| text).collect(), excerpt.has_gap)
    }

    #[test]
    fn limits_keep_the_latest_lines_and_report_unrequested_gaps() {
        assert_eq!(limited(9, 99, true), ("onetwothree".to_owned(), false));
        assert_eq!(limited(2, 99, false), ("twothree".to_owned(), false));
        assert_eq!(limited(2, 99, true), ("twothree".to_owned(), true));
        assert_eq!(limited(2, 6, false), ("three".to_owned(), true));
        assert_eq!(limited(0, 99, false), (String::new(), false));
    }

    #[test]
    fn long_line_is_truncated_at_a_character_boundary() {
        let line = truncate_line("€".repeat(LINE_BYTES_MAX));
        assert!(line.ends_with("€…") && line.len() <= LINE_BYTES_MAX + '…'.len_utf8());
    }
}
