//! The client's calls for the history of the cluster configuration.

use super::calls::{CLUSTER_TIMEOUT, READ_TIMEOUT};
use super::exchange::ApiRequest;
use super::query::with_query;
use super::{Client, ClientError};
use crate::{
    ApplyResponse, ChangeResult, ConfigDiff, ConfigDiffQuery, ConfigText, ConfigVersionInfo, RollbackRequest,
    WaitRequest, paths,
};

impl Client {
    /// Lists the retained versions of the cluster configuration, oldest first.
    pub async fn config_versions(&self) -> Result<Vec<ConfigVersionInfo>, ClientError> {
        self.call(ApiRequest::get(paths::CONFIG_VERSIONS, READ_TIMEOUT)).await
    }

    /// Returns the text of a version.
    pub async fn config_text(&self, version: u64) -> Result<ConfigText, ClientError> {
        self.call(ApiRequest::get(format!("{}/{version}", paths::CONFIG_VERSIONS), READ_TIMEOUT)).await
    }

    /// Compares two versions.
    pub async fn config_diff(&self, query: &ConfigDiffQuery) -> Result<ConfigDiff, ClientError> {
        self.call(ApiRequest::get(with_query(paths::CONFIG_DIFF, query), READ_TIMEOUT)).await
    }

    /// Applies an earlier version or, in a dry run, reports what would change.
    pub async fn config_rollback(&self, request: &RollbackRequest) -> Result<ApplyResponse, ClientError> {
        self.call(ApiRequest::post(paths::CONFIG_ROLLBACK, request, CLUSTER_TIMEOUT)).await
    }

    /// Waits until a change runs or fails, and for its rollback.
    pub async fn config_wait(&self, request: &WaitRequest) -> Result<ChangeResult, ClientError> {
        let timeout = (request.timeout() + CLUSTER_TIMEOUT) * 2;
        self.call(ApiRequest::post(paths::CONFIG_WAIT, request, timeout)).await
    }
}
