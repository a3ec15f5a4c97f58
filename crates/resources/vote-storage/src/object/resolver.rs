//! Resolves the host name of a store or proxy, and caches the addresses.
//!
//! A failover must not depend on DNS: the first name server may have run on the lost node. After the first lookup,
//! every connection uses the cached addresses immediately, and a background lookup refreshes them. A failed lookup
//! leaves the cache unchanged.

use hyper_util::client::legacy::connect::dns::Name;
use nonpoison::Mutex;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tower_service::Service;

/// Cached addresses that are younger than this are not refreshed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The resolver of one client, which connects to a single host. Clones share the cache.
#[derive(Clone)]
pub(super) struct Resolver {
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
        Self { cache: Arc::default(), lookups: Arc::new(Semaphore::new(1)) }
    }

    fn cache(&self) -> MutexGuard<'_, Option<Resolved>> {
        self.cache.lock()
    }

    /// The result of the latest successful lookup.
    pub(super) fn cached_addresses(&self) -> Vec<IpAddr> {
        self.cache().iter().flat_map(|cached| cached.addresses.clone()).collect()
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
        let addresses = process::lookup_host(&host).await?;
        *self.cache() = Some(Resolved { addresses: addresses.clone(), at: Instant::now() });
        Ok(addresses)
    }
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

    #[tokio::test]
    async fn cache_survives_failed_lookup_and_is_refreshed_by_successful_one() {
        // The lookup of an empty name fails without a query.
        let (resolver, working, failing) = (Resolver::new(), "localhost", "");
        let resolve = |name: &str| resolver.clone().resolve(name.to_owned());
        let error = resolve(failing).await.unwrap_err().to_string();
        assert!(error.contains("getent ahosts"), "{error}");
        let current = resolve(working).await.unwrap();
        assert!(current.iter().all(IpAddr::is_loopback), "{current:?}");

        let outdated = vec![IpAddr::from([127, 0, 0, 9])];
        *resolver.cache() =
            Some(Resolved { addresses: outdated.clone(), at: Instant::now() - REFRESH_INTERVAL });
        for name in [failing, working] {
            assert_eq!(resolve(name).await.unwrap(), outdated, "no request waits for a lookup");
            drop(resolver.lookups.acquire().await);
        }
        assert_eq!(resolve(working).await.unwrap(), current);
    }
}
