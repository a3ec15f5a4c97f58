//! The processes that remain after systemd has stopped a service.
//!
//! With `KillMode=process`, which every unit of an init script has, systemd does not kill them. They could serve clients
//! or write data after the group has moved, so the resource has not stopped until they have exited.

use super::bus::{BusError, Signum};
use super::watch::UnitWatch;
use std::time::Duration;

/// systemd sends no signal when the last process of a stopped unit exits.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Whether a stopped unit is a service that still has processes.
pub(super) async fn exist(watch: &UnitWatch) -> Result<bool, BusError> {
    Ok(watch.id.ends_with(".service") && watch.connection.has_processes(&watch.id).await?)
}

/// Sends SIGTERM to the processes of a stopped unit, and waits until they have exited. The caller sets the deadline.
pub(super) async fn stop(watch: &UnitWatch) -> Result<(), BusError> {
    if !exist(watch).await? {
        return Ok(());
    }
    tracing::warn!(unit = watch.id, "the unit has stopped but still has processes; sending SIGTERM to them");
    watch.connection.signal_unit(&watch.id, Signum::Terminate).await;
    while exist(watch).await? {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
