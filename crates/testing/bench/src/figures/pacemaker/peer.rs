//! Runs the packaged Corosync and Pacemaker on lab hosts, managing the service.
//!
//! Each host runs `corosync -f` and `pacemakerd -f`; a lab's hosts have their own `/run` and `/dev/shm`, in
//! which both keep their state. All values are the defaults, with two exceptions: nothing is encrypted, and
//! there is no fencing (`stonith-enabled=false`), which makes a failover sooner, not later.

use super::vendor;
use crate::problem::{BenchError, ErrorContext as _};
use lab::{Host, Lab, Network};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// The daemons, in the order in which they are started.
const DAEMONS: [&str; 2] = ["corosync", "pacemakerd"];
/// One program of each package that is needed.
const PROGRAMS: [&str; 3] = ["corosync", "pacemakerd", "crm_mon"];
/// Only detects failures. Pacemaker waits 20 s for other nodes before it elects a coordinator.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// Poll interval for waits that are not measured.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
pub(crate) const COROSYNC_CONF: &str = "/etc/corosync/corosync.conf";
/// Pacemaker's log, on every host.
pub(super) const LOG: &str = "/var/log/pacemaker/pacemaker.log";

/// The service prefers `n1`, then `n2`, then `n3`. Two monitor operations run every few seconds: one checks that
/// the service is running on its owner, the other that it is stopped on the standbys.
const CIB: [(&str, &str); 3] = [
    (
        "crm_config",
        "<crm_config><cluster_property_set id='given'>\
        <nvpair id='given-stonith' name='stonith-enabled' value='false'/>\
        </cluster_property_set></crm_config>",
    ),
    (
        "resources",
        "<resources><primitive id='service' class='ocf' provider='vendor' type='service'><operations>\
        <op id='looks' name='monitor' interval='5s' timeout='20s'/>\
        <op id='looks-standby' name='monitor' interval='6s' timeout='20s' role='Stopped'/>\
        </operations></primitive></resources>",
    ),
    (
        "constraints",
        "<constraints><rsc_location id='on-n1' rsc='service' node='n1' score='200'/>\
        <rsc_location id='on-n2' rsc='service' node='n2' score='100'/></constraints>",
    ),
];

/// A Pacemaker cluster. Dropping it destroys its hosts.
pub(super) struct Peer {
    lab: Lab,
}

impl Peer {
    /// Returns a message that names the missing programs, if any.
    pub(super) fn missing() -> Option<String> {
        let there = |program: &&str| {
            ["/usr/sbin", "/usr/bin", "/sbin"].iter().any(|dir| Path::new(dir).join(program).exists())
        };
        let missing: Vec<_> = PROGRAMS.into_iter().filter(|program| !there(program)).collect();
        let packages =
            "Debian: apt-get install --no-install-recommends corosync pacemaker pacemaker-cli-utils";
        (!missing.is_empty()).then(|| format!("not installed: {} ({packages})", missing.join(", ")))
    }

    /// Returns the versions of Pacemaker and Corosync.
    pub(super) fn versions() -> String {
        let first = |program: &str, option: &str| {
            let output = Command::new(program).arg(option).output().ok();
            let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
            text.and_then(|text| text.lines().next().map(str::to_owned)).unwrap_or_default()
        };
        format!("{}; {}", first("pacemakerd", "--version"), first("corosync", "-v"))
    }

    /// Forms a cluster with the service running on `n1`.
    pub(super) fn form(members: usize) -> Result<Self, BenchError> {
        let peer = Self { lab: Lab::new(members)? };
        for host in peer.hosts() {
            vendor::install(host)?;
            start_daemons(host, peer.hosts())?;
        }
        wait_until_online(peer.hosts())?;
        for (section, text) in CIB {
            let update = ["--modify", "--allow-create", "--scope", section, "--xml-text", text];
            run(peer.host(0), "cibadmin", &update)?;
        }
        peer.settled(peer.host(0))?;
        peer.wait_until_on_first_node()?;
        Ok(peer)
    }

    /// Returns all hosts, `n1` first.
    pub(super) fn hosts(&self) -> &[Host] {
        self.lab.hosts()
    }

    /// A member by its index: 0 is `n1`.
    pub(super) fn host(&self, index: usize) -> &Host {
        &self.lab.hosts()[index]
    }

    /// Disconnects and kills `n1`.
    pub(super) fn fail_first_node(&self) -> Result<(), BenchError> {
        self.lab.isolate(self.host(0))?;
        self.host(0).kill()?;
        Ok(())
    }

    /// Restores the initial state: version 4 everywhere, no recorded failures, and the service on `n1`.
    pub(super) fn restore(&self) -> Result<(), BenchError> {
        self.lab.heal()?;
        self.host(0).start()?;
        start_daemons(self.host(0), self.hosts())?;
        for host in self.hosts() {
            vendor::overwrite(host, 4)?;
        }
        wait_until_online(self.hosts())?;
        run(self.host(0), "crm_resource", &["--cleanup", "--resource", "service"])?;
        self.settled(self.host(0))?;
        self.wait_until_on_first_node()
    }

    /// Waits until this host reports no pending actions.
    pub(super) fn settled(&self, asked: &Host) -> Result<(), BenchError> {
        let timeout = WAIT_TIMEOUT.as_secs().to_string();
        run(asked, "crm_resource", &["--wait", "--timeout", &timeout]).map(drop)
    }

    /// Waits until the service runs only on `n1`.
    fn wait_until_on_first_node(&self) -> Result<(), BenchError> {
        let running = |host: &Host| host.within(|| fs::exists("/run/vendor-service.pid").unwrap_or_default());
        until("the service on n1", || {
            let all = self.hosts().iter().map(running).collect::<Result<Vec<_>, _>>()?;
            let first_only = all.iter().enumerate().all(|(index, runs)| *runs == (index == 0));
            Ok(if first_only { Ok(()) } else { Err(format!("running, by host: {all:?}")) })
        })
    }
}

/// Starts both daemons on one of the members.
pub(crate) fn start_daemons(host: &Host, members: &[Host]) -> Result<(), BenchError> {
    start_daemons_with(host, members, "")
}

/// Like [`start_daemons`], with additional lines for the `totem` section of Corosync.
pub(crate) fn start_daemons_with(host: &Host, members: &[Host], totem: &str) -> Result<(), BenchError> {
    let text = corosync_conf(members, totem);
    host.within(|| fs::write(COROSYNC_CONF, text))?
        .with_context(|| format!("write {COROSYNC_CONF} on {}", host.name()))?;
    for program in DAEMONS {
        host.command(program).arg("-f").start_daemon(program)?;
    }
    Ok(())
}

/// Waits until the last member reports every member as online.
pub(crate) fn wait_until_online(members: &[Host]) -> Result<(), BenchError> {
    let last = &members[members.len() - 1];
    let names: Vec<_> = members.iter().map(Host::name).collect();
    until("every member online", || {
        // It fails as long as Pacemaker starts.
        let output = last.command("crm_mon").args(["--one-shot", "--output-as=xml"]).output()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let all = names.iter().all(|name| is_online(&text, name));
        Ok(if all { Ok(()) } else { Err(format!("{text}{}", String::from_utf8_lossy(&output.stderr))) })
    })
}

/// Runs a program on a host, and returns its standard output if it succeeds.
pub(crate) fn run(host: &Host, program: &str, arguments: &[&str]) -> Result<String, BenchError> {
    let output = host.command(program).args(arguments).output()?;
    let command = format!("{}$ {program} {}", host.name(), arguments.join(" "));
    Ok(cluster_driver::CompletedCommand { command, output }.checked()?)
}

/// Polls until the condition holds. The closure's inner `Err` describes the current state for the timeout error.
pub(crate) fn until(
    what: &str,
    mut poll: impl FnMut() -> Result<Result<(), String>, BenchError>,
) -> Result<(), BenchError> {
    let begun = Instant::now();
    loop {
        let Err(last) = poll()? else { return Ok(()) };
        if begun.elapsed() > WAIT_TIMEOUT {
            return Err(BenchError::Timeout { what: what.to_owned(), waited: WAIT_TIMEOUT, last });
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Whether a member is there in `crm_mon`'s XML, and Pacemaker has finished starting on it.
fn is_online(xml: &str, name: &str) -> bool {
    let begin = format!("<node name=\"{name}\" ");
    let line = xml.lines().find(|line| line.trim_start().starts_with(&begin));
    line.is_some_and(|line| line.contains("online=\"true\"") && line.contains("pending=\"false\""))
}

pub(crate) fn corosync_conf(hosts: &[Host], totem: &str) -> String {
    let mut text = format!(
        "totem {{\nversion: 2\ncluster_name: bench\ntransport: knet\n\
         crypto_cipher: none\ncrypto_hash: none\n{totem}}}\n\
         system {{\nmove_to_root_cgroup: no\n}}\n\
         logging {{\nto_stderr: yes\nto_syslog: no\nto_logfile: no\n}}\n"
    );
    let pair = if hosts.len() == 2 { "two_node: 1\n" } else { "" };
    text += &format!("quorum {{\nprovider: corosync_votequorum\n{pair}}}\nnodelist {{\n");
    for host in hosts {
        let [first, second] = Network::ALL.map(|network| host.ipv4(network));
        let (name, number) = (host.name(), host.number());
        text += &format!(
            "node {{\nname: {name}\nnodeid: {number}\nring0_addr: {first}\nring1_addr: {second}\n}}\n"
        );
    }
    text + "}\n"
}

#[cfg(test)]
mod tests {
    use super::is_online;

    #[test]
    fn pending_member_is_not_online() {
        let line = |pending| format!("  <node name=\"n2\" id=\"2\" online=\"true\" pending=\"{pending}\"/>");
        assert!(is_online(&line("false"), "n2"));
        assert!(!is_online(&line("true"), "n2"));
        assert!(!is_online(&line("false"), "n3"));
    }
}
