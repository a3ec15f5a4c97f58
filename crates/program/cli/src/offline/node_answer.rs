//! Builds the planner input from a node's response: the current state, or the state at an earlier plan.

use super::file::{self, ConfigFile};
use super::hypotheses::apply_hypotheses;
use super::options::ScenarioOptions;
use super::scenario::{InitialState, Scenario, format_notes, to_local_time, validate_against_cluster};
use crate::failure::CliError;
use crate::render::apply::warnings;
use api::{PlanInputs, PlanSummary};
use planner::Step;

/// Combines a node's response with the command-line options.
pub(super) fn build_scenario(options: &ScenarioOptions, inputs: PlanInputs) -> Result<Scenario, CliError> {
    let PlanInputs { made, node, leads, revision, spec, mut view, steps, remarks: mut notes } = inputs;
    if view.nodes.is_empty() {
        return Err(CliError::new(format!(
            "{node} does not belong to a cluster, so there is nothing to plan"
        ))
        .next("steadfast plan --file FILE, to plan without a cluster"));
    }
    let mut remarks = String::new();
    let is_replay = made.is_some() && options.file.is_none() && options.at_time.is_none();
    let spec = match &options.file {
        None => spec,
        Some(path) => {
            let ConfigFile { name, parsed } = file::read(path)?;
            remarks.push_str(&warnings(&name, &parsed.warnings.iter().map(file::to_api).collect::<Vec<_>>()));
            remarks.push_str(&validate_against_cluster(&name, &parsed, None, &view)?);
            parsed.spec
        }
    };
    if let Some(when) = options.at_time {
        view.now = to_local_time(when, &mut notes)?;
    }
    if let Some(made) = made.as_ref().filter(|_| is_replay) {
        notes.extend(describe_replay_difference(made, &steps, &planner::plan(&spec, &view).steps));
    }
    apply_hypotheses(&options.suppose, &spec, &mut view)?;
    let start = InitialState::FromNode(match &made {
        None if leads => format!("the cluster at revision {revision}, as seen by the leader {node}"),
        None => {
            let except = spec
                .groups_without_quorum()
                .next()
                .map_or("", |_| ", except for groups with `without_quorum`");
            notes.push(format!("{node} cannot reach a leader; no action is taken until it can{except}"));
            format!("the cluster at revision {revision}, as seen by {node}")
        }
        Some(made) => {
            let PlanSummary { seq, node, time, cause, .. } = made;
            let file = if options.file.is_some() { ", with a different configuration" } else { "" };
            format!("the cluster at plan {node}:{seq} ({time}; trigger: {cause}){file}")
        }
    });
    remarks.push_str(&format_notes(&notes));
    Ok(Scenario { spec, view, start, hypotheses: options.suppose.clone(), remarks })
}

/// Describes the first step in which a replay differs. Planning is deterministic, so only another version can differ.
fn describe_replay_difference(made: &PlanSummary, then: &[String], now: &[Step]) -> Option<String> {
    let now: Vec<String> = now.iter().map(Step::summary).collect();
    if now == then {
        return None;
    }
    let first =
        then.iter().zip(&now).position(|(then, now)| then != now).unwrap_or(then.len().min(now.len()));
    let step = |steps: &[String]| steps.get(first).cloned().unwrap_or_else(|| "no step".to_owned());
    Some(format!(
        "version {} produced a different plan: step {first} was `{}` and is now `{}`",
        made.version,
        step(then),
        step(&now)
    ))
}

#[cfg(test)]
mod tests;
