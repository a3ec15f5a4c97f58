//! Resolves the host name of a store or proxy, and caches the addresses.
//!
//! A failover must not depend on DNS: the first name server may have run on the lost node. After the first lookup,
//! every connection uses the cached addresses immediately, and a background lookup refreshes them. A failed lookup
//! leaves the cache unchanged.
//!
//! Lookups run `getent` in a child process. `getaddrinfo` cannot be cancelled, and in a statically linked program it
//! loads the system's NSS modules, which can crash the daemon.

use hyper_util::client::legacy::connect::dns::Name;
use nonpoison::Mutex;
use process::{Job, Termination};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tower_service::Service;

const GETENT: &str = "/usr/bin/getent";

/// Long enough for the resolver to give up on two name servers, at 5 s each, and query the third.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// Cached addresses that are younger than this are not refreshed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The resolver of one client, which connects to a single host. Clones share the cache.
#[derive(Clone)]
pub(super) struct Resolver {
    getent: PathBuf,
    cache: Arc<Mutex<Option<Resolved>>>,
    /// One lookup runs at a time.
    lookups: Arc<Semaphore>,
}

#[derive(Clone)]
struct Resolved {
    addresses: Vec<IpAddr>,
    at: Instant,
}

impl Resolver {
    pub(super) fn new() -> Self {
        Self { getent: GETENT.into(), cache: Arc::default(), lookups: Arc::new(Semaphore::new(1)) }
    }

    fn cache(&self) -> MutexGuard<'_, Option<Resolved>> {
        self.cache.lock()
    }

    async fn resolve(self, host: String) -> io::Result<Vec<IpAddr>> {
        let cached = self.cache().clone();
        if let Some(cached) = cached {
            if cached.at.elapsed() >= REFRESH_INTERVAL
                && let Ok(permit) = self.lookups.clone().try_acquire_owned()
            {
                scheduling::spawn(self.refresh(host, permit));
            }
            return Ok(cached.addresses);
        }
        let permit = self.lookups.clone().acquire_owned().await.map_err(io::Error::other)?;
        let cached = self.cache().clone();
        match cached {
            Some(cached) => Ok(cached.addresses),
            // In a task, so that a slow lookup fills the cache even if the request is cancelled.
            None => scheduling::spawn(self.refresh(host, permit)).await?,
        }
    }

    async fn refresh(self, host: String, _permit: OwnedSemaphorePermit) -> io::Result<Vec<IpAddr>> {
        let job = Job::new(&self.getent).arg("ahosts").arg("--").arg(&host);
        let ended = process::run(&job, LOOKUP_TIMEOUT).await.map_err(io::Error::other)?;
        let addresses = parse_addresses(&ended.output);
        if ended.termination != Termination::Exited(0) || addresses.is_empty() {
            return Err(io::Error::other(format!("`getent ahosts {host}` returned no address")));
        }
        *self.cache() = Some(Resolved { addresses: addresses.clone(), at: Instant::now() });
        Ok(addresses)
    }
}

/// The distinct addresses in the output of `getent ahosts`, in its order of preference.
fn parse_addresses(output: &str) -> Vec<IpAddr> {
    let mut addresses = Vec::new();
    for address in output.lines().filter_map(|line| line.split_whitespace().next()?.parse().ok()) {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
}

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let addresses = self.clone().resolve(name.as_str().to_owned());
        Box::pin(async move {
            // The connector sets the port.
            let sockets: Vec<_> = addresses.await?.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect();
            Ok(sockets.into_iter())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_is_listed_once_in_order() {
        let output = "fd00::7   STREAM s3\nfd00::7   DGRAM\n10.0.0.7  STREAM\n10.0.0.7  RAW\n\nwarning: x\n";
        let addresses: Vec<String> = parse_addresses(output).iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["fd00::7", "10.0.0.7"]);
    }

    #[tokio::test]
    async fn cache_survives_failed_lookup_and_is_refreshed_by_successful_one() {
        let working = Resolver::new();
        let failing = Resolver { getent: "/bin/false".into(), ..working.clone() };
        let resolve = |resolver: &Resolver| resolver.clone().resolve("localhost".to_owned());
        let error = resolve(&failing).await.unwrap_err().to_string();
        assert!(error.contains("getent ahosts localhost"), "{error}");
        let current = resolve(&working).await.unwrap();
        assert!(current.iter().all(IpAddr::is_loopback), "{current:?}");

        let outdated = vec![IpAddr::from([127, 0, 0, 9])];
        *working.cache() =
            Some(Resolved { addresses: outdated.clone(), at: Instant::now() - REFRESH_INTERVAL });
        for resolver in [&failing, &working] {
            assert_eq!(resolve(resolver).await.unwrap(), outdated, "no request waits for a lookup");
            drop(resolver.lookups.acquire().await);
        }
        assert_eq!(resolve(&working).await.unwrap(), current);
    }
}
