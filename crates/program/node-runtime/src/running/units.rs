//! The cgroups in which systemd services are gated.
//!
//! A service that the cluster starts runs in a slice of its own, which has the gate. A service that was already running
//! cannot be moved there, because its sockets belong to the cgroup in which they were created. So that cgroup gets a
//! second gate with the same deadline, until the service stops.

use execution::protection::{needs_confirmation, service_unit};
use model::desired::GroupSpec;
use resource_api::ResourceId;
use resource_api::unit_note::{Escape, UnitNote};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The services on a node whose systemd slices can be gated.
pub(super) struct Units {
    /// The root of the cgroup hierarchy.
    root: PathBuf,
    /// The directory of systemd's slices.
    slices: PathBuf,
    /// The directory of the monitor's notes.
    run_dir: PathBuf,
    adopted: BTreeMap<ResourceId, Adopted>,
    /// The services and agents that run or would start behind a gate, as `GROUP/RESOURCE`.
    pub(super) covered: BTreeSet<String>,
    /// The running services that a socket starts.
    pub(super) socket_activated: BTreeSet<String>,
}

/// The cgroup of a service that runs outside its slice.
pub(super) struct Adopted {
    pub(super) cgroup: PathBuf,
    /// The latest deadline was written to its gate.
    pub(super) is_gated: bool,
}

impl Units {
    /// Finds systemd's slices on the file system of `cgroup`. Returns `None` without systemd, or if they cannot be
    /// gated.
    pub(super) fn find(cgroup: &Path, run_dir: &Path) -> Option<Self> {
        let device = std::fs::metadata(cgroup).ok()?.dev();
        let is_same = |dir: &&Path| std::fs::metadata(dir).is_ok_and(|other| other.dev() == device);
        let root = cgroup.ancestors().take_while(is_same).last()?;
        // PID 1 is in `init.scope`, a sibling of the slices.
        let of_init = std::fs::read_to_string("/proc/1/cgroup").ok()?;
        let of_init =
            of_init.lines().find_map(|line| line.strip_prefix("0::")?.strip_suffix("/init.scope"))?;
        let slices = root.join(of_init.trim_start_matches('/'));
        // Only an attempt shows whether cgroups can be created. One that cannot be gated would keep its group from
        // starting.
        let trial = slices.join(format!("steadfast-trial-{}", std::process::id()));
        std::fs::create_dir(&trial).and_then(|()| std::fs::remove_dir(&trial)).ok()?;
        Some(Self::new(root, slices, run_dir))
    }

    fn new(root: &Path, slices: PathBuf, run_dir: &Path) -> Self {
        Self {
            root: root.to_owned(),
            slices,
            run_dir: run_dir.to_owned(),
            adopted: BTreeMap::new(),
            covered: BTreeSet::new(),
            socket_activated: BTreeSet::new(),
        }
    }

    pub(super) fn slice(&self, id: &ResourceId) -> PathBuf {
        self.slices.join(id.slice_dir())
    }

    /// The slice of a service, and the cgroup in which it runs otherwise: where it was adopted, or where systemd puts a
    /// unit that is not gated.
    pub(super) fn find_cgroups(&self, id: &ResourceId, unit: &str) -> Vec<PathBuf> {
        let name = unit.strip_suffix(".service").unwrap_or(unit);
        let template_slice =
            name.split_once('@').map(|(prefix, _)| format!("system-{}.slice", prefix.replace('-', "\\x2d")));
        let slice = self.slices.join("system.slice").join(template_slice.unwrap_or_default());
        let adopted = self.adopted.get(id).map(|adopted| adopted.cgroup.clone());
        vec![adopted.unwrap_or_else(|| slice.join(format!("{name}.service"))), self.slice(id)]
    }

    pub(super) fn adopted(&mut self, id: &ResourceId) -> Option<&mut Adopted> {
        self.adopted.get_mut(id)
    }

    pub(super) fn forget(&mut self, id: &ResourceId) -> Option<Adopted> {
        self.adopted.remove(id)
    }

    /// Reads the monitor's note about a service, and tracks its cgroup for as long as that exists.
    pub(super) fn read_note(&mut self, id: &ResourceId) -> std::io::Result<Option<UnitNote>> {
        let content = optional_fs::read_text(UnitNote::path(&self.run_dir, id))?;
        let note = content.as_deref().and_then(UnitNote::parse);
        if let Some(path) = note.as_ref().and_then(UnitNote::adopted_cgroup) {
            let cgroup = self.root.join(path.trim_start_matches('/'));
            self.adopted.entry(id.clone()).or_insert(Adopted { cgroup, is_gated: false });
        }
        if self.adopted.get(id).is_some_and(|adopted| !optional_fs::may_exist(&adopted.cgroup)) {
            self.adopted.remove(id);
        }
        Ok(note)
    }

    /// Determines which services and agents of `groups` are behind a gate. `online` has the running services, each with
    /// the name of its unit. Such a service must also be in a gated cgroup. It needs no note, because the monitor of an
    /// earlier release writes none for a service in its slice.
    pub(super) fn scan(&mut self, groups: &[GroupSpec], online: Vec<(ResourceId, String)>) {
        self.covered.clear();
        self.socket_activated.clear();
        self.scan_confirmations(groups);
        for (id, unit) in online {
            self.covered.remove(&id.to_string());
            // A service whose note is unreadable is not known to be covered.
            let Ok(note) = self.read_note(&id) else { continue };
            // The cgroup of a unit that is configured by an alias has another name.
            let slice = self.slice(&id);
            let is_in_slice =
                slice.join(unit).is_dir() || (note == Some(UnitNote::ConfinedUnit) && has_service(&slice));
            let is_gated = self.adopted.get(&id).map_or(is_in_slice, |adopted| adopted.is_gated);
            match note.as_ref().and_then(UnitNote::escape) {
                Some(Escape::Socket) => self.socket_activated.insert(id.to_string()),
                None if is_gated => self.covered.insert(id.to_string()),
                Some(Escape::OtherSlice) | None => continue,
            };
        }
    }

    /// Adds the resources for which the monitor has confirmed that nothing runs outside a gate. Stopped ones are
    /// included, so that the gate also counts if the node is lost while they start, stop or have failed.
    fn scan_confirmations(&mut self, groups: &[GroupSpec]) {
        for group in groups {
            for resource in &group.resources {
                let (is_agent, is_unit) =
                    (needs_confirmation(resource), service_unit(&resource.kind).is_some());
                if !is_agent && !is_unit {
                    continue;
                }
                let id = ResourceId { group: group.name.clone(), resource: resource.name.clone() };
                let is_covered = match self.read_note(&id) {
                    Ok(Some(UnitNote::ConfinedAgent)) => is_agent,
                    Ok(Some(UnitNote::ConfinedUnit)) => is_unit,
                    // Without the adopted cgroup, the service has stopped.
                    Ok(Some(UnitNote::Adopted(_))) => {
                        is_unit && self.adopted.get(&id).is_none_or(|adopted| adopted.is_gated)
                    }
                    Ok(Some(UnitNote::Unconfined { .. }) | None) | Err(_) => false,
                };
                if is_covered {
                    self.covered.insert(id.to_string());
                }
            }
        }
    }
}

/// Whether a slice is known to contain the cgroup of a service.
fn has_service(slice: &Path) -> bool {
    let is_service = |entry: std::fs::DirEntry| entry.path().extension().is_some_and(|it| it == "service");
    std::fs::read_dir(slice).is_ok_and(|mut entries| entries.any(|entry| entry.is_ok_and(is_service)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans a service with this note, after its adopted cgroup was gated if it has one.
    fn scanned(note: &str, cgroup: &str) -> (usize, usize) {
        let dir = tempfile::tempdir().unwrap();
        let id = ResourceId { group: "web".parse().unwrap(), resource: "proxy".parse().unwrap() };
        let mut units = Units::new(dir.path(), dir.path().to_owned(), dir.path());
        std::fs::create_dir_all(dir.path().join(cgroup)).unwrap();
        std::fs::create_dir_all(dir.path().join("units")).unwrap();
        std::fs::write(UnitNote::path(dir.path(), &id), note).unwrap();
        let services = || vec![(id.clone(), "haproxy.service".to_owned())];
        units.scan(&[], services());
        if let Some(adopted) = units.adopted(&id) {
            adopted.is_gated = true;
            assert!(units.covered.is_empty(), "the service must not count as covered before its gate is set");
        }
        units.scan(&[], services());
        (units.covered.len(), units.socket_activated.len())
    }

    #[test]
    fn service_is_covered_in_its_slice_or_in_gated_adopted_cgroup() {
        let (adopted, outside) = ("/system.slice/haproxy.service", "system.slice/haproxy.service");
        assert_eq!(scanned(adopted, outside), (1, 0));
        assert_eq!(scanned(adopted, "steadfast.slice/steadfast-web:proxy.slice/haproxy.service"), (1, 0));
        let by_alias = "steadfast.slice/steadfast-web:proxy.slice/other.service";
        assert_eq!(scanned("confined-unit", by_alias), (1, 0));
        assert_eq!(scanned("socket-activated", outside), (0, 1));
        for bad in ["", "{", "/", "/system.slice"] {
            assert_eq!(scanned(bad, outside), (0, 0), "{bad}");
        }
    }

    #[test]
    fn running_service_that_would_restart_outside_its_slice_is_not_covered() {
        let slice = "steadfast.slice/steadfast-web:proxy.slice/haproxy.service";
        let adopted = "system.slice/haproxy.service";
        assert_eq!(scanned("confined-unit", slice), (1, 0));
        assert_eq!(scanned("other-slice", slice), (0, 0));
        assert_eq!(scanned(&format!("other-slice\n/{adopted}"), adopted), (0, 0));
        assert_eq!(scanned(&format!("socket-activated\n/{adopted}"), adopted), (0, 1));
    }

    #[test]
    fn stopped_service_is_covered_by_its_note_and_running_service_by_its_cgroup() {
        let dir = tempfile::tempdir().unwrap();
        let id = ResourceId { group: "web".parse().unwrap(), resource: "proxy".parse().unwrap() };
        let resource =
            serde_json::json!({"name": "proxy", "type": "systemd:haproxy", "exclusive": "process"});
        let groups =
            [serde_json::from_value(serde_json::json!({"name": "web", "resources": [resource]})).unwrap()];
        let mut units = Units::new(dir.path(), dir.path().to_owned(), dir.path());
        std::fs::create_dir_all(dir.path().join("units")).unwrap();
        let adopted = "/system.slice/haproxy.service";
        std::fs::create_dir_all(dir.path().join(&adopted[1..])).unwrap();
        std::fs::write(UnitNote::path(dir.path(), &id), adopted).unwrap();
        for is_gated in [false, true] {
            units.adopted(&id).into_iter().for_each(|adopted| adopted.is_gated = is_gated);
            units.scan(&groups, Vec::new());
            assert_eq!(units.covered.contains("web/proxy"), is_gated, "an adopted service is stopping");
        }
        std::fs::remove_dir(dir.path().join(&adopted[1..])).unwrap();
        units.scan(&groups, Vec::new());
        assert!(units.covered.contains("web/proxy"), "an adopted service has stopped");
        for note in ["", "socket-activated", "other-slice", "confined-agent", "confined-unit"] {
            std::fs::write(UnitNote::path(dir.path(), &id), note).unwrap();
            units.scan(&groups, Vec::new());
            assert_eq!(units.covered.contains("web/proxy"), note == "confined-unit", "{note}");
        }
        units.scan(&groups, vec![(id, "haproxy.service".to_owned())]);
        assert!(units.covered.is_empty(), "the service runs outside its slice");
    }

    #[test]
    fn service_with_an_unreadable_note_is_not_covered() {
        let dir = tempfile::tempdir().unwrap();
        let id = ResourceId { group: "web".parse().unwrap(), resource: "proxy".parse().unwrap() };
        let mut units = Units::new(dir.path(), dir.path().to_owned(), dir.path());
        std::fs::create_dir_all(units.slice(&id).join("haproxy.service")).unwrap();
        std::fs::create_dir_all(UnitNote::path(dir.path(), &id)).unwrap();
        units.scan(&[], vec![(id, "haproxy.service".to_owned())]);
        assert!(units.covered.is_empty());
    }
}
