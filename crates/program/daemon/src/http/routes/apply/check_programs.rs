//! Warns of checks whose program this node cannot run. Such a check always fails, so its rules can exclude every node.

use super::run_off_thread;
use api::Problem;
use declaration::Diagnostic;
use model::NodeName;
use model::desired::{CheckSpec, ClusterSpec};
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;

pub(super) async fn warn_of_missing(
    node: &NodeName,
    spec: &ClusterSpec,
    text: &str,
) -> Result<Vec<Diagnostic>, Problem> {
    let checks = spec.checks.iter().filter(|check| !check.command.is_empty() && check.runs_on(node));
    let checks: Vec<CheckSpec> = checks.cloned().collect();
    if checks.is_empty() {
        return Ok(Vec::new());
    }
    let (node, text) = (node.clone(), text.to_owned());
    run_off_thread(move || {
        let messages =
            checks.iter().filter_map(|check| Some((check.name.as_str(), describe_problem(check, &node)?)));
        let messages: BTreeMap<_, _> = messages.collect();
        if messages.is_empty() { Vec::new() } else { declaration::locate_check_warnings(&text, &messages) }
    })
    .await
}

fn describe_problem(check: &CheckSpec, node: &NodeName) -> Option<String> {
    let program = check.command.first()?;
    let problem = match std::fs::metadata(program) {
        Ok(file) if file.is_file() && file.permissions().mode() & 0o111 != 0 => return None,
        Ok(_) => "is not an executable file",
        Err(_) => "is missing",
    };
    Some(format!(
        "check `{}` fails on {node}, where its program {program} {problem}; install it on every node, and confirm \
         that with `test -x {program}`",
        check.name
    ))
}
