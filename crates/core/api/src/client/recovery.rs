//! The client's calls for backups and restores, and for finding members at new addresses.

use super::exchange::ApiRequest;
use super::query::with_query;
use super::{Client, ClientError};
use crate::{BackupQuery, DiscoverRequest, DiscoveredAddress, RestoreResponse, paths};
use bytes::Bytes;
use std::time::Duration;

/// Timeout of these requests: enough to transfer the largest backup at 2 Mbit/s, or to form a cluster from it.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

impl Client {
    /// Downloads a backup file; see [`crate::backup_file`].
    pub async fn download_backup(&self, query: &BackupQuery) -> Result<Bytes, ClientError> {
        self.download_bytes(ApiRequest::get(with_query(paths::BACKUP, query), RECOVERY_TIMEOUT)).await
    }

    /// Creates a cluster on the responding node from the contents of a backup file.
    pub async fn restore_backup(&self, file: Vec<u8>) -> Result<RestoreResponse, ClientError> {
        self.call(ApiRequest::post_bytes(paths::RESTORE, file.into(), RECOVERY_TIMEOUT)).await
    }

    /// Makes the responding node look for members at new addresses.
    pub async fn discover_members(
        &self,
        request: &DiscoverRequest,
    ) -> Result<Vec<DiscoveredAddress>, ClientError> {
        self.call(ApiRequest::post(paths::DISCOVER, request, RECOVERY_TIMEOUT)).await
    }
}
