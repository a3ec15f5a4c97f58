//! How long the client waits for a response.

use crate::FenceRequest;
use std::time::Duration;

/// Timeout for reads that a node serves from memory. These take milliseconds, so ten seconds without a
/// response indicate a frozen daemon, not a busy one.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for requests that are forwarded to the leader or to every node. A write without quorum is rejected
/// immediately and an election takes less than a second; the 30 s allow for failing disks.
pub(super) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for creating or joining a cluster. A join waits until the new node has the complete database and is
/// a voter, and the daemon aborts it after about a minute. This timeout covers a daemon that fails to do so.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(180);

/// Timeout for requests that run every agent on a node to read its metadata: hundreds, possibly under load.
pub(super) const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(120);

/// Upload timeout: enough for a bundle of the maximum size at 20 Mbit/s.
pub(super) const BUNDLE_UPLOAD_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Timeout for every node to fetch the packages of a bundle.
pub(super) const PACKAGE_FETCH_TIMEOUT: Duration = Duration::from_secs(900);

/// Covers a start that hangs for the default `online_within`, on the standby and on its controls.
pub(super) const DRILL_TIMEOUT: Duration = Duration::from_secs(1_260);

/// Enough to transfer the largest backup at 6 Mbit/s, or to form a cluster from it.
pub(super) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

/// The node enforces the timeout of each step. This one allows for the longest drain, fence and boot.
pub(super) const FENCE_TIMEOUT: Duration = Duration::from_secs(2 * FenceRequest::MAX_TIMEOUT_S);
