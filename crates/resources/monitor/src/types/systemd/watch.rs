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
    /// Reads a property that only some unit types have. Returns the default value if systemd rejects the request.
    pub(super) async fn optional_property<T: Property + Default>(
        &self,
        interface: &str,
        property: &str,
    ) -> Result<T, BusError> {
        match self.connection.get_property(&self.path, interface, property).await {
            Err(BusError::Refused(..)) => Ok(T::default()),
            result => result,
        }
    }

    pub(super) async fn next_signal(&mut self) -> Result<Signal, UnitError> {
        let closed = || {
            UnitError::Disconnected(BusError::Disconnected("the connection to systemd was closed".to_owned()))
        };
        self.signals.recv().await.ok_or_else(closed)
    }
}
