//! Tests of planning from a node's response. The golden files `tests/golden/plan_*` are 80 columns wide.

use super::*;
use crate::args::{Cli, Command};
use crate::exit::Exit;
use crate::golden::check;
use crate::paint::paint;
use clap::{CommandFactory, FromArgMatches};

const FILE: &str = include_str!("../../../tests/offline/shop.toml");

/// A leader's response in which n2 is down and nothing is running yet.
fn inputs(made: Option<PlanSummary>) -> PlanInputs {
    let spec = declaration::parse(FILE).unwrap().spec;
    let nodes = ["n1", "n2", "n3"].map(|name| {
        let availability =
            if name == "n2" { planner::NodeAvailability::Down } else { planner::NodeAvailability::Up };
        planner::NodeView::new(name.parse().unwrap(), availability)
    });
    let now = planner::Now::at(1_795_348_800_000, 0);
    let view = planner::View { now, nodes: nodes.into(), ..planner::View::default() };
    let steps = planner::plan(&spec, &view).steps.iter().map(Step::summary).collect();
    PlanInputs {
        made,
        node: "n1".to_owned(),
        leads: true,
        revision: 42,
        spec,
        view,
        steps,
        remarks: Vec::new(),
    }
}

fn earlier_plan() -> PlanSummary {
    PlanSummary {
        seq: 17,
        node: "n1".to_owned(),
        time: "2026-11-22T12:00:00.000Z".to_owned(),
        cause: "n2 is down".to_owned(),
        version: "0.0.9".to_owned(),
        revision: 42,
        steps: 3,
        groups: vec!["db".to_owned(), "web".to_owned()],
    }
}

fn parse_options(line: &str) -> Result<ScenarioOptions, clap::Error> {
    let words = std::iter::once("steadfast").chain(line.split(' ').filter(|word| !word.is_empty()));
    let matches = Cli::command().try_get_matches_from(words)?;
    Cli::from_arg_matches(&matches).map(|cli| match cli.command {
        Command::Plan(args) => args.given,
        Command::Check(args) => args.given,
        Command::Explain(args) => args.given,
        other => panic!("{other:?}"),
    })
}

fn render_scenario(scenario: &Scenario) -> String {
    let plans = crate::commands::plan::compute_plans(scenario);
    let text = paint(&crate::render::plan::plans(scenario, &plans, Some(80)), false);
    assert!(text.lines().all(|line| line.chars().count() <= 80), "wider than 80 columns:\n{text}");
    format!("{}{text}", paint(&scenario.remarks, false))
}

#[test]
fn plan_uses_leader_view() {
    let now = build_scenario(&parse_options("plan").unwrap(), inputs(None)).unwrap();
    check("plan_known.txt", &render_scenario(&now));
    let leaderless = PlanInputs { leads: false, ..inputs(None) };
    let text = render_scenario(&build_scenario(&parse_options("plan").unwrap(), leaderless).unwrap());
    assert!(text.contains("n1 cannot reach a leader"), "{text}");
}

#[test]
fn hypotheses_apply_to_current_state() {
    let scenario = build_scenario(&parse_options("plan --if node:n1=down").unwrap(), inputs(None)).unwrap();
    let text = render_scenario(&scenario);
    assert!(text.contains("n1 (down), n2 (down), n3") && text.contains("node:n1=down"), "{text}");
    let wrong = build_scenario(&parse_options("plan --if node:n9=down").unwrap(), inputs(None)).unwrap_err();
    assert!(wrong.render().contains("there is no node `n9`"), "{}", wrong.render());
}

#[test]
fn replay_is_compared_with_recorded_plan() {
    let same =
        build_scenario(&parse_options("plan --at n1:17").unwrap(), inputs(Some(earlier_plan()))).unwrap();
    check("plan_replayed.txt", &render_scenario(&same));
    let mut other = inputs(Some(earlier_plan()));
    other.steps.pop();
    other.steps[0] = "start web/ip on n9".to_owned();
    let text = render_scenario(&build_scenario(&parse_options("plan --at n1:17").unwrap(), other).unwrap());
    assert!(text.contains("0.0.9 produced a different plan: step 0 was `start web/ip on n9`"), "{text}");
}

#[test]
fn replay_accepts_different_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("other.toml");
    std::fs::write(&path, FILE.replace("preferred_owners = [\"n2\"", "preferred_owners = [\"n3\"")).unwrap();
    let options = parse_options(&format!("plan --at n1:17 --file {}", path.display())).unwrap();
    let text = render_scenario(&build_scenario(&options, inputs(Some(earlier_plan()))).unwrap());
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("with a different configuration") && !words.contains("different plan"), "{text}");
}

#[test]
fn plan_fails_on_node_without_cluster() {
    let none = PlanInputs { node: "n1".to_owned(), ..PlanInputs::default() };
    let failure = build_scenario(&parse_options("plan").unwrap(), none).unwrap_err();
    assert_eq!(failure.exit(), Exit::Failed);
    assert!(failure.render().contains("n1 does not belong to a cluster"), "{}", failure.render());
}

#[test]
fn conflicting_options_are_rejected() {
    for line in [
        "plan --at n1:",
        "plan --at seventeen",
        "plan --at -1",
        "plan --at 17 --nodes n1",
        "plan --at 17 --file f --state s",
        "plan --history --at 17",
        "plan -n 5",
        "plan --history -n 0",
    ] {
        assert!(parse_options(line).is_err(), "{line}");
    }
    for line in ["plan --at 17", "check --at n1:17", "explain web --at n1:17", "plan --history -n 5"] {
        assert!(parse_options(line).is_ok(), "{line}");
    }
}

#[test]
fn history_has_one_line_per_plan() {
    let idle =
        PlanSummary { seq: 18, steps: 0, groups: Vec::new(), cause: "n2 is up".to_owned(), ..earlier_plan() };
    let text = crate::render::plan::history(&[earlier_plan(), idle], Some(80));
    check("plan_history.txt", &paint(&text, false));
}
