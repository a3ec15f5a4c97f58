//! The client's call for drills.

use super::exchange::ApiRequest;
use super::{Client, ClientError};
use crate::{DrillOutcome, DrillRequest, paths};
use std::time::Duration;

/// Covers a start that hangs for the default `online_within`, on the standby and on its controls.
const DRILL_TIMEOUT: Duration = Duration::from_secs(1_260);

impl Client {
    /// Drills a group, and returns the result of each node.
    pub async fn drill(&self, request: &DrillRequest) -> Result<Vec<DrillOutcome>, ClientError> {
        self.call(ApiRequest::post(paths::DRILLS, request, DRILL_TIMEOUT)).await
    }
}
