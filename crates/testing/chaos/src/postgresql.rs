//! The client of the workload `postgresql`: each record is a row.

use nonpoison::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use postgresql_client::{Client, Timeouts};

use crate::client::{Instance, lock};
use crate::workload::Service;

/// The response timeout exceeds the time for which a lost replica blocks commits, so that an acknowledgement that is
/// given when the primary stops waiting is seen and checked.
const TIMEOUTS: Timeouts = Timeouts { connect: Duration::from_millis(300), response: Duration::from_secs(4) };

#[derive(Debug)]
pub(crate) struct Postgresql {
    /// The idle writers, by server address.
    writers: Mutex<BTreeMap<Ipv4Addr, Client>>,
}

impl Postgresql {
    pub(crate) const fn new() -> Self {
        Self { writers: Mutex::new(BTreeMap::new()) }
    }
}

/// Opens a session as `user`, and closes it.
pub(crate) fn log_in(address: Ipv4Addr, user: &str) -> io::Result<()> {
    Client::new(address, TIMEOUTS).log_in(user)
}

impl Service for Postgresql {
    fn write(&self, address: Ipv4Addr, id: u64) -> io::Result<Instance> {
        let mut writer =
            lock(&self.writers).remove(&address).unwrap_or_else(|| Client::new(address, TIMEOUTS));
        let primary = writer.insert_row(id);
        lock(&self.writers).insert(address, writer);
        primary.and_then(|text| Instance::parse(&text).ok_or_else(|| io::Error::other(text)))
    }

    fn read_all(&self, address: Ipv4Addr) -> io::Result<BTreeSet<u64>> {
        Client::new(address, TIMEOUTS).read_rows()
    }

    /// Nobody logs in on a node to set a password. Replication still uses one.
    fn adapt_configuration(&self, text: String) -> String {
        text.replace("scram-sha-256", "trust")
    }
}
