//! `health-check`: fails when a URL, TCP endpoint or command stops responding.
//!
//! The resource runs no service. Online means that the check has succeeded once and is being repeated. The resource
//! fails only after `failures` consecutive failed checks. Between checks, `looks-alive` returns the cached result, so
//! that the monitor's interval and this type's own do not add up.

use super::http::{ExpectedResponse, Trust, Url};
use super::params;
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use model::desired::Value;
use nonpoison::Mutex;
use process::{Job, SEARCH_PATH, Termination, run};
use resource_api::{Failure, Instance, Outcome, TypeDescription, Verb};
use std::fs;
use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// Upper limit on the check interval during `online`, because a failover waits for the first success.
const ONLINE_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// Part of the `online` deadline that is reserved for reporting the failure.
const DEADLINE_MARGIN: Duration = Duration::from_millis(200);

/// The `health-check` resource type.
pub(super) struct HealthCheck;

impl ResourceType for HealthCheck {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe("health-check")
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        Ok(Arc::new(HealthCheckResource {
            target: Target::from_instance(instance)?.with_tls_parameters(instance)?,
            interval: params::duration(instance, "interval")?,
            timeout: params::duration(instance, "timeout")?,
            failures: params::number_with_minimum(instance, "failures")?,
            online_marker: context.place.run_dir.join("health-check").join(instance.id.file_name()),
            history: Mutex::default(),
            periodic_check: Default::default(),
        }))
    }
}

/// The target of a check.
enum Target {
    Url(Url),
    Tcp(SocketAddr),
    Command(Job),
    Embedded(EmbeddedCheck),
}

/// Runs the check of another resource once, with a time limit.
pub(super) type EmbeddedCheck = Box<dyn Fn(Duration) -> Future<Result<(), Outcome>> + Send + Sync>;

impl Target {
    fn from_instance(instance: &Instance) -> Result<Self, Outcome> {
        let (url, tcp) =
            (params::optional_string(instance, "url")?, params::optional_string(instance, "tcp")?);
        match (url, tcp, params::string_list(instance, "command")?) {
            (Some(url), None, []) => {
                Url::parse(url).map(Self::Url).map_err(|why| params::invalid_parameter("url", why))
            }
            (None, Some(tcp), []) => {
                let why = "must be an address and port, such as \"10.0.0.1:80\"";
                tcp.parse().map(Self::Tcp).map_err(|_| params::invalid_parameter("tcp", why))
            }
            (None, None, [program, args @ ..]) => {
                if !program.starts_with('/') {
                    return Err(params::invalid_parameter("command", "must start with an absolute path"));
                }
                let job = Job::new(program).env("PATH", SEARCH_PATH);
                Ok(Self::Command(args.iter().fold(job, Job::arg)))
            }
            _ => {
                let why = "exactly one of `url`, `tcp` and `command` must be set";
                Err(Outcome::failed(Failure::NotConfigured, why))
            }
        }
    }

    /// Applies `ca_file` and `tls_verify`, which are valid only with an `https` URL.
    fn with_tls_parameters(mut self, instance: &Instance) -> Result<Self, Outcome> {
        let invalid = |name, why| Err(params::invalid_parameter(name, why));
        let verify = match instance.parameters.get("tls_verify") {
            None => None,
            Some(Value::Flag(verify)) => Some(*verify),
            Some(_) => return invalid("tls_verify", "must be true or false"),
        };
        let (name, configured) = match (params::optional_string(instance, "ca_file")?, verify) {
            (None, None) => return Ok(self),
            (None, Some(true)) => ("tls_verify", Trust::SystemRoots),
            (None, Some(false)) => ("tls_verify", Trust::Unverified),
            (Some(_), Some(false)) => {
                return invalid("ca_file", "cannot be combined with `tls_verify = false`");
            }
            (Some(path), _) if path.starts_with('/') => ("ca_file", Trust::CaFile(path.into())),
            (Some(_), _) => return invalid("ca_file", "must be an absolute path"),
        };
        let Self::Url(Url { trust: Some(trust), .. }) = &mut self else {
            return invalid(name, "requires a `url` that starts with https://");
        };
        *trust = configured;
        Ok(self)
    }

    /// Runs one check. A command that exceeds the time limit is killed.
    async fn check(&self, time_limit: Duration) -> Result<(), Outcome> {
        let failed = |why: String| Outcome::failed(Failure::Generic, why);
        let timed_out = || format!("no response within {}", model::HumanDuration(time_limit));
        match self {
            Self::Url(url) => match timeout(time_limit, url.check(&ExpectedResponse::default())).await {
                Ok(result) => result.map_err(failed),
                Err(_) => Err(failed(timed_out())),
            },
            Self::Tcp(address) => match timeout(time_limit, TcpStream::connect(address)).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(error)) => Err(failed(format!("cannot connect to {address}: {error}"))),
                Err(_) => Err(failed(timed_out())),
            },
            Self::Command(job) => check_command(job, time_limit).await,
            Self::Embedded(check) => check(time_limit).await,
        }
    }
}

pub(super) async fn check_command(job: &Job, time_limit: Duration) -> Result<(), Outcome> {
    let failed = |why: String| Outcome::failed(Failure::Generic, why);
    let program = job.program.display();
    let ended = run(job, time_limit).await.map_err(|error| match job.program.exists() {
        true => failed(error.to_string()),
        false => Outcome::failed(Failure::NotInstalled, error.to_string()),
    })?;
    let why = match ended.termination {
        Termination::Exited(0) => return Ok(()),
        Termination::Exited(code) => format!("{program} exited with code {code}"),
        Termination::Signalled(signal) => format!("{program} was killed by signal {signal}"),
        Termination::TimedOut => {
            format!("{program}: no response within {}", model::HumanDuration(time_limit))
        }
    };
    Err(failed(why).with_output(&ended.output))
}

/// The results of the checks so far.
#[derive(Default)]
struct CheckHistory {
    consecutive_failures: u32,
    /// The failure of the last check, if it failed.
    last_failure: Option<Outcome>,
    last_checked: Option<Instant>,
}

/// A repeated check.
pub(super) struct HealthCheckResource {
    target: Target,
    interval: Duration,
    timeout: Duration,
    failures: u32,
    /// Marker file that exists while the resource is online, so that the state survives a monitor restart.
    online_marker: PathBuf,
    history: Mutex<CheckHistory>,
    /// Held during a periodic check. Two that overlap would count one stall of the service twice.
    periodic_check: tokio::sync::Mutex<()>,
}

impl HealthCheckResource {
    /// Creates the health check of another resource, which creates and removes `online_marker` itself.
    pub(super) fn embedded(
        check: EmbeddedCheck,
        interval: Duration,
        timeout: Duration,
        failures: u32,
        online_marker: PathBuf,
    ) -> Self {
        let (target, history) = (Target::Embedded(check), Mutex::default());
        Self {
            target,
            interval,
            timeout,
            failures,
            online_marker,
            history,
            periodic_check: Default::default(),
        }
    }

    async fn handle_request(&self, request: Request) -> Outcome {
        let file = |what: &str, error| {
            let text = format!("cannot {what} {}: {error}", self.online_marker.display());
            Outcome::failed(Failure::Generic, text)
        };
        match request.verb {
            Verb::Validate => match &self.target {
                Target::Command(job) if !job.program.exists() => {
                    let text = format!("`{}` is not installed on this node", job.program.display());
                    Outcome::failed(Failure::NotInstalled, text)
                }
                Target::Url(Url { trust: Some(trust), .. }) => match trust.load().await {
                    Ok(_) => Outcome::done(),
                    Err(why) => Outcome::failed(Failure::NotInstalled, why),
                },
                _ => Outcome::done(),
            },
            Verb::Probe if self.is_online() => Outcome::running(),
            Verb::LooksAlive | Verb::IsAlive if self.is_online() => {
                if request.verb == Verb::IsAlive {
                    self.check_once().await;
                } else if let Ok(_turn) = self.periodic_check.try_lock() {
                    self.check_if_due().await;
                }
                self.verdict()
            }
            Verb::Probe | Verb::LooksAlive | Verb::IsAlive => Outcome::not_running(),
            Verb::Reload => self.wait_for_success(request.deadline).await.err().unwrap_or_else(Outcome::done),
            Verb::Online => match self.wait_for_success(request.deadline).await {
                Err(why) => why,
                Ok(()) => {
                    let created = self.online_marker.parent().map_or(Ok(()), fs::create_dir_all);
                    match created.and_then(|()| fs::write(&self.online_marker, "")) {
                        Ok(()) => Outcome::done(),
                        Err(error) => file("write", error),
                    }
                }
            },
            Verb::Offline | Verb::Terminate => match fs::remove_file(&self.online_marker) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => file("remove", error),
                _ => Outcome::done(),
            },
            other => unimplemented(other),
        }
    }

    fn is_online(&self) -> bool {
        self.online_marker.exists()
    }

    /// Repeats the check until it succeeds. Returns the last failure early enough to report it before the deadline.
    pub(super) async fn wait_for_success(&self, deadline: Duration) -> Result<(), Outcome> {
        let until = Instant::now() + deadline.saturating_sub(DEADLINE_MARGIN.min(deadline / 2));
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let checked = self.target.check(self.timeout.min(left)).await;
            self.record_result(checked.clone());
            let Err(why) = checked else { return Ok(()) };
            let pause = self.interval.min(ONLINE_INTERVAL_MAX);
            // An attempt with hardly any time left would replace the reason with a timeout.
            if Instant::now() + pause + self.timeout.min(pause) >= until {
                return Err(why);
            }
            sleep(pause).await;
        }
    }

    async fn check_once(&self) {
        let checked = self.target.check(self.timeout).await;
        self.record_result(checked);
    }

    async fn check_if_due(&self) {
        if self.time_until_next_check().is_zero() {
            self.check_once().await;
        }
    }

    fn record_result(&self, checked: Result<(), Outcome>) {
        let mut history = self.history.lock();
        history.last_checked = Some(Instant::now());
        history.consecutive_failures =
            if checked.is_ok() { 0 } else { history.consecutive_failures.saturating_add(1) };
        history.last_failure = checked.err();
    }

    /// Derives the state of the resource from the checks so far.
    fn verdict(&self) -> Outcome {
        let history = self.history.lock();
        match &history.last_failure {
            Some(why) if history.consecutive_failures >= self.failures => Outcome {
                text: format!("{} ({} times in a row)", why.text, history.consecutive_failures),
                ..why.clone()
            },
            _ => Outcome::running(),
        }
    }

    /// Returns the time until the next check is due.
    fn time_until_next_check(&self) -> Duration {
        let history = self.history.lock();
        history.last_checked.map_or(Duration::ZERO, |last| self.interval.saturating_sub(last.elapsed()))
    }
}

impl Resource for HealthCheckResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.handle_request(request).await })
    }

    /// Checks at the configured interval and returns when the failure threshold is reached. After that, the monitor's
    /// regular health checks determine whether the failure persists.
    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move {
            if !self.is_online() {
                return pending().await;
            }
            loop {
                sleep(self.time_until_next_check()).await;
                let _turn = self.periodic_check.lock().await;
                self.check_if_due().await;
                let verdict = self.verdict();
                if !verdict.is_success() {
                    return verdict;
                }
            }
        })
    }
}
