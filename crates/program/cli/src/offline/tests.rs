//! Tests of planning from files, as text and as JSON. The golden files `tests/golden/plan_*` are 80 columns wide.

use super::{Scenario, ScenarioOptions};
use crate::args::{Cli, Command};
use crate::commands::check::simulate_failures;
use crate::commands::plan::compute_plans;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::golden::check_screen;
use crate::paint::paint;
use crate::render;
use clap::{CommandFactory, FromArgMatches};
use planner::json_output::{GroupExplanation, PlanOutput};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// A shop: a database with a replica, a web site that depends on it, and a nightly batch job.
const SHOP: &str = include_str!("../../tests/offline/shop.toml");
/// The status of that cluster after n2 was lost.
const STATUS: &str = include_str!("../../tests/offline/status.json");

/// A temporary directory with both files.
struct Fixture {
    dir: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("shop.toml"), SHOP).unwrap();
        std::fs::write(dir.path().join("status.json"), STATUS).unwrap();
        Self { dir }
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    /// Loads the scenario for a command line, given without the leading `steadfast`.
    fn load(&self, line: &str) -> Result<Scenario, CliError> {
        Scenario::from_files(&self.parse_options(line).unwrap())
    }

    fn parse_options(&self, line: &str) -> Result<ScenarioOptions, clap::Error> {
        let here = |word: &str| match word.contains(".toml") || word.contains(".json") {
            true => self.dir.path().join(word).display().to_string(),
            false => word.to_owned(),
        };
        let words = std::iter::once("steadfast".to_owned()).chain(line.split(' ').map(here));
        let matches = Cli::command().try_get_matches_from(words)?;
        Cli::from_arg_matches(&matches).map(|cli| match cli.command {
            Command::Plan(args) => args.given,
            Command::Check(args) => args.given,
            Command::Explain(args) => args.given,
            other => panic!("{other:?}"),
        })
    }

    /// Returns the exit code and the message for a command line that is rejected.
    fn rejection(&self, line: &str) -> (Exit, String) {
        let failure = self.load(line).unwrap_err();
        let prefix = format!("{}/", self.dir.path().display());
        (failure.exit(), paint(&failure.render(), false).replace(&prefix, ""))
    }
}

fn check_plan(name: &str, scenario: &Scenario) {
    check_screen(name, &render::plan::plans(scenario, &compute_plans(scenario), Some(80)));
}

#[test]
fn configuration_is_planned_without_cluster() {
    let fixture = Fixture::new();
    check_plan("plan_first.txt", &fixture.load("plan --file shop.toml --at-time 2026-11-22T14:00").unwrap());
    let scenario = fixture
        .load("plan --file shop.toml --nodes n1,n2,n3,n4 --if node:n1=down --if type:dummy@n3=broken")
        .unwrap();
    assert_eq!(scenario.hypotheses.len(), 2);
    let scenario =
        fixture.load("plan --file shop.toml --if node:n1=down --at-time 2026-11-22T14:00").unwrap();
    check_plan("plan_if.txt", &scenario);
}

#[test]
fn placeholder_of_an_import_is_a_warning() {
    let fixture = Fixture::new();
    fixture.write(
        "imported.toml",
        &format!("{SHOP}\n[[check]]\nname = 'db'\ncommand = ['/bin/probe', 'CHANGE-ME']\n"),
    );
    let remarks = fixture.load("check --file imported.toml").unwrap().remarks;
    assert!(remarks.contains("`CHANGE-ME` stands for a value"), "{remarks}");
}

#[test]
fn saved_status_is_replayed() {
    let fixture = Fixture::new();
    let scenario = fixture.load("plan --file shop.toml --state status.json").unwrap();
    assert_eq!(scenario.view.now.unix_ms, 1_795_372_200_000, "as of the status");
    // The displayed hour is local time, so pass a local time to get the same output in every time zone.
    let line = "plan --file shop.toml --state status.json --at-time 2026-11-22T18:30";
    check_plan("plan_state.txt", &fixture.load(line).unwrap());
}

#[test]
fn group_explanation_covers_every_node() {
    let fixture = Fixture::new();
    let scenario =
        fixture.load("explain web --file shop.toml --state status.json --at-time 2026-11-22T18:30").unwrap();
    let plan = planner::plan(&scenario.spec, &scenario.view);
    let name = scenario.group("web").unwrap().name.clone();
    let report = planner::explain(&scenario.spec, &scenario.view, &name).unwrap();
    check_screen("plan_explain.txt", &render::plan::group_explanation(&scenario, &report, &plan, Some(80)));
    let output =
        serde_json::to_value(GroupExplanation::new(scenario.group("web").unwrap(), &report, &plan)).unwrap();
    assert_eq!(output["group"], "web");
    assert_eq!(output["considered"].as_array().unwrap().len(), 3, "{output:#}");
    assert!(output["steps"].as_array().unwrap().iter().all(|step| step["group"] == "web"), "{output:#}");
    let failure = scenario.group("wbe").unwrap_err();
    assert_eq!(
        paint(&failure.render(), false),
        "error: the file has no group named `wbe`\n  did you mean `web`?\n  groups: db, web, batch\n"
    );
}

#[test]
fn check_reports_every_failure_that_leaves_group_down() {
    let fixture = Fixture::new();
    let scenario = fixture.load("check --file shop.toml --at-time 2026-11-22T14:00").unwrap().into_settled();
    let found = simulate_failures(&scenario, false, &mut |_, _| {});
    check_screen("check.txt", &render::check::check(&scenario, &found, Some(80)));
    let found = simulate_failures(&scenario, true, &mut |_, _| {});
    assert_eq!(found.pairs_tried, found.tried * (found.tried - 1) / 2);
    check_screen("check_pairs.txt", &render::check::check(&scenario, &found, Some(80)));
}

#[test]
fn check_simulates_network_failures_from_status() {
    let fixture = Fixture::new();
    let node = |name: &str, own: u8| {
        let on = |network: u8| json!({ "address": format!("10.{network}.0.{own}:7400"), "state": "up" });
        json!({ "name": name, "state": "up", "networks": if own < 3 { vec![on(99), on(1)] } else { vec![on(99)] } })
    };
    let group = |name: &str, owner: &str| json!({ "name": name, "owner": owner, "state": "online" });
    let status = json!({
        "nodes": [node("n1", 1), node("n2", 2), node("n3", 3)],
        "groups": [group("db", "n1"), group("web", "n2"), group("batch", "n3")],
    });
    fixture.write("networks.json", &status.to_string());
    let line = "check --file shop.toml --state networks.json --at-time 2026-11-22T14:00";
    let scenario = fixture.load(line).unwrap().into_settled();
    let mut found = simulate_failures(&scenario, false, &mut |_, _| {});
    found.losses.retain(|loss| loss.leaves.is_some());
    check_screen("check_networks.txt", &render::check::check(&scenario, &found, Some(80)));
    let refused = fixture.rejection("plan --file shop.toml --state networks.json --if network:3=down");
    assert!(refused.1.contains("network `3` does not exist (known networks: 1, 2"), "{}", refused.1);
    let scenario =
        fixture.load("plan --file shop.toml --state networks.json --if network:10.1.0.2=down").unwrap();
    assert!(scenario.view.nodes.iter().all(|node| !node.networks.contains_key("2")));
}

#[test]
fn plan_json_has_stable_fields() {
    let fixture = Fixture::new();
    let scenario = fixture.load("plan --file shop.toml --nodes n1,n2,n3").unwrap();
    let plans = compute_plans(&scenario);
    let output = serde_json::to_value(PlanOutput::new(&scenario.spec, &plans).unwrap()).unwrap();
    let text = |value: &Value| value.is_string();
    for group in ["db", "web", "batch"] {
        let placed = &output["placement"][group];
        assert!(text(&placed["node"]) && text(&placed["role"]) && text(&placed["reason"]), "{placed:#}");
    }
    assert_eq!(output["resources"]["web/ip"]["node"], output["placement"]["web"]["node"]);
    assert_eq!(output["resources"]["web/ip"]["role"], "online");
    let steps = output["steps"].as_array().unwrap();
    for (place, step) in steps.iter().enumerate() {
        assert_eq!(step["id"], place);
        assert!(["action", "group", "node", "reason"].iter().all(|key| text(&step[key])), "{step:#}");
        assert!(step["resource"].is_string() || step["resource"].is_null(), "{step:#}");
        assert!(step["after"].as_array().unwrap().iter().all(|id| id.as_u64().unwrap() < place as u64));
    }
    assert!(output.get("then").is_none(), "one plan is enough: {output:#}");
}

/// A replicated database and a group that depends on its primary.
const REPLICATED: &str = r#"
[cluster]
name = "c"
[[group]]
name = "pg"
[group.clones]
primaries = 1
[[group.resource]]
name = "d"
type = "dummy"
[[group]]
name = "app"
runs_with = ["pg:primary"]
start_after = ["pg:primary"]
[[group.resource]]
name = "d"
type = "dummy"
"#;

#[test]
fn primary_is_promoted_in_second_plan() {
    let fixture = Fixture::new();
    fixture.write("pg.toml", REPLICATED);
    let scenario = fixture.load("plan --file pg.toml --nodes n1,n2,n3").unwrap();
    check_plan("plan_primary.txt", &scenario);
    let plans = compute_plans(&scenario);
    let output = serde_json::to_value(PlanOutput::new(&scenario.spec, &plans).unwrap()).unwrap();
    assert_eq!(output["placement"]["pg"]["role"], "replica");
    let last = output["then"].as_array().unwrap().last().unwrap();
    let roles = last["placement"]["pg"]["places"].as_array().unwrap().iter().map(|place| &place["role"]);
    assert_eq!(roles.collect::<Vec<_>>(), ["primary", "replica", "replica"], "{last:#}");
    assert_eq!(last["resources"]["app/d"]["node"], "n1");
    let scenario = fixture.load("plan --file pg.toml --nodes n1,n2,n3 --if node:n1=down").unwrap();
    check_plan("plan_primary_lost.txt", &scenario);
}

#[test]
fn unplaced_group_has_null_node() {
    let fixture = Fixture::new();
    let scenario = fixture.load("plan --file shop.toml --nodes n1 --if node:n1=down").unwrap();
    let plans = compute_plans(&scenario);
    let output = serde_json::to_value(PlanOutput::new(&scenario.spec, &plans).unwrap()).unwrap();
    let placed = &output["placement"]["web"];
    assert!(placed["node"].is_null() && placed["role"].is_null(), "{placed:#}");
    assert_eq!(placed["nodes"], json!([]));
    assert!(output["resources"]["web/ip"]["node"].is_null());
}

#[test]
fn settled_cluster_has_empty_plan() {
    let fixture = Fixture::new();
    let scenario = fixture.load("plan --file shop.toml --at-time 2026-11-22T14:00").unwrap().into_settled();
    let plans = compute_plans(&scenario);
    assert_eq!(plans[0].steps, []);
    let text = paint(&render::plan::plans(&scenario, &plans, Some(80)), false);
    assert!(text.ends_with("\nnothing would change: 3 groups stay\n"), "{text}");
}

#[test]
fn unknown_names_get_suggestion() {
    let fixture = Fixture::new();
    let rejection = |what: &str| fixture.rejection(&format!("plan --file shop.toml --if {what}"));
    for (what, why) in [
        ("node:n9=down", "there is no node `n9`\n  did you mean `n1`?\n  nodes: n1, n2, n3\n"),
        ("resource:wbe/ip=failed", "no group `wbe`\n  did you mean `web`?\n  groups: db, web, batch\n"),
        ("resource:web/pi=failed", "no resource in group `web` named `pi`"),
        ("resource:sitee=failed", "there is no resource `sitee`\n  did you mean `site`?\n"),
        ("type:ip-adress@n1=broken", "did you mean `ip-address`?"),
        ("type:dummy@x=broken", "there is no node `x`"),
    ] {
        let (exit, text) = rejection(what);
        assert!(exit == Exit::Failed && text.contains(why), "{what}: {text}");
    }
}

#[test]
fn contradictory_options_are_rejected() {
    let fixture = Fixture::new();
    for (line, why) in [
        ("plan --file shop.toml --nodes n1,n2,n1", "`--nodes` names `n1` twice"),
        ("plan --file - --state -", "cannot both read standard input"),
        ("plan --file shop.toml --if node:n1=down --if node:n1=up", "conflicts with"),
    ] {
        let (exit, text) = fixture.rejection(line);
        assert!(exit == Exit::Usage && text.contains(why), "{line}: {text}");
    }
    for line in ["plan --nodes n1", "check --state status.json"] {
        let error = fixture.parse_options(line).unwrap_err();
        assert!(error.exit_code() == 2 && error.to_string().contains("--file"), "{line}: {error}");
    }
    for line in ["--if node:n1=gone", "--at-time noon", "--nodes n1,", "--nodes n_1!"] {
        let error = fixture.parse_options(&format!("plan --file shop.toml {line}")).unwrap_err();
        assert_eq!(error.exit_code(), 2, "{line}: {error}");
    }
}

#[test]
fn invalid_configuration_is_rejected_with_diagnostics() {
    let fixture = Fixture::new();
    let (exit, text) = fixture.rejection("plan --file none.toml");
    assert!(
        exit == Exit::Failed && text.contains("cannot read the cluster configuration none.toml"),
        "{text}"
    );
    assert!(text.contains("next: steadfast export > FILE"), "{text}");
    fixture.write("bad.toml", &SHOP.replace("type = \"web-site\"", "type = \"web-sit\""));
    let (exit, text) = fixture.rejection("plan --file bad.toml");
    assert_eq!(exit, Exit::Failed);
    assert!(text.contains("error: bad.toml:") && text.contains("nothing was planned"), "{text}");
    fixture.write("nodeless.toml", "[cluster]\nname = \"c\"\n[[group]]\nname = \"g\"\n");
    let (exit, text) = fixture.rejection("plan --file nodeless.toml");
    assert!(exit == Exit::Usage && text.contains("--nodes n1,n2"), "{text}");
}

#[test]
fn invalid_status_is_rejected_and_partial_status_is_accepted() {
    let fixture = Fixture::new();
    for (text, why) in [
        ("", "wrong.json:1:0: EOF"),
        ("{\n  \"cluster\": }", "wrong.json:2:14: expected value"),
        ("{}", "missing field `nodes`"),
        ("[1]", "wrong.json:1:2:"),
        ("{\"nodes\":[{\"name\":\"n 1\"}]}", "wrong.json:1:"),
        ("{\"nodes\":[{\"name\":\"n1\"},{\"name\":\"n1\"}]}", "two nodes named `n1`"),
        ("{\"nodes\":[]}", "the status has no nodes"),
    ] {
        fixture.write("wrong.json", text);
        let (exit, message) = fixture.rejection("plan --file shop.toml --state wrong.json");
        assert!(exit == Exit::Failed && message.contains(why), "{text}: {message}");
    }
    fixture.write("wrong.json", "{\"cluster\":\"other\",\"nodes\":[{\"name\":\"n1\"}]}");
    let (exit, message) = fixture.rejection("plan --file shop.toml --state wrong.json");
    assert!(exit == Exit::Failed && message.contains("this is cluster `other`"), "{message}");
    fixture.write(
        "bare.json",
        "{\"nodes\":[{\"name\":\"n1\",\"novelty\":[1]}],\"groups\":[{\"name\":\"old\"}]}",
    );
    let scenario = fixture.load("plan --file shop.toml --state bare.json --nodes n1,n2").unwrap();
    assert_eq!(scenario.view.nodes.len(), 2, "one node from the status and one from --nodes");
    assert!(scenario.remarks.contains("group `old` is not in the file"), "{}", scenario.remarks);
    assert!(scenario.remarks.contains("node `n3` is not a member"), "{}", scenario.remarks);
}

#[test]
fn status_with_clones_and_witness_is_parsed() {
    let fixture = Fixture::new();
    fixture.write("pg.toml", REPLICATED);
    let node = |name: &str| format!("{{\"name\":\"{name}\",\"networks\":[{{\"address\":\"10.0.0.1\"}}]}}");
    let status = format!(
        "{{\"nodes\":[{},{}],\"groups\":[{{\"name\":\"pg\",\"state\":\"online\",\"owner\":\"n2, n1\"}}],\
         \"quorum\":{{\"witness\":\"w1 at 10.0.0.9:7400: up, votes\"}}}}",
        node("n1"),
        node("n2"),
    );
    fixture.write("clones.json", &status);
    let scenario = fixture.load("plan --file pg.toml --state clones.json").unwrap();
    let instances = &scenario.view.groups.values().next().unwrap().instances;
    let roles: Vec<_> = instances.iter().map(|copy| (copy.node.as_str(), copy.primary)).collect();
    assert_eq!(roles, [("n2", true), ("n1", false)]);
    assert_eq!(scenario.view.witness["1"].to_string(), "10.0.0.9");

    fixture.write("clones.json", &status.replace("\"owner\"", "\"primaries\":[],\"owner\""));
    let scenario = fixture.load("plan --file pg.toml --state clones.json").unwrap();
    assert!(scenario.view.groups.values().flat_map(|group| &group.instances).all(|copy| !copy.primary));
}

#[test]
fn only_replicas_that_are_in_sync_in_the_status_are_promoted() {
    let fixture = Fixture::new();
    let planned_primary = |clones: &str, n3_in_sync: bool| {
        let group = format!("[[group]]\nname = \"pg\"\n[group.clones]\n{clones}\n[[group.resource]]\n");
        let resource = "name = \"d\"\ntype = \"postgresql\"\ndata_directory = \"/srv/pg\"\n";
        fixture.write("pg.toml", &format!("[cluster]\nname = \"c\"\n{group}{resource}"));
        let replication = json!([
            {"node": "n1", "state": "primary", "in_sync": true},
            {"node": "n2", "state": "cloning", "in_sync": false},
            {"node": "n3", "state": "streaming", "in_sync": n3_in_sync},
        ]);
        let group =
            json!({"name": "pg", "state": "online", "owner": "n1, n2, n3", "replication": replication});
        let nodes = ["n1", "n2", "n3"].map(|name| json!({"name": name}));
        fixture.write("pg.json", &json!({"nodes": nodes, "groups": [group]}).to_string());
        let scenario = fixture.load("plan --file pg.toml --state pg.json --if node:n1=down").unwrap();
        let report = compute_plans(&scenario).pop().unwrap().report.groups.remove(0);
        let primary = report.places.iter().find(|place| place.primary);
        primary.map(|place| place.node.to_string()).ok_or(report.reason)
    };
    assert_eq!(planned_primary("", true).as_deref(), Ok("n3"));
    assert_eq!(planned_primary("promote_stale = true", false).as_deref(), Ok("n3"));
    let reason = planned_primary("", false).unwrap_err();
    assert!(reason.contains("the replica on n3 is not in sync"), "{reason}");
}

#[test]
fn node_and_resource_states_come_from_status() {
    let fixture = Fixture::new();
    let scenario = fixture.load("plan --file shop.toml --state status.json").unwrap();
    let node = |name: &str| scenario.view.nodes.iter().find(|node| node.name.as_str() == name).unwrap();
    assert_eq!(node("n2").availability, planner::NodeAvailability::Down);
    assert_eq!(node("n3").not_ready[0].resource.as_deref(), Some("web/site"));
    let web = scenario.view.groups.iter().find(|(name, _)| name.as_str() == "web").unwrap().1;
    assert_eq!(web.instances[0].takeover, planner::Takeover::At(1_795_372_200_000 + 1_453));
    let unknown = STATUS.replacen("\"state\": \"up\"", "\"state\": \"resting\"", 1);
    fixture.write("newer.json", &unknown);
    let scenario = fixture.load("plan --file shop.toml --state newer.json").unwrap();
    assert!(scenario.remarks.contains("unknown state `resting`; treating it as down"));
}

#[test]
fn documented_examples_match_output() {
    let page =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/planning.md"))
            .unwrap();
    for name in ["plan_first.txt", "plan_if.txt", "plan_explain.txt", "check.txt"] {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
        let text = std::fs::read_to_string(golden).unwrap();
        assert!(page.contains(&text), "docs/planning.md does not show {name} as it is now:\n{text}");
    }
    assert!(page.contains(SHOP), "docs/planning.md does not show the configuration that the examples use");
}
