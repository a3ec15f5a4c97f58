//! The workloads: a directory in `examples/` each, and how a client uses the service that it describes.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use crate::client::Instance;
use crate::condition::Edit;
use crate::error::{Context as _, Error};
use crate::record_store::StoreProxy;
use crate::status::Status;
use crate::topology::HostId;

/// 10.0.0.100 of the examples, on the lab's first network.
pub(crate) const VIRTUAL_IP: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 100);

static WORKLOADS: [Workload; 2] = [
    Workload {
        name: "haproxy",
        group: "web",
        units: &["haproxy.service"],
        kill_command: "systemctl kill --signal=KILL haproxy.service",
        service: &StoreProxy { port: 80 },
    },
    Workload {
        name: "process",
        group: "web",
        units: &[],
        kill_command: "kill -KILL $(grep -lx record-server /proc/[0-9]*/comm | cut -d/ -f3)",
        service: &StoreProxy { port: 8000 },
    },
];

/// The client's side of a service. Requests are made in the network namespace of the client's host.
pub(crate) trait Service: Sync + fmt::Debug {
    /// Writes one record. `Ok` is an acknowledgement, with the instance that gave it.
    fn write(&self, id: u64) -> io::Result<Instance>;

    /// Reads the ids of all records.
    fn read_all(&self) -> io::Result<BTreeSet<u64>>;

    /// The hosts that have every acknowledged record, given the leader's status. The last one is never erased.
    fn current_copies(&self, status: &Status) -> Vec<HostId>;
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
    pub(crate) service: &'static dyn Service,
}

impl Workload {
    pub(crate) fn by_name(name: &str) -> Result<&'static Self, String> {
        WORKLOADS.iter().find(|workload| workload.name == name).ok_or_else(|| {
            format!("the workloads are {}", WORKLOADS.each_ref().map(|workload| workload.name).join(", "))
        })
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

    /// The cluster configuration with these edits.
    pub(crate) fn configuration(&self, edits: &BTreeSet<Edit>) -> Result<String, Error> {
        Ok(self.read_file("cluster.toml")? + &edits.iter().map(|edit| edit_text(*edit)).collect::<String>())
    }

    fn dir(&self) -> PathBuf {
        source_path("examples").join(self.name)
    }
}

/// A path in the source tree.
pub(crate) fn source_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path)
}

fn edit_text(edit: Edit) -> &'static str {
    match edit {
        Edit::MissingDisk => {
            "[[group.resource]]\nname = 'disk'\ntype = 'physical-disk'\n\
             device = '/dev/disk/by-id/steadfast-chaos-missing'\nmount_point = '/srv/missing'\n"
        }
        Edit::FailingProcess => {
            "[[group.resource]]\nname = 'failing'\ntype = 'process'\ncommand = ['/bin/false']\n"
        }
        Edit::ExtraProcess => {
            "[[group.resource]]\nname = 'extra'\ntype = 'process'\ncommand = ['/bin/sleep', 'infinity']\n"
        }
        Edit::ExtraGroup => {
            "[[group]]\nname = 'batch'\n\
             [[group.resource]]\nname = 'job'\ntype = 'process'\ncommand = ['/bin/sleep', 'infinity']\n"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_example_has_the_virtual_ip_in_its_last_group_and_an_install_script() {
        for workload in &WORKLOADS {
            let configuration = workload.configuration(&BTreeSet::new()).unwrap();
            let last_group = configuration.rsplit("[[group]]").next().unwrap();
            assert!(last_group.trim_start().starts_with(&format!("name = \"{}\"", workload.group)));
            assert!(last_group.contains(&format!("{VIRTUAL_IP}/24")));
            assert!(workload.file_names().unwrap().contains(&"install.sh".to_owned()));
        }
    }

    #[test]
    fn added_resources_go_into_the_served_group_and_not_into_an_added_one() {
        let text = WORKLOADS[0].configuration(&[Edit::ExtraGroup, Edit::MissingDisk].into()).unwrap();
        assert!(text.find("physical-disk").unwrap() < text.find("'batch'").unwrap());
    }
}
