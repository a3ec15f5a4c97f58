//! The machines under test: installation, boot, and commands on them.
//!
//! Members run the packaged units under a real systemd.

use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_driver::{DriverError, Installation, Node};
use lab::{Host, Init, Lab};

use crate::configuration::PLUGIN_LIBRARY;
use crate::consumers::Consumers;
use crate::data_disk::DataDisk;
use crate::error::{Context as _, Error};
use crate::programs::Programs;
use crate::status::Status;
use crate::storage::Storage;
use crate::topology::{CLIENT_HOST, Gate, HostId, MEMBERS, Topology};
use crate::workload::{Workload, source_path};

/// A directory that all lab hosts share.
pub(crate) const SHARED_DIR: &str = "/srv/shared";

/// The timeouts of commands.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);

/// Prints the latest plans that this node has made as the leader, with the reason for each placement.
const PRINT_LATEST_PLANS: &str = "for plan in $(steadfast plan --history --limit 20 | grep -o \"^$(hostname):[0-9]*\"); \
                                  do steadfast plan --at $plan || :; done 2>&1";

/// A command that failed or timed out. A change that it requested may have been made nevertheless.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct CommandError(String);

impl From<DriverError> for CommandError {
    /// Reduces the error to one line of the timeline.
    fn from(error: DriverError) -> Self {
        let DriverError::Command { status, stderr, .. } = error else { return Self(error.to_string()) };
        Self(format!("{status}: {}", stderr.split_whitespace().collect::<Vec<_>>().join(" ")))
    }
}

pub(crate) struct Cluster<'lab> {
    pub(crate) lab: &'lab Lab,
    pub(crate) topology: Topology,
    pub(crate) gate: Gate,
    pub(crate) workload: &'static Workload,
    /// Whether the nodes have the plug-in host and the example plug-in.
    pub(crate) has_plugin: bool,
    /// Whether a second group runs without quorum.
    pub(crate) without_quorum: bool,
    /// `None` unless the workload is `postgresql`, on hosts that share a directory.
    pub(crate) consumers: Option<Consumers>,
    installation: Installation,
    data_disks: Vec<DataDisk<'lab>>,
}

impl<'lab> Cluster<'lab> {
    /// Installs `programs` and the workload on all members, and starts their daemons.
    pub(crate) fn install(
        lab: &'lab Lab,
        topology: Topology,
        gate: Gate,
        workload: &'static Workload,
        programs: &Programs,
    ) -> Result<Self, Error> {
        let client = &lab.hosts()[CLIENT_HOST.index()];
        client.write_file(&format!("{SHARED_DIR}/steadfast"), &programs.steadfast)?;
        if let Some(plugin) = &programs.plugin {
            client.write_file(&format!("{SHARED_DIR}/steadfast-plugin-host"), &plugin.host)?;
            client.write_file(&format!("{SHARED_DIR}/plugin.so"), &plugin.library)?;
        }
        let has_plugin = programs.plugin.is_some();
        let data_disks = MEMBERS.iter().map(|member| DataDisk::new(client, &lab.hosts()[member.index()]));
        let cluster = Self {
            lab,
            topology,
            gate,
            workload,
            has_plugin,
            without_quorum: false,
            consumers: None,
            installation: Installation::packaged("steadfast"),
            data_disks: data_disks.collect::<Result<_, _>>()?,
        };
        for member in MEMBERS {
            let host = cluster.host(member);
            if !host.has_own_kernel() {
                host.reboot_with(Init::Systemd)?;
            }
            cluster.install_daemon(member)?;
            if !topology.is_witness(member) {
                cluster.install_workload(member)?;
            }
        }
        workload.storage.map(|storage| storage.install(&cluster)).transpose()?;
        for member in MEMBERS {
            cluster.erase_data(member)?;
            cluster.start_daemon(member)?;
        }
        Ok(cluster)
    }

    fn install_daemon(&self, member: HostId) -> Result<(), Error> {
        let (unit, units) = (self.unit(member), Init::UNITS);
        let packaged = fs::read(source_path("packaging").join(unit)).context(format!("read {unit}"))?;
        self.write_file(member, &format!("{units}/{unit}"), &packaged)?;
        if !self.host(member).has_own_kernel() {
            // Such hosts have no journal.
            let log = format!(
                "[Service]\nStandardOutput=append:{SHARED_DIR}/{member}.log\nStandardError=inherit\n"
            );
            self.write_file(member, &format!("{units}/{unit}.d/lab.conf"), log.as_bytes())?;
        } else if self.workload.storage != Some(Storage::Drbd) {
            lab::hide_shared_storage(self.host(member))?;
        }
        if self.gate == Gate::Nftables {
            let without_ebpf = b"[Service]\nCapabilityBoundingSet=~CAP_BPF CAP_PERFMON CAP_SYS_ADMIN\n";
            self.write_file(member, &format!("{units}/{unit}.d/gate.conf"), without_ebpf)?;
        }
        let mut config = self.node(member).config().to_string();
        if self.workload.storage == Some(Storage::Drbd) && !self.topology.is_witness(member) {
            config += "watchdog = '/dev/watchdog1'\n";
        } else if !self.topology.is_witness(member) {
            // Lab hosts see this machine's /dev: its watchdog must never be armed.
            config += "watchdog = 'off'\n";
        }
        if self.topology.is_witness(member) {
            config = self.configure_witness(member, &config)?;
        }
        self.node(member).configure(&config)?;
        let mut script = format!(
            "rm -rf /usr/bin/steadfast /var/lib/steadfast /etc/default/steadfast
             install {SHARED_DIR}/steadfast /usr/bin/steadfast
             install -d -m 700 /var/lib/private; systemctl daemon-reload"
        );
        if self.host(member).has_own_kernel() {
            // Such a host also boots by itself, after a reset by its watchdog.
            script += &format!("; systemctl enable {unit}; sync");
        }
        self.shell(member, &script).map(drop).context(format!("install the daemon on {member}"))
    }

    /// Installs the files of the witness's unit. Returns the configuration with explicit paths, with which clients and
    /// released programs use the unit's directories too.
    fn configure_witness(&self, member: HostId, config: &str) -> Result<String, Error> {
        let config = format!(
            "{config}data_dir = '/var/lib/steadfast-witness'\nsocket = '/run/steadfast-witness/steadfast.sock'\n"
        );
        self.write_file(member, "/etc/steadfast/witness.toml", config.as_bytes())?;
        let script =
            fs::read(source_path("packaging").join("migrate-witness")).context("read migrate-witness")?;
        let path = "/usr/libexec/steadfast/migrate-witness";
        self.write_file(member, path, &script)?;
        self.shell(member, &format!("chmod 755 {path}")).context(format!("install {path}"))?;
        Ok(config)
    }

    fn install_workload(&self, node: HostId) -> Result<(), Error> {
        let units = Init::UNITS;
        for unit in self.workload.units {
            // Lab hosts have no /dev/log to bind into a service's chroot.
            self.write_file(node, &format!("{units}/{unit}.d/lab.conf"), b"[Service]\nBindReadOnlyPaths=\n")?;
            let script = format!("cp /lib/systemd/system/{unit} {units}; systemctl daemon-reload");
            self.shell(node, &script).context(format!("install {unit} on {node}"))?;
        }
        if self.has_plugin {
            let script = format!(
                "install {SHARED_DIR}/steadfast-plugin-host /usr/bin; install -D {SHARED_DIR}/plugin.so {PLUGIN_LIBRARY}"
            );
            self.shell(node, &script).context(format!("install the plug-in on {node}"))?;
        }
        self.copy_example(node, self.workload)?;
        if self.workload.storage.is_some() {
            return Ok(());
        }
        let sync = if self.host(node).has_own_kernel() { "sync" } else { "" };
        self.shell(node, &format!("cd /root/{}; sh install.sh; {sync}", self.workload.name))
            .map(drop)
            .context(format!("run install.sh on {node}"))
    }

    /// Copies the files of `workload` to /root/NAME.
    pub(crate) fn copy_example(&self, node: HostId, workload: &Workload) -> Result<(), Error> {
        workload.file_names()?.iter().try_for_each(|name| {
            let path = format!("/root/{}/{name}", workload.name);
            self.write_file(node, &path, workload.read_file(name)?.as_bytes())
        })
    }

    /// Forms the cluster, without a configuration.
    pub(crate) fn form(&self) -> Result<(), Error> {
        let [first, others @ ..] = MEMBERS;
        self.await_daemon(first)?;
        self.node(first).form("shop", []).context("form the cluster")?;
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
        let name = member.to_string();
        let scope: &[&str] =
            if self.topology.is_witness(member) { &["--witness"] } else { &["--node", &name] };
        Ok(self.node(member).join(self.node(sponsor).with_timeout(COMMAND_TIMEOUT), scope)?)
    }

    pub(crate) fn power_off(&self, member: HostId) -> Result<(), Error> {
        Ok(self.host(member).kill()?)
    }

    /// Powers `member` on. Its daemon starts in the background, as an enabled unit does.
    pub(crate) fn boot(&self, member: HostId) -> Result<(), Error> {
        self.host(member).start()?;
        self.start_daemon(member)
    }

    /// Starts the daemon of a member that has just been powered on.
    pub(crate) fn start_daemon(&self, member: HostId) -> Result<(), Error> {
        self.data_disks[member.index()].mount(self, member)?;
        self.systemctl(member, "start --no-block").map(drop).context(format!("start the daemon on {member}"))
    }

    /// Fills or frees the disks of a member's `data_dir` and volumes. The outer error is the test's.
    pub(crate) fn set_disk_full(
        &self,
        member: HostId,
        is_full: bool,
    ) -> Result<Result<String, CommandError>, Error> {
        if self.workload.storage == Some(Storage::Volume)
            && !self.topology.is_witness(member)
            && let Err(error) = self.shell(member, &crate::storage::fill_command(is_full))
        {
            return Ok(Err(error));
        }
        self.data_disks[member.index()].set_full(self, member, is_full)
    }

    /// Makes the disk of a member's `data_dir` read-only or writable.
    pub(crate) fn set_disk_read_only(
        &self,
        member: HostId,
        is_read_only: bool,
    ) -> Result<String, CommandError> {
        self.data_disks[member.index()].set_read_only(self, member, is_read_only)
    }

    /// Deletes the data directory of a member that is powered off.
    pub(crate) fn erase_data(&self, member: HostId) -> Result<(), Error> {
        self.data_disks[member.index()].erase(self, member)
    }

    /// The nodes whose own copy of the records a client can reach.
    pub(crate) fn replica_nodes(&self) -> &'static [HostId] {
        let is_database = self.workload.replication.is_some() && self.workload.storage.is_none();
        if is_database { self.topology.nodes() } else { &[] }
    }

    /// Deletes the workload's records on a member that is running, but has not joined the cluster.
    pub(crate) fn erase_replica(&self, member: HostId) -> Result<(), Error> {
        let replication = self.workload.replication.as_ref().filter(|_| !self.topology.is_witness(member));
        let Some(replication) = replication else { return Ok(()) };
        self.shell(member, replication.erase_command)
            .map(drop)
            .context(format!("erase the replica on {member}"))
    }

    pub(crate) fn host(&self, id: HostId) -> &'lab Host {
        &self.lab.hosts()[id.index()]
    }

    fn node(&self, id: HostId) -> Node<'_> {
        Node::new(self.host(id), &self.installation).with_timeout(SETUP_TIMEOUT)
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
        let output = if self.host(node).has_own_kernel() {
            // A process for each poll would starve such a host.
            self.node(node).get("/v1/status", STATUS_TIMEOUT)
        } else {
            self.run(node, STATUS_TIMEOUT, "exec steadfast status --json").ok()
        };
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

    fn run(&self, host: HostId, timeout: Duration, script: &str) -> Result<String, CommandError> {
        Ok(self.node(host).with_timeout(timeout).shell(script)?.checked()?)
    }

    fn write_file(&self, host: HostId, path: &str, contents: &[u8]) -> Result<(), Error> {
        Ok(self.host(host).write_file(path, contents)?)
    }

    /// Copies the log of each member, and the status, history, plans and resource logs of each node that responds, to `dir`.
    pub(crate) fn save_logs(&self, dir: &Path) {
        for member in MEMBERS {
            let log = match self.host(member).console_log() {
                Some(console) => Ok(console),
                None => self.shell(CLIENT_HOST, &format!("cat {SHARED_DIR}/{member}.log")),
            };
            let status = self.steadfast(member, "status --json");
            let history = self.steadfast(member, "history --json --limit 1000");
            let dirs = if self.consumers.is_some() {
                "/run/steadfast /var/lib/postgresql"
            } else {
                "/run/steadfast"
            };
            let resources =
                self.shell(member, &format!("find {dirs} -type f -path '*/log/*' -exec tail -vn +1 {{}} +"));
            for (suffix, text) in [
                ("log", log),
                ("status.json", status),
                ("history.json", history),
                ("resources.log", resources),
                ("plans.log", self.shell(member, PRINT_LATEST_PLANS)),
            ] {
                let path = dir.join(format!("{member}.{suffix}"));
                if let Err(error) = fs::write(&path, text.unwrap_or_else(|error| error.to_string())) {
                    eprintln!("chaos: could not write {}: {error}", path.display());
                }
            }
        }
    }
}
