//! Tests against a model of a disk that keeps one registration for each SCSI path, or for each NVMe host.

use super::*;
use crate::protocol::{ReservationHolder, WRITE_EXCLUSIVE_REGISTRANTS_ONLY};
use nonpoison::Mutex;
use std::collections::BTreeMap;

const N1: Key = Key(0xabcd_0000_0000_0001);
const N2: Key = Key(0xabcd_0000_0000_0002);

#[derive(Debug, Default)]
struct Target {
    /// The keys, by registrant.
    keys: BTreeMap<&'static str, Key>,
    holder: Option<&'static str>,
    /// The registrants whose commands fail in transport.
    down: Vec<&'static str>,
    rejects_preempt: bool,
    /// Commands take effect but report an error, as on LIO without its directory `pr`.
    cannot_save: bool,
    is_nvme: bool,
    /// Another node takes the disk over immediately before the next registration.
    is_taken_before_register: bool,
}

impl Target {
    fn execute(&mut self, sender: &'static str, command: Command) -> Reply {
        let registered = self.keys.get(sender).copied();
        match command {
            Command::Register(key) if !self.is_nvme || registered.is_none_or(|old| old == key) => {
                if std::mem::take(&mut self.is_taken_before_register) {
                    (self.keys, self.holder) = ([("2a", N2)].into(), Some("2a"));
                }
                self.keys.insert(sender, key);
            }
            Command::Replace { old, new } if registered == Some(old) => self.keys.extend([(sender, new)]),
            Command::Unregister(key) if registered == Some(key) => {
                self.keys.remove(sender);
                self.holder.take_if(|holder| *holder == sender);
            }
            Command::Reserve(key) if registered == Some(key) && self.holder.is_none() => {
                self.holder = Some(sender);
            }
            Command::Preempt { own, other } if registered == Some(own) => {
                self.keys.retain(|_, key| *key != other);
                self.holder =
                    self.holder.map(|holder| if self.keys.contains_key(holder) { holder } else { sender });
            }
            _ => return Reply::Conflict,
        }
        Reply::Good
    }
}

#[derive(Debug, Clone, Default)]
struct Model(Arc<Mutex<Target>>);

#[derive(Debug)]
struct ModelPath(Model, &'static str);

impl Model {
    fn target(&self) -> std::sync::MutexGuard<'_, Target> {
        self.0.lock()
    }

    fn registrants(&self) -> Vec<&'static str> {
        self.target().keys.keys().copied().collect()
    }

    fn disk(&self, paths: &[&'static str]) -> SharedDisk {
        let paths = paths.iter().map(|name| Arc::new(ModelPath(self.clone(), name)) as Arc<dyn DiskPath>);
        SharedDisk { device: "/dev/mapper/data".into(), paths: paths.collect(), is_multipath: true }
    }
}

impl ModelPath {
    fn connect(&self) -> Result<std::sync::MutexGuard<'_, Target>, ReservationError> {
        let (target, source) = (self.0.target(), std::io::Error::other("no response"));
        let failed = ReservationError::System { device: self.1.into(), command: "a command", source };
        if target.down.contains(&self.1) { Err(failed) } else { Ok(target) }
    }
}

impl DiskPath for ModelPath {
    fn id(&self) -> &Path {
        Path::new(self.1)
    }

    fn registrations(&self) -> Result<Registrations, ReservationError> {
        let (target, kind) = (self.connect()?, WRITE_EXCLUSIVE_REGISTRANTS_ONLY);
        let holder = target.holder.map(|holder| ReservationHolder { key: target.keys[holder], kind });
        Ok(Registrations { keys: target.keys.values().copied().collect(), holder })
    }

    fn send(&self, command: Command) -> Result<Reply, ReservationError> {
        let mut target = self.connect()?;
        if target.cannot_save {
            target.execute(self.1, command);
        }
        if target.cannot_save || (target.rejects_preempt && matches!(command, Command::Preempt { .. })) {
            let (device, response) = (self.1.into(), "check condition".to_owned());
            return Err(ReservationError::Refused { device, command: command.name(), response });
        }
        Ok(target.execute(self.1, command))
    }
}

#[test]
fn non_block_device_is_unsupported() {
    let error = SharedDisk::open(Path::new("/dev/null")).unwrap_err();
    assert_eq!(
        error.to_string(),
        "/dev/null does not support persistent reservations: the path is not a block device"
    );
}

#[test]
fn takeover_registers_all_own_paths_and_removes_all_others() {
    let model = Model::default();
    model.disk(&["1a", "1b"]).reserve(N1, |_| true).unwrap();
    assert!(model.disk(&["2a", "2b"]).reserve(N2, |_| true).unwrap().are_settled());
    assert_eq!(model.registrants(), ["2a", "2b"]);
    model.disk(&["1a", "1b"]).release(N1).unwrap();
    assert_eq!(model.disk(&["1a"]).registrations().unwrap().holder.unwrap().key, N2);
}

#[test]
fn host_wide_registration_is_taken_over_and_released() {
    let model = Model::default();
    let namespace = |host| SharedDisk { is_multipath: false, ..model.disk(&[host]) };
    namespace("1").reserve(N1, |_| true).unwrap();
    namespace("2").reserve(N2, |_| true).unwrap();
    assert_eq!(model.registrants(), ["2"]);
    namespace("2").release(N2).unwrap();
    assert_eq!(namespace("1").registrations().unwrap(), Registrations::default());
}

#[test]
fn failed_path_is_unsettled_until_it_is_registered() {
    let model = Model::default();
    model.target().down = vec!["1a"];
    let disk = model.disk(&["1a", "1b"]);
    let mut known = disk.reserve(N1, |_| true).unwrap();
    assert!(!known.are_settled() && !disk.has_unregistered_path(N1, &mut known));
    model.target().down.clear();
    assert!(disk.has_unregistered_path(N1, &mut known));
    assert_eq!(model.registrants(), ["1b"], "the test registers nothing");
    disk.register_new_paths(N1, &mut known).unwrap();
    assert!(known.are_settled() && !disk.has_unregistered_path(N1, &mut known));
    assert_eq!(model.registrants(), ["1a", "1b"]);
}

#[test]
fn preempted_node_keeps_no_registration_on_a_new_path() {
    for is_taken_first in [true, false] {
        let model = Model::default();
        let mut known = model.disk(&["1a"]).reserve(N1, |_| true).unwrap();
        if is_taken_first {
            model.disk(&["2a"]).reserve(N2, |_| true).unwrap();
        }
        model.target().is_taken_before_register = !is_taken_first;
        let error = model.disk(&["1a", "1b"]).register_new_paths(N1, &mut known).unwrap_err();
        assert!(matches!(error, ReservationError::Preempted { .. }), "{error}");
        assert_eq!(model.registrants(), ["2a"]);
        assert_eq!(model.target().holder, Some("2a"));
    }
}

#[test]
fn release_removes_the_reservation_of_a_path_that_is_gone() {
    let model = Model::default();
    model.disk(&["1a"]).reserve(N1, |_| true).unwrap();
    model.disk(&["1b"]).reserve(N1, |_| true).unwrap();
    model.disk(&["1c", "1b"]).release(N1).unwrap();
    assert_eq!(model.disk(&["1b"]).registrations().unwrap(), Registrations::default());
}

#[test]
fn rejected_preempt_and_missing_paths_are_errors() {
    let model = Model::default();
    model.disk(&["1a"]).reserve(N1, |_| true).unwrap();
    model.target().rejects_preempt = true;
    let error = model.disk(&["2a"]).reserve(N2, |_| true).unwrap_err();
    assert!(error.to_string().contains("rejected the command PREEMPT AND ABORT"), "{error}");
    assert!(model.disk(&[]).reserve(N2, |_| true).unwrap_err().to_string().contains("no working path"));
}

#[test]
fn rejected_registration_leaves_no_key_and_ends_no_reservation() {
    let model = Model::default();
    let disk = model.disk(&["1a", "1b"]);
    model.target().cannot_save = true;
    assert!(matches!(disk.reserve(N1, |_| true), Err(ReservationError::Refused { .. })));
    assert_eq!(disk.registrations().unwrap(), Registrations::default());

    model.target().cannot_save = false;
    disk.reserve(N1, |_| true).unwrap();
    model.target().cannot_save = true;
    disk.reserve(N1, |_| true).unwrap_err();
    assert_eq!(model.target().holder, Some("1a"));
}

#[test]
fn nvme_host_replaces_only_its_own_former_key() {
    let model = Model::default();
    model.target().is_nvme = true;
    let namespace = |host| SharedDisk { is_multipath: false, ..model.disk(&[host]) };
    namespace("1").reserve(N1, |_| true).unwrap();
    assert!(namespace("1").reserve(N2, |_| true).unwrap_err().to_string().contains("another key"));
    assert!(!namespace("1").replace_former_key(N2, |_| false).unwrap());
    assert!(!namespace("2").replace_former_key(N2, |key| key == N1).unwrap());
    assert!(namespace("1").replace_former_key(N2, |key| key == N1).unwrap());
    namespace("1").reserve(N2, |_| true).unwrap();
    assert_eq!(namespace("2").registrations().unwrap().keys, [N2].into());
}
