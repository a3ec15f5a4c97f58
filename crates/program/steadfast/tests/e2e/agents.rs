//! The whole life of agents as they are installed, each in a group: started, moved, failed, restarted and stopped.
//!
//! `cargo xtask agents` runs all for which the programs are there, or those that are named. Only the quickest are among
//! the usual tests.

// needs-packages: resource-agents

mod table;

use crate::e2e::cluster::Node;
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};
use table::{AGENTS, Row};

/// How long any of the steps may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// Chooses agents by words in their names.
const CHOSEN: &str = "STEADFAST_AGENTS";

fn file(row: &Row) -> String {
    let Row { agent, parameters, .. } = row;
    format!(
        "[cluster]\nname = \"shop\"\n[[group]]\nname = \"life\"\npreferred_owners = [\"n1\", \"n2\"]\n\
         [[group.resource]]\nname = \"it\"\ntype = \"ocf:heartbeat:{agent}\"\nexclusive = \"none\"\n\
         looks_alive = \"1s\"\n[group.resource.parameters]\n{parameters}\n"
    )
}

fn shell(node: Node<'_>, script: &str) -> Result<(), String> {
    let done = node.host().command("sh").args(["-ec", script]).output().map_err(|error| error.to_string())?;
    let said = String::from_utf8_lossy(&done.stderr).trim().to_owned();
    if done.status.success() { Ok(()) } else { Err(format!("{}: `{script}`: {said}", node.name())) }
}

/// Waits for something; else, what came last.
fn until(what: &str, mut holds: impl FnMut() -> Result<(), String>) -> Result<(), String> {
    let end = Instant::now() + PATIENCE;
    loop {
        match holds() {
            Ok(()) => return Ok(()),
            Err(why) if Instant::now() > end => return Err(format!("{what}: {why}")),
            Err(_) => std::thread::sleep(Duration::from_millis(50)),
        }
    }
}

/// Whether the group is in this state, and where.
fn is(node: Node<'_>, state: &str, owner: Option<&str>) -> Result<(), String> {
    let status = node.try_status().ok_or("no answer")?;
    let group = status.groups.into_iter().find(|group| group.name == "life").ok_or("no such group")?;
    let is_so = group.state == state && (owner.is_none() || group.owner.as_deref() == owner);
    if is_so { Ok(()) } else { Err(format!("{} on {:?}: {:?}", group.state, group.owner, group.reason)) }
}

fn failures(nodes: [Node<'_>; 2]) -> usize {
    nodes.iter().map(|node| node.events_with_id(1069).len()).sum()
}

/// Fails with the programs that run on a host outside the cgroup of the agent. Those of the host itself do not count.
const OUTSIDE: &str = "for p in /proc/[0-9]*; do exe=$(readlink $p/exe) || continue; case $exe in */steadfast*|*/sleep|\
    */env|*/dash|*/readlink) continue;; esac; grep -q 'life+it' $p/cgroup || echo \"$exe runs outside its cgroup\" >&2; \
    grep -q 'life+it' $p/cgroup; done";

fn life(row: &Row, nodes: [Node<'_>; 2]) -> Result<(), String> {
    let [n1, n2] = nodes;
    for node in nodes {
        shell(node, row.prepare)?;
    }
    let applied = n1.apply(&file(row));
    if applied.code != Some(0) {
        return Err(applied.stderr);
    }
    until("start", || is(n1, "online", Some("n1")))?;
    if execution::protection::CONFINED_AGENTS.contains(&row.agent) {
        shell(n1, OUTSIDE)?;
    }
    n1.run("group move life --to n2");
    until("move", || is(n1, "online", Some("n2")))?;
    let before = failures(nodes);
    if row.fails.is_empty() {
        n1.run("resource fail it");
    } else {
        shell(n2, row.fails)?;
        let noticed = || if failures(nodes) > before { Ok(()) } else { Err("none".to_owned()) };
        until("a failure is noticed", noticed)?;
    }
    until("restart", || is(n1, "online", None))?;
    n1.run("group offline life");
    until("stop", || is(n1, "offline", None))
}

/// Says how it goes on, to whoever waits for it.
#[allow(clippy::print_stdout, reason = "all of it takes minutes")]
fn told(line: &str) {
    println!("{line}");
}

/// Lives all these lives; those that did not go well, with the reason.
fn lives(test: &str, chosen: impl Fn(&Row) -> bool) -> Option<String> {
    let cluster = crate::e2e::cluster::Cluster::prepared(test, 2)?;
    cluster.form(1..=2);
    let mut wrong = String::new();
    for row in AGENTS.iter().filter(|row| chosen(row)) {
        if !Path::new(row.program).exists() {
            told(&format!("{}: not installed", row.agent));
            continue;
        }
        let done = life(row, cluster.all());
        told(&format!("{}: {done:?}", row.agent));
        if let Err(why) = done {
            writeln!(wrong, "{}: {why}", row.agent).unwrap();
        }
        // Whatever is left of it goes with its group.
        cluster.node(1).run("group offline life");
        let _ = until("stop", || is(cluster.node(1), "offline", None));
        cluster.node(1).apply("[cluster]\nname = \"shop\"\n");
    }
    Some(wrong)
}

#[test]
#[ignore = "cargo xtask test"]
fn the_quickest_agents_live_their_whole_life_in_a_group() {
    let quickest = ["IPaddr2", "symlink"];
    let wrong = lives("agents", |row| quickest.contains(&row.agent));
    assert_eq!(wrong.unwrap_or_default(), "");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn all_agents_live_their_whole_life_in_a_group() {
    let words = std::env::var(CHOSEN).unwrap_or_default();
    let is_chosen = |row: &Row| {
        words.is_empty()
            || words.split_whitespace().any(|word| row.agent.to_lowercase().contains(&word.to_lowercase()))
    };
    let wrong = lives("agents", is_chosen);
    assert_eq!(wrong.unwrap_or_default(), "");
}
