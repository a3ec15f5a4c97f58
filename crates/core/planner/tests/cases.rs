//! Runs every case in `cases/`: the plan matches the expected text, the checker finds no violation, and planning again
//! after its execution produces no steps.
//!
//! `UPDATE_GOLDEN=1 cargo xtask test -p planner` rewrites the expected plans.

#![allow(clippy::disallowed_methods, reason = "this test reads its cases")]
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::path::PathBuf;

#[test]
fn every_case_produces_expected_plan() {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let mut paths: Vec<PathBuf> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(paths.len() > 25, "the case files are missing");
    let mut errors = Vec::new();
    for path in paths {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).unwrap();
        let case = crate::support::parse_case(&text);
        let mut plan = planner::plan(&case.spec, &case.view);
        let violations = planner::check::check_plan(&case.spec, &case.view, &plan);
        if !violations.is_empty() {
            errors.push(format!("{name}: the checker found violations: {}", violations.join("; ")));
        }
        let executed = planner::check::simulate_plan(&case.spec, &case.view, &plan);
        let replanned = planner::plan(&case.spec, &executed);
        let probes = plan.steps.iter().any(|step| step.action == planner::Action::Probe);
        if !replanned.steps.is_empty() && !probes {
            errors.push(format!(
                "{name}: planning again produces steps:\n{}",
                crate::support::plan_text(&replanned)
            ));
        }
        if let Some(group) = &case.explain {
            let full = planner::explain(&case.spec, &case.view, group).unwrap();
            for report in plan.report.groups.iter_mut().filter(|report| report.group == *group) {
                assert_eq!(report.places, full.places, "{name}: `explain` must not change the placement");
                *report = full.clone();
            }
        }
        let actual = crate::support::plan_text(&plan);
        errors.extend(test_support::golden::find_difference(
            &path,
            &format!("{}--- plan\n{actual}", case.given),
        ));
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}
