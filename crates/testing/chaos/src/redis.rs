//! The client of the workload `redis`: each record is a member of one set.

use nonpoison::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use crate::client::{Instance, lock};
use crate::topology::{HostId, MEMBERS};
use crate::workload::Service;

const PORT: u16 = 6379;
/// The password in the example's `replication.conf`.
const PASSWORD: &str = "change-me";
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The limit that docs/redis.md states.
const LOSS_WINDOW: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Redis {
    /// The node of each server process, by its `run_id`. Redis does not report its host name.
    nodes: Mutex<BTreeMap<String, HostId>>,
}

impl Redis {
    pub(crate) const fn new() -> Self {
        Self { nodes: Mutex::new(BTreeMap::new()) }
    }

    fn find_node(&self, run_id: &str) -> Option<HostId> {
        if let Some(node) = lock(&self.nodes).get(run_id) {
            return Some(*node);
        }
        let has_server = |node: &HostId| {
            let response = run_commands(node.address(), "INFO server");
            response.is_ok_and(|response| find_field(&response, "run_id") == Some(run_id))
        };
        let node = MEMBERS.into_iter().find(has_server)?;
        lock(&self.nodes).insert(run_id.to_owned(), node);
        Some(node)
    }
}

/// Runs inline commands, one per line, and returns all responses. Fails if any is an error.
fn run_commands(address: Ipv4Addr, commands: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&SocketAddr::from((address, PORT)), CONNECT_TIMEOUT)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(format!("AUTH {PASSWORD}\n{commands}\nQUIT\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    check_response(&response)?;
    Ok(response)
}

fn check_response(response: &str) -> io::Result<()> {
    match response.lines().find(|line| line.starts_with('-')) {
        Some(error) => Err(io::Error::other(error.to_owned())),
        // The first response is to `AUTH`, and the last to `QUIT`.
        None if response.ends_with("\n+OK\r\n") => Ok(()),
        None => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn find_field<'r>(response: &'r str, name: &str) -> Option<&'r str> {
    response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

impl Service for Redis {
    fn write(&self, address: Ipv4Addr, id: u64) -> io::Result<Instance> {
        let commands = format!("MULTI\nSADD records {id}\nINFO server\nINFO replication\nEXEC");
        let response = run_commands(address, &commands)?;
        let node = find_field(&response, "run_id").and_then(|run_id| self.find_node(run_id));
        // Every promotion creates a new replication ID.
        let instance = node.zip(find_field(&response, "master_replid"));
        let instance = instance.and_then(|(node, id)| Instance::parse(&format!("{node}/{id:.8}")));
        instance.ok_or_else(|| io::Error::other("the server runs on no member"))
    }

    fn read_all(&self, address: Ipv4Addr) -> io::Result<BTreeSet<u64>> {
        let response = run_commands(address, "SMEMBERS records")?;
        let members = response.lines().filter(|line| !line.starts_with(['+', '*', '$']));
        members.map(|line| line.parse().map_err(io::Error::other)).collect()
    }

    fn loss_window(&self) -> Option<Duration> {
        Some(LOSS_WINDOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_or_truncated_redis_response_is_no_acknowledgement() {
        assert!(check_response("+OK\r\n:1\r\n+OK\r\n").is_ok());
        for response in ["", "+OK\r\n", "+OK\r\n:1\r\n", "+OK\r\n-READONLY replica\r\n+OK\r\n"] {
            assert!(check_response(response).is_err(), "{response:?}");
        }
    }
}
