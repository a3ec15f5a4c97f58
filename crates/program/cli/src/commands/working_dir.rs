//! Refuses a command that would unmount the clustered disk on which it was typed.
//!
//! Taking a disk offline kills every process whose working directory is on it, including this one and its shell. The
//! check plans the request locally, as `--dry-run` does. It makes no request unless the directory is on a file system
//! other than the root, and if a request fails, the command itself reports the cause.

use crate::context::Context;
use crate::failure::CliError;
use api::PlanInputsQuery;
use model::desired::{ClusterSpec, ResourceSpec};
use model::{GroupName, ResourceName};
use planner::request::Request;
use planner::{Action, Step, View};
use std::fs;
use std::path::{Path, PathBuf};

/// The maximum number of parent processes that are checked.
const ANCESTORS_MAX: usize = 32;

/// The working directory of this process or of one of its ancestors.
pub(super) struct WorkingDir {
    pid: u32,
    path: PathBuf,
    /// The mount points that contain it, except the root.
    mounts: Vec<PathBuf>,
}

/// Checks a command that drains these nodes, or any node if `nodes` is empty.
pub(super) async fn check_drain(nodes: &[String], context: &mut Context<'_>) -> Result<(), CliError> {
    let drains = |view: &View| {
        let names = view.nodes.iter().map(|node| &node.name);
        let drained =
            names.filter(|name| nodes.is_empty() || nodes.iter().any(|given| given == name.as_str()));
        drained.cloned().map(Request::Drain).collect()
    };
    check_requests(&find_working_dirs(), drains, context).await
}

/// Checks a command that sends the requests that `requests` returns for the current view.
pub(super) async fn check_requests(
    dirs: &[WorkingDir],
    requests: impl FnOnce(&View) -> Vec<Request>,
    context: &mut Context<'_>,
) -> Result<(), CliError> {
    if dirs.is_empty() {
        return Ok(());
    }
    let client = context.client()?;
    let Ok(mut inputs) = client.plan_inputs(&PlanInputsQuery::default()).await else { return Ok(()) };
    let disks: Vec<_> = dirs.iter().flat_map(|dir| find_disks(&inputs.spec, dir)).collect();
    if disks.is_empty() {
        return Ok(());
    }
    // With `--server`, the name of this machine in the cluster is unknown, so a stop on any node counts.
    let here = if context.is_local() { Some(client.status().await?.node) } else { None };
    for request in requests(&inputs.view) {
        request.apply(&inputs.spec, &mut inputs.view);
    }
    let plan = planner::plan(&inputs.spec, &inputs.view);
    let is_stop_here = |step: &&Step| {
        step.action == Action::Stop && here.as_ref().is_none_or(|here| here == step.node.as_str())
    };
    let unmounted = disks.into_iter().find(|(_, group, resource)| {
        let mut stops = plan.steps.iter().filter(is_stop_here);
        stops.any(|step| step.group == **group && step.resource.as_ref() == Some(*resource))
    });
    let Some((WorkingDir { pid, path, .. }, group, resource)) = unmounted else { return Ok(()) };
    let disk = format!("the clustered disk {group}/{resource}, which this command unmounts");
    if *pid == std::process::id() {
        return Err(CliError::new(format!("the current directory {} is on {disk}", path.display()))
            .because("this command and your shell would be killed to free the disk; nothing was changed")
            .next("cd /, then repeat the command"));
    }
    // The user cannot always change the directory of an ancestor, such as a terminal multiplexer.
    context.out.message(&crate::paint::sanitize(&format!(
        "warning: the parent process {pid} will be killed: its working directory {} is on {disk}",
        path.display()
    )));
    Ok(())
}

/// The configured disks whose mount point contains `dir`.
fn find_disks<'a>(
    spec: &'a ClusterSpec,
    dir: &'a WorkingDir,
) -> impl Iterator<Item = (&'a WorkingDir, &'a GroupName, &'a ResourceName)> {
    let contains_dir = move |resource: &&ResourceSpec| {
        resource.mounted_directories().any(|at| dir.mounts.iter().any(|mount| mount == at))
    };
    spec.groups.iter().flat_map(move |group| {
        group.resources.iter().filter(contains_dir).map(move |resource| (dir, &group.name, &resource.name))
    })
}

/// The working directories outside the root file system, that of this process first. Only `/proc` is read, so that a
/// failed disk does not block the command.
pub(super) fn find_working_dirs() -> Vec<WorkingDir> {
    let table = String::from_utf8_lossy(&fs::read("/proc/self/mountinfo").unwrap_or_default()).into_owned();
    let lineage = std::iter::successors(Some(std::process::id()), |pid| parent_pid(*pid));
    let dirs = lineage.take(ANCESTORS_MAX).filter_map(|pid| {
        let path = fs::read_link(format!("/proc/{pid}/cwd")).ok()?;
        Some(WorkingDir { pid, mounts: mounts_containing(&table, &path), path })
    });
    dirs.filter(|dir| !dir.mounts.is_empty()).collect()
}

fn parent_pid(pid: u32) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok().filter(|pid| *pid > 1)
}

/// The mount points in `table` (see proc_pid_mountinfo(5)) that contain `path`, except the root.
fn mounts_containing(table: &str, path: &Path) -> Vec<PathBuf> {
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    let unescape =
        |field: &str| escapes.iter().fold(field.to_owned(), |text, (from, to)| text.replace(from, to));
    let all = table.lines().filter_map(|line| line.split(' ').nth(4)).map(unescape).map(PathBuf::from);
    all.filter(|mount| mount.parent().is_some() && path.starts_with(mount)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_are_unescaped_and_matched_by_whole_components() {
        let table = "1 0 8:1 / / rw\n2 1 7:0 / /srv/my\\040data rw\n3 1 7:1 / /srv/my rw\ntruncated\n";
        assert_eq!(mounts_containing(table, Path::new("/srv/my data/logs")), [Path::new("/srv/my data")]);
        assert!(mounts_containing(table, Path::new("/srv")).is_empty());
    }
}
