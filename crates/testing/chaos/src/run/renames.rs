//! Renames groups and resources, rolls the renames back, and checks that neither interrupts the service.
//!
//! Each change is a pure rename. The test never applies a rename together with another edit, because the cluster may then
//! take the cautious reading, which needs an administrator.

use serde::Deserialize;

use super::Run;
use crate::cluster::CommandError;
use crate::condition::Condition;
use crate::error::Error;
use crate::names::{Names, Rename};
use crate::schedule::Step;

#[derive(Debug, Default)]
pub(super) struct Renames {
    pub(super) names: Names,
    /// The state before each rename that has not been rolled back.
    earlier: Vec<Earlier>,
    /// The configuration of a rename whose outcome is unknown. It is applied again before any other change.
    pub(super) unacknowledged: Option<String>,
}

#[derive(Debug)]
struct Earlier {
    names: Names,
    text: String,
    /// The version in `config history`, if it could be read.
    version: Option<u64>,
}

#[derive(Deserialize)]
struct Version {
    version: u64,
    current: bool,
}

impl Run<'_> {
    /// Performs `rename`, or rolls the latest one back if it is `None`.
    pub(super) fn rename(&mut self, step: &Step, rename: Option<Rename>) -> Result<(), Error> {
        let timeline = self.timeline;
        let announce = |text: &str| timeline.print(format_args!("step {}: {text}", step.number));
        if rename.is_none() && self.renames.earlier.is_empty() {
            announce("skipped, because the rename was skipped");
            return Ok(());
        }
        let is_watched = step.settle && self.active.values().all(Condition::is_steady);
        if is_watched {
            announce("wait for a stable state, to test a rename");
            self.await_stable_state()?;
        }
        let text = self.configuration_text()?;
        if !self.configurations.is_certainly(&text)
            || !self.statuses.values().any(|status| status.is_quorate())
        {
            announce("skipped, because the cluster has no quorum or has not acknowledged the last edit");
            return Ok(());
        }
        let watch = self.begin_watch().filter(|_| is_watched);
        let version = if let Some(rename) = rename {
            announce(&format!("rename {rename}"));
            let (names, version) = (self.renames.names, self.version_of(&text));
            self.renames.earlier.push(Earlier { names, text, version });
            self.renames.names = names.renamed(rename, step.number);
            None
        } else {
            let version = self.restore_names()?;
            let how = version.map_or("`apply`".to_owned(), |version| format!("`config rollback {version}`"));
            announce(&format!("roll the rename back with {how}"));
            version
        };
        let result = self.apply_names(version)?;
        self.report(result);
        watch.map_or(Ok(()), |watch| self.check_uninterrupted(&watch, "the rename"))
    }

    /// Returns the version to roll back to, unless an edit has begun or ended since the rename.
    fn restore_names(&mut self) -> Result<Option<u64>, Error> {
        let Some(earlier) = self.renames.earlier.pop() else { return Ok(None) };
        self.renames.names = earlier.names;
        let text = self.configuration_text()?;
        Ok(earlier.version.filter(|_| earlier.text == text))
    }

    fn apply_names(&mut self, version: Option<u64>) -> Result<Result<String, CommandError>, Error> {
        let text = self.configuration_text()?;
        let result = match version {
            Some(version) => {
                let result = self.administer(&format!("config rollback {version} --json"));
                self.configurations.record(text.clone(), result.is_ok());
                result
            }
            None => self.apply_text(self.admin_node(), &text),
        };
        self.renames.unacknowledged = result.is_err().then_some(text);
        Ok(result)
    }

    /// Applies a rename again whose outcome is unknown, if there is one.
    pub(super) fn repeat_rename(&mut self) -> Result<(), CommandError> {
        if let Some(text) = self.renames.unacknowledged.clone() {
            self.apply_text(self.admin_node(), &text)?;
            self.renames.unacknowledged = None;
            self.last_action = self.timeline.now();
        }
        Ok(())
    }

    /// The number of the current version, if it has `text`. A follower may lag.
    fn version_of(&self, text: &str) -> Option<u64> {
        let versions: Vec<Version> =
            serde_json::from_str(&self.administer("config history --json").ok()?).ok()?;
        let current = versions.iter().find(|version| version.current)?.version;
        (self.administer(&format!("config show {current}")).ok()? == text).then_some(current)
    }

    /// The name by which the administrator's node knows the group that is moved or put into maintenance mode.
    pub(super) fn leading_group_name(&self) -> String {
        let original = self.cluster.workload.leading_group();
        let status = self.cluster.status(self.admin_node()).ok().flatten();
        status
            .as_ref()
            .and_then(|status| status.group(original))
            .map_or(original, |group| &group.name)
            .to_owned()
    }
}
