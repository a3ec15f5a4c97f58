//! The main loop: a single thread that owns all state and never calls the library.

use crate::hosted_resource::{HostedResource, Request};
use crate::library::{LoadError, NativeType, Plugin};
use crate::wire::Writer;
use crate::worker::Completion;
use model::TypeName;
use resource_api::abi::exit;
use resource_api::message::{LoadStage, MonitorEnvironment, NoticedBy, TypeAvailability};
use resource_api::{Failure, FromMonitor, Instance, Outcome, ResourceId, ToMonitor, Verb};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

/// An input to the main loop.
pub(crate) enum Event {
    /// A message from the daemon.
    Message(ToMonitor),
    /// The daemon closed the connection (`None`), or reading or decoding failed with this error.
    Disconnected(Option<String>),
    /// The result of loading the library.
    Loaded(Result<Plugin, LoadError>),
    /// A call into the library returned.
    Done(Completion),
    /// The library reported a resource failure through the `failed` callback.
    Failed { group: String, name: String, why: String },
}

/// The time allowed for loading the library and running its startup function. Slow initialization belongs in
/// `online`, which has its own deadline.
pub(crate) const LOAD_TIMEOUT: Duration = Duration::from_secs(30);

/// The wakeup interval when no deadline or health check is pending.
const IDLE_WAKEUP_INTERVAL: Duration = Duration::from_secs(3600);

/// A request to exit the process with this exit code.
pub(crate) struct Exit(pub(crate) u8);

/// The context that all resources of the host share.
pub(crate) struct HostContext {
    pub(crate) environment: MonitorEnvironment,
    pub(crate) events: Sender<Event>,
    writer: Writer,
}

impl HostContext {
    pub(crate) fn send(&mut self, message: &FromMonitor) {
        self.writer.send(message);
    }

    pub(crate) fn respond(&mut self, call: u64, outcome: Outcome, took: Duration) {
        let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.send(&FromMonitor::Answer { call, outcome, took_us });
    }
}

pub(crate) struct MainLoop {
    library: PathBuf,
    context: HostContext,
    /// `None` until the library is loaded.
    plugin: Option<Plugin>,
    /// The timeout for loading the library, and the resulting deadline.
    load_timeout: Duration,
    load_deadline: Instant,
    /// Messages received before the library was loaded.
    deferred: Vec<ToMonitor>,
    resources: BTreeMap<ResourceId, HostedResource>,
}

impl MainLoop {
    pub(crate) fn new(
        library: PathBuf,
        place: MonitorEnvironment,
        writer: Writer,
        events: Sender<Event>,
        load_max: Duration,
    ) -> Self {
        Self {
            library,
            context: HostContext { environment: place, events, writer },
            plugin: None,
            load_timeout: load_max,
            load_deadline: Instant::now() + load_max,
            deferred: Vec::new(),
            resources: BTreeMap::new(),
        }
    }

    /// Runs until the process must exit, and returns the exit code.
    pub(crate) fn run(mut self, events: &Receiver<Event>) -> u8 {
        loop {
            let wait = self.next_wakeup().saturating_duration_since(Instant::now());
            let result = match events.recv_timeout(wait) {
                Ok(event) => self.handle_event(event),
                Err(RecvTimeoutError::Timeout) => Ok(()),
                // Unreachable in practice, because this loop holds a sender itself.
                Err(RecvTimeoutError::Disconnected) => Err(Exit(exit::DONE)),
            };
            if let Err(Exit(code)) = result.and_then(|()| self.handle_timers(Instant::now())) {
                return code;
            }
        }
    }

    fn next_wakeup(&self) -> Instant {
        let loading = self.plugin.is_none().then_some(self.load_deadline);
        let wakeups = self.resources.values().filter_map(HostedResource::next_wakeup).chain(loading);
        wakeups.min().unwrap_or_else(|| Instant::now() + IDLE_WAKEUP_INTERVAL)
    }

    fn handle_timers(&mut self, now: Instant) -> Result<(), Exit> {
        if self.plugin.is_none() && now >= self.load_deadline {
            let timeout = model::HumanDuration(self.load_timeout);
            let why = format!("the startup function did not return within {timeout}");
            return Err(
                self.report_load_failure(&LoadError { stage: LoadStage::Startup, problems: vec![why] })
            );
        }
        for resource in self.resources.values_mut() {
            resource.check_if_due(now, &mut self.context);
        }
        let hung = self
            .resources
            .values_mut()
            .find_map(|resource| resource.expire_overdue_call(now, &mut self.context));
        match hung {
            Some(hung_call) => Err(self.abort_on_hung_call(&hung_call)),
            None => Ok(()),
        }
    }

    /// Prepares to exit because a call hangs, which is the only way to stop foreign code. Fails all other
    /// pending calls, so that the daemon knows that it must probe their resources again.
    fn abort_on_hung_call(&mut self, hung_call: &str) -> Exit {
        let reason = format!("the plug-in host exited because {hung_call} did not return");
        let _ = writeln!(std::io::stderr(), "steadfast-plugin-host: {reason}");
        for resource in self.resources.values_mut() {
            resource.fail_all(&Outcome::failed(Failure::Crashed, &reason), &mut self.context);
        }
        Exit(exit::HUNG)
    }

    fn handle_event(&mut self, event: Event) -> Result<(), Exit> {
        match event {
            Event::Disconnected(None) => return Err(Exit(exit::DONE)),
            Event::Disconnected(Some(why)) => {
                let _ = writeln!(std::io::stderr(), "steadfast-plugin-host: {why}");
                return Err(Exit(exit::PROTOCOL));
            }
            Event::Loaded(Ok(plugin)) => {
                let (name, version) = (&plugin.name, &plugin.version);
                let _ = writeln!(std::io::stderr(), "steadfast-plugin-host: loaded {name} {version}");
                self.plugin = Some(plugin);
                for message in std::mem::take(&mut self.deferred) {
                    self.handle_message(message)?;
                }
            }
            Event::Loaded(Err(error)) => return Err(self.report_load_failure(&error)),
            Event::Message(message) => self.handle_message(message)?,
            Event::Done(done) => {
                if let Some(resource) = self.resources.get_mut(&done.id)
                    && resource.handle_completion(done.source, done.outcome, &mut self.context)
                {
                    self.resources.remove(&done.id);
                }
            }
            Event::Failed { group, name, why } => {
                let known = self
                    .resources
                    .iter_mut()
                    .find(|(id, _)| id.group.as_str() == group && id.resource.as_str() == name);
                if let Some((_, resource)) = known {
                    resource.record_reported_failure(why);
                }
            }
        }
        Ok(())
    }

    fn report_load_failure(&mut self, error: &LoadError) -> Exit {
        let (library, problems) = (self.library.clone(), error.problems.clone());
        self.context.send(&FromMonitor::LoadFailed { library, stage: error.stage, problems });
        let reason = error.problems.join("; ");
        for message in std::mem::take(&mut self.deferred) {
            if let ToMonitor::Call { call, .. } = message {
                let outcome = Outcome::failed(Failure::NotLoadable, &reason);
                self.context.respond(call, outcome, Duration::ZERO);
            }
        }
        Exit(if error.stage == LoadStage::Startup { exit::STARTUP } else { exit::LOAD })
    }

    fn handle_message(&mut self, message: ToMonitor) -> Result<(), Exit> {
        match message {
            ToMonitor::Quit => return Err(Exit(exit::DONE)),
            ToMonitor::Ping { nonce } => self.context.send(&FromMonitor::Pong { nonce }),
            ToMonitor::Hello { .. } => {}
            message => match self.plugin.take() {
                // These messages cannot be handled until the library is loaded.
                None => self.deferred.push(message),
                Some(plugin) => {
                    self.handle_request(message, &plugin);
                    self.plugin = Some(plugin);
                }
            },
        }
        Ok(())
    }

    fn handle_request(&mut self, message: ToMonitor, plugin: &Plugin) {
        let context = &mut self.context;
        match message {
            ToMonitor::List => {
                let availability = |(name, kind): (&_, &Result<_, String>)| TypeAvailability {
                    name: Clone::clone(name),
                    problem: kind.as_ref().err().cloned(),
                };
                context.send(&FromMonitor::Types { types: plugin.types.iter().map(availability).collect() });
            }
            ToMonitor::Describe { kind } => context.send(&describe_type(plugin, kind)),
            ToMonitor::Open { instance } => {
                let kind = resolve_type(plugin, &instance);
                match self.resources.get_mut(&instance.id) {
                    Some(known) => known.reconfigure(instance, kind),
                    None => {
                        self.resources.insert(instance.id.clone(), HostedResource::new(instance, kind));
                    }
                }
            }
            ToMonitor::Close { id } => {
                if let Some(resource) = self.resources.get_mut(&id)
                    && resource.close(context)
                {
                    self.resources.remove(&id);
                }
            }
            ToMonitor::Watch { id, on } => {
                if let Some(resource) = self.resources.get_mut(&id) {
                    resource.set_watched(on);
                }
            }
            ToMonitor::Cancel { call } => {
                for resource in self.resources.values_mut() {
                    resource.cancel(call, context);
                }
            }
            ToMonitor::Call { call, id, verb, deadline_ms, arguments } => {
                let deadline = Duration::from_millis(deadline_ms);
                self.route_call(call, &id, Request { verb, deadline, arguments });
            }
            // Native types neither query the cluster nor store notes in it.
            // The daemon sends leases only to the monitor that runs agents, because plug-in code may block for
            // an unlimited time.
            ToMonitor::Lease { .. } | ToMonitor::Unlease { .. } => {}
            ToMonitor::Renew { .. } | ToMonitor::RenewAll { .. } => {}
            ToMonitor::Note { .. } | ToMonitor::Cluster { .. } => {}
            ToMonitor::Hello { .. } | ToMonitor::Ping { .. } | ToMonitor::Quit => {}
        }
    }

    /// Passes a call to its resource. The call fails if the resource is not open.
    fn route_call(&mut self, call: u64, id: &ResourceId, request: Request) {
        match self.resources.get_mut(id) {
            Some(resource) if !resource.is_closing() => {
                resource.enqueue_call(call, request, &mut self.context);
            }
            _ => {
                let outcome = Outcome::failed(Failure::Undefined, format!("{id} was not opened"));
                self.context.respond(call, outcome, Duration::ZERO);
            }
        }
    }
}

/// Builds the response to a `Describe` request.
fn describe_type(plugin: &Plugin, kind: TypeName) -> FromMonitor {
    let (description, reason) = match plugin.types.get(&kind) {
        Some(Ok(kind)) => (Some(kind.description.clone()), String::new()),
        Some(Err(problem)) => (None, problem.clone()),
        None => (None, format!("plug-in {} has no type `{kind}`", plugin.name)),
    };
    FromMonitor::Described { kind, description, reason }
}

fn resolve_type(plugin: &Plugin, instance: &Instance) -> Result<Arc<NativeType>, Outcome> {
    match plugin.types.get(&instance.kind) {
        Some(Ok(kind)) => Ok(kind.clone()),
        Some(Err(problem)) => Err(Outcome::failed(Failure::NotLoadable, problem)),
        None => {
            let problem = format!("plug-in {} has no type `{}`", plugin.name, instance.kind);
            Err(Outcome::failed(Failure::NotInstalled, problem))
        }
    }
}

/// Maps the verb of a health check to the detection method that is reported with a change.
pub(crate) fn detection_method(verb: Verb) -> NoticedBy {
    if verb == Verb::IsAlive { NoticedBy::IsAlive } else { NoticedBy::LooksAlive }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Writer;
    use resource_api::frame::Decoder;
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;
    use std::sync::mpsc;

    #[test]
    fn load_timeout_is_reported_and_fails_pending_calls() {
        let (ours, mut theirs) = UnixStream::pair().expect("the socket pair is created");
        let (events, receiver) = mpsc::channel();
        let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: "/nowhere".into(), cgroup: None };
        let id = ResourceId {
            group: "g".parse().expect("valid name"),
            resource: "r".parse().expect("valid name"),
        };
        let call = ToMonitor::Call {
            call: 7,
            id,
            verb: Verb::Online,
            deadline_ms: 60_000,
            arguments: BTreeMap::new(),
        };
        events.send(Event::Message(call)).expect("the channel is open");
        let main_loop =
            MainLoop::new("/a.so".into(), place, Writer::new(ours), events, Duration::from_millis(20));
        assert_eq!(main_loop.run(&receiver), exit::STARTUP);

        let mut bytes = Vec::new();
        theirs.read_to_end(&mut bytes).expect("the socket is readable");
        let mut decoder = Decoder::default();
        decoder.feed(&bytes);
        let messages: Vec<FromMonitor> =
            std::iter::from_fn(|| decoder.next_message().expect("valid frames")).collect();
        let [FromMonitor::LoadFailed { stage, problems, .. }, FromMonitor::Answer { call: 7, outcome, .. }] =
            messages.as_slice()
        else {
            panic!("{messages:?}")
        };
        assert_eq!(
            (*stage, problems.join(" ")),
            (LoadStage::Startup, "the startup function did not return within 20 ms".to_owned())
        );
        assert!(outcome.text.contains("did not return"), "{outcome}");
    }
}
