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
const RESERVE: Duration = Duration::from_secs(1);

/// Timeout of one health check attempt while the server starts or reloads.
pub(super) const TRY: Duration = Duration::from_secs(1);

/// Delay between health check attempts.
pub(super) const TRY_INTERVAL: Duration = Duration::from_millis(20);

/// A program that serves at an address.
pub(super) struct Server {
    pub(super) program: Program,
    pub(super) listen: SocketAddr,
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
        let until = Instant::now() + deadline.saturating_sub(RESERVE.min(deadline / 2));
        let mut kill_guard = None;
        if !self.program.look().is_good() {
            // Workers from a previous run would hold the port.
            let ended = self.program.kill().await;
            if !ended.is_good() {
                return Err(ended);
            }
            // Check the port before the configuration test, because some servers test it too, with their own message.
            port::is_free(self.listen, &[])?;
            let job = job().await?;
            kill_guard = Some(self.program.killed_if_dropped());
            let started = self.program.start(job).await;
            if !started.is_good() {
                return Err(started);
            }
        }
        loop {
            let why = match timeout(TRY, check()).await {
                Ok(Ok(())) => {
                    if let Some(started) = kill_guard {
                        started.finished();
                    }
                    return Ok(());
                }
                Ok(Err(why)) => why,
                Err(_) => format!("no response within {}", model::HumanDuration(TRY)),
            };
            let state = self.program.look();
            if state.is_good() && Instant::now() < until {
                sleep(TRY_INTERVAL).await;
                continue;
            }
            // A server that does not work must not keep the port.
            let output = self.program.log_end();
            let ended = self.program.kill().await;
            let text = if state.is_good() { why } else { state.text };
            return Err(if ended.is_good() { failed(text).with_output(&output) } else { ended });
        }
    }

    /// The quick health check: the process is running and the port accepts connections.
    pub(super) async fn looks_alive(&self) -> Outcome {
        match self.program.look() {
            running if running.is_good() => match TcpStream::connect(self.reachable()).await {
                Ok(_) => running,
                Err(error) => failed(format!("cannot connect to {}: {error}", self.listen)),
            },
            other => other,
        }
    }

    /// The thorough health check: the process is running and `check` succeeds.
    pub(super) async fn is_alive(&self, check: impl Future<Output = Result<(), String>>) -> Outcome {
        match self.program.look() {
            running if running.is_good() => check.await.map_or_else(failed, |()| running),
            other => other,
        }
    }

    /// Returns the address at which this node can connect to the server.
    pub(super) fn reachable(&self) -> SocketAddr {
        reachable(self.listen)
    }
}

/// Returns the address for local connections to a server. A wildcard address is replaced with the loopback address.
pub(super) fn reachable(listen: SocketAddr) -> SocketAddr {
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
