//! Shared logic for the resource types that run a server on a listen address.
//!
//! A server is online when it responds, and is killed if it does not. Another program that already uses the address is
//! detected beforehand (`port.rs`). The resource type supplies the job to run and the health check.

use super::port;
use super::process::Program;
use process::Job;
use resource_api::{Failure, Outcome};
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// Part of the `online` deadline that is reserved for killing an unresponsive server and reporting the failure.
const DEADLINE_MARGIN: Duration = Duration::from_secs(1);

/// Timeout of one health check attempt while the server starts or reloads.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Delay between health check attempts.
pub(super) const CHECK_RETRY_DELAY: Duration = Duration::from_millis(20);

/// A program that serves at an address.
pub(super) struct Server {
    pub(super) program: Program,
    pub(super) listen: SocketAddr,
}

/// Why a server is not online. It has been killed in both cases.
pub(super) enum StartError {
    /// It did not respond within the time that was allowed for its initialization.
    Slow(Outcome),
    Failed(Outcome),
}

impl From<Outcome> for StartError {
    fn from(outcome: Outcome) -> Self {
        Self::Failed(outcome)
    }
}

impl Server {
    /// Starts the server unless it is running, and waits until `check` succeeds.
    pub(super) async fn online<J, C>(
        &self,
        deadline: Duration,
        job: impl FnOnce() -> J,
        check: impl Fn() -> C,
    ) -> Result<(), Outcome>
    where
        J: Future<Output = Result<Job, Outcome>>,
        C: Future<Output = Result<(), String>>,
    {
        let online = self.online_within(deadline, deadline, job, check).await;
        online.map_err(|(StartError::Slow(outcome) | StartError::Failed(outcome))| outcome)
    }

    /// The same, but a new server must respond within `allowance` after its process was started.
    pub(super) async fn online_within<J, C>(
        &self,
        deadline: Duration,
        allowance: Duration,
        job: impl FnOnce() -> J,
        check: impl Fn() -> C,
    ) -> Result<(), StartError>
    where
        J: Future<Output = Result<Job, Outcome>>,
        C: Future<Output = Result<(), String>>,
    {
        let until = Instant::now() + deadline.saturating_sub(DEADLINE_MARGIN.min(deadline / 2));
        let (mut kill_guard, mut slow_at) = (None, None);
        if !self.program.check_running().is_success() {
            // Workers from a previous run would hold the port.
            self.program.kill_leftovers().await?;
            // Check the port before the configuration test, because some servers test it too, with their own message.
            port::check_available(self.listen, &[])?;
            let job = job().await?;
            kill_guard = Some(self.program.kill_on_drop());
            slow_at = Instant::now().checked_add(allowance);
            let started = self.program.start(job).await;
            if !started.is_success() {
                return Err(started.into());
            }
        }
        loop {
            let checked = timeout(CHECK_TIMEOUT, check()).await;
            let is_slow = slow_at.is_some_and(|at| Instant::now() >= at);
            let why = match checked {
                Ok(Ok(())) if is_slow => format!("no response within {}", model::HumanDuration(allowance)),
                Ok(Ok(())) => {
                    if let Some(started) = kill_guard {
                        started.disarm();
                    }
                    return Ok(());
                }
                Ok(Err(why)) => why,
                Err(_) => format!("no response within {}", model::HumanDuration(CHECK_TIMEOUT)),
            };
            let state = self.program.check_running();
            if state.is_success() && !is_slow && Instant::now() < until {
                sleep(CHECK_RETRY_DELAY).await;
                continue;
            }
            let (text, is_slow) = if state.is_success() { (why, is_slow) } else { (state.text, false) };
            return Err(self.abandon_start(text, is_slow).await);
        }
    }

    /// Kills a server that does not work, so that it does not keep the port.
    async fn abandon_start(&self, text: String, is_slow: bool) -> StartError {
        let failure = failed(text).with_output(&self.program.log_tail());
        match self.program.kill().await {
            ended if !ended.is_success() => StartError::Failed(ended),
            _ if is_slow => StartError::Slow(failure),
            _ => StartError::Failed(failure),
        }
    }

    /// The quick health check: the process is running and the port accepts connections.
    pub(super) async fn looks_alive(&self) -> Outcome {
        match self.program.check_running() {
            running if running.is_success() => match TcpStream::connect(self.connect_address()).await {
                Ok(_) => running,
                Err(error) => failed(format!("cannot connect to {}: {error}", self.listen)),
            },
            other => other,
        }
    }

    /// The thorough health check: the process is running and `check` succeeds.
    pub(super) async fn is_alive(&self, check: impl Future<Output = Result<(), String>>) -> Outcome {
        match self.program.check_running() {
            running if running.is_success() => check.await.map_or_else(failed, |()| running),
            other => other,
        }
    }

    /// Returns the address at which this node can connect to the server.
    pub(super) fn connect_address(&self) -> SocketAddr {
        connect_address(self.listen)
    }
}

/// Returns the address for local connections to a server. A wildcard address is replaced with the loopback address.
pub(super) fn connect_address(listen: SocketAddr) -> SocketAddr {
    let ip = match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, listen.port())
}

fn failed(text: String) -> Outcome {
    Outcome::failed(Failure::Generic, text)
}
