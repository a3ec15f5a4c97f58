//! Memory usage of one plan. It is measured in a separate process, because the peak would otherwise include
//! earlier allocations.

use super::cluster::Cluster;
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use std::io;
use std::process::Command;

/// The option that turns this program into that process.
const OPTION: &str = "--memory-of-a-plan";

/// Reports the peak memory of the child process before and after planning.
pub(super) fn figures(size: (usize, usize), limit_mib: f64) -> Result<[Figure; 2], BenchError> {
    let own = std::env::current_exe().with_context(|| "find this program".to_owned())?;
    let sizes = format!("{},{}", size.0, size.1);
    let mut command = Command::new(own);
    let output = command.args([OPTION, &sizes]).output().with_context(|| format!("run {command:?}"))?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let numbers: Vec<f64> = stdout.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    let [before, after] = numbers[..] else {
        let why = format!("{}; output: `{}`", output.status, stdout.trim());
        return Err(BenchError::Command { command: format!("{command:?}"), why });
    };
    let mib = |kib: f64| kib / 1024.0;
    let note = format!(
        "{:.1} MiB of this is used for planning; the rest is the planner's input",
        mib(after - before)
    );
    Ok([
        Figure::number("plan: memory, of the whole process", mib(after), "MiB")
            .against(Target::AtMost(limit_mib))
            .note(note),
        Figure::number("configuration, view and program only", mib(before), "MiB"),
    ])
}

/// Entry point of the child process. `sizes` is `NODES,GROUPS`.
pub(crate) fn child(sizes: &str) -> Result<String, BenchError> {
    let wrong = || io::Error::other(format!("`{sizes}` is not NODES,GROUPS"));
    let numbers =
        sizes.split_once(',').and_then(|(nodes, groups)| Some((nodes.parse().ok()?, groups.parse().ok()?)));
    let (nodes, groups) = numbers.ok_or_else(wrong).with_context(|| format!("read {OPTION}"))?;
    let mut cluster = Cluster::placed(nodes, groups, true);
    cluster.lose_a_node();
    let before = peak_rss_kib()?;
    let plan = planner::plan(&cluster.spec, &cluster.view);
    let after = peak_rss_kib()?;
    drop(plan);
    Ok(format!("{before} {after}\n"))
}

/// Returns the peak resident set size of this process, in KiB.
fn peak_rss_kib() -> Result<u64, BenchError> {
    let path = "/proc/self/status";
    let text = std::fs::read_to_string(path).with_context(|| format!("read {path}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let number = line.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    number.ok_or_else(|| io::Error::other("it has no VmHWM")).with_context(|| format!("read {path}"))
}
