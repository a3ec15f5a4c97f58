//! Makes the running services of a group use the installed files, and checks that they still serve.

use super::GroupFiles;
use crate::running::with_runner;
use model::desired::{GroupSpec, OnPublish, ResourceSpec};
use model::stored::FailureRecord;
use model::{HumanDuration, ResourceName};
use planner::State;
use resource_api::{CallVerdict, Failure, Outcome, ResourceId, Verb};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A stop of the resource waits for its reload, and has 60 s by default.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(30);

/// The default stop and start timeouts together.
const RESTART_TIMEOUT: Duration = Duration::from_secs(240);

/// Most reloads only send a signal. Within this time the new workers have replaced the old ones, or have exited.
const SETTLE_DELAY: Duration = Duration::from_secs(1);

/// The time in which a health check must succeed.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The resources of a group that were online before its files were changed.
pub(super) struct Services<'a> {
    files: &'a GroupFiles,
    group: &'a GroupSpec,
    online: Vec<&'a ResourceSpec>,
    earlier_failures: Vec<FailureRecord>,
}

impl<'a> Services<'a> {
    pub(super) fn find(files: &'a GroupFiles, group: &'a GroupSpec) -> Self {
        let states = files.running.resource_states(&group.name);
        let is_online = |it: &&ResourceSpec| {
            !it.policy.unmanaged && states.get(&it.name).is_some_and(|state| state.is_serving())
        };
        Self {
            files,
            group,
            online: group.resources.iter().filter(is_online).collect(),
            earlier_failures: own_failures(files, group),
        }
    }

    /// Reloads or restarts the services, and checks all resources. Returns what was done.
    pub(super) async fn reload_and_check(&self) -> Result<Vec<String>, String> {
        let actions = self.reload_services().await?;
        if self.online.is_empty() {
            return Ok(actions);
        }
        self.wait_until_online().await?;
        sleep(SETTLE_DELAY).await;
        self.wait_until_online().await?;
        for resource in &self.online {
            let outcome = match resource.kind.facts().checks_services {
                true => self.call(resource, Verb::Reload, CHECK_TIMEOUT).await,
                false if resource.publish_action() == OnPublish::Ignore => continue,
                false => self.call(resource, Verb::IsAlive, CHECK_TIMEOUT).await,
            };
            if !outcome.is_success() {
                return Err(self.describe(resource, "failed its check", &outcome));
            }
        }
        self.wait_until_online().await.map(|()| actions)
    }

    /// Names the services and health checks that were not online, so that nothing shows how they take the files.
    pub(super) fn describe_untried(&self) -> Option<String> {
        let matters =
            |it: &&ResourceSpec| it.publish_action() != OnPublish::Ignore || it.kind.facts().checks_services;
        let untried = self.group.resources.iter().filter(matters).filter(|it| !self.online.contains(it));
        let names =
            execution::files::list_paths(untried.map(|resource| self.configured_name(&resource.name)));
        (!names.is_empty()).then(|| format!("the files were not tried with {names}, which was not online"))
    }

    /// Whether the failures that this node has recorded for the group are all from after the change.
    pub(super) fn has_only_new_failures(&self) -> bool {
        self.earlier_failures.is_empty() && !own_failures(self.files, self.group).is_empty()
    }

    fn id(&self, resource: &ResourceSpec) -> ResourceId {
        ResourceId { group: self.group.name.clone(), resource: resource.name.clone() }
    }

    fn configured_name(&self, resource: &ResourceName) -> ResourceName {
        self.files.node.runtime_names().configured_resource(&self.group.name, resource).clone()
    }

    fn describe(&self, resource: &ResourceSpec, what: &str, outcome: &Outcome) -> String {
        let error = execution::drill::verdict::quote_error(&outcome.to_string(), &outcome.output);
        format!("{} {what}: {error}", self.configured_name(&resource.name))
    }

    async fn call(&self, resource: &ResourceSpec, verb: Verb, timeout: Duration) -> Outcome {
        let argument = (Verb::FILES_ARGUMENT.to_owned(), resource.publish_action().to_string());
        let arguments = BTreeMap::from_iter((verb == Verb::Reload).then_some(argument));
        self.files.monitors.call(&self.id(resource), verb, timeout, arguments).await
    }

    /// A failure does not keep the other services from being reloaded. Restarts come last and together, because they stop
    /// their dependents too.
    async fn reload_services(&self) -> Result<Vec<String>, String> {
        let (mut results, mut restarted) = (Vec::new(), Vec::new());
        let unsupported = CallVerdict::Failed { failure: Failure::Unimplemented };
        for resource in self.online.iter().filter(|resource| resource.publish_action() != OnPublish::Ignore) {
            let name = self.configured_name(&resource.name);
            let outcome = match resource.publish_action() {
                OnPublish::Restart => None,
                _ => Some(self.call(resource, Verb::Reload, RELOAD_TIMEOUT).await),
            };
            match outcome.filter(|outcome| outcome.verdict != unsupported) {
                Some(outcome) if outcome.is_success() => results.push(Ok(format!("reloaded {name}"))),
                Some(outcome) => {
                    results.push(Err(self.describe(resource, "could not be reloaded", &outcome)));
                }
                None => restarted.push((name, self.id(resource))),
            }
        }
        with_runner(&self.files.running, |runner| {
            results.extend(restarted.iter().map(|(name, id)| match runner.restart(id) {
                Ok(()) => Ok(format!("restarted {name}")),
                Err(error) => Err(format!("{name} could not be restarted: {error}")),
            }));
        });
        results.into_iter().collect()
    }

    /// Waits for the restarts. Fails as soon as a resource has failed, or the group has left.
    async fn wait_until_online(&self) -> Result<(), String> {
        let (node, deadline) = (&self.files.node, Instant::now() + RESTART_TIMEOUT);
        loop {
            let mut failures = own_failures(self.files, self.group).into_iter();
            let is_watched = |name: &ResourceName| self.online.iter().any(|resource| resource.name == *name);
            if let Some(failure) =
                failures.find(|it| is_watched(&it.resource) && !self.earlier_failures.contains(it))
            {
                return Err(format!(
                    "{} failed: {}",
                    self.configured_name(&failure.resource),
                    failure.reason
                ));
            }
            if crate::local_files::own_generation(node, &*node.runtime_state()?, &self.group.name).is_none() {
                return Err("the group has left the node".to_owned());
            }
            let states = self.files.running.resource_states(&self.group.name);
            match self.online.iter().find(|resource| states.get(&resource.name) != Some(&State::Online)) {
                None => return Ok(()),
                Some(resource) if Instant::now() >= deadline => {
                    let (name, limit) =
                        (self.configured_name(&resource.name), HumanDuration(RESTART_TIMEOUT));
                    return Err(format!("{name} is not online after {limit}"));
                }
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

fn own_failures(files: &GroupFiles, group: &GroupSpec) -> Vec<FailureRecord> {
    // No failure can be recorded without the database. The trial then fails when it waits for the group.
    let Ok(state) = files.node.last_known_runtime_state() else { return Vec::new() };
    let failures = state.groups.get(&group.name).into_iter().flat_map(|record| &record.failures);
    failures.filter(|failure| Some(failure.node) == files.node.id()).cloned().collect()
}
