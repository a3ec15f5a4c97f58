//! The workloads: a directory in `examples/` each, and how a client uses the service that it describes.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs, io};

use crate::client::Instance;
use crate::error::{Context as _, Error};
use crate::postgresql::Postgresql;
use crate::record_file::RecordFile;
use crate::record_store::StoreProxy;
use crate::redis::Redis;
use crate::status::Status;
use crate::storage::Storage;
use crate::topology::{CLIENT_HOST, HostId};

/// 10.0.0.100 of the examples, on the lab's first network.
pub(crate) const VIRTUAL_IP: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 100);

const KILL_RECORD_SERVER: &str = "kill -KILL $(grep -lx chaos /proc/[0-9]*/comm | cut -d/ -f3)";
const FIND_RECORD_SERVER: &str = "pgrep --newest --exact chaos";

static POSTGRESQL: Postgresql = Postgresql::new();
static REDIS: Redis = Redis::new();

/// Two intervals and two timeouts of the `health-check` in the examples.
const EXAMPLE_CHECK_DETECTION: Duration = Duration::from_secs(2 * (1 + 2));

static WORKLOADS: [Workload; 8] = [
    Workload {
        name: "haproxy",
        group: "web",
        units: &["haproxy.service"],
        kill_command: "systemctl kill --signal=KILL haproxy.service",
        // The worker, which is younger than the master.
        pid_command: "pgrep --newest --exact haproxy",
        stall_detection: Some(EXAMPLE_CHECK_DETECTION),
        drilled_file: Some("/etc/haproxy/haproxy.cfg"),
        service: &StoreProxy { port: 80 },
        replication: None,
        storage: None,
    },
    Workload {
        name: "process",
        group: "web",
        units: &[],
        kill_command: "kill -KILL $(grep -lx record-server /proc/[0-9]*/comm | cut -d/ -f3)",
        pid_command: "pgrep --newest --exact record-server",
        stall_detection: Some(EXAMPLE_CHECK_DETECTION),
        drilled_file: Some("/usr/local/bin/record-server"),
        service: &StoreProxy { port: 8000 },
        replication: None,
        storage: None,
    },
    Workload {
        name: "postgresql",
        group: "db-address",
        units: &[],
        kill_command: "kill -KILL $(head -n 1 /var/lib/postgresql/shop/postmaster.pid)",
        pid_command: "pgrep --oldest --exact postgres",
        stall_detection: Some(Duration::from_secs(60 + 2 * 30)),
        drilled_file: None,
        service: &POSTGRESQL,
        replication: Some(Replication { group: "db", erase_command: "rm -rf /var/lib/postgresql/shop" }),
        storage: None,
    },
    Workload {
        name: "redis",
        group: "db-address",
        units: &["redis-server.service"],
        kill_command: "kill -KILL $(cat /run/redis/redis-server.pid)",
        pid_command: "pgrep --oldest --exact redis-server",
        stall_detection: Some(Duration::from_secs(2 + 2 * 30)),
        drilled_file: None,
        service: &REDIS,
        replication: Some(Replication {
            group: "db",
            erase_command: "find /var/lib/redis -mindepth 1 -delete",
        }),
        storage: None,
    },
    Workload {
        name: "drbd",
        group: "data-address",
        units: &[],
        kill_command: KILL_RECORD_SERVER,
        pid_command: FIND_RECORD_SERVER,
        stall_detection: None,
        drilled_file: None,
        service: &RecordFile { adds_server: true },
        replication: Some(Replication { group: "data", erase_command: "drbdadm create-md --force data" }),
        storage: Some(Storage::Drbd),
    },
    Workload {
        name: "mariadb",
        group: "db",
        units: &[],
        kill_command: "systemctl kill --signal=KILL mariadb.service",
        pid_command: "pgrep --newest --exact mariadbd",
        stall_detection: None,
        drilled_file: None,
        service: &crate::mariadb::Mariadb,
        replication: Some(Replication {
            group: "db.volume",
            erase_command: "rm -rf /var/lib/steadfast-volumes/*",
        }),
        storage: Some(Storage::Volume),
    },
    Workload {
        name: "shared-disk",
        group: "data",
        units: &[],
        kill_command: KILL_RECORD_SERVER,
        pid_command: FIND_RECORD_SERVER,
        stall_detection: None,
        drilled_file: None,
        service: &RecordFile { adds_server: true },
        replication: None,
        storage: Some(Storage::Multipath),
    },
    Workload {
        name: "container",
        group: "web",
        units: &[],
        kill_command: "podman kill --all",
        pid_command: "podman ps --format '{{.Pid}}'",
        stall_detection: None,
        drilled_file: None,
        service: &RecordFile { adds_server: false },
        replication: None,
        storage: Some(Storage::Multipath),
    },
];

/// The client's side of a service. Requests are made in the network namespace of the client's host.
/// `address` is the virtual IP or, for a replicated service, also the address of a node.
pub(crate) trait Service: Sync + fmt::Debug {
    /// Writes one record. `Ok` is an acknowledgement, with the instance that gave it.
    fn write(&self, address: Ipv4Addr, id: u64) -> io::Result<Instance>;

    /// Reads the ids of all records.
    fn read_all(&self, address: Ipv4Addr) -> io::Result<BTreeSet<u64>>;

    /// With asynchronous replication: the last period of a former primary, whose acknowledged writes may be lost.
    fn loss_window(&self) -> Option<Duration> {
        None
    }

    /// Changes the example's cluster configuration so that the client has access.
    fn adapt_configuration(&self, text: String) -> String {
        text
    }
}

/// A service that keeps its records on the nodes, with one primary.
#[derive(Debug)]
pub(crate) struct Replication {
    /// The clone whose primary the virtual IP follows.
    pub(crate) group: &'static str,
    /// A shell command that erases the data on a node that is replaced.
    pub(crate) erase_command: &'static str,
}

#[derive(Debug)]
pub(crate) struct Workload {
    /// The directory in `examples/`, with `cluster.toml` and `install.sh`.
    pub(crate) name: &'static str,
    /// The group that has the virtual IP. It is the last one in `cluster.toml`, so that edits can append to it.
    pub(crate) group: &'static str,
    /// Units of the distribution that the nodes need.
    pub(crate) units: &'static [&'static str],
    /// A shell command that crashes the service on the lab host on which it runs.
    pub(crate) kill_command: &'static str,
    /// A shell command that prints the ID of the process that accepts the client's connections.
    pub(crate) pid_command: &'static str,
    /// The time within which a health check detects a stall of that process: its interval and two timeouts. `None` if
    /// the test does not rely on one.
    pub(crate) stall_detection: Option<Duration>,
    /// A file that a drill reads, and in which an invalid line makes the start fail. `None` if there are no drills.
    pub(crate) drilled_file: Option<&'static str>,
    pub(crate) service: &'static dyn Service,
    /// `None` if the records are in the record store or on a shared disk.
    pub(crate) replication: Option<Replication>,
    pub(crate) storage: Option<Storage>,
}

impl Workload {
    pub(crate) fn by_name(name: &str) -> Result<&'static Self, String> {
        WORKLOADS.iter().find(|workload| workload.name == name).ok_or_else(|| {
            format!("the workloads are {}", WORKLOADS.each_ref().map(|workload| workload.name).join(", "))
        })
    }

    /// The group that an administrator moves or puts into maintenance mode.
    pub(crate) fn leading_group(&self) -> &'static str {
        self.replication
            .as_ref()
            .map_or(self.group, |replication| replication.group.trim_end_matches(crate::names::VOLUME_SUFFIX))
    }

    /// The hosts that have every acknowledged record, according to `status`. The last one is never erased.
    pub(crate) fn current_copies(&self, status: &Status) -> Vec<HostId> {
        let Some(replication) = &self.replication else { return vec![CLIENT_HOST] };
        let instances = status.group(replication.group).into_iter().flat_map(|group| &group.replication);
        instances
            .filter(|instance| instance.in_sync)
            .filter_map(|instance| HostId::parse(&instance.node))
            .collect()
    }

    /// The names of the example's files.
    pub(crate) fn file_names(&self) -> Result<Vec<String>, Error> {
        let entries = fs::read_dir(self.dir()).context(format!("list {}", self.dir().display()))?;
        Ok(entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect())
    }

    /// A file of the example, with its addresses moved into the lab's network.
    pub(crate) fn read_file(&self, name: &str) -> Result<String, Error> {
        let path = self.dir().join(name);
        Ok(fs::read_to_string(&path)
            .context(format!("read {}", path.display()))?
            .replace("10.0.0.", "10.99.0."))
    }

    /// Whether the records are in the record store, and not on the nodes or their disks.
    pub(crate) fn is_stateless(&self) -> bool {
        self.replication.is_none() && self.storage.is_none()
    }

    /// The example's cluster configuration, adapted to the test's client.
    pub(crate) fn example_configuration(&self) -> Result<String, Error> {
        Ok(self.service.adapt_configuration(self.read_file("cluster.toml")?))
    }

    fn dir(&self) -> PathBuf {
        source_path("examples").join(self.name)
    }
}

/// A path in the source tree.
pub(crate) fn source_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_example_has_the_virtual_ip_in_its_last_group_and_an_install_script() {
        for workload in &WORKLOADS {
            let configuration = workload.example_configuration().unwrap();
            let last_group = configuration.rsplit("[[group]]").next().unwrap();
            assert!(last_group.trim_start().starts_with(&format!("name = \"{}\"", workload.group)));
            assert!(last_group.contains(&format!("{VIRTUAL_IP}/24")));
            assert!(workload.file_names().unwrap().contains(&"install.sh".to_owned()));
        }
    }
}
