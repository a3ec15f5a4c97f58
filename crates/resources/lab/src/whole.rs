//! The [`Lab`] type: creation, network faults and cleanup.

use nonpoison::Mutex;
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::{io, thread};

use crate::error::IoContext;
use crate::host::{LabContext, host_name};
use crate::place::{self, LabResources};
use crate::reaper::Reaper;
use crate::switch::Switch;
use crate::{Distribution, Host, LabError, Network, Slot, Traffic, skip};

/// The host number is one address byte, and the top of its range is reserved for virtual IPs.
const HOSTS_MAX: u8 = 250;

/// The number of lines of each log that a failed test prints.
const TAIL_LINES: usize = 40;

/// Hosts `n1`, `n2`, … on two networks. Dropping the value removes them; see the crate documentation.
pub struct Lab {
    hosts: Vec<Host>,
    context: Arc<LabContext>,
    reaper: Reaper,
    /// Released after the hosts are gone. Only labs of tests have one.
    slot: Option<Arc<Slot>>,
}

impl Lab {
    /// Creates `hosts` hosts (1 to 250) and boots them in parallel.
    ///
    /// # Errors
    /// If a setup step fails, in which case everything is cleaned up. [`Lab::supported`] checks whether
    /// this machine can create labs at all.
    pub fn new(hosts: usize) -> Result<Self, LabError> {
        Self::with_distribution(hosts, &Distribution::selected())
    }

    /// Like [`Lab::new`], but the hosts run `distribution`.
    pub fn with_distribution(hosts: usize, distribution: &Distribution) -> Result<Self, LabError> {
        let user = rustix::process::geteuid();
        if !user.is_root() {
            return Err(LabError::NotRoot { uid: user.as_raw() });
        }
        let count = u8::try_from(hosts).ok().filter(|count| (1..=HOSTS_MAX).contains(count));
        let count = count.ok_or(LabError::HostCount(hosts))?;

        let place = LabResources::new()?;
        let mut reaper = place.cleanup().remove_later()?;
        match Self::build(count, place, distribution) {
            Ok((hosts, context)) => {
                // From here on, a failed boot is cleaned up by dropping the lab.
                let lab = Self { hosts, context, reaper, slot: None };
                lab.boot()?;
                Ok(lab)
            }
            Err(error) => {
                // Report the setup error, not a cleanup error.
                let _ = reaper.finish();
                Err(error)
            }
        }
    }

    pub(crate) fn holding(mut self, slot: Arc<Slot>) -> Self {
        self.slot = Some(slot);
        self
    }

    fn build(
        count: u8,
        place: LabResources,
        distribution: &Distribution,
    ) -> Result<(Vec<Host>, Arc<LabContext>), LabError> {
        place.create()?;
        let logs =
            std::env::var_os("STEADFAST_LAB_LOGS").map_or_else(|| place.dir.join("logs"), PathBuf::from);
        fs::create_dir_all(&logs).with_context(|| format!("create {}", logs.display()))?;
        let names = (1..=count).map(host_name).collect();
        let context = LabContext { place, switch: Switch::new()?, logs, names, dying: Mutex::default() };
        let context = Arc::new(context);
        let hosts = (1..=count).map(|number| Host::new(number, Arc::clone(&context), distribution.clone()));
        Ok((hosts.collect(), context))
    }

    fn boot(&self) -> Result<(), LabError> {
        thread::scope(|scope| {
            let boots: Vec<_> = self.hosts.iter().map(|host| scope.spawn(|| host.start())).collect();
            boots.into_iter().try_for_each(|boot| match boot.join() {
                Ok(booted) => booted,
                Err(panic) => std::panic::resume_unwind(panic),
            })
        })
    }

    /// Checks whether this machine can create labs, by creating one. The result is cached per process.
    pub fn supported() -> Result<(), String> {
        static TRIED: OnceLock<Result<(), String>> = OnceLock::new();
        TRIED.get_or_init(|| skip::try_out().map_err(|error| error.to_string())).clone()
    }

    /// Removes the labs whose process and reaper were both killed, and returns their number.
    /// [`Lab::new`] does this automatically.
    pub fn sweep() -> Result<usize, LabError> {
        place::sweep()
    }

    /// Returns the lab's ID, which is part of the names of its directory and cgroup.
    pub fn id(&self) -> &str {
        &self.context.place.id
    }

    /// The hosts, `n1` first, running or not.
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Drops all frames of `traffic`.
    pub fn cut(&self, traffic: Traffic) -> Result<(), LabError> {
        self.context.switch.update_faults(|faults| faults.lose(traffic, 1000))
    }

    /// Reverts one [`Lab::cut`] or [`Lab::lose`] of exactly this traffic. All other faults stay active.
    pub fn restore(&self, traffic: &Traffic) -> Result<(), LabError> {
        self.context.switch.update_faults(|faults| faults.restore(traffic))
    }

    /// Drops frames of the traffic at random: `permille` of 1000, so 50 is 5 %.
    pub fn lose(&self, traffic: Traffic, permille: u16) -> Result<(), LabError> {
        self.context.switch.update_faults(|faults| faults.lose(traffic, permille))
    }

    /// Drops all traffic to and from `host`.
    pub fn isolate(&self, host: &Host) -> Result<(), LabError> {
        self.cut(Traffic::of_host(host))
    }

    /// Partitions the network between two sets of hosts. Hosts in neither set can reach both.
    pub fn split(&self, side: &[&Host], other: &[&Host]) -> Result<(), LabError> {
        self.context.switch.update_faults(|faults| {
            for a in side {
                for b in other {
                    faults.lose(Traffic::between(a, b), 1000);
                }
            }
        })
    }

    /// Takes down a host's link on one network, so that the host sees carrier loss. Restarting the host
    /// restores its links.
    pub fn link_down(&self, host: &Host, network: Network) -> Result<(), LabError> {
        self.context.switch.set_link(host.name(), network, false)
    }

    /// Restores the link.
    pub fn link_up(&self, host: &Host, network: Network) -> Result<(), LabError> {
        self.context.switch.set_link(host.name(), network, true)
    }

    /// Reverts all network faults: cuts, frame loss and link failures.
    pub fn heal(&self) -> Result<(), LabError> {
        self.context.switch.update_faults(crate::faults::Faults::heal)?;
        for host in self.hosts.iter().filter(|host| host.is_up()) {
            for network in Network::ALL {
                self.link_up(host, network)?;
            }
        }
        Ok(())
    }

    /// Prints the tail of each log. Called when a test fails, before the logs are removed with the lab.
    fn print_log_tails(&self) {
        let mut err = io::stderr().lock();
        for entry in fs::read_dir(&self.context.logs).into_iter().flatten().flatten() {
            let text = fs::read(entry.path()).unwrap_or_default();
            let text = String::from_utf8_lossy(&text);
            let lines: Vec<_> = text.lines().collect();
            let tail = &lines[lines.len().saturating_sub(TAIL_LINES)..];
            let name = entry.file_name();
            // A failure to write to standard error cannot be reported.
            let _ = writeln!(err, "--- last lines of {}\n{}", name.to_string_lossy(), tail.join("\n"));
        }
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if thread::panicking() {
            self.print_log_tails();
        }
        // The reaper kills all processes, which are then reaped below. If it fails, the next sweep
        // removes the leftovers.
        let _ = self.reaper.finish();
        for host in &self.hosts {
            host.reap();
        }
    }
}
