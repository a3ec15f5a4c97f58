//! Interruptions of a service that had no reason to stop.

use std::time::Duration;

use crate::client::{Acknowledgement, Instance};

/// Describes the interruption, if any. `before` served the client before `writes` were sent, and `address_outage` is the
/// longest time without an ARP reply for the virtual IP since then.
pub(crate) fn find(
    before: &Instance,
    writes: &[Acknowledgement],
    address_outage: Duration,
) -> Option<String> {
    if let Some(write) = writes.iter().find(|write| write.instance != *before) {
        return Some(format!("the service was started again, on {}", write.instance.node));
    }
    (!address_outage.is_zero()).then(|| format!("the virtual IP was down for {address_outage:.2?}"))
}
