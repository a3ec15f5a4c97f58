//! Probes of a store: whether it accepts conditional writes, in which form, and how long they take.
//!
//! Most stores expect the `ETag` in `If-Match` with its quotation marks; some versions of Ceph reject that form. The
//! other form is tried on a scratch object only, because a store that ignores a condition it cannot parse would
//! overwrite a vote.

use super::ObjectStore;
use crate::StorageError;
use crate::record::{hex, random_tag};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// One attempt may create the object, and one may lose against the probe of the other node.
const WRITE_ATTEMPTS: usize = 4;

impl ObjectStore {
    /// The object that all nodes write in their probes. Its key matches `KEY.trial-*`, like those of trials.
    pub(crate) fn probe_object(&self) -> Self {
        Self { key: format!("{}.trial-probe", self.key), ..self.clone() }
    }

    /// The same object, through a client that has no open connection.
    pub(crate) fn with_new_connection(&self) -> Self {
        let mut session = self.session();
        session.client = session.client.without_connections();
        Self { session: Arc::new(nonpoison::Mutex::new(session)), ..self.clone() }
    }

    /// The duration of a read on a new connection.
    pub(crate) async fn time_cold_read(&self) -> Result<Duration, StorageError> {
        let (cold, begun) = (self.with_new_connection(), Instant::now());
        cold.read().await.map(|_| begun.elapsed())
    }

    /// Reads this scratch object and replaces it. Returns the duration of both, and sets the form of `If-Match` for all
    /// objects of the store.
    pub(crate) async fn time_rewrite(&self) -> Result<Duration, StorageError> {
        let mut refused = None;
        for _ in 0..WRITE_ATTEMPTS {
            let begun = Instant::now();
            let etag = self.read().await?.map(|(etag, _)| etag);
            if let Some(etag) = etag.as_deref().filter(|_| etag == refused) {
                // The object is unchanged, so the store has rejected a condition that holds.
                self.switch_etag_form(etag).await?;
            } else if !self.overwrite(etag.as_deref()).await? {
                refused = etag;
            } else if etag.is_some() {
                return Ok(begun.elapsed());
            }
        }
        Err(self.unsuitable_error("the store rejects conditional writes although their condition is met"))
    }

    /// Adopts the other form of `If-Match` if the store accepts `current` in that form once, and rejects it when stale.
    async fn switch_etag_form(&self, current: &str) -> Result<(), StorageError> {
        let unquotes = !self.unquotes_etags.load(Ordering::Relaxed);
        let other = Self { unquotes_etags: Arc::new(AtomicBool::new(unquotes)), ..self.clone() };
        if other.overwrite(Some(current)).await? {
            if other.overwrite(Some(current)).await? {
                return Err(self
                    .unsuitable_error("the store rejects If-Match in one form and ignores it in the other"));
            }
            self.unquotes_etags.store(unquotes, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Writes unique content, which gets a new `ETag`. Returns whether the condition held.
    async fn overwrite(&self, expected: Option<&str>) -> Result<bool, StorageError> {
        let tag = random_tag().map_err(|error| {
            self.failure_error((
                format!("cannot get random bytes from the kernel ({error})"),
                "check `dmesg`".to_owned(),
            ))
        })?;
        Ok(self.replace(expected, hex(&tag).into_bytes()).await?.is_some())
    }
}
