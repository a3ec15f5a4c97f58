//! The cloud witness: the record is an object in an S3-compatible store, updated by conditional requests.
//!
//! An update carries `If-Match` with the `ETag` that was read, or `If-None-Match: *` for the first record. The store
//! responds with 412 or 409 if the object has changed. The conditions are covered by the request signature, so a proxy
//! that drops them causes an error instead of a lost update.
//!
//! Requests use presigned URLs (AWS Signature Version 4), which leave the body unsigned. Use `https` wherever network
//! traffic could be modified. A store that logs URLs also logs the signatures, each of which is valid for 15 minutes
//! and for one kind of request to one object.

mod client;
mod probe;
mod resolver;
mod response;
mod tls;

#[cfg(test)]
mod connection_tests;
#[cfg(test)]
mod mock;
#[cfg(test)]
mod real_stores;
#[cfg(test)]
mod tests;

use crate::StorageError;
use crate::credentials::read_credentials;
use crate::location::ObjectAddress;
use bytes::Bytes;
use client::StoreClient;
use hyper::Method;
use hyper::header::{CACHE_CONTROL, HeaderName, IF_MATCH, IF_NONE_MATCH};
use nonpoison::Mutex;
use resolver::Resolver;
use response::{StoreResponse, describe_error_response};
use rusty_s3::actions::{DeleteObject, GetObject, PutObject};
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// How long a signature is valid. Equal to the maximum clock skew that S3 allows.
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(15 * 60);

/// A record in an object store. Clones share everything but the key.
#[derive(Clone)]
pub(crate) struct ObjectStore {
    /// The location, for error messages.
    location: String,
    address: ObjectAddress,
    credentials_file: PathBuf,
    bucket: Bucket,
    key: String,
    resolver: Resolver,
    session: Arc<Mutex<Session>>,
    /// Whether the store expects the `ETag` in `If-Match` without quotation marks. Detected by a probe.
    unquotes_etags: Arc<AtomicBool>,
}

/// The parts that are loaded from files on this node, and can be reloaded.
#[derive(Clone)]
struct Session {
    client: StoreClient,
    credentials: Arc<Credentials>,
}

impl ObjectStore {
    /// Loads the credentials and creates the client. The error is a problem and a remedy.
    pub(crate) fn new(
        location: String,
        address: &ObjectAddress,
        credentials_file: &Path,
    ) -> Result<Self, (String, String)> {
        let credentials = Arc::new(read_credentials(credentials_file)?);
        let style = if address.is_virtual_hosted { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let bucket =
            Bucket::new(address.endpoint.clone(), style, address.bucket.clone(), address.region.clone());
        let bucket = bucket.map_err(|error| (error.to_string(), "correct the URL".to_owned()))?;
        let resolver = Resolver::new();
        let client = StoreClient::new(address, resolver.clone())?;
        Ok(Self {
            location,
            address: address.clone(),
            credentials_file: credentials_file.to_owned(),
            bucket,
            key: address.key.clone(),
            resolver,
            session: Arc::new(Mutex::new(Session { client, credentials })),
            unquotes_etags: Arc::default(),
        })
    }

    /// The scratch record `id` next to this one.
    pub(crate) fn scratch(&self, id: u64) -> Self {
        Self { key: format!("{}.trial-{id:016x}", self.key), ..self.clone() }
    }

    /// The addresses to which this node connects: those of the store, or of its proxy.
    pub(crate) fn server_addresses(&self) -> Vec<IpAddr> {
        let host = self.address.proxy.as_ref().map_or(self.address.endpoint.host_str(), |proxy| proxy.host());
        let literal = host.and_then(|host| host.trim_matches(['[', ']']).parse().ok());
        literal.map_or_else(|| self.resolver.cached_addresses(), |address| vec![address])
    }

    fn lock_session(&self) -> MutexGuard<'_, Session> {
        self.session.lock()
    }

    fn session(&self) -> Session {
        self.lock_session().clone()
    }

    /// Reads the credentials file again. On an error the previous credentials stay in use.
    pub(crate) fn reload_credentials(&self) -> Result<(), StorageError> {
        let credentials =
            read_credentials(&self.credentials_file).map_err(|problem| self.failure_error(problem))?;
        self.lock_session().credentials = Arc::new(credentials);
        Ok(())
    }

    /// Reads the trusted certificates again and closes the connections. The resolved addresses are kept.
    pub(crate) fn reconnect(&self) -> Result<(), StorageError> {
        let client = StoreClient::new(&self.address, self.resolver.clone())
            .map_err(|problem| self.failure_error(problem))?;
        self.lock_session().client = client;
        Ok(())
    }

    /// Returns the object's `ETag` and content, or `None` if it does not exist.
    pub(crate) async fn read(&self) -> Result<Option<(String, Vec<u8>)>, StorageError> {
        let url = GetObject::new(&self.bucket, Some(&self.session().credentials), &self.key)
            .sign(SIGNATURE_VALIDITY);
        let headers = [(CACHE_CONTROL, "no-cache")];
        let response = self.send(Method::GET, url.as_str(), &headers, Bytes::new()).await?;
        match response.status.as_u16() {
            200 => Ok(Some((self.etag(&response)?, response.body.to_vec()))),
            404 if response.is_missing_object() => Ok(None),
            _ => Err(self.response_error(&response)),
        }
    }

    /// Replaces the object if its `ETag` is `expected`; with `None`, only if it does not exist. Returns the new `ETag`.
    pub(crate) async fn replace(
        &self,
        expected: Option<&str>,
        content: Vec<u8>,
    ) -> Result<Option<String>, StorageError> {
        let unquotes = self.unquotes_etags.load(Ordering::Relaxed);
        let expected = expected.map(|etag| if unquotes { etag.trim_matches('"') } else { etag });
        let credentials = self.session().credentials;
        let condition = expected.map_or((IF_NONE_MATCH, "*"), |etag| (IF_MATCH, etag));
        let mut action = PutObject::new(&self.bucket, Some(&credentials), &self.key);
        action.headers_mut().insert(condition.0.as_str().to_owned(), condition.1);
        let url = action.sign(SIGNATURE_VALIDITY);
        let response = self.send(Method::PUT, url.as_str(), &[condition], content.into()).await?;
        match response.status.as_u16() {
            200 | 201 | 204 => Ok(Some(self.etag(&response)?)),
            409 | 412 => Ok(None),
            // The object that was to be replaced has been deleted.
            404 if expected.is_some() && response.is_missing_object() => Ok(None),
            _ => Err(self.response_error(&response)),
        }
    }

    /// Deletes the object.
    pub(crate) async fn remove(&self) -> Result<(), StorageError> {
        let url = DeleteObject::new(&self.bucket, Some(&self.session().credentials), &self.key)
            .sign(SIGNATURE_VALIDITY);
        let response = self.send(Method::DELETE, url.as_str(), &[], Bytes::new()).await?;
        if response.status.is_success() { Ok(()) } else { Err(self.response_error(&response)) }
    }

    async fn send(
        &self,
        method: Method,
        url: &str,
        headers: &[(HeaderName, &str)],
        body: Bytes,
    ) -> Result<StoreResponse, StorageError> {
        self.session()
            .client
            .send(method, url, headers, body)
            .await
            .map_err(|problem| self.failure_error(problem))
    }

    /// Extracts the `ETag` from a response.
    fn etag(&self, response: &StoreResponse) -> Result<String, StorageError> {
        response.etag.clone().ok_or_else(|| {
            self.unsuitable_error("the store responds without an ETag to identify the version")
        })
    }

    fn unsuitable_error(&self, problem: &str) -> StorageError {
        StorageError::Unsuitable { location: self.location.clone(), problem: problem.to_owned() }
    }

    fn response_error(&self, response: &StoreResponse) -> StorageError {
        self.failure_error(describe_error_response(response))
    }

    fn failure_error(&self, (problem, remedy): (String, String)) -> StorageError {
        StorageError::Failed { location: self.location.clone(), problem, remedy }
    }
}
