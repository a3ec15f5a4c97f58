//! Migrates from a running Pacemaker or keepalived and back, following docs/coming-from.md, while a client requests
//! a page from nginx. Only the cluster name is changed in the imported configuration.
//!
//! The hosts have no systemd, so daemons are controlled directly where the guide uses `pcs`, `systemctl` or `apt`.

use super::services::{PREPARE, longest_silence, start_client};
use super::{outage_figure, pause, two_owners};
use crate::cluster::BenchSettings;
use crate::figures::pacemaker::{self, peer};
use crate::hosts::{ADDRESS, GROUP, Hosts, MEMBERS, Tiebreaker};
use crate::problem::BenchError;
use crate::report::Figure;
use cluster_driver::shell;
use lab::{Host, Network};
use std::path::Path;
use std::time::Duration;

/// The guide promises seconds.
const SWITCH_MAX: Duration = Duration::from_secs(10);
/// A round with Pacemaker takes a minute.
const ROUNDS_MAX: usize = 3;
/// The old configuration, on `n1`.
const OLD_FILE: &str = "/srv/old-configuration";

#[derive(Debug, Clone, Copy)]
enum OldCluster {
    Pacemaker,
    Keepalived,
}

/// Returns the reason why the benchmark cannot run on this machine, if any.
pub(crate) fn missing() -> Option<String> {
    let absent = ["/usr/sbin/keepalived", "/usr/sbin/nginx", "/usr/bin/curl"]
        .into_iter()
        .find(|path| !Path::new(path).exists());
    pacemaker::missing().or(absent.map(|program| format!("not installed: {program}")))
}

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut figures = Vec::new();
    for old in [OldCluster::Keepalived, OldCluster::Pacemaker] {
        let (mut switches, mut returns, mut verdicts) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..place.rounds.min(ROUNDS_MAX) {
            let hosts = Hosts::form_empty(&place.binary, Tiebreaker::Node, MEMBERS).await?;
            let members = &hosts.lab().hosts()[..MEMBERS];
            old.form(members)?;
            wait_for_page(&hosts)?;
            let file =
                hosts.run(0, &["import", OLD_FILE], "")?.replace("name = \"cluster\"", "name = \"bench\"");
            let referee = hosts.referee()?;
            let switch =
                || old.stop(members).and_then(|()| hosts.run(0, &["apply", "--file", "-"], &file).map(drop));
            switches.push(outage_during(&hosts, switch).await?);
            hosts.wait_until_stable().await?;
            let way_back = || {
                hosts.run(0, &["group", "offline", GROUP], "")?;
                stop_daemons(members, cluster_driver::DAEMON)?;
                old.start(members)
            };
            returns.push(outage_during(&hosts, way_back).await?);
            verdicts.push(referee.end());
        }
        figures.push(outage_figure(&format!("from {old:?}"), switches, SWITCH_MAX, "probed over HTTP"));
        figures.push(Figure::time(format!("back to {old:?}"), crate::sample::Sample::from(returns).median()));
        figures.push(two_owners(&format!("{old:?}: two owners"), &verdicts, "both ways"));
    }
    Ok(figures)
}

async fn outage_during(
    hosts: &Hosts,
    change: impl FnOnce() -> Result<(), BenchError>,
) -> Result<Duration, BenchError> {
    let client = start_client(hosts)?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let changed = change().and_then(|()| wait_for_page(hosts));
    pause().await;
    pause().await;
    changed.and(longest_silence(client))
}

fn wait_for_page(hosts: &Hosts) -> Result<(), BenchError> {
    let ask = format!("curl -fsS --noproxy '*' -m 0.2 http://{ADDRESS}/");
    peer::until("the page", || {
        Ok(shell(hosts.host(MEMBERS), &ask).map(drop).map_err(|problem| problem.to_string()))
    })
}

/// Terminates a daemon on all these hosts concurrently, and waits for each to exit.
pub(super) fn stop_daemons(members: &[Host], name: &str) -> Result<(), BenchError> {
    let daemons: Vec<_> = members.iter().filter_map(|host| host.daemon(name)).collect();
    daemons.iter().try_for_each(lab::Daemon::terminate)?;
    Ok(daemons.iter().try_for_each(|daemon| daemon.wait(Duration::from_secs(120)).map(drop))?)
}

impl OldCluster {
    /// Configures the old cluster to serve the page, and saves its configuration in [`OLD_FILE`].
    fn form(self, members: &[Host]) -> Result<(), BenchError> {
        members.iter().try_for_each(|host| shell(host, PREPARE).map(drop))?;
        match self {
            Self::Pacemaker => self.start(members).and_then(|()| configure_pacemaker(&members[0])),
            Self::Keepalived => {
                members.iter().try_for_each(configure_keepalived).and_then(|()| self.start(members))
            }
        }
    }

    fn start(self, members: &[Host]) -> Result<(), BenchError> {
        match self {
            Self::Pacemaker => {
                members.iter().try_for_each(|host| peer::start_daemons(host, members))?;
                peer::wait_until_online(members)?;
                shell(&members[0], "crm_attribute -n stop-all-resources -v false")?;
                Ok(())
            }
            Self::Keepalived => members.iter().try_for_each(start_keepalived),
        }
    }

    fn stop(self, members: &[Host]) -> Result<(), BenchError> {
        match self {
            Self::Pacemaker => {
                shell(&members[0], "crm_attribute -n stop-all-resources -v true; crm_resource --wait")?;
                ["pacemakerd", "corosync"].iter().try_for_each(|name| stop_daemons(members, name))
            }
            // The master last.
            Self::Keepalived => {
                [&members[1..], &members[..1]].iter().try_for_each(|part| stop_daemons(part, "keepalived"))
            }
        }
    }
}

/// Returns the CIB element of a resource with one parameter, which is monitored every 10 s.
pub(super) fn primitive(agent: &str, name: &str, value: &str) -> String {
    format!(
        "<primitive id='{agent}' class='ocf' provider='heartbeat' type='{agent}'>\
         <instance_attributes id='{agent}-set'><nvpair id='{name}' name='{name}' value='{value}'/></instance_attributes>\
         <operations><op id='{agent}-monitor' name='monitor' interval='10s'/></operations></primitive>"
    )
}

fn configure_pacemaker(host: &Host) -> Result<(), BenchError> {
    let resources = primitive("IPaddr2", "ip", &ADDRESS.to_string())
        + &primitive("nginx", "configfile", "/srv/nginx.conf");
    let script = format!(
        "crm_attribute -n stonith-enabled -v false
         cibadmin --create --scope resources --xml-text \"<group id='{GROUP}'>{resources}</group>\"
         crm_resource --wait; cibadmin -Q > {OLD_FILE}"
    );
    shell(host, &script)?;
    Ok(())
}

/// nginx runs on every host, as is usual with keepalived.
fn configure_keepalived(host: &Host) -> Result<(), BenchError> {
    shell(host, "nginx -c /srv/nginx.conf")?;
    write_keepalived_conf(host, "")
}

pub(super) fn start_keepalived(host: &Host) -> Result<(), BenchError> {
    Ok(host.command("keepalived").args(["-nlf", OLD_FILE]).start_daemon("keepalived").map(drop)?)
}

/// Writes a VRRP instance with these additional settings. `n1` has the highest priority.
pub(super) fn write_keepalived_conf(host: &Host, settings: &str) -> Result<(), BenchError> {
    let (own, priority) = (host.ipv4(Network::First), 200 - 50 * u32::from(host.number()));
    let script = format!(
        "cat > {OLD_FILE} <<END
         vrrp_instance {GROUP} {{
             interface $(ip -o address show to {own} | cut -d ' ' -f 2)
             virtual_router_id 1
             priority {priority}
             {settings}
             virtual_ipaddress {{
                 {ADDRESS}/24
             }}
         }}\nEND"
    );
    shell(host, &script)?;
    Ok(())
}
