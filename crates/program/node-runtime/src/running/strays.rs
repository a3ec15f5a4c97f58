//! Detects virtual IPs that were added to this node manually.
//!
//! Clients would reach the wrong host. If the address of a resource appears on a node where the resource is not
//! running, the resource is probed and the result is reported, so that the leader orders the address removed. The
//! owner keeps announcing the address.

use super::{LocalResources, with_runner};
use crate::member::LocalMember;
use lease_gate::NetlinkWatch;
use resource_api::ResourceId;
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::unix::pipe::Receiver;

/// The delay after a change, so that several address changes are handled together.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(100);

/// The delay before subscribing again after an error in watching address changes.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Checks for stray addresses whenever an address changes. Never returns.
pub async fn watch_addresses(running: Arc<LocalResources>) {
    loop {
        if let Err(error) = follow_address_changes(&running).await {
            tracing::warn!(%error, "cannot detect virtual IPs that are added to this node manually");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn follow_address_changes(running: &Arc<LocalResources>) -> io::Result<()> {
    let changes = Receiver::from_owned_fd_unchecked(NetlinkWatch::open_for_addresses()?.into())?;
    let mut previous = BTreeSet::new();
    loop {
        let here = scheduling::run_at_low_real_time(lease_gate::list_addresses)
            .await
            .map_err(io::Error::other)??;
        // A new address may be a static one, which must not be removed. Most changes only renew a lifetime.
        if std::mem::replace(&mut previous, here.clone()) != here {
            super::own_addresses::reload_files(running).await;
        }
        // In protocol 1, a group that is found on two nodes would be stopped on both.
        if running.node.supports_protocol(2) {
            with_runner(running, |runner| runner.probe_stray_addresses(&here));
        }
        changes.readable().await?;
        tokio::time::sleep(DEBOUNCE_DELAY).await;
        drain_notifications(&changes)?;
    }
}

/// Drains the netlink socket. The caller rereads all addresses, so lost messages do not matter.
fn drain_notifications(changes: &Receiver) -> io::Result<()> {
    loop {
        match changes.try_read(&mut [0; 1]) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NOBUFS) => {}
            Err(error) => return Err(error),
        }
    }
}

/// Logs the event for a stray address.
pub(super) fn report_stray_address(node: &LocalMember, id: ResourceId, address: IpAddr) {
    node.log.raise(events::StrayAddress {
        node: node.name().clone(),
        address: address.to_string(),
        group: id.group,
        resource: id.resource,
    });
}
