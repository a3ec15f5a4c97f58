//! A connection to systemd that follows one unit.

use super::bus::{BusError, Connection, Property, Signal};
use resource_api::Outcome;
use tokio::sync::mpsc::UnboundedReceiver;

/// An open connection, the unit's primary name and object path, and a subscription to its signals.
pub(super) struct UnitWatch {
    pub(super) connection: Connection,
    pub(super) id: String,
    pub(super) path: String,
    pub(super) signals: UnboundedReceiver<Signal>,
}

/// The reason why an operation cannot continue: systemd rejected it, or the connection was lost.
pub(super) enum UnitError {
    Refused(Outcome),
    Disconnected(BusError),
}

impl UnitWatch {
    /// Reads a property of the unit; see [`Connection::optional_property`].
    pub(super) async fn optional_property<T: Property + Default>(
        &self,
        interface: &str,
        property: &str,
    ) -> Result<T, BusError> {
        self.connection.optional_property(&self.path, interface, property).await
    }

    pub(super) async fn next_signal(&mut self) -> Result<Signal, UnitError> {
        let closed = || {
            UnitError::Disconnected(BusError::Disconnected("the connection to systemd was closed".to_owned()))
        };
        self.signals.recv().await.ok_or_else(closed)
    }
}
