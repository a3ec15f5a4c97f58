//! Implements a resource type and its resources by running an OCF agent.

use super::action_log::ActionLog;
use super::catalogue::{Catalogue, InstalledAgent};
use super::clones;
use super::code;
use super::drbd::Drbd;
use super::environment::{ActionCall, AgentInstance, find_invalid_parameter, process_mark};
use super::filesystem;
use super::metadata::Metadata;
use super::redis::Redis;
use super::remaining_processes;
use super::tools::{self, ToolServer};
use crate::deadlines::GRACEFUL_STOP_TIMEOUT;
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use nonpoison::Mutex;
use process::{Cgroup, Job, RunResult, SpawnError};
use resource_api::instance::as_text;
use resource_api::{CallVerdict, Failure, Instance, Outcome, Role, TypeDescription, Verb};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// An action is killed this long before the deadline of its call, so that its output can still be reported.
const REPORT_MARGIN: Duration = process::KILL_TIMEOUT.saturating_add(Duration::from_millis(10));

/// State that is shared by all agents of a monitor.
pub(super) struct SharedState {
    pub(super) catalogue: Catalogue,
    /// The server for the emulated tools, started when the first resource is opened.
    pub(super) tools: OnceLock<Option<ToolServer>>,
}

/// The resource type of one agent.
pub(super) struct Agent {
    pub(super) named: InstalledAgent,
    pub(super) shared: Arc<SharedState>,
}

impl ResourceType for Agent {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        let (shared, named) = (self.shared.clone(), self.named.clone());
        Box::pin(async move { Ok(shared.catalogue.metadata(&named).await?.description.clone()) })
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        if let Some(why) =
            find_invalid_parameter(instance.parameters.iter().map(|(name, value)| (name, as_text(value))))
        {
            return Err(Outcome::failed(Failure::NotConfigured, why));
        }
        self.shared.tools.get_or_init(|| {
            let started = ToolServer::start(context, &self.shared.catalogue.paths().tools);
            started
                .map_err(|error| tracing::error!(%error, "agents that call Pacemaker tools will fail"))
                .ok()
        });
        Ok(Arc::new(AgentResource {
            named: self.named.clone(),
            shared: self.shared.clone(),
            instance: instance.clone(),
            context: context.clone(),
            working_level_index: Mutex::new(None),
            last_clone_attributes: Mutex::default(),
            known_role: Mutex::new(KnownRole::Unknown),
            redis: Redis::for_instance(instance, context),
            drbd: Drbd::for_instance(instance, context),
            log: ActionLog::new(instance.id.log_file(&context.place.run_dir)),
        }))
    }
}

/// The role of a resource as far as the monitor knows it. It decides whether a demotion precedes the stop.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KnownRole {
    /// This monitor has not observed the resource yet, or a change of the role has begun since it did.
    Unknown,
    Primary,
    /// A replica, stopped or failed. A failed agent would probably fail the demotion too, and delay the failover.
    Other,
}

struct AgentResource {
    named: InstalledAgent,
    shared: Arc<SharedState>,
    instance: Instance,
    context: Arc<MonitorContext>,
    /// Index into the agent's check levels (deepest first) of the level that has succeeded.
    working_level_index: Mutex<Option<usize>>,
    /// The clone meta attributes of the latest action.
    last_clone_attributes: Mutex<Vec<(&'static str, String)>>,
    known_role: Mutex<KnownRole>,
    redis: Option<Arc<Redis>>,
    drbd: Option<Drbd>,
    log: ActionLog,
}

impl Resource for AgentResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        // The caller's timeout starts now, so it includes the time for fetching the metadata.
        let until = Instant::now() + request.deadline;
        Box::pin(async move {
            // A cancelled call records no result.
            if matches!(request.verb, Verb::Promote | Verb::Demote) {
                *self.known_role.lock() = KnownRole::Unknown;
            }
            let call = || async {
                match request.verb {
                    Verb::Terminate => self.terminate(&request).await,
                    Verb::Validate => self.validate(&request, until).await,
                    Verb::Probe | Verb::LooksAlive | Verb::IsAlive => {
                        self.check_without_drill(&request, until).await
                    }
                    Verb::Offline if self.may_need_demotion(&request).await => {
                        self.demote_and_stop(&request, until).await
                    }
                    _ => self.run_verb(&request, until).await,
                }
            };
            let outcome = match (&self.redis, &self.drbd) {
                (Some(redis), _) => redis.supervise_call(request.verb, || Box::pin(call())).await,
                (_, Some(drbd)) => drbd.supervise_call(request.verb, Box::pin(call())).await,
                _ => call().await,
            };
            self.record_role(request.verb, &outcome);
            match filesystem::find_remaining_use(&self.instance, request.verb, &outcome).await {
                Some(why) => Outcome::failed(Failure::Generic, why).with_output(&outcome.output),
                None => outcome,
            }
        })
    }

    fn kill_processes(self: Arc<Self>) -> Future<()> {
        Box::pin(async move {
            if let Ok(Some(cgroup)) = self.cgroup() {
                cgroup.kill(GRACEFUL_STOP_TIMEOUT).await;
            }
        })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        match self.redis.clone() {
            Some(redis) => Box::pin(async move { match redis.supervise_replication().await {} }),
            None => Box::pin(std::future::pending()),
        }
    }
}

impl AgentResource {
    /// Repeats a check during which the agent may have seen the processes of a drill.
    async fn check_without_drill(&self, request: &Request, until: Instant) -> Outcome {
        loop {
            let overlap = drill::Overlap::begin(&self.context.place.run_dir);
            let outcome = self.run_verb(request, until).await;
            if Instant::now() >= until
                || !overlap.must_repeat(&self.instance.kind, outcome.is_success()).await
            {
                return outcome;
            }
        }
    }

    fn record_role(&self, verb: Verb, outcome: &Outcome) {
        *self.known_role.lock() = match (verb, outcome.verdict) {
            (Verb::Validate | Verb::Notify | Verb::Reload, _)
            | (Verb::Offline | Verb::Terminate, CallVerdict::Failed { .. }) => return,
            (_, CallVerdict::Running { role: Role::Primary }) | (Verb::Promote, CallVerdict::Done) => {
                KnownRole::Primary
            }
            _ => KnownRole::Other,
        };
    }

    /// Agents expect a primary to be demoted before its `stop`: `Stateful` fails otherwise, and `conntrackd` loops. No
    /// plan orders that when a group is removed or closed. The `stop` of Redis and of DRBD handles a primary itself.
    ///
    /// The monitor's own stop at the expiry of the lease has no time for two actions. If the resource outlasts it, the
    /// daemon's stop follows.
    async fn may_need_demotion(&self, stop: &Request) -> bool {
        let is_supervised = self.redis.is_some() || self.drbd.is_some();
        if is_supervised || stop.deadline <= GRACEFUL_STOP_TIMEOUT {
            return false;
        }
        let known_role = *self.known_role.lock();
        match known_role {
            KnownRole::Unknown => self.metadata().await.is_some_and(|known| known.description.promotable),
            KnownRole::Primary => true,
            KnownRole::Other => false,
        }
    }

    /// Probes the role if it is unknown, demotes a primary, and stops the resource, all before `until`. The demotion gets
    /// most of the time, because a database shuts down there.
    async fn demote_and_stop(&self, stop: &Request, until: Instant) -> Outcome {
        let run_step = |verb, until: Instant| async move {
            let deadline = until.saturating_duration_since(Instant::now());
            self.run_verb(&Request { verb, deadline, ..stop.clone() }, until).await
        };
        let quarter = stop.deadline / 4;
        if *self.known_role.lock() == KnownRole::Unknown {
            self.record_role(Verb::Probe, &run_step(Verb::Probe, until - quarter * 3).await);
        }
        if *self.known_role.lock() == KnownRole::Primary {
            *self.known_role.lock() = KnownRole::Unknown;
            // The action log has the result. Only the stop decides whether the resource still runs.
            run_step(Verb::Demote, until - quarter).await;
        }
        run_step(Verb::Offline, until).await
    }

    fn agent_instance(&self) -> AgentInstance<'_> {
        let place = &self.context.place;
        AgentInstance { instance: &self.instance, node: &place.node, run_dir: &place.run_dir, clone: &[] }
    }

    /// An instance keeps its attributes until its next start. Its agent needs them for the stop that follows the removal
    /// of the group, or of its primaries.
    fn clone_attributes(&self, verb: Verb) -> Vec<(&'static str, String)> {
        let (context, id) = (&self.context, &self.instance.id);
        let current = clones::meta_attributes(&context.cluster_facts().cluster, id, &context.place.node);
        let mut last = self.last_clone_attributes.lock();
        if verb == Verb::Online || current.len() >= last.len() {
            *last = current;
        }
        last.clone()
    }

    /// Returns the cgroup for all processes of the resource, or `None` if cgroups are unavailable.
    fn cgroup(&self) -> Result<Option<Cgroup>, Outcome> {
        let dir = self.context.place.cgroup.as_ref();
        let cgroup = dir.map(|dir| Cgroup::open_or_create(dir, &self.instance.id.file_name())).transpose();
        cgroup.map_err(|error| Outcome::failed(Failure::Permission, error.to_string()))
    }

    /// Returns the agent's metadata, or `None` if it is invalid. Invalid metadata does not prevent using the agent.
    async fn metadata(&self) -> Option<Arc<Metadata>> {
        self.shared.catalogue.metadata(&self.named).await.ok()
    }

    /// Runs the agent action that corresponds to the request's verb.
    async fn run_verb(&self, request: &Request, until: Instant) -> Outcome {
        let verb = request.verb;
        let metadata = self.metadata().await;
        let action = match request.arguments.contains_key(Verb::FILES_ARGUMENT) {
            true => Some("reload"),
            false => action_for_verb(verb, metadata.as_deref()),
        };
        let Some(action) = action else { return unimplemented(verb) };
        let known = |metadata: &Metadata| metadata.has_action(action);
        if !matches!(action, "start" | "stop" | "monitor") && !metadata.as_deref().is_none_or(known) {
            return unimplemented(verb);
        }
        let promotable = metadata.as_ref().is_some_and(|known| known.description.promotable);
        let checks = self.instance.checks;
        match verb {
            // An interval of zero would indicate a probe.
            Verb::LooksAlive => {
                self.run_action(request, until, action, 0, checks.looks_alive_ms.max(1), promotable).await
            }
            Verb::IsAlive => {
                let levels = metadata.map_or_else(|| vec![0], |known| known.levels.clone());
                self.run_deep_check(request, until, &levels, promotable).await
            }
            _ => self.run_action(request, until, action, 0, 0, promotable).await,
        }
    }

    /// Runs `monitor` at the deepest check level that has ever succeeded for the resource.
    ///
    /// Deeper levels need optional parameters. Without them, the nginx agent, for example, reports a healthy server as
    /// misconfigured (level 30) or failed (level 20). A failure at a level that has never succeeded is therefore
    /// ignored if a lower level succeeds, and that level is skipped from then on. Once a level has succeeded, its
    /// failures count.
    async fn run_deep_check(
        &self,
        request: &Request,
        until: Instant,
        levels: &[u32],
        promotable: bool,
    ) -> Outcome {
        let interval_ms = self.instance.checks.is_alive_ms.max(1);
        let (mut at, proven) = match *self.working_level_index.lock() {
            Some(at) => (at, true),
            None => (0, false),
        };
        loop {
            let level = levels.get(at).copied().unwrap_or(0);
            let last = proven || level == 0;
            let now = Instant::now();
            let left = until.saturating_duration_since(now);
            // Leave time for the next level in case this one hangs.
            let request = Request { deadline: if last { left } else { left / 2 }, ..request.clone() };
            let outcome = self
                .run_action(&request, now + request.deadline, "monitor", level, interval_ms, promotable)
                .await;
            if outcome.is_success() {
                *self.working_level_index.lock() = Some(at);
            }
            if last || outcome.is_success() || outcome.verdict == CallVerdict::NotRunning {
                return outcome;
            }
            at += 1;
        }
    }

    /// Creates the directories and the cgroup of an action, and removes the files that would block it.
    fn prepare_node(&self, runs_dir: &Path) -> Result<Option<Cgroup>, Outcome> {
        create_dirs(&self.shared.catalogue.paths().state, runs_dir)?;
        let cgroup = self.cgroup()?;
        if let Err(error) = super::conntrackd::remove_leftovers(&self.instance, cgroup.as_ref()) {
            tracing::warn!(id = %self.instance.id, %error, "could not remove the files of a server that has exited");
        }
        Ok(cgroup)
    }

    async fn run_action(
        &self,
        request: &Request,
        until: Instant,
        action: &str,
        level: u32,
        interval_ms: u64,
        promotable: bool,
    ) -> Outcome {
        let paths = self.shared.catalogue.paths();
        let arguments = request.arguments.iter().map(|(name, value)| (name, value.clone()));
        if let Some(why) = find_invalid_parameter(arguments) {
            return Outcome::failed(Failure::NotConfigured, why);
        }
        let runs = tools::runs_dir(&self.context.place.run_dir);
        let cgroup = match self.prepare_node(&runs) {
            Ok(cgroup) => cgroup,
            Err(why) => return why,
        };
        let (deadline, id) = (request.deadline, &self.instance.id);
        let clone = self.clone_attributes(request.verb);
        let call = ActionCall {
            action,
            level,
            interval_ms,
            deadline,
            arguments: &request.arguments,
            resource: Some(AgentInstance { clone: &clone, ..self.agent_instance() }),
        };
        let job = Job {
            environment: paths.build_environment(&self.named, &call),
            cgroup: cgroup.clone(),
            pid_file: Some(runs.join(id.file_name())),
            ..Job::new(&self.named.file).arg(action)
        };
        let until = until - REPORT_MARGIN.min(deadline / 10);
        let run = process::run_until(&job, until).await;
        let outcome = self.evaluate_run(request.verb, action, promotable, run);
        if let (Verb::Offline, true, Some(cgroup)) = (request.verb, outcome.is_success(), cgroup) {
            return remaining_processes::end(&self.instance.kind, &cgroup, until)
                .await
                .err()
                .unwrap_or(outcome);
        }
        outcome
    }

    /// Converts the result of an action into an outcome, and logs it.
    fn evaluate_run(
        &self,
        verb: Verb,
        action: &str,
        promotable: bool,
        run: Result<RunResult, SpawnError>,
    ) -> Outcome {
        match run {
            Ok(ended) => {
                let outcome = code::action_outcome(verb, action, promotable, &ended);
                self.log.record_action(verb, action, &ended, &outcome);
                outcome
            }
            Err(error @ SpawnError::Run { .. }) => Outcome::failed(Failure::NotInstalled, error.to_string()),
            Err(error) => Outcome::failed(Failure::Generic, error.to_string()),
        }
    }

    /// Checks the parameters against the metadata first: agents ignore unknown ones and rarely name an invalid one.
    async fn validate(&self, request: &Request, until: Instant) -> Outcome {
        let metadata = match self.shared.catalogue.metadata(&self.named).await {
            Ok(metadata) => metadata,
            Err(why) => return Outcome::failed(Failure::NotInstalled, why),
        };
        let problems = metadata.description.check(&self.instance.parameters);
        if !problems.is_empty() {
            let all: Vec<_> = problems.iter().map(ToString::to_string).collect();
            return Outcome::failed(Failure::NotConfigured, all.join("; "));
        }
        match metadata.has_action("validate-all") {
            true => self.run_action(request, until, "validate-all", 0, 0, false).await,
            false => Outcome::done(),
        }
    }

    /// Kills all processes of the resource without running `stop`. Succeeds if a probe then reports "not running".
    /// An address or a mount survives the kill; the caller must then fence the node instead.
    async fn terminate(&self, request: &Request) -> Outcome {
        // The probe gets the rest, which also has to cover fetching the metadata.
        let (until, time_limit) = (Instant::now() + request.deadline, request.deadline / 2);
        let cgroup = match self.cgroup() {
            Ok(cgroup) => cgroup,
            Err(why) => return why,
        };
        let mut gone = match &cgroup {
            Some(cgroup) => cgroup.kill(time_limit).await,
            None => self.kill_marked(time_limit).await,
        };
        if let Some(redis) = self.redis.as_ref().filter(|_| gone) {
            gone = redis.kill_server(time_limit).await;
        }
        if !gone {
            if let Some(Err(error)) = cgroup.as_ref().map(Cgroup::is_empty) {
                return Outcome::failed(
                    Failure::Generic,
                    format!("processes of the resource may remain: {error}"),
                );
            }
            let text = format!(
                "some processes were still running {} after SIGKILL",
                model::HumanDuration(time_limit)
            );
            return Outcome::failed(Failure::Generic, text);
        }
        let probe = Request { verb: Verb::Probe, deadline: time_limit, arguments: BTreeMap::new() };
        let found = self.run_verb(&probe, until).await;
        if let Some(cgroup) = cgroup {
            // Removal fails while the cgroup still contains processes.
            let _ = cgroup.remove();
        }
        match found.verdict {
            CallVerdict::NotRunning => Outcome::done(),
            CallVerdict::Running { .. } => {
                let text =
                    "all processes were killed, but the agent reports that the resource is still running";
                Outcome::failed(Failure::Generic, text).with_output(&found.output)
            }
            _ if super::paf::has_crashed(&self.instance, &found) => Outcome::done(),
            _ => found,
        }
    }

    async fn kill_marked(&self, time_limit: Duration) -> bool {
        let (mark, until) = (process_mark(self.agent_instance()), Instant::now() + time_limit);
        // Processes that are forked in the meantime are killed in the next iteration.
        while !matches!(mark.signal(Signal::KILL), Ok(0)) {
            if Instant::now() >= until {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        true
    }
}

/// Creates the agents' state directory and the directory that records running agents. Agents fail in obscure ways
/// without the former, and it does not survive a reboot. As in Debian, it has the sticky bit, so that only the owner
/// of a file can remove it.
fn create_dirs(state: &Path, runs: &Path) -> Result<(), Outcome> {
    let make = |dir: &Path, mode| {
        std::fs::DirBuilder::new().recursive(true).mode(mode).create(dir).map_err(|error| {
            let text = format!("cannot create the directory {}, which agents need: {error}", dir.display());
            Outcome::failed(Failure::Permission, text)
        })
    };
    make(state, 0o1755)?;
    make(runs, 0o700)
}

/// Returns the agent action for `verb`, if there is one.
fn action_for_verb(verb: Verb, metadata: Option<&Metadata>) -> Option<&'static str> {
    Some(match verb {
        Verb::Online => "start",
        Verb::Offline => "stop",
        Verb::Probe | Verb::LooksAlive | Verb::IsAlive => "monitor",
        Verb::Promote => "promote",
        Verb::Demote => "demote",
        Verb::Notify => "notify",
        Verb::MigrateTo => "migrate_to",
        Verb::MigrateFrom => "migrate_from",
        // In OCF 1.0, `reload` meant what `reload-agent` means now; in 1.1 it reloads the service's own files.
        Verb::Reload if metadata.is_some_and(|known| known.has_action("reload-agent")) => "reload-agent",
        Verb::Reload => "reload",
        Verb::Validate => "validate-all",
        Verb::Terminate | Verb::Reserve | Verb::Release | Verb::Control => return None,
    })
}
