//! Publishes HAProxy's files, and checks that all nodes end up with the same acknowledged version.
//!
//! Each version has a file that only its own configuration refers to, so HAProxy does not start with a mixture.

use super::Run;
use crate::error::{Context as _, Error};
use crate::oracle::Violation;
use crate::schedule::{Role, Step};
use crate::topology::{HostId, MEMBERS};

const DIR: &str = "/etc/haproxy";

/// Prints the step of the node's version, then a checksum of all files.
const DESCRIBE: &str = "cd /etc/haproxy; cat step-*.acl; find . -type f | sort | xargs cksum | cksum";

impl Run<'_> {
    pub(super) fn has_files(&self) -> bool {
        self.cluster.workload.drilled_file.is_some_and(|file| file.starts_with(DIR))
    }

    /// Writes the source tree of a step on a node, and returns the command that publishes it.
    fn prepare_tree(&self, node: HostId, step: u32, is_broken: bool) -> Result<String, Error> {
        let (tree, typo) = (format!("/run/tree-{step}"), if is_broken { "lisen 80" } else { "" });
        let example = self.cluster.workload.read_file("haproxy.cfg")?;
        let script = format!(
            "mkdir -p {tree}{DIR}; cd {tree}{DIR}; echo {step} >step-{step}.acl\n\
             cat >haproxy.cfg <<'END'\n{example}    acl step path -f {DIR}/step-{step}.acl\n{typo}\nEND"
        );
        self.report(self.cluster.shell(node, &script));
        Ok(format!("files publish {} --from {tree}", self.leading_group_name()))
    }

    pub(super) fn publish_first_files(&mut self) -> Result<(), Error> {
        if self.has_files() {
            self.wait_until(|run| Ok(run.is_served_since(run.last_action)))?;
            let command = self.prepare_tree(MEMBERS[0], 0, false)?;
            self.cluster
                .shell(MEMBERS[0], &format!("steadfast {command} --overwrite"))
                .context("publish the files")?;
        }
        Ok(())
    }

    /// Unless the step waits for its outcome, the publication runs in the background, where the next faults hit it.
    pub(super) fn publish_files(&mut self, step: &Step, role: Role, is_broken: bool) -> Result<(), Error> {
        let nodes = self.running(self.cluster.topology.nodes());
        let Some(node) = self.resolve(role, &nodes).filter(|_| self.has_files()) else {
            self.timeline.print(format_args!(
                "step {}: skipped, because no running node has files to publish",
                step.number
            ));
            return Ok(());
        };
        let kind = if is_broken { "broken" } else { "new" };
        self.timeline.print(format_args!("step {}: publish {kind} files on {node}", step.number));
        // Without the drill, the owner tries the broken files. A reload counts as a new instance.
        let command = self.prepare_tree(node, step.number, is_broken)?
            + if step.number.is_multiple_of(2) { " --skip-drill" } else { "" };
        self.episode.service_stopped = true;
        if !step.settle {
            self.report(
                self.cluster.shell(node, &format!("setsid steadfast {command} >/dev/null 2>&1 </dev/null &")),
            );
            return Ok(());
        }
        let result = self.cluster.steadfast(node, &command);
        if result.is_ok() {
            self.published_step = step.number;
        }
        self.report(result);
        Ok(())
    }

    /// The publication must be refused. With `--overwrite` it must succeed, and `files restore` must return the edit.
    pub(super) fn publish_over_edit(&mut self, owner: HostId, step: u32) -> Result<(), Error> {
        let (cluster, group) = (self.cluster, self.leading_group_name());
        let standby = cluster.topology.nodes().iter().copied().find(|node| *node != owner).unwrap_or(owner);
        let edit = format!("{DIR}/edit-{step}");
        let require_edit = |after: &str| match cluster.shell(owner, &format!("grep -qx {step} {edit}")) {
            Ok(_) => Ok(()),
            Err(_) => {
                Err(Error::from(Violation::LostWrite(format!("{edit} on {owner} is missing after {after}"))))
            }
        };
        cluster.shell(owner, &format!("echo {step} >{edit}")).context("edit the owner's files")?;
        let publish = format!("steadfast {} --skip-drill", self.prepare_tree(standby, step, false)?);
        self.episode.service_stopped = true;
        self.report(cluster.shell(standby, &publish));
        require_edit("a publication without --overwrite")?;
        cluster.shell(standby, &format!("{publish} --overwrite")).context("publish with --overwrite")?;
        self.published_step = step;
        self.report(cluster.shell(standby, &format!("steadfast files restore {group} --node {owner}")));
        require_edit("`files restore`")?;
        cluster.shell(owner, &format!("rm {edit}")).map(drop).context("undo the edit")
    }

    pub(super) fn verify_files(&self) -> Result<(), Error> {
        let nodes = self.cluster.topology.nodes().iter().filter(|_| self.has_files());
        let found = nodes
            .map(|node| self.cluster.shell(*node, DESCRIBE).context(format!("read the files on {node}")));
        let found = found.collect::<Result<Vec<_>, _>>()?;
        let is_current = |text: &String| {
            text.lines().next().and_then(|line| line.parse().ok()) >= Some(self.published_step)
        };
        match found.iter().all(|text| Some(text) == found.first() && is_current(text)) {
            true => Ok(()),
            false => Err(Violation::LostWrite(format!(
                "the files of step {} were published, but the nodes have {found:?}",
                self.published_step
            ))
            .into()),
        }
    }
}
