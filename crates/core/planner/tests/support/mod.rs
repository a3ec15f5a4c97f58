//! Test cases as plain text: a configuration, a view, optional hypotheses, and the expected plan.

#![allow(dead_code, unreachable_pub, unused_imports, reason = "each test uses a part of it")]

mod plan_text;
pub mod random;
mod view;

pub use plan_text::plan_text;
pub use view::view;

use model::desired::ClusterSpec;
use planner::View;
use planner::hypothesis::Hypothesis;

/// A test case: the cluster configuration, then `--- view` with one line per observed fact, then `--- plan` with the
/// expected output.
pub struct Case {
    pub spec: ClusterSpec,
    pub view: View,
    /// The group for which the verdict on every node is reported.
    pub explain: Option<model::GroupName>,
    /// The text before `--- plan`.
    pub given: String,
}

/// Parses a case. Panics with the offending line if it is malformed.
pub fn parse_case(text: &str) -> Case {
    let (given, _) = text.split_once("--- plan\n").unwrap_or((text, ""));
    let (file, lines) = given.split_once("--- view\n").expect("a case has a line `--- view`");
    let spec = parse_spec(file);
    let mut view = view(&spec, lines);
    let mut explain = None;
    for line in lines.lines() {
        if let Some(text) = line.strip_prefix("if ") {
            let hypothesis: Hypothesis = text.parse().unwrap_or_else(|error| panic!("{line}: {error}"));
            hypothesis.apply(&spec, &mut view).unwrap_or_else(|error| panic!("{line}: {error}"));
        }
        if let Some(name) = line.strip_prefix("explain ") {
            explain = Some(name.parse().expect("a group's name"));
        }
    }
    Case { spec, view, explain, given: given.to_owned() }
}

/// Parses a cluster configuration, adding a `[cluster]` section if there is none.
pub fn parse_spec(file: &str) -> ClusterSpec {
    let file = match file.contains("[cluster]") {
        true => file.to_owned(),
        false => format!("[cluster]\nname = \"c\"\n{file}"),
    };
    declaration::parse(&file).unwrap_or_else(|errors| panic!("{}", declaration::render(&errors, "case"))).spec
}
