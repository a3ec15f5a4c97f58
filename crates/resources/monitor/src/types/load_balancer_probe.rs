//! `load-balancer-probe`: a TCP port that is open only on the nodes to which a load balancer should send clients.
//!
//! A separate process listens on the port (`responder.rs`). It runs in the resource's cgroup, so the lease gate covers
//! it, it outlives the monitor, and its clients cannot delay the monitor. The process exists only while the port should
//! be open, because a TCP probe counts every completed handshake as a success.
//!
//! With `replica_of`, the resource is online on every node, and starts and kills the process as the local replica
//! becomes current or stale. The process then needs a signal from the monitor every second, and exits without it.

pub(crate) mod responder;

use super::http::{ExpectedResponse, Url};
use super::process::{Children, Program};
use super::server::{Server, connect_address};
use super::{params, port};
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use model::catalogue::LOAD_BALANCER_PROBE;
use model::{GroupName, HumanDuration};
use resource_api::replication::ReplicationView;
use resource_api::{Failure, Instance, Outcome, TypeDescription, Verb};
use rustix::process::Signal;
use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpSocket;
use tokio::time::{sleep, timeout};

/// The timeout of a health check. The monitor repeats a check that has timed out once.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for starting the process of a replica probe.
const REPLICA_START_TIMEOUT: Duration = Duration::from_secs(20);

/// The directory of the markers, in the monitor's runtime directory.
const MARKER_DIR: &str = "load-balancer-probe-ports";

/// The `load-balancer-probe` resource type.
#[derive(Default)]
pub(super) struct LoadBalancerProbe {
    children: Children,
}

impl ResourceType for LoadBalancerProbe {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe(LOAD_BALANCER_PROBE)
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let port = params::number(instance, "port")?;
        let port: u16 = params::check_range(instance, "port", port, "must be a number")?;
        let replica_of =
            params::optional_string(instance, "replica_of")?.map(str::parse::<GroupName>).transpose();
        let replica_of =
            replica_of.map_err(|_| params::invalid_parameter("replica_of", "must be a group name"))?;
        let listen = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port);
        let url = Url::from_parts(connect_address(listen), None, "/")
            .map_err(|why| params::invalid_parameter("port", why))?;
        let program =
            Program::new(&instance.id, LOAD_BALANCER_PROBE, context, &self.children, Duration::ZERO);
        Ok(Arc::new(ProbeResource {
            server: Server { program, listen },
            url,
            replica_of,
            marker: context.place.run_dir.join(MARKER_DIR).join(instance.id.file_name()),
            context: context.clone(),
        }))
    }
}

struct ProbeResource {
    server: Server,
    url: Url,
    replica_of: Option<GroupName>,
    /// A file that contains the port number, and exists from `online` until `offline`.
    marker: PathBuf,
    context: Arc<MonitorContext>,
}

/// Whether a streaming replica has every acknowledged write, and is not about to be promoted.
fn is_current_replica(view: &ReplicationView) -> bool {
    view.record.in_sync.contains(&view.me) && view.source().is_some()
}

impl ProbeResource {
    async fn handle_request(&self, request: Request) -> Result<Outcome, Outcome> {
        let program = &self.server.program;
        match request.verb {
            // New parameters are validated under a temporary name, beside the running resource.
            Verb::Validate
                if request.arguments.contains_key(Verb::CANDIDATE_ARGUMENT) && self.is_port_marked() => {}
            Verb::Validate => self.check_port_available(&program.members())?,
            Verb::Probe if self.replica_of.is_some() && self.marker.exists() => return Ok(Outcome::running()),
            Verb::Probe => return Ok(program.probe()),
            Verb::Online => {
                match self.replica_of {
                    Some(_) => self.check_port_available(&program.members())?,
                    None => self.open_port(request.deadline).await?,
                }
                self.write_marker()?;
            }
            // The process has no state, and SIGKILL also ends one that is stopped.
            Verb::Offline | Verb::Terminate => {
                let removed = self.remove_marker();
                let killed = program.kill().await;
                return removed.map(|()| killed);
            }
            Verb::LooksAlive | Verb::IsAlive => return Ok(self.check_health().await),
            other => return Err(unimplemented(other)),
        }
        Ok(Outcome::done())
    }

    fn check_port_available(&self, own_pids: &[i32]) -> Result<(), Outcome> {
        port::check_available(self.server.listen, own_pids)?;
        if TcpSocket::new_v6().is_ok() {
            port::check_available(
                SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), self.server.listen.port()),
                own_pids,
            )?;
        }
        Ok(())
    }

    async fn open_port(&self, deadline: Duration) -> Result<(), Outcome> {
        let job = responder::build_job(self.server.listen.port(), self.replica_of.is_some());
        let prepare = || std::future::ready(self.check_port_available(&[]).map(|()| job));
        self.server.online(deadline, prepare, || self.request_status()).await
    }

    async fn request_status(&self) -> Result<(), String> {
        self.url.check(&ExpectedResponse { status: Some(200), text: None }).await
    }

    async fn check_health(&self) -> Outcome {
        let is_replica_probe = self.replica_of.is_some();
        match self.server.program.check_running() {
            _ if is_replica_probe && !self.marker.exists() => return Outcome::not_running(),
            state if state.is_success() => {}
            _ if is_replica_probe => return Outcome::running(),
            state => return state,
        }
        match timeout(RESPONSE_TIMEOUT, self.request_status()).await {
            // The process of a replica probe may be started or killed during the check.
            Ok(Err(why)) if !is_replica_probe => Outcome::failed(Failure::Generic, why),
            Ok(_) => Outcome::running(),
            Err(_) => {
                let (port, waited) = (self.server.listen.port(), HumanDuration(RESPONSE_TIMEOUT));
                Outcome::failed(Failure::TimedOut, format!("port {port} did not respond within {waited}"))
            }
        }
    }

    /// Keeps the port open exactly while the local instance of `database` is a current replica. Returns only a failure.
    async fn follow_replica(&self, database: &GroupName) -> Outcome {
        let mut views = self.context.cluster_changed.subscribe();
        let mut streaming = self.context.streaming_groups.subscribe();
        loop {
            views.mark_unchanged();
            let is_streaming = streaming.borrow_and_update().contains(database);
            let is_in_sync = self
                .context
                .cluster_facts()
                .cluster
                .replication
                .get(database)
                .is_some_and(is_current_replica);
            if let Err(failure) = self.set_port_open(is_streaming && is_in_sync && self.marker.exists()).await
            {
                return failure;
            }
            tokio::select! {
                _ = views.changed() => {}
                _ = streaming.changed() => {}
                () = sleep(responder::CONFIRMATION_INTERVAL) => {}
            }
        }
    }

    async fn set_port_open(&self, should_be_open: bool) -> Result<(), Outcome> {
        match (should_be_open, self.server.program.main_process()) {
            (true, Some(process)) => {
                // If the process has just exited, the next iteration starts it again.
                let _ = process.signal(Signal::USR1);
                Ok(())
            }
            (true, None) => self.open_port(REPLICA_START_TIMEOUT).await,
            (false, Some(_)) => self.server.program.kill_leftovers().await,
            // Another program on the port would attract clients to a stale replica.
            (false, None) => {
                self.server.program.kill_leftovers().await?;
                self.check_port_available(&[])
            }
        }
    }

    /// Whether a probe with the same port is online on this node.
    fn is_port_marked(&self) -> bool {
        let port = self.server.listen.port().to_string();
        let mut markers =
            fs::read_dir(self.context.place.run_dir.join(MARKER_DIR)).into_iter().flatten().flatten();
        markers.any(|marker| fs::read_to_string(marker.path()).is_ok_and(|text| text == port))
    }

    fn write_marker(&self) -> Result<(), Outcome> {
        let created = self.marker.parent().map_or(Ok(()), fs::create_dir_all);
        created.and_then(|()| fs::write(&self.marker, self.server.listen.port().to_string())).map_err(
            |error| {
                Outcome::failed(Failure::Generic, format!("cannot write {}: {error}", self.marker.display()))
            },
        )
    }

    fn remove_marker(&self) -> Result<(), Outcome> {
        match fs::remove_file(&self.marker) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Outcome::failed(
                Failure::Generic,
                format!("cannot remove {}: {error}", self.marker.display()),
            )),
            _ => Ok(()),
        }
    }
}

impl Resource for ProbeResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.handle_request(request).await.unwrap_or_else(|failure| failure) })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move {
            match &self.replica_of {
                Some(database) => self.follow_replica(database).await,
                None => self.server.program.changed().await,
            }
        })
    }
}
