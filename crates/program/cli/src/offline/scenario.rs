//! The scenario to plan for, built from files and options or from a node's response.

use super::file::{self, ConfigFile};
use super::hypotheses::{apply_hypotheses, list_names};
use super::local_time::{self, TimeArg};
use super::node_answer;
use super::options::ScenarioOptions;
use super::snapshot::{self, Snapshot};
use crate::commands::with_suggestion;
use crate::context::Context;
use crate::failure::CliError;
use crate::files;
use crate::render::apply::warnings;
use api::PlanInputsQuery;
use declaration::Severity;
use jiff::tz::TimeZone;
use model::desired::{ClusterSpec, GroupSpec};
use model::{ClusterName, NodeName};
use planner::foresight::fully_settled;
use planner::hypothesis::Hypothesis;
use planner::{NodeAvailability, NodeView, Now, View};
use std::collections::BTreeSet;
use std::path::Path;

/// The maximum size of a saved status. 20,000 resources take about 4 MiB.
const STATUS_BYTES_MAX: u64 = 64 << 20;

/// The planner input, with a description of its origin and any warnings.
#[derive(Debug)]
pub(crate) struct Scenario {
    /// The cluster configuration.
    pub(crate) spec: ClusterSpec,
    /// The cluster state with the hypotheses applied.
    pub(crate) view: View,
    /// The origin of the state before the hypotheses.
    pub(crate) start: InitialState,
    /// The hypotheses from `--if`.
    pub(crate) hypotheses: Vec<Hypothesis>,
    /// Rendered warnings and notes for standard error.
    pub(crate) remarks: String,
}

/// The description of the state before any hypothesis.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum InitialState {
    /// Nothing is running.
    Nothing,
    /// Everything is running as configured.
    Settled,
    /// The state comes from a saved status.
    Status,
    /// The state comes from a node; the string describes it.
    FromNode(String),
}

impl Scenario {
    /// Loads the scenario from a node or from files, depending on the options.
    pub(crate) async fn load(options: &ScenarioOptions, context: &Context<'_>) -> Result<Self, CliError> {
        if options.file.is_some() && options.at.is_none() {
            return Self::from_files(options);
        }
        let at = options.at.as_ref();
        let node = at.and_then(|at| at.node.as_ref()).map(ToString::to_string);
        let query = PlanInputsQuery { at: at.map(|at| at.seq), node };
        node_answer::build_scenario(options, context.client()?.plan_inputs(&query).await?)
    }

    /// Loads the scenario from files, without contacting a node.
    pub(crate) fn from_files(options: &ScenarioOptions) -> Result<Self, CliError> {
        let file = options.file.as_deref().ok_or_else(|| CliError::usage("--file is required"))?;
        if file.as_os_str() == "-" && options.state.as_ref().is_some_and(|state| state.as_os_str() == "-") {
            return Err(CliError::usage("`--file -` and `--state -` cannot both read standard input"));
        }
        reject_duplicate_nodes(&options.nodes)?;
        let ConfigFile { name, parsed } = file::read(file)?;
        let snapshot = options.state.as_deref().map(read_status).transpose()?;
        let mut remarks = warnings(&name, &parsed.warnings.iter().map(file::to_api).collect::<Vec<_>>());
        let mut notes = Vec::new();
        let now = planning_time(options, snapshot.as_ref(), &mut notes)?;
        let (mut view, status_notes) =
            snapshot.as_ref().map(|status| status.to_view(&parsed.spec, now.unix_ms)).unwrap_or_default();
        notes.extend(status_notes);
        view.now = now;
        let has_node_list = snapshot.is_some() || !options.nodes.is_empty();
        add_nodes(&mut view, if has_node_list { options.nodes.iter().collect() } else { parsed.nodes() });
        if view.nodes.is_empty() {
            return Err(no_nodes_error(&name, has_node_list));
        }
        if has_node_list {
            remarks.push_str(&validate_against_cluster(
                &name,
                &parsed,
                snapshot.as_ref().and_then(|status| status.cluster.as_ref()),
                &view,
            )?);
        }
        let mut start = if snapshot.is_some() { InitialState::Status } else { InitialState::Nothing };
        if start == InitialState::Nothing && !options.suppose.is_empty() {
            start = InitialState::Settled;
            view = fully_settled(&parsed.spec, view);
        }
        apply_hypotheses(&options.suppose, &parsed.spec, &mut view)?;
        remarks.push_str(&format_notes(&notes));
        Ok(Self { spec: parsed.spec, view, start, hypotheses: options.suppose.clone(), remarks })
    }

    /// Advances the view until all pending steps are complete. A saved status or an already settled view is unchanged.
    pub(crate) fn into_settled(mut self) -> Self {
        match &mut self.start {
            InitialState::Nothing => self.start = InitialState::Settled,
            InitialState::FromNode(description) => description.push_str(", after all pending steps"),
            InitialState::Settled | InitialState::Status => return self,
        }
        self.view = fully_settled(&self.spec, self.view);
        self
    }

    /// Finds a group by name, or returns an error with a suggestion.
    pub(crate) fn group(&self, name: &str) -> Result<&GroupSpec, CliError> {
        let names: Vec<&str> = self.spec.groups.iter().map(|group| group.name.as_str()).collect();
        let found = self.spec.groups.iter().find(|group| group.name.as_str() == name);
        found.ok_or_else(|| {
            let source = if matches!(self.start, InitialState::FromNode(_)) { "cluster" } else { "file" };
            let failure = CliError::new(format!("the {source} has no group named `{name}`"));
            with_suggestion(failure, name, names.iter().copied()).because(list_names("groups", &names))
        })
    }
}

/// Formats notes, one per line.
pub(super) fn format_notes(notes: &[String]) -> String {
    notes.iter().map(|note| format!("note: {}\n", crate::paint::sanitize(note))).collect()
}

fn read_status(path: &Path) -> Result<Snapshot, CliError> {
    if path.as_os_str() == "-" {
        let text = files::read_stdin("the status", STATUS_BYTES_MAX)?;
        return snapshot::parse(&text, "standard input");
    }
    let text = files::read_text(path, "the status", STATUS_BYTES_MAX)?;
    snapshot::parse(&text, &path.display().to_string())
}

fn reject_duplicate_nodes(nodes: &[NodeName]) -> Result<(), CliError> {
    let mut seen = BTreeSet::new();
    match nodes.iter().find(|name| !seen.insert(*name)) {
        Some(name) => Err(CliError::usage(format!("`--nodes` names `{name}` twice"))),
        None => Ok(()),
    }
}

/// Returns the time to plan for: `--at-time`, else the time of the saved status, else the current time.
fn planning_time(
    options: &ScenarioOptions,
    snapshot: Option<&Snapshot>,
    notes: &mut Vec<String>,
) -> Result<Now, CliError> {
    let of_status = snapshot.and_then(|status| status.as_of.as_deref());
    let when = match (options.at_time, of_status) {
        (Some(when), _) => when,
        (None, Some(text)) => text.parse::<jiff::Timestamp>().map(TimeArg::At).unwrap_or_else(|_| {
            notes.push(format!("the status has an invalid timestamp `{text}`; using the current time"));
            TimeArg::Now
        }),
        (None, None) => TimeArg::Now,
    };
    to_local_time(when, notes)
}

/// Converts `when` to the planner's time in the local time zone.
pub(super) fn to_local_time(when: TimeArg, notes: &mut Vec<String>) -> Result<Now, CliError> {
    let zone = local_time::system_zone();
    if zone.is_none() {
        notes.push("cannot read the local time zone; using UTC for hours and days".to_owned());
    }
    local_time::to_planner_time(when, &zone.unwrap_or(TimeZone::UTC))
        .ok_or_else(|| CliError::usage("the time is outside the supported range of years, 1970 to 9998"))
}

fn add_nodes(view: &mut View, names: Vec<&NodeName>) {
    let known: BTreeSet<NodeName> = view.nodes.iter().map(|node| node.name.clone()).collect();
    let node = |name: &NodeName| NodeView::new(name.clone(), NodeAvailability::Up);
    view.nodes.extend(names.into_iter().filter(|name| !known.contains(*name)).map(node));
}

fn no_nodes_error(name: &str, has_node_list: bool) -> CliError {
    if has_node_list {
        return CliError::new("the status has no nodes; at least one is required")
            .next("run the command again with --nodes n1,n2");
    }
    CliError::usage(format!("{name} names no nodes; at least one is required"))
        .next("run the command again with --nodes n1,n2")
}

/// Validates the configuration against the cluster's name and nodes. Returns the rendered warnings.
pub(super) fn validate_against_cluster(
    name: &str,
    parsed: &declaration::Parsed,
    cluster: Option<&String>,
    view: &View,
) -> Result<String, CliError> {
    let cluster: Option<ClusterName> = cluster.and_then(|name| name.parse().ok());
    let members: Vec<NodeName> = view.nodes.iter().map(|node| node.name.clone()).collect();
    let found = declaration::check_against(parsed, cluster.as_ref().unwrap_or(&parsed.cluster), &members);
    if found.iter().any(|diagnostic| diagnostic.severity == Severity::Error) {
        return Err(file::validation_error(name, &found));
    }
    Ok(warnings(name, &found.iter().map(file::to_api).collect::<Vec<_>>()))
}
