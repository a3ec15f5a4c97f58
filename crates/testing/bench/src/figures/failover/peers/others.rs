//! The rows of keepalived and Pacemaker. Pacemaker has no fencing, which makes its takeover sooner, not later.

use super::super::switch::{primitive, start_keepalived, stop_daemons, write_keepalived_conf};
use super::super::{MARGIN, outage};
use super::{Row, usage};
use crate::figures::pacemaker::{self, peer};
use crate::hosts::{ADDRESS, MEMBERS};
use crate::problem::BenchError;
use cluster_driver::shell;
use lab::{Host, Lab, Network, Referee};
use std::path::Path;
use std::time::Duration;

/// Another product with its timers.
#[derive(Debug, Clone, Copy)]
pub(super) enum OtherProduct {
    /// With these settings in the VRRP instance.
    Keepalived { settings: &'static str },
    /// With these lines in Corosync's `totem` section.
    Pacemaker { totem: &'static str },
}

/// A running cluster, and the client host that probes its virtual IP.
struct Cluster {
    product: OtherProduct,
    lab: Lab,
}

impl OtherProduct {
    /// Returns the reason why the product cannot run on this machine, if any.
    pub(super) fn missing(self) -> Option<String> {
        let (missing, program) = match self {
            Self::Keepalived { .. } => (None, "/usr/sbin/keepalived"),
            Self::Pacemaker { .. } => (pacemaker::missing(), "/usr/lib/ocf/resource.d/heartbeat/IPaddr2"),
        };
        missing.or_else(|| (!Path::new(program).exists()).then(|| format!("not installed: {program}")))
    }

    /// Forms a cluster, and measures its row.
    pub(super) fn measure(self, rounds: usize) -> Result<Row, BenchError> {
        let cluster = Cluster { product: self, lab: Lab::new(MEMBERS + 1)? };
        cluster.form()?;
        let idle = usage::measure_idle(cluster.members())?;
        let moves = (0..rounds).map(|_| cluster.move_address()).collect::<Result<_, _>>()?;
        let takeovers = (0..rounds).map(|_| cluster.lose_owner()).collect::<Result<_, _>>()?;
        Ok(Row { takeovers, leader_takeovers: Vec::new(), moves, idle })
    }
}

impl Cluster {
    fn members(&self) -> &[Host] {
        &self.lab.hosts()[..MEMBERS]
    }

    fn form(&self) -> Result<(), BenchError> {
        self.members().iter().try_for_each(|host| self.start(host))?;
        if let OtherProduct::Pacemaker { .. } = self.product {
            peer::wait_until_online(self.members())?;
            let address = primitive("IPaddr2", "ip", &ADDRESS.to_string());
            // Like a Steadfast group, the address stays where it is when a node returns.
            let script = format!(
                "crm_attribute -n stonith-enabled -v false
                 crm_attribute -t rsc_defaults -n resource-stickiness -v 100
                 cibadmin --create --scope resources --xml-text \"{address}\""
            );
            shell(&self.members()[0], &script)?;
        }
        self.wait_until_stable().map(drop)
    }

    fn start(&self, host: &Host) -> Result<(), BenchError> {
        match self.product {
            OtherProduct::Keepalived { settings } => {
                write_keepalived_conf(host, settings).and_then(|()| start_keepalived(host))
            }
            OtherProduct::Pacemaker { totem } => peer::start_daemons_with(host, self.members(), totem),
        }
    }

    /// Waits until all members run and the address has stopped moving. Returns a referee and the owner.
    fn wait_until_stable(&self) -> Result<(Referee, &Host), BenchError> {
        let final_owner = match self.product {
            // `n1` has the highest priority, and preempts the others.
            OtherProduct::Keepalived { .. } => Some(1),
            OtherProduct::Pacemaker { .. } => {
                peer::wait_until_online(self.members())?;
                shell(&self.members()[0], "crm_resource --wait")?;
                None
            }
        };
        let referee = self.lab.hosts()[MEMBERS].watch_address(ADDRESS, Network::First)?;
        let owner = wait_for_owner(&referee, |owner| final_owner.is_none_or(|wanted| owner == wanted))?;
        Ok((referee, &self.members()[usize::from(owner) - 1]))
    }

    /// Applies `fault` to the owner, and returns the owner and the outage until another host replies.
    fn outage_after(
        &self,
        fault: impl FnOnce(&Host) -> Result<(), BenchError>,
    ) -> Result<(&Host, Duration), BenchError> {
        let (referee, owner) = self.wait_until_stable()?;
        // A random part of a second, so that the fault does not always follow an advertisement by the same time.
        let phase = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ()) % 1_000;
        std::thread::sleep(Duration::from_millis(phase));
        let from = referee.elapsed();
        std::thread::sleep(MARGIN);
        fault(owner)?;
        wait_for_owner(&referee, |successor| successor != owner.number())?;
        std::thread::sleep(MARGIN);
        let lasted = outage(&referee.since(from));
        drop(referee.end());
        Ok((owner, lasted))
    }

    /// Moves the address as an administrator would. keepalived has no command for that, so its daemon is stopped.
    fn move_address(&self) -> Result<Duration, BenchError> {
        match self.product {
            OtherProduct::Keepalived { .. } => {
                let (owner, lasted) =
                    self.outage_after(|owner| stop_daemons(std::slice::from_ref(owner), "keepalived"))?;
                self.start(owner).map(|()| lasted)
            }
            OtherProduct::Pacemaker { .. } => {
                let (owner, lasted) =
                    self.outage_after(|owner| Ok(shell(owner, "crm_resource --move -r IPaddr2").map(drop)?))?;
                shell(owner, "crm_resource --clear -r IPaddr2")?;
                Ok(lasted)
            }
        }
    }

    /// Powers off the owner, and starts it again after the takeover.
    fn lose_owner(&self) -> Result<Duration, BenchError> {
        let (owner, lasted) = self.outage_after(|owner| {
            self.lab.isolate(owner)?;
            Ok(owner.kill()?)
        })?;
        self.lab.heal()?;
        owner.start()?;
        self.start(owner).map(|()| lasted)
    }
}

/// Waits until a wanted host replies to the referee, and returns its number.
fn wait_for_owner(referee: &Referee, is_wanted: impl Fn(u8) -> bool) -> Result<u8, BenchError> {
    let mut owner = 0;
    peer::until("an owner of the address", || {
        let latest = referee.latest();
        let wanted = latest.filter(|host| is_wanted(*host)).map(|host| owner = host);
        Ok(wanted.ok_or_else(|| format!("the last reply came from host {latest:?}")))
    })?;
    Ok(owner)
}
