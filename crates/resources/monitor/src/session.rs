//! The session with the daemon: reads its messages, dispatches them to resources, and writes the responses.

use crate::deadlines::{self, Deadlines, StopPlan};
use crate::inbox::Inbox;
use crate::kind::{MonitorContext, Request};
use crate::outbox::Outbox;
use crate::resource::{self, ResourceCommand};
use crate::types::Registry;
use model::{GroupName, ResourceName, TypeName};
use resource_api::frame;
use resource_api::message::{Hello, MonitorEnvironment};
use resource_api::{Failure, FromMonitor, Instance, Outcome, ResourceId, ToMonitor, Verb};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// Serves the daemon on this socket until it disconnects or sends `Quit`.
pub async fn serve(socket: UnixStream, types: Registry) -> io::Result<()> {
    let (reader, writer) = socket.into_split();
    let mut inbox = Inbox::new(reader);
    let outbox = Arc::new(Outbox::default());
    let writing = scheduling::spawn(write_messages(writer, outbox.clone()));
    let ours = Hello::current(concat!("steadfast ", env!("CARGO_PKG_VERSION")));
    outbox.push(FromMonitor::Hello { hello: ours.clone() });
    let Some(first) = inbox.next().await? else { return Ok(()) };
    let ToMonitor::Hello { hello, place } = first else {
        return Err(io::Error::other("the first message from the daemon was not a handshake"));
    };
    if ours.newest_common(&hello).is_none() {
        let message = format!(
            "the daemon ({}) supports monitor protocol versions {} to {}, but this monitor supports {} to {}",
            hello.software, hello.oldest, hello.newest, ours.oldest, ours.newest
        );
        return Err(io::Error::other(message));
    }
    let mut resources = ResourceTable::new(types, place, outbox);
    let ended = resources.serve(&mut inbox).await;
    if !matches!(ended, Ok(SessionEnd::Quit)) {
        // The daemon is gone and may restart. Keep enforcing the deadlines meanwhile.
        resources.enforce_remaining_deadlines().await;
    }
    // Flush the pending responses. Resources keep running.
    drop(resources);
    let _ = tokio::time::timeout(Duration::from_secs(1), writing).await;
    ended.map(|_| ())
}

/// The reason why a session ended.
enum SessionEnd {
    /// The daemon sent `Quit`.
    Quit,
    /// The daemon closed the socket.
    Disconnected,
}

/// The resources of this monitor.
struct ResourceTable {
    types: Arc<Registry>,
    context: Arc<MonitorContext>,
    open: BTreeMap<ResourceId, mpsc::UnboundedSender<ResourceCommand>>,
    /// The resource of each recent call, so that the call can be cancelled.
    calls: BTreeMap<u64, ResourceId>,
    deadlines: Deadlines,
    /// The task that stops each expired group.
    expiry_stops: BTreeMap<GroupName, AbortHandle>,
}

/// How long an expiry is deferred while the daemon is still writing a backlog of messages, which may hold a renewal.
const BACKLOG_TIMEOUT: Duration = Duration::from_millis(50);

/// The number of most recent calls that can be cancelled. Older calls run until they finish or time out.
const CALLS_MAX: usize = 10_000;

impl ResourceTable {
    fn new(types: Registry, place: MonitorEnvironment, outbox: Arc<Outbox>) -> Self {
        let deadlines = Deadlines::new(&place.run_dir);
        let context = Arc::new(MonitorContext::new(place, outbox));
        let (open, calls, expiry_stops) = Default::default();
        Self { types: Arc::new(types), context, open, calls, deadlines, expiry_stops }
    }

    /// Handles messages from the daemon, and stops groups whose deadline has passed.
    async fn serve(&mut self, inbox: &mut Inbox) -> io::Result<SessionEnd> {
        let mut poll = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        loop {
            tokio::select! {
                biased;
                () = &mut poll, if !self.deadlines.is_empty() => {}
                message = inbox.next() => {
                    let Some(message) = message? else { return Ok(SessionEnd::Disconnected) };
                    let sets_deadline = matches!(message, ToMonitor::Lease { .. } | ToMonitor::Renew { .. } | ToMonitor::RenewAll { .. });
                    if let ToMonitor::Call { id, verb, .. } = &message
                        && !verb.is_read_only()
                        && self.deadlines.has_passed(&id.group, deadlines::now())
                    {
                        self.enforce_deadlines(inbox, Some(&id.group)).await?;
                    }
                    // The next daemon may already have found the resource stopped, and released its group.
                    if matches!(&message, ToMonitor::Call { verb, .. } if needs_lease(*verb)) && inbox.is_daemon_gone() {
                        continue;
                    }
                    if !self.handle_message(message) {
                        return Ok(SessionEnd::Quit);
                    }
                    if !sets_deadline {
                        continue;
                    }
                }
            }
            self.enforce_deadlines(inbox, None).await?;
            poll.as_mut().reset(Instant::now() + self.deadlines.poll_delay());
        }
    }

    /// Stops and reports the groups whose deadline has passed, unless a queued renewal extends it. That is safe: the
    /// daemon renews only an ownership that has been under a valid lease without a gap.
    async fn enforce_deadlines(&mut self, inbox: &mut Inbox, called: Option<&GroupName>) -> io::Result<()> {
        // Read the clock first. A stall after the socket was read would otherwise hide the renewals of that time.
        let now = deadlines::now();
        if !self.deadlines.is_any_due(now, called) {
            return Ok(());
        }
        let limit = Instant::now() + BACKLOG_TIMEOUT;
        let mut has_backlog = inbox.read_queued()?;
        loop {
            for message in inbox.take_urgent()? {
                self.handle_message(message);
            }
            if !(has_backlog && self.deadlines.is_any_due(now, called)) {
                break;
            }
            has_backlog = inbox.read_until(limit).await?;
        }
        for passed in self.deadlines.take_expired(now, called) {
            let group = passed.0.clone();
            self.context.send(FromMonitor::Expired { group: group.clone(), at_boot_ns: deadlines::now_ns() });
            let task = scheduling::spawn(self.stop_group(passed));
            self.expiry_stops.insert(group, task.abort_handle());
        }
        Ok(())
    }

    /// Keeps the stop of an expired group from reaching resources that start under a later lease.
    fn end_expiry_stop(&mut self, group: &GroupName) {
        if let Some(task) = self.expiry_stops.remove(group) {
            task.abort();
        }
    }

    /// Runs without a daemon until the last deadline has passed and its group is stopped.
    async fn enforce_remaining_deadlines(&mut self) {
        // The next monitor runs the health checks; this one must not react to the changes that it makes.
        for resource in self.open.values() {
            let _ = resource.send(ResourceCommand::Watch(false));
            let _ = resource.send(ResourceCommand::DropQueuedStarts);
        }
        while !self.deadlines.is_empty() {
            tokio::time::sleep(self.deadlines.poll_delay()).await;
            let stopping =
                self.deadlines.take_expired_as_orphan().into_iter().map(|passed| self.stop_group(passed));
            spawn_and_join(stopping.collect()).await;
        }
    }

    /// Stops a group whose deadline has passed: kills the processes that get no grace period, then stops every resource,
    /// gracefully at first and then by force.
    fn stop_group(&self, (group, plan): deadlines::ExpiredGroup) -> impl Future<Output = ()> + use<> {
        tracing::warn!(%group, "the lease has expired; stopping the group");
        let sender_of =
            |resource: ResourceName| self.open.get(&ResourceId { group: group.clone(), resource }).cloned();
        let layers: Vec<Vec<mpsc::UnboundedSender<ResourceCommand>>> =
            plan.stops.into_iter().map(|layer| layer.into_iter().filter_map(sender_of).collect()).collect();
        let until = Instant::now() + deadlines::GRACEFUL_STOP_TIMEOUT;
        // Send these now, so that they precede a graceful stop that the daemon requests.
        let mut killed = Vec::new();
        for resource in plan.kills.into_iter().filter_map(sender_of) {
            let (done, is_done) = oneshot::channel();
            let _ = resource.send(ResourceCommand::Kill(until, done));
            killed.push(is_done);
        }
        async move {
            for is_done in killed {
                let _ = is_done.await;
            }
            for layer in layers {
                let mut ended = Vec::new();
                for resource in layer {
                    let (done, is_done) = oneshot::channel();
                    let _ = resource.send(ResourceCommand::LeaseExpired(until, done));
                    ended.push(is_done);
                }
                for is_done in ended {
                    // A resource whose task has exited has nothing left to stop.
                    let _ = is_done.await;
                }
            }
        }
    }

    /// Handles one message. Returns `false` if the session is over.
    fn handle_message(&mut self, message: ToMonitor) -> bool {
        match message {
            ToMonitor::Hello { .. } => {}
            ToMonitor::Quit => return false,
            ToMonitor::Ping { nonce } => self.context.send(FromMonitor::Pong { nonce }),
            ToMonitor::List => {
                let (types, context) = (self.types.clone(), self.context.clone());
                // Listing reads the agent directories, which may take a few milliseconds.
                scheduling::spawn_blocking(move || context.send(FromMonitor::Types { types: types.list() }));
            }
            ToMonitor::Describe { kind } => self.describe(kind),
            ToMonitor::Open { instance } => self.open_resource(instance),
            ToMonitor::Close { id } => {
                self.send_command(&id, ResourceCommand::Forget);
                self.open.remove(&id);
                self.deadlines.record_removal(&id);
                self.context.cluster_facts().notes.remove_resource(&id);
                self.context.cluster_facts().agent_names.remove(&id);
            }
            ToMonitor::Note { note } => {
                // A note beyond the limit here was also beyond the limit of the monitor that sent it.
                let _ = self.context.cluster_facts().notes.apply(note);
                self.context.note_received.notify_waiters();
            }
            ToMonitor::Cluster { cluster } => self.context.set_cluster(cluster),
            ToMonitor::Lease { group, until_boot_ns, stops, kills } => {
                self.end_expiry_stop(&group);
                self.deadlines.set_lease(group, until_boot_ns, StopPlan { kills, stops });
            }
            ToMonitor::Renew { groups, until_boot_ns } => self.deadlines.renew(&groups, until_boot_ns),
            ToMonitor::RenewAll { until_boot_ns } => self.deadlines.renew_all(until_boot_ns),
            ToMonitor::Unlease { group } => {
                self.end_expiry_stop(&group);
                self.deadlines.remove_lease(&group);
            }
            ToMonitor::Watch { id, on } => self.send_command(&id, ResourceCommand::Watch(on)),
            ToMonitor::Cancel { call } => {
                if let Some(id) = self.calls.remove(&call) {
                    self.send_command(&id, ResourceCommand::Cancel(call));
                }
            }
            ToMonitor::Call { call, id, verb, deadline_ms, arguments } => {
                let deadline = Duration::from_millis(deadline_ms);
                self.call(call, &id, Request { verb, deadline, arguments });
            }
        }
        true
    }

    /// Describes a type in the background and sends the result.
    fn describe(&self, kind: TypeName) {
        let (types, context) = (self.types.clone(), self.context.clone());
        scheduling::spawn(async move {
            let described = match types.find(&kind) {
                Some(found) => found.describe().await,
                None => Err(types.unavailable_reason(&kind)),
            };
            let (description, reason) =
                described.map_or_else(|why| (None, why), |description| (Some(description), String::new()));
            context.send(FromMonitor::Described { kind, description, reason });
        });
    }

    /// Passes a call to its resource. Fails it if the resource is not open, or would start after its lease has expired.
    fn call(&mut self, call: u64, id: &ResourceId, request: Request) {
        let outcome = if needs_lease(request.verb) && self.deadlines.has_expired(&id.group) {
            Outcome::failed(Failure::Cancelled, format!("the lease of group {} has expired", id.group))
        } else if self.open.contains_key(id) {
            self.calls.insert(call, id.clone());
            if self.calls.len() > CALLS_MAX {
                self.calls.pop_first();
            }
            self.send_command(id, ResourceCommand::Call(call, request));
            return;
        } else {
            Outcome::failed(Failure::Undefined, format!("{id} was not opened"))
        };
        self.context.send(FromMonitor::Answer { call, outcome, took_us: 0 });
    }

    fn open_resource(&mut self, instance: Instance) {
        let id = instance.id.clone();
        self.context.cluster_facts().agent_names.insert(id.clone(), instance.agent_name());
        let found = self.types.find(&instance.kind);
        let resource = match found {
            Some(kind) => (kind.open(&instance, &self.context)).map(|resource| {
                crate::types::reserved_address::add_guard(resource, &instance, &self.context)
            }),
            None => {
                Err(Outcome::failed(Failure::NotInstalled, self.types.unavailable_reason(&instance.kind)))
            }
        };
        match self.open.get(&id) {
            Some(known) => {
                let _ = known.send(ResourceCommand::Update(Box::new(instance), resource));
            }
            None => {
                let (sender, receiver) = mpsc::unbounded_channel();
                scheduling::spawn(resource::run_resource(instance, resource, self.context.clone(), receiver));
                if self.deadlines.has_stopped(&id) {
                    // The lease overtook this message, so the stop of the group did not reach the resource.
                    let until = Instant::now() + deadlines::GRACEFUL_STOP_TIMEOUT;
                    let _ = sender.send(ResourceCommand::LeaseExpired(until, oneshot::channel().0));
                }
                self.open.insert(id, sender);
            }
        }
    }

    fn send_command(&self, id: &ResourceId, order: ResourceCommand) {
        if let Some(resource) = self.open.get(id) {
            let _ = resource.send(order);
        }
    }
}

/// Whether a verb makes a resource active. It is refused after the deadline of its group, and after the daemon's exit.
pub(crate) fn needs_lease(verb: Verb) -> bool {
    matches!(verb, Verb::Online | Verb::Promote | Verb::MigrateTo | Verb::MigrateFrom)
}

/// Runs all futures concurrently and waits for them.
async fn spawn_and_join(futures: Vec<impl Future<Output = ()> + Send + 'static>) {
    let tasks: Vec<_> = futures.into_iter().map(scheduling::spawn).collect();
    for task in tasks {
        // Ignore a panic: the task has stopped what it could.
        let _ = task.await;
    }
}

/// Writes queued messages until the outbox is closed and empty, or the socket fails.
async fn write_messages(mut writer: OwnedWriteHalf, outbox: Arc<Outbox>) {
    while let Some(message) = outbox.next().await {
        let Ok(bytes) = frame::encode(&message) else {
            tracing::error!("dropped a message to the daemon because it exceeds the size limit");
            continue;
        };
        if writer.write_all(&bytes).await.is_err() {
            return;
        }
    }
}
