//! Builds the planner input from a node's response: the current state, or the state at an earlier plan.

use super::file::{self, Declared};
use super::given::Given;
use super::question::{Question, Start, against, here, noted};
use super::suppose::suppose;
use crate::failure::Failure;
use crate::render::apply::warnings;
use api::{PlanInputs, PlanMade};
use planner::Step;

/// Combines a node's response with the command-line options.
pub(super) fn question(options: &Given, inputs: PlanInputs) -> Result<Question, Failure> {
    let PlanInputs { made, node, leads, revision, spec, mut view, steps, remarks: mut notes } = inputs;
    if view.nodes.is_empty() {
        return Err(Failure::new(format!("{node} does not belong to a cluster, so there is nothing to plan"))
            .next("steadfast plan --file FILE, to plan without a cluster"));
    }
    let mut remarks = String::new();
    let is_replay = made.is_some() && options.file.is_none() && options.at_time.is_none();
    let spec = match &options.file {
        None => spec,
        Some(path) => {
            let Declared { name, parsed } = file::read(path)?;
            remarks.push_str(&warnings(&name, &parsed.warnings.iter().map(file::shown).collect::<Vec<_>>()));
            remarks.push_str(&against(&name, &parsed, None, &view)?);
            parsed.spec
        }
    };
    if let Some(when) = options.at_time {
        view.now = here(when, &mut notes)?;
    }
    if let Some(made) = made.as_ref().filter(|_| is_replay) {
        notes.extend(decides_otherwise(made, &steps, &planner::plan(&spec, &view).steps));
    }
    suppose(&options.suppose, &spec, &mut view)?;
    let start = Start::Known(match &made {
        None if leads => format!("the cluster at revision {revision}, as seen by the leader {node}"),
        None => {
            notes.push(format!("{node} cannot reach a leader; no action is taken until it can"));
            format!("the cluster at revision {revision}, as seen by {node}")
        }
        Some(made) => {
            let PlanMade { seq, node, time, cause, .. } = made;
            let file = if options.file.is_some() { ", with a different configuration" } else { "" };
            format!("the cluster at plan {node}:{seq} ({time}; trigger: {cause}){file}")
        }
    });
    remarks.push_str(&noted(&notes));
    Ok(Question { spec, view, start, suppose: options.suppose.clone(), remarks })
}

/// Describes the first step in which a replay differs. Planning is deterministic, so only another version can differ.
fn decides_otherwise(made: &PlanMade, then: &[String], now: &[Step]) -> Option<String> {
    let now: Vec<String> = now.iter().map(Step::in_short).collect();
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
