//! `container`: a Podman container that runs in the resource's cgroup.
//!
//! `podman run` stays in the foreground and is supervised like any other program (`process::Program`), so it survives
//! the monitor, and its output and exit code are the container's. Podman is told not to create cgroups. The container's
//! processes therefore remain in the resource's cgroup, where the lease gate covers their sockets although they are in
//! another network namespace, and where they can be killed without Podman's help.

mod conntrack;
mod endpoint;
mod firewall;
mod health;
mod hosts;
mod leftovers;
mod limits;
mod listeners;
mod podman;
mod rules;
mod runtime;
mod spec;

use super::health_check::HealthCheckResource;
use super::params;
use super::process::{Children, Program};
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use firewall::Firewall;
use health::HealthCommand;
use limits::CgroupLimits;
use model::catalogue::CONTAINER;
use nonpoison::Mutex;
use podman::Podman;
use resource_api::message::MonitorEnvironment;
use resource_api::{Failure, FromMonitor, Instance, Outcome, ResourceId, TypeDescription, Verb};
use runtime::RuntimeCheck;
use spec::ContainerSpec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Part of the `online` deadline that is reserved for reporting a failure.
const START_MARGIN: Duration = Duration::from_secs(1);

/// Part of the `offline` deadline that is reserved for killing and removing the container.
const STOP_MARGIN: Duration = Duration::from_secs(5);

/// The interval between checks for the container's PID file during a start.
const START_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The time that `podman run` has to report the exit code after the container's main process has exited.
const EXIT_REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Serializes the starts, network repairs and removals of one container. The last two can outlast their call.
type ContainerLock = Arc<tokio::sync::Mutex<()>>;

/// The `container` resource type.
#[derive(Default)]
pub(super) struct Container {
    children: Children,
    /// The locks are kept here because a resource can be opened again while its container is being removed.
    locks: Mutex<BTreeMap<ResourceId, ContainerLock>>,
    runtime: RuntimeCheck,
}

impl ResourceType for Container {
    fn problem(&self) -> Option<String> {
        // Podman initializes its storage when it first runs, so it is left alone on a node without containers.
        let is_used = !self.locks.lock().is_empty();
        match podman::find_podman() {
            Ok(_) => is_used.then(|| self.runtime.problem()).flatten(),
            Err(missing) => Some(missing.text),
        }
    }

    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe(CONTAINER)
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let (spec, id) = (ContainerSpec::from_instance(instance)?, &instance.id);
        let mut program = Program::new(id, CONTAINER, context, &self.children, spec.stop_timeout);
        let limits = context.place.cgroup.as_ref().map(|dir| CgroupLimits::from_instance(instance, dir));
        let limits = limits.transpose()?.flatten();
        if let Some(limits) = &limits {
            let cgroup = Some(limits.dir.clone());
            program = program.with_cgroup_of(&MonitorEnvironment { cgroup, ..context.place.clone() });
        }
        let program = Arc::new(program);
        let podman = Podman::new(id, &context.place.run_dir);
        let health = spec.health.as_ref().map(|check| {
            let command =
                Arc::new(HealthCommand::new(podman.clone(), program.clone(), check.command.clone()));
            let pid_file = podman.pid_file();
            Arc::new(HealthCheckResource::embedded(
                Box::new(move |time_limit| Box::pin(command.clone().check(time_limit))),
                check.interval,
                check.timeout,
                check.failures,
                pid_file,
            ))
        });
        let lock = self.locks.lock().entry(id.clone()).or_default().clone();
        let (id, context) = (id.clone(), context.clone());
        Ok(Arc::new(ContainerResource { id, context, spec, limits, podman, program, health, lock }))
    }
}

struct ContainerResource {
    id: ResourceId,
    context: Arc<MonitorContext>,
    spec: ContainerSpec,
    limits: Option<CgroupLimits>,
    podman: Podman,
    program: Arc<Program>,
    health: Option<Arc<HealthCheckResource>>,
    lock: ContainerLock,
}

impl ContainerResource {
    /// Checks that this node has everything that a start requires.
    async fn validate(&self) -> Result<(), Outcome> {
        if self.context.place.cgroup.is_none() {
            let why = "containers require a writable cgroup v2 hierarchy; run the daemon as root from steadfast.service";
            return Err(Outcome::failed(Failure::NotInstalled, why));
        }
        self.limits.iter().try_for_each(CgroupLimits::enable_controllers)?;
        let declared = self.podman.image_volumes(&self.spec.image).await?;
        self.spec.check_image_volumes(&declared)
    }

    async fn online(&self, deadline: Duration) -> Result<(), Outcome> {
        let until = Instant::now() + deadline.saturating_sub(START_MARGIN.min(deadline / 2));
        let _lock = self.lock.lock().await;
        let mut kill_guard = None;
        if !self.program.check_running().is_success() {
            self.validate().await?;
            self.program.kill_leftovers().await?;
            self.remove().await?;
            self.limits.iter().try_for_each(CgroupLimits::apply)?;
            let host_name = self
                .spec
                .host_name
                .clone()
                .unwrap_or_else(|| hosts::default_host_name(&self.id, &self.context));
            let peers = hosts::peer_names(&self.id, &host_name, &self.context);
            let job = self.podman.prepare_run(&self.spec, &host_name, &peers)?;
            kill_guard = Some(self.program.kill_on_drop());
            let started = self.program.start(job).await;
            if !started.is_success() {
                return Err(started);
            }
        }
        let ready = async {
            let timed_out =
                || failed("Podman did not start the container in time").with_output(&self.program.log_tail());
            timeout_at(until, self.wait_until_running()).await.map_err(|_| timed_out())??;
            hosts::update_group(&self.id, &self.context);
            if let Some(endpoint) = self.podman.endpoint().await {
                self.firewall_of(&endpoint).record_rules().await;
                conntrack::delete_stale_entries(endpoint.address, &self.spec.ports).await;
            }
            let Some(health) = &self.health else { return Ok(()) };
            health.wait_for_success(until.saturating_duration_since(Instant::now())).await.map_err(unhealthy)
        };
        tokio::select! {
            biased;
            exit = self.program.changed() => return Err(exited_during_start(&exit)),
            ready = ready => ready?,
        }
        if let Some(guard) = kill_guard {
            guard.disarm();
        }
        Ok(())
    }

    async fn reload(&self, request: &Request) -> Outcome {
        super::process::reload::reload(request, &self.program, self.container_process()).await
    }

    /// The container's main process, if it is running.
    fn container_process(&self) -> Option<process::WatchedProcess> {
        let pid = self.podman.container_pid().filter(|pid| self.program.members().contains(pid))?;
        process::WatchedProcess::from_identity(process::ProcessIdentity::from_pid(pid)?)
    }

    /// Waits until the container has exited. `podman run` does not notice that if conmon was killed before.
    async fn wait_for_exit(&self) -> Outcome {
        let unreported = async {
            if !self.is_running() {
                return std::future::pending().await;
            }
            if let Some(main) = self.container_process() {
                let _ = main.wait_for_exit().await;
            }
            sleep(EXIT_REPORT_TIMEOUT).await;
            Outcome { text: "the container has exited".to_owned(), ..Outcome::not_running() }
                .with_output(&self.program.log_tail())
        };
        tokio::select! {
            biased;
            exit = self.program.changed() => exit,
            exit = unreported => exit,
        }
    }

    /// Waits until the container runs, and verifies that it is behind the gate.
    async fn wait_until_running(&self) -> Result<(), Outcome> {
        loop {
            if let Some(pid) = self.podman.container_pid()
                && self.podman.inspect_running().await
            {
                if self.program.try_members().map_err(|error| failed(&error.to_string()))?.contains(&pid) {
                    return Ok(());
                }
                if process::ProcessIdentity::from_pid(pid).is_some() {
                    self.remove().await?;
                    return Err(failed(
                        "the container runtime moved the container out of the resource's cgroup, where the lease gate \
                         does not cover it; install crun and make it the `runtime` in containers.conf",
                    ));
                }
            }
            sleep(START_POLL_INTERVAL).await;
        }
    }

    /// Stops the container through Podman, which sends the image's stop signal to the main process only.
    async fn offline(&self, deadline: Duration) -> Result<(), Outcome> {
        let _lock = self.lock.lock().await;
        if let Some(main) = self.program.main_process() {
            let margin = STOP_MARGIN.min(deadline / 2);
            let grace = self.spec.stop_timeout.min(deadline - margin);
            let stop = async {
                // The PID file is written once the network is set up. Podman cannot undo an interrupted setup.
                while self.podman.container_pid().is_none() {
                    sleep(START_POLL_INTERVAL).await;
                }
                self.podman.stop(grace).await;
                std::future::pending::<()>().await;
            };
            tokio::select! {
                _ = main.wait_for_exit() => {}
                _ = tokio::time::timeout(grace + margin / 2, stop) => {}
            }
        }
        let killed = self.program.kill().await;
        if !killed.is_success() {
            return Err(killed);
        }
        // A broken Podman must not make the stop fail on a node where it has never started the container.
        self.remove().await.or_else(|why| if self.podman.was_created() { Err(why) } else { Ok(()) })
    }

    /// Removes the container, and its names from the other containers of the group.
    async fn remove(&self) -> Result<(), Outcome> {
        self.podman.remove(&self.spec.ports).await.inspect(|()| hosts::update_group(&self.id, &self.context))
    }

    /// Removes a dead container without delaying the current call. A failure is reported by the next start or stop.
    fn remove_in_background(self: Arc<Self>) {
        if self.podman.is_removed() {
            return;
        }
        scheduling::spawn(async move {
            let _lock = self.lock.lock().await;
            if self.program.try_members().is_ok_and(|members| members.is_empty())
                && let Err(why) = self.remove().await
            {
                tracing::warn!(%why, "could not remove a stopped container");
            }
        });
    }

    fn firewall_of<'a>(&'a self, endpoint: &'a endpoint::Endpoint) -> Firewall<'a> {
        Firewall { podman: &self.podman, endpoint, has_ports: !self.spec.ports.is_empty() }
    }

    fn is_running(&self) -> bool {
        self.program.check_running().is_success() && self.podman.container_pid().is_some()
    }

    /// Restores the firewall rules of the container, and the names in its group.
    async fn repair_network(self: Arc<Self>) -> Result<(), Outcome> {
        let _lock = self.lock.lock().await;
        if !self.is_running() {
            return Ok(());
        }
        let Some(endpoint) = self.podman.endpoint().await else { return Ok(()) };
        hosts::update_group(&self.id, &self.context);
        if self.firewall_of(&endpoint).repair().await? {
            conntrack::delete_stale_entries(endpoint.address, &self.spec.ports).await;
            self.context.send(FromMonitor::NetworkRepaired { id: self.id.clone() });
        }
        Ok(())
    }

    async fn check_health(self: Arc<Self>, request: Request) -> Outcome {
        // Podman cannot undo an interrupted network setup, so the repair continues if the check is cancelled.
        let repaired = scheduling::spawn(self.clone().repair_network()).await;
        let outcome = match (repaired, &self.health) {
            _ if !self.is_running() => return self.program.check_running(),
            (Ok(Err(why)), _) => why,
            (_, Some(health)) => unhealthy(health.clone().call(request).await),
            (_, None) => Outcome::running(),
        };
        match self.find_closed_port().await {
            Some(reason) if outcome.is_success() => outcome.with_degradation(&reason),
            _ => outcome,
        }
    }

    async fn find_closed_port(&self) -> Option<String> {
        let (pid, ports) = (self.podman.container_pid()?, self.spec.ports.clone());
        scheduling::spawn_blocking(move || listeners::find_closed_port(pid, &ports)).await.ok()?
    }

    /// Adds a limit that the container has reached to a failure.
    fn explain(&self, outcome: Outcome) -> Outcome {
        self.limits.iter().fold(outcome, |outcome, limits| limits.explain(outcome))
    }

    async fn handle_request(self: Arc<Self>, request: Request) -> Outcome {
        let result = match request.verb {
            Verb::Validate => match self.validate().await {
                Ok(()) => self.spec.check_host_paths().await,
                invalid => invalid,
            },
            Verb::Online => self.online(request.deadline).await.map_err(|why| self.explain(why)),
            Verb::Offline => self.offline(request.deadline).await,
            Verb::LooksAlive | Verb::IsAlive => {
                return self.explain(self.clone().check_health(request).await);
            }
            Verb::Probe | Verb::Terminate => {
                let outcome = if request.verb == Verb::Probe {
                    self.program.probe()
                } else {
                    self.program.kill().await
                };
                // After a power failure, Podman still has the container's record, with its environment.
                if self.program.main_process().is_none() {
                    self.remove_in_background();
                }
                return outcome;
            }
            Verb::Reload => return self.reload(&request).await,
            other => return unimplemented(other),
        };
        result.err().unwrap_or_else(Outcome::done)
    }
}

impl Resource for ContainerResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(self.handle_request(request))
    }

    fn kill_processes(self: Arc<Self>) -> Future<()> {
        Box::pin(async move { drop(self.program.kill_leftovers().await) })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move {
            let Some(health) = self.health.clone() else { return self.explain(self.wait_for_exit().await) };
            let outcome = tokio::select! {
                biased;
                exit = self.wait_for_exit() => exit,
                verdict = health.changed() => unhealthy(verdict),
            };
            self.explain(outcome)
        })
    }
}

fn failed(text: &str) -> Outcome {
    Outcome::failed(Failure::Generic, text)
}

fn exited_during_start(exit: &Outcome) -> Outcome {
    failed(&format!("the container did not start: {}", exit.text)).with_output(&exit.output)
}

/// Names the health check as the cause of a failure. A success is returned unchanged.
fn unhealthy(outcome: Outcome) -> Outcome {
    match outcome.is_success() {
        true => outcome,
        false => Outcome { text: format!("`health_command` failed: {}", outcome.text), ..outcome },
    }
}
