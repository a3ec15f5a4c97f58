//! The full lifecycle of installed OCF agents, each in a group: start, move, failure, restart and stop.
//!
//! `cargo xtask agents` runs the named agents, or all whose programs are installed. `cargo xtask test` runs only the
//! fastest.

// needs-packages: resource-agents

mod table;

use crate::e2e::cluster::Node;
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};
use table::{AGENTS, AgentCase};

/// The timeout of each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// The environment variable that selects agents by substrings of their names.
const FILTER_VARIABLE: &str = "STEADFAST_AGENTS";

fn cluster_config(row: &AgentCase) -> String {
    let AgentCase { agent, parameters, .. } = row;
    format!(
        "[cluster]\nname = \"shop\"\n[[group]]\nname = \"life\"\npreferred_owners = [\"n1\", \"n2\"]\n\
         [[group.resource]]\nname = \"it\"\ntype = \"ocf:heartbeat:{agent}\"\nexclusive = \"none\"\n\
         looks_alive = \"1s\"\n[group.resource.parameters]\n{parameters}\n"
    )
}

fn run_script(node: Node<'_>, script: &str) -> Result<(), String> {
    let output =
        node.host().command("sh").args(["-ec", script]).output().map_err(|error| error.to_string())?;
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    if output.status.success() { Ok(()) } else { Err(format!("{}: `{script}`: {stderr}", node.name())) }
}

/// Polls until `holds` succeeds. Returns its last error after the timeout.
fn poll_until(what: &str, mut holds: impl FnMut() -> Result<(), String>) -> Result<(), String> {
    let end = Instant::now() + STEP_TIMEOUT;
    loop {
        match holds() {
            Ok(()) => return Ok(()),
            Err(why) if Instant::now() > end => return Err(format!("{what}: {why}")),
            Err(_) => std::thread::sleep(Duration::from_millis(50)),
        }
    }
}

/// Checks that the group is in `state`, and on `owner` if one is given.
fn check_state(node: Node<'_>, state: &str, owner: Option<&str>) -> Result<(), String> {
    let status = node.try_status().ok_or("no response")?;
    let group = status.groups.into_iter().find(|group| group.name == "life").ok_or("no such group")?;
    let matches = group.state.as_str() == state && (owner.is_none() || group.owner.as_deref() == owner);
    if matches { Ok(()) } else { Err(format!("{} on {:?}: {:?}", group.state, group.owner, group.reason)) }
}

fn count_failures(nodes: [Node<'_>; 2]) -> usize {
    nodes.iter().map(|node| node.events_with_id(1069).len()).sum()
}

/// Records the processes that exist before the agent starts, such as the xinetd that an earlier case prepared.
const LIST_PROCESSES: &str = "ls -d /proc/[0-9]* > /run/processes-before";

/// Fails if a new process runs outside the agent's cgroup, and prints its program. The host's own programs are ignored,
/// and so are processes that exit during the check, such as those of a health check.
const CGROUP_CHECK: &str = r#"for p in /proc/[0-9]*; do
    grep -qx $p /run/processes-before && continue
    exe=$(readlink $p/exe) || continue
    case $exe in */steadfast*|*/sleep|*/env|*/dash|*/readlink) continue;; esac
    cgroup=$(cat $p/cgroup) || continue
    case $cgroup in *life+it*) ;; *) echo "$exe runs outside its cgroup" >&2; exit 1;; esac
done"#;

fn run_lifecycle(row: &AgentCase, nodes: [Node<'_>; 2]) -> Result<(), String> {
    let [n1, n2] = nodes;
    for node in nodes {
        run_script(node, row.prepare)?;
    }
    run_script(n1, LIST_PROCESSES)?;
    let applied = n1.apply(&cluster_config(row));
    if applied.code != Some(0) {
        return Err(applied.stderr);
    }
    poll_until("start", || check_state(n1, "online", Some("n1")))?;
    let kind: model::TypeName = format!("ocf:heartbeat:{}", row.agent).parse().unwrap();
    if kind.facts().confinement == model::catalogue::Confinement::Confined {
        run_script(n1, CGROUP_CHECK)?;
    }
    n1.run("group move life --to n2");
    poll_until("move", || check_state(n1, "online", Some("n2")))?;
    let before = count_failures(nodes);
    if row.fault.is_empty() {
        n1.run("resource fail it");
    } else {
        run_script(n2, row.fault)?;
        let noticed = || if count_failures(nodes) > before { Ok(()) } else { Err("none".to_owned()) };
        poll_until("failure detection", noticed)?;
    }
    poll_until("restart", || check_state(n1, "online", None))?;
    n1.run("group offline life");
    poll_until("stop", || check_state(n1, "offline", None))
}

/// Prints a progress line.
#[allow(clippy::print_stdout, reason = "the whole run takes minutes")]
fn print_progress(line: &str) {
    println!("{line}");
}

/// Runs the lifecycle of the selected agents. Returns one line for each failed agent, or `None` if the test is skipped.
fn run_lifecycles(test: &str, chosen: impl Fn(&AgentCase) -> bool) -> Option<String> {
    assert!(AGENTS.iter().any(&chosen), "no agent is selected; check {FILTER_VARIABLE}");
    let cluster = crate::e2e::cluster::Cluster::prepare_or_skip(test, 2)?;
    cluster.form(1..=2);
    let mut errors = String::new();
    for row in AGENTS.iter().filter(|row| chosen(row)) {
        if !Path::new(row.program).exists() {
            lab::machine_lacks(&format!("agent {} of {test}", row.agent), row.program);
            continue;
        }
        let result = run_lifecycle(row, cluster.all());
        print_progress(&format!("{}: {result:?}", row.agent));
        if let Err(why) = result {
            writeln!(errors, "{}: {why}", row.agent).unwrap();
        }
        // Stop and remove the group, so that nothing is left for the next agent.
        cluster.node(1).run("group offline life");
        let _ = poll_until("stop", || check_state(cluster.node(1), "offline", None));
        cluster.node(1).apply("[cluster]\nname = \"shop\"\n");
    }
    Some(errors)
}

#[test]
#[ignore = "cargo xtask test"]
fn fastest_agents_complete_lifecycle() {
    let quickest = ["IPaddr2", "symlink"];
    let errors = run_lifecycles(test_name!(), |row| quickest.contains(&row.agent));
    assert_eq!(errors.unwrap_or_default(), "");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn all_installed_agents_complete_lifecycle() {
    let words = std::env::var(FILTER_VARIABLE).unwrap_or_default();
    let is_chosen = |row: &AgentCase| {
        words.is_empty()
            || words.split_whitespace().any(|word| row.agent.to_lowercase().contains(&word.to_lowercase()))
    };
    let errors = run_lifecycles(test_name!(), is_chosen);
    assert_eq!(errors.unwrap_or_default(), "");
}
