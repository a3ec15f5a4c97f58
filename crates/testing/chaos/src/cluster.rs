//! The machines under test: installation, boot, and commands on them.
//!
//! Members run the packaged units under a real systemd. Their data directories are small disks that the client's
//! host holds, so that they can be filled and survive a power loss.

use std::fs;
use std::path::Path;

use lab::{Host, Init, Lab, Network, SmallDisk};

use crate::error::{Context as _, Error};
use crate::status::Status;
use crate::topology::{CLIENT_HOST, HostId, MEMBERS, Topology};
use crate::workload::{Workload, source_path};

/// Well above the low-space warning at 64 MiB.
const DATA_DISK_BYTES: u64 = 192 << 20;

/// A directory that all lab hosts share.
const SHARED_DIR: &str = "/srv/shared";

/// The timeouts of commands, in seconds.
const STATUS_TIMEOUT: u32 = 3;
const COMMAND_TIMEOUT: u32 = 10;
const SETUP_TIMEOUT: u32 = 60;

/// A command that failed or timed out. A change that it requested may have been made nevertheless.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct CommandError(String);

pub(crate) struct Cluster<'lab> {
    pub(crate) lab: &'lab Lab,
    pub(crate) topology: Topology,
    pub(crate) workload: &'static Workload,
    data_disks: Vec<SmallDisk<'lab>>,
}

impl<'lab> Cluster<'lab> {
    /// Installs `program` and the workload on all members, and starts their daemons.
    pub(crate) fn install(
        lab: &'lab Lab,
        topology: Topology,
        workload: &'static Workload,
        program: &[u8],
    ) -> Result<Self, Error> {
        let client = &lab.hosts()[CLIENT_HOST.index()];
        let data_disks =
            MEMBERS.iter().map(|member| client.small_disk(format!("/srv/disks/{member}"), DATA_DISK_BYTES));
        let cluster = Self { lab, topology, workload, data_disks: data_disks.collect::<Result<_, _>>()? };
        for member in MEMBERS {
            let host = cluster.host(member);
            host.kill()?;
            host.set_init(Init::Systemd);
            host.start()?;
            cluster.install_daemon(member, program)?;
            if !topology.is_witness(member) {
                cluster.install_workload(member)?;
            }
            cluster.start_daemon(member)?;
        }
        Ok(cluster)
    }

    fn install_daemon(&self, member: HostId, program: &[u8]) -> Result<(), Error> {
        let (unit, units) = (self.unit(member), Init::UNITS);
        let packaged = fs::read(source_path("packaging").join(unit)).context(format!("read {unit}"))?;
        self.write_file(member, &format!("{units}/{unit}"), &packaged)?;
        // Lab hosts have no journal.
        let log =
            format!("[Service]\nStandardOutput=append:{SHARED_DIR}/{member}.log\nStandardError=inherit\n");
        self.write_file(member, &format!("{units}/{unit}.d/lab.conf"), log.as_bytes())?;
        let [first, second] = Network::ALL.map(|network| network.ipv4(member.0));
        let mut config =
            format!("node = '{member}'\nlisten = '{first}:7400'\nnetworks = ['{first}', '{second}']\n");
        if !self.topology.is_witness(member) {
            // Lab hosts see this machine's /dev: its watchdog must never be armed.
            config += "watchdog = 'off'\n";
        }
        self.write_file(member, "/etc/steadfast/steadfast.toml", config.as_bytes())?;
        self.write_file(member, "/usr/bin/steadfast", program)?;
        let script = "chmod 755 /usr/bin/steadfast; rm -rf /var/lib/steadfast /etc/default/steadfast
                      install -d -m 700 /var/lib/private; systemctl daemon-reload";
        self.shell(member, script).map(drop).context(format!("install the daemon on {member}"))
    }

    fn install_workload(&self, node: HostId) -> Result<(), Error> {
        let units = Init::UNITS;
        for unit in self.workload.units {
            // Lab hosts have no /dev/log to bind into a service's chroot.
            self.write_file(node, &format!("{units}/{unit}.d/lab.conf"), b"[Service]\nBindReadOnlyPaths=\n")?;
            let script = format!("cp /lib/systemd/system/{unit} {units}; systemctl daemon-reload");
            self.shell(node, &script).context(format!("install {unit} on {node}"))?;
        }
        for name in self.workload.file_names()? {
            self.write_file(
                node,
                &format!("/root/workload/{name}"),
                self.workload.read_file(&name)?.as_bytes(),
            )?;
        }
        self.shell(node, "cd /root/workload; sh install.sh")
            .map(drop)
            .context(format!("run install.sh on {node}"))
    }

    /// Forms the cluster, without a configuration.
    pub(crate) fn form(&self) -> Result<(), Error> {
        let [first, others @ ..] = MEMBERS;
        self.await_daemon(first)?;
        self.shell(first, "steadfast init --name shop").context("form the cluster")?;
        for member in others {
            self.await_daemon(member)?;
            self.join(member, first).context(format!("join {member}"))?;
        }
        Ok(())
    }

    fn await_daemon(&self, member: HostId) -> Result<(), Error> {
        let script = format!("systemctl start {}", self.unit(member));
        self.shell(member, &script).map(drop).context(format!("start the daemon on {member}"))
    }

    /// Joins `member`, whose daemon runs, with a new token from `sponsor`.
    pub(crate) fn join(&self, member: HostId, sponsor: HostId) -> Result<String, CommandError> {
        let scope = if self.topology.is_witness(member) {
            "--witness".to_owned()
        } else {
            format!("--node {member}")
        };
        let token = self.steadfast(sponsor, &format!("token create {scope}"))?;
        let address = sponsor.address();
        self.shell(member, &format!("echo {} | steadfast join {address}:7400 --token -", token.trim()))
    }

    pub(crate) fn power_off(&self, member: HostId) -> Result<(), Error> {
        // The lab removes the links one by one before it kills the processes. A daemon must not react to that.
        self.host(member).freeze()?;
        Ok(self.host(member).kill()?)
    }

    /// Powers `member` on. Its daemon starts in the background, as an enabled unit does.
    pub(crate) fn boot(&self, member: HostId) -> Result<(), Error> {
        self.host(member).start()?;
        self.start_daemon(member)
    }

    fn start_daemon(&self, member: HostId) -> Result<(), Error> {
        // The witness has DynamicUser=, for which systemd keeps the state directory below /var/lib/private.
        let dir = if self.topology.is_witness(member) {
            "/var/lib/private/steadfast"
        } else {
            "/var/lib/steadfast"
        };
        self.data_disk(member).attach(self.host(member), dir)?;
        self.systemctl(member, "start --no-block").map(drop).context(format!("start the daemon on {member}"))
    }

    pub(crate) fn data_disk(&self, member: HostId) -> &SmallDisk<'lab> {
        &self.data_disks[member.index()]
    }

    /// Deletes the data directory of a member that is powered off.
    pub(crate) fn erase_data(&self, member: HostId) -> Result<(), Error> {
        let script = format!("find /srv/disks/{member} -mindepth 1 -delete");
        self.shell(CLIENT_HOST, &script).map(drop).context(format!("erase the disk of {member}"))
    }

    /// The nodes that keep a copy of the workload's records.
    pub(crate) fn replica_nodes(&self) -> &'static [HostId] {
        if self.workload.replication.is_some() { self.topology.nodes() } else { &[] }
    }

    /// Deletes the workload's records on a member that is running, but has not joined the cluster.
    pub(crate) fn erase_replica(&self, member: HostId) -> Result<(), Error> {
        let Some(replication) = &self.workload.replication else { return Ok(()) };
        let script = format!("[ ! -d {0} ] || find {0} -mindepth 1 -delete", replication.data_dir);
        self.shell(member, &script).map(drop).context(format!("erase the replica on {member}"))
    }

    pub(crate) fn host(&self, id: HostId) -> &'lab Host {
        &self.lab.hosts()[id.index()]
    }

    fn unit(&self, member: HostId) -> &'static str {
        if self.topology.is_witness(member) { "steadfast-witness.service" } else { "steadfast.service" }
    }

    /// Runs `systemctl ARGS UNIT` for the daemon's unit.
    pub(crate) fn systemctl(&self, member: HostId, args: &str) -> Result<String, CommandError> {
        self.shell(member, &format!("systemctl {args} {}", self.unit(member)))
    }

    /// `None` if the node does not respond.
    pub(crate) fn status(&self, node: HostId) -> Result<Option<Status>, Error> {
        let output = self.run(node, STATUS_TIMEOUT, "exec steadfast status --json").ok();
        output
            .map(|json| serde_json::from_str(&json))
            .transpose()
            .context(format!("parse the status of {node}"))
    }

    /// Runs `steadfast ARGS`, in the syntax of the shell, and returns its standard output.
    pub(crate) fn steadfast(&self, node: HostId, args: &str) -> Result<String, CommandError> {
        self.run(node, COMMAND_TIMEOUT, &format!("steadfast {args}"))
    }

    pub(crate) fn shell(&self, host: HostId, script: &str) -> Result<String, CommandError> {
        self.run(host, SETUP_TIMEOUT, script)
    }

    fn run(&self, host: HostId, timeout_seconds: u32, script: &str) -> Result<String, CommandError> {
        let command =
            self.host(host).command("timeout").arg(timeout_seconds.to_string()).args(["sh", "-ec", script]);
        let output = command.output().map_err(|error| CommandError(error.to_string()))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        Err(CommandError(format!(
            "{}: {}",
            output.status,
            stderr.split_whitespace().collect::<Vec<_>>().join(" ")
        )))
    }

    pub(crate) fn write_file(&self, host: HostId, path: &str, contents: &[u8]) -> Result<(), Error> {
        let dir = Path::new(path).parent().unwrap_or(Path::new("/"));
        let written =
            self.host(host).within(|| fs::create_dir_all(dir).and_then(|()| fs::write(path, contents)))?;
        written.context(format!("write {path} on {host}"))
    }

    /// Copies the log of each member, and the status and resource logs of each node that responds, to `dir`.
    pub(crate) fn save_logs(&self, dir: &Path) {
        for member in MEMBERS {
            let log = self.shell(CLIENT_HOST, &format!("cat {SHARED_DIR}/{member}.log"));
            let status = self.steadfast(member, "status --json");
            let resources =
                self.shell(member, "find /run/steadfast -type f -path '*/log/*' -exec tail -vn +1 {} +");
            for (suffix, text) in [("log", log), ("status.json", status), ("resources.log", resources)] {
                let path = dir.join(format!("{member}.{suffix}"));
                if let Err(error) = fs::write(&path, text.unwrap_or_else(|error| error.to_string())) {
                    eprintln!("chaos: could not write {}: {error}", path.display());
                }
            }
        }
    }
}
