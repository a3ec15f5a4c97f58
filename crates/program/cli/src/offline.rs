//! Builds the planner input for `plan`, `explain` and `check`.
//!
//! Without `--file`, the input comes from a node: either the current state or the state at an earlier plan. With
//! `--file`, no daemon is needed. The cluster configuration is parsed and validated as in `apply`, and the view is
//! built from a list of nodes or a saved status. Hypotheses (`--if`) apply in both cases. The result is plain
//! planner input, so a command only has to plan and print, with the same planner that the daemon uses.

mod file;
mod hypotheses;
mod local_time;
mod node_answer;
mod options;
mod scenario;
mod snapshot;
#[cfg(test)]
mod tests;

pub(crate) use options::ScenarioOptions;
pub(crate) use scenario::{InitialState, Scenario};
