//! `postgresql`: a database with one primary and streaming replicas, run with the distribution's own programs.
//!
//! The resource is online as soon as its *supervision loop* runs, which may then wait for a primary, clone for hours or
//! restart the server. The loop runs only while the daemon watches the resource, so a monitor that has lost its daemon
//! changes nothing. Crate `replica-supervision` makes the decisions, and `driver` executes them with these modules, which
//! form no cycle:
//!
//! * `spec`, `user_config`, `host`, `preflight`: the parameters, and the installation on this node.
//! * `data_dir`, `control_data`, `timelines`, `pid_file`, `files`: the data directory. `linked_dirs`: its tablespaces and
//!   WAL directory. `start_guard`: starts by others.
//! * `config`, `access`, `certificate`, `generated`: the generated files. `minimums`: settings that are too low.
//! * `server`, `children`, `connection`: the server's processes, and queries to it. `start`, `shutdown`, `role_file`.
//! * `standby`, `replay`, `promotion`, `primary`, `commits`: the roles. `source`: a primary outside the cluster.
//!   `received_end`: how far a stopped standby must replay.
//! * `clone`, `repair`, `copy`, `remote`: copies of the primary's data. `restore`: a restored backup.
//! * `flush_watch`, `probe`: the observations beside the loop, of the disk and of new connections.
//! * `upkeep`: the periodic maintenance. It consists of `roles`, `slots`, `logical_slots`, `physical_slots`, `tls`,
//!   `checkpoints`, `switchover`, `archive` with `archive_files` and `archive_check`, `rollout` and `risks`.
//! * `attributes`: the announcements to the other instances. `names`, `attempt`: shared definitions.

mod access;
mod archive;
mod archive_check;
mod archive_files;
mod certificate;
mod checkpoints;
mod children;
mod clone;
mod commits;
mod config;
mod connection;
mod control_data;
mod copy;
mod data_dir;
mod driver;
mod files;
mod flush_watch;
mod generated;
mod host;
mod linked_dirs;
mod logical_slots;
mod minimums;
mod names;
mod operation;
mod physical_slots;
mod pid_file;
mod preflight;
mod primary;
mod probe;
mod promotion;
mod received_end;
mod remote;
mod repair;
mod replay;
mod restore;
mod risks;
mod role_file;
mod roles;
mod rollout;
mod server;
mod short_segments;
mod shutdown;
mod slots;
mod source;
mod spec;
mod standby;
mod start;
mod start_guard;
mod switchover;
mod timelines;
mod tls;
mod upkeep;
mod user_config;

use super::params;
use super::process::{Children, Program};
use super::record_channel::RecordChannel;
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use driver::{Driver, Watches};
use host::Host;
use model::catalogue::POSTGRESQL;
use nonpoison::Mutex;
use operation::{OperationResult, failed};
use resource_api::replication::{Peer, ReplicationView};
use resource_api::{CallVerdict, Instance, Outcome, ResourceId, Role, TypeDescription, Verb};
use role_file::RoleFile;
use server::Server;
use spec::Spec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A server is hung if this many connections in a row time out. The total is below the deadline of a health check.
const HEALTH_CHECK_ATTEMPTS: u32 = 3;
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// A process that remains for this long after SIGKILL is blocked in the kernel.
const BLOCKED_PROCESS_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval at which a stalled primary looks for a successor.
const STALL_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The `postgresql` resource type.
#[derive(Default)]
pub(super) struct Postgresql {
    children: Children,
    /// Kept here because a resource is opened again whenever its parameters change.
    shared: Mutex<BTreeMap<ResourceId, Arc<Shared>>>,
}

#[derive(Default)]
struct Shared {
    /// Locked for each step of the loop and for each role change; `None` while the resource is offline.
    instance: tokio::sync::Mutex<Option<Driver>>,
    /// The failure that the loop or a health check has found.
    failure: Mutex<Option<Outcome>>,
    watches: Arc<Watches>,
}

impl ResourceType for Postgresql {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe(POSTGRESQL)
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let mut all = self.shared.lock();
        Ok(Arc::new(Database {
            spec: Arc::new(Spec::from_instance(instance)?),
            program: Arc::new(Program::new(
                &instance.id,
                POSTGRESQL,
                context,
                &self.children,
                Duration::ZERO,
            )),
            role: RoleFile::new(context, &instance.id),
            context: context.clone(),
            shared: all.entry(instance.id.clone()).or_default().clone(),
        }))
    }
}

struct Database {
    spec: Arc<Spec>,
    program: Arc<Program>,
    role: RoleFile,
    context: Arc<MonitorContext>,
    shared: Arc<Shared>,
}

impl Database {
    async fn handle_request(&self, request: Request) -> OperationResult<Outcome> {
        match request.verb {
            Verb::Validate if request.arguments.contains_key(Verb::CANDIDATE_ARGUMENT) => {
                preflight::check_candidate(&self.spec, &Host::resolve(&self.spec, &self.context).await?)
                    .await?;
            }
            Verb::Validate => self.validate_node().await.map(drop)?,
            Verb::Probe => return Ok(self.current_state()),
            Verb::LooksAlive | Verb::IsAlive => return Ok(self.check_health().await),
            Verb::Online if self.role.read()?.is_some() => return Ok(self.current_state()),
            Verb::Online => {
                self.validate_node().await?;
                self.role.write(Role::Replica)?;
            }
            Verb::Offline => return Ok(self.stop_instance(Some(request.deadline)).await),
            Verb::Terminate => return Ok(self.stop_instance(None).await),
            Verb::Promote | Verb::Demote => {
                let mut slot = self.shared.instance.lock().await;
                let instance = self.supervised(&mut slot).await?;
                match request.verb {
                    Verb::Promote => instance.promote_server().await?,
                    _ => instance.demote_server(request.deadline).await?,
                }
            }
            other => return Err(unimplemented(other)),
        }
        Ok(Outcome::done())
    }

    async fn validate_node(&self) -> OperationResult<Host> {
        let host = Host::resolve(&self.spec, &self.context).await?;
        preflight::check_node(&self.spec, &host, &self.program).await?;
        Ok(host)
    }

    /// The instance in `slot`, with the current parameters. It is created on first use, also after a monitor restart.
    async fn supervised<'s>(&self, slot: &'s mut Option<Driver>) -> OperationResult<&'s mut Driver> {
        if self.role.read()?.is_none() {
            return Err(Outcome::not_running());
        }
        let instance = match slot {
            Some(instance) => instance,
            None => {
                let host = Host::resolve(&self.spec, &self.context).await?;
                let server = Server::new(self.spec.clone(), host, self.program.clone(), self.context.clone());
                let channel = RecordChannel::new(&self.spec.id, &self.context);
                slot.insert(Driver::new(server, channel, self.role.clone(), self.shared.watches.clone())?)
            }
        };
        instance.set_spec(&self.spec);
        Ok(instance)
    }

    fn recorded_failure(&self) -> std::sync::MutexGuard<'_, Option<Outcome>> {
        self.shared.failure.lock()
    }

    /// The loop decides whether an exit of the server is a failure, unless no loop has run in this monitor.
    fn current_state(&self) -> Outcome {
        let role = match self.role.read() {
            Ok(role) => role,
            Err(failure) => return failure,
        };
        let Some(role) = role else {
            let found = self.program.probe();
            return match found.verdict {
                CallVerdict::NotRunning => found,
                _ if children::are_all_killed(&self.program) => Outcome::not_running(),
                _ if found.is_success() => failed("the server was not stopped completely"),
                _ => found,
            };
        };
        let is_unsupervised = self.shared.instance.try_lock().is_ok_and(|slot| slot.is_none());
        let server = self.program.check_running();
        match self.recorded_failure().clone() {
            Some(failure) => failure,
            None if is_unsupervised && role == Role::Primary && !server.is_success() => server,
            None => Outcome::new(CallVerdict::Running { role }),
        }
    }

    /// Any response to a new connection, even a refusal, shows that the server is alive.
    async fn check_health(&self) -> Outcome {
        let socket = host::socket_path(&host::files_dir(&self.spec.id, &self.context), self.spec.port);
        for _ in 0..HEALTH_CHECK_ATTEMPTS {
            let connecting = connection::Connection::open(&socket, &self.spec.user, false);
            if let Ok(result) = tokio::time::timeout(HEALTH_CHECK_TIMEOUT, connecting).await {
                let refusal = result.err().filter(|error| !error.is_transient() && !error.is_overload());
                *self.shared.watches.refusal.lock() = refusal.map(|error| {
                    format!("the cluster could not manage the server after a restart, because it refuses new connections: {error}")
                });
                return self.current_state();
            }
        }
        let waited = model::HumanDuration(HEALTH_CHECK_TIMEOUT * HEALTH_CHECK_ATTEMPTS);
        let text = format!("the server has not responded to a connection for {waited}");
        self.recorded_failure().insert(failed(text)).clone()
    }

    /// Stops the server gracefully within `deadline`, or kills it.
    async fn stop_instance(&self, deadline: Option<Duration>) -> Outcome {
        let removed = self.role.remove();
        self.context.set_streaming(&self.spec.id.group, false);
        // A server that has failed is hung or gone, and waiting for it would delay the failover.
        let has_failed = self.recorded_failure().is_some();
        if let Some(deadline) = deadline.filter(|_| !has_failed) {
            let host =
                self.shared.instance.try_lock().ok().and_then(|slot| Some(slot.as_ref()?.host().clone()));
            shutdown::shut_down(&self.program, host.as_ref(), deadline).await;
        }
        // This also ends a clone, which holds the lock. The last step of the loop may start another process.
        drop(self.kill_server().await);
        let instance = self.shared.instance.lock().await.take();
        let outcome = self.kill_server().await;
        if let Some(instance) = instance {
            instance.clean_up().await;
        }
        *self.recorded_failure() = None;
        removed.err().filter(|_| outcome.is_success()).unwrap_or(outcome)
    }

    /// A killed process that waits for a hung disk can acknowledge nothing more, and no other node uses that disk. It
    /// therefore does not delay a failover. The next start on this node waits for it.
    async fn kill_server(&self) -> Outcome {
        let blocked = async {
            loop {
                tokio::time::sleep(BLOCKED_PROCESS_TIMEOUT).await;
                if children::are_all_killed(&self.program) {
                    return Outcome::done();
                }
            }
        };
        tokio::select! { biased; outcome = self.program.kill() => outcome, outcome = blocked => outcome }
    }

    /// Returns the failure once a primary cannot flush its WAL or has lost files, provided that a replica can take over.
    /// A replica fails if it has lost files, because it would go on confirming commits.
    async fn wait_for_disk_failure(&self) -> Outcome {
        let flush = &self.shared.watches.flush;
        let may_fail = |view: &ReplicationView| {
            let is_successor = |peer: &Peer| peer.is_up && view.record.in_sync.contains(&peer.id);
            match self.role.read() {
                _ if view.is_frozen => false,
                Ok(Some(Role::Primary)) => view.is_primary() && view.peers.iter().any(is_successor),
                _ => flush.has_missing_file(),
            }
        };
        loop {
            if let Some(problem) = flush.find_problem(&self.spec.data_dir, self.spec.flush_timeout)
                && self
                    .context
                    .cluster_facts()
                    .cluster
                    .replication
                    .get(&self.spec.id.group)
                    .is_some_and(may_fail)
            {
                return failed(problem);
            }
            let remaining = self.spec.flush_timeout.saturating_sub(flush.stall_duration());
            tokio::time::sleep(remaining.clamp(STALL_POLL_INTERVAL, flush_watch::PROBE_INTERVAL)).await;
        }
    }

    /// Supervises the instance until it fails.
    async fn supervise_instance(&self) -> Outcome {
        // Nothing was observed while the daemon did not watch the resource.
        self.shared.watches.flush.forget_evidence();
        self.shared.watches.probe.forget_results();
        let failure = tokio::select! {
            failure = self.run_loop() => failure,
            failure = self.wait_for_disk_failure() => failure,
            never = self.shared.watches.flush.probe_disk() => match never {},
            never = self.shared.watches.probe.probe_databases() => match never {},
        };
        self.recorded_failure().insert(failure).clone()
    }

    async fn run_loop(&self) -> Outcome {
        loop {
            let mut slot = self.shared.instance.lock().await;
            let step = match self.supervised(&mut slot).await {
                Ok(instance) => instance.run_step().await,
                Err(outcome) => Err(outcome),
            };
            drop(slot);
            match step {
                Ok(pause) => pause.await,
                Err(_) if self.role.read() == Ok(None) => return std::future::pending().await,
                Err(failure) => return failure,
            }
        }
    }
}

impl Resource for Database {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.handle_request(request).await.unwrap_or_else(|failure| failure) })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move { self.supervise_instance().await })
    }
}
