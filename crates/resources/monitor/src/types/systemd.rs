//! `systemd:UNIT`: systemd units on this node, controlled over D-Bus without running `systemctl`.
//!
//! * [`mod@unit`] validates unit names and maps unit states to resource states.
//! * [`bus`] is the client for systemd's private socket, which works without a message bus.
//! * [`degradation`] finds the problems of a unit that runs.
//! * [`journal`] reads the output of a unit that has failed.
//! * [`leftovers`] stops the processes that remain after a service has stopped.
//! * [`note`] tells the daemon whether the lease gate covers a service.
//! * [`restarts`] reports the time for which a unit was down during a restart by systemd.
//! * [`service`] turns verbs into jobs and waits for their completion. [`watch`] follows its unit.
//! * [`shutdown_order`] keeps systemd from stopping a unit before the cluster has moved it.
//!
//! [`permission`] ensures that only the cluster can start a unit that it manages. `validate` reports a socket-activated
//! unit but does not reject it: the socket has no effect on a node where the unit may not run. systemd itself restarts
//! a unit with `Restart=`. That is a resource failure if the monitor sees it, because `activating (auto-restart)` counts
//! as not running. A restart that was requested, as with `systemctl restart`, is not a failure.

mod bus;
mod degradation;
mod journal;
mod leftovers;
mod note;
mod permission;
mod restarts;
mod service;
mod shutdown_order;
mod unit;
mod watch;

use super::params;
use crate::kind::{Future, MonitorContext, Resource, ResourceType, TypeFamily};
use bus::Bus;
use model::TypeName;
use nonpoison::Mutex;
use permission::{InstalledSlice, StartPermission};
use resource_api::message::TypeAvailability;
use resource_api::{Failure, Instance, Outcome, TypeDescription};
use restarts::RestartReporter;
use service::Service;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum number of units to list. A machine with all of Debian's services has fewer.
const LIST_MAX: usize = 2_000;

/// The unit file directories, according to systemd.unit(5).
const UNIT_DIRS: [&str; 5] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/lib/systemd/system",
    "/usr/lib/systemd/system",
];

/// The family of systemd units on a machine.
pub(super) struct Systemd {
    bus: Arc<Bus>,
    /// A directory that exists if systemd is PID 1; see sd_booted(3).
    booted: PathBuf,
    /// By unit name.
    installed_slices: Mutex<BTreeMap<String, InstalledSlice>>,
}

impl Systemd {
    pub(super) fn for_this_machine() -> Self {
        let bus = Arc::new(Bus::new("/run/systemd/private".into()));
        Self { bus, booted: "/run/systemd/system".into(), installed_slices: Mutex::default() }
    }
}

impl TypeFamily for Systemd {
    fn find(&self, kind: &TypeName) -> Option<Arc<dyn ResourceType>> {
        let named = unit::full_name(kind.as_str().strip_prefix("systemd:")?).ok()?;
        self.booted.is_dir().then(|| {
            let mut slices = self.installed_slices.lock();
            let installed_slice = slices.entry(named.clone()).or_default().clone();
            Arc::new(Unit { name: named, bus: self.bus.clone(), installed_slice }) as Arc<dyn ResourceType>
        })
    }

    fn explain_missing(&self, kind: &TypeName) -> String {
        match unit::full_name(kind.as_str().strip_prefix("systemd:").unwrap_or_default()) {
            Err(why) => format!("`{kind}`: {why}"),
            Ok(_) => {
                format!("systemd is not running on this node ({} does not exist)", self.booted.display())
            }
        }
    }

    /// Lists the services that have a unit file. Templates are omitted, because they need an instance name.
    fn list(&self) -> Vec<TypeAvailability> {
        if !self.booted.is_dir() {
            return Vec::new();
        }
        let entries = |dir| std::fs::read_dir(Path::new(dir)).into_iter().flatten().flatten();
        let names = UNIT_DIRS.into_iter().flat_map(entries).filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let plain = name.ends_with(".service") && !name.contains("@.");
            plain.then(|| format!("systemd:{name}").parse::<TypeName>().ok()).flatten()
        });
        let names: BTreeSet<TypeName> = names.collect();
        names.into_iter().take(LIST_MAX).map(|name| TypeAvailability { name, problem: None }).collect()
    }
}

/// The resource type of one unit.
struct Unit {
    name: String,
    bus: Arc<Bus>,
    installed_slice: InstalledSlice,
}

impl ResourceType for Unit {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        let description =
            params::type_description(&format!("systemd:{}", self.name), "A systemd unit.", Vec::new());
        Box::pin(async move { Ok(description) })
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        if let Some(name) = instance.parameters.keys().next() {
            let why =
                format!("`{name}` is not allowed: a unit has no parameters; configure it in its unit file");
            return Err(Outcome::failed(Failure::NotConfigured, why));
        }
        let permission = instance.reserved.then(|| {
            StartPermission::new(
                &self.name,
                &instance.id,
                &context.place.run_dir,
                self.installed_slice.clone(),
            )
        });
        let restarts = RestartReporter::new(instance.id.clone(), context.clone());
        Ok(Arc::new(Service::new(self.name.clone(), self.bus.clone(), permission, restarts)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_unavailable_with_reason_without_systemd() {
        let nowhere = PathBuf::from("/nonexistent/systemd");
        let systemd = Systemd {
            bus: Arc::new(Bus::new(nowhere.clone())),
            booted: nowhere,
            installed_slices: Mutex::default(),
        };
        let kind = |name: &str| name.parse::<TypeName>().unwrap();
        assert!(systemd.find(&kind("systemd:nginx")).is_none());
        let why = systemd.explain_missing(&kind("systemd:nginx"));
        assert_eq!(why, "systemd is not running on this node (/nonexistent/systemd does not exist)");
        // An invalid unit name is reported as such.
        let why = systemd.explain_missing(&kind("systemd:x.slice"));
        assert!(why.contains("slice units are not supported; use one of service"), "{why}");
        assert_eq!(systemd.list(), []);
    }
}
