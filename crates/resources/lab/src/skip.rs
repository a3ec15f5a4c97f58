//! The only way for a test to be skipped: by name, in the list that `cargo xtask test` prints at the end.

use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::sync::{Arc, Weak};

use crate::{Init, Lab, LabError, Slot};

/// The file in which `cargo xtask test` collects the skipped tests.
const SKIPPED_LOG: &str = "STEADFAST_SKIPPED_LOG";

/// Waits for a [`Slot`] and creates a lab of `hosts` hosts for the test named `test`. Returns `None` after [`skip`] if
/// this machine cannot create labs.
///
/// # Panics
/// If labs can be created here but this one failed, and where [`skip`] panics.
#[track_caller]
pub fn or_skip(test: &str, hosts: usize) -> Option<Lab> {
    create_or_skip(test, hosts, slot_of(test))
}

/// Like [`or_skip`], but the first `own_kernels` hosts have their own kernel.
///
/// # Panics
/// As [`or_skip`], and if such a host does not boot.
#[track_caller]
pub fn own_kernels_or_skip(test: &str, own_kernels: usize, hosts: usize) -> Option<Lab> {
    if let Err(reason) = Init::OwnKernel.supported() {
        skip(test, &reason);
        return None;
    }
    let lab = or_skip(test, hosts)?;
    Lab::boot_own_kernels(&lab.hosts()[..own_kernels]).unwrap_or_else(|error| panic!("{test}: {error}"));
    Some(lab)
}

/// Like [`or_skip`], but no other test runs hosts while this lab exists.
///
/// # Panics
/// As [`or_skip`].
#[track_caller]
pub fn exclusive_or_skip(test: &str, hosts: usize) -> Option<Lab> {
    create_or_skip(test, hosts, Arc::new(Slot::exclusive().expect("the slot files can be locked")))
}

/// The labs of one test share a slot. Otherwise a test with several labs could wait for itself.
fn slot_of(test: &str) -> Arc<Slot> {
    static SLOTS: Mutex<BTreeMap<String, Arc<Mutex<Weak<Slot>>>>> = Mutex::new(BTreeMap::new());
    let entry = Arc::clone(SLOTS.lock().entry(test.to_owned()).or_default());
    let mut held = entry.lock();
    let slot =
        held.upgrade().unwrap_or_else(|| Arc::new(Slot::shared().expect("the slot files can be locked")));
    *held = Arc::downgrade(&slot);
    slot
}

#[track_caller]
fn create_or_skip(test: &str, hosts: usize, slot: Arc<Slot>) -> Option<Lab> {
    let error = match Lab::new(hosts) {
        Ok(lab) => return Some(lab.holding(slot)),
        Err(error) => error,
    };
    match Lab::supported() {
        Ok(()) => panic!("{test}: {error}"),
        Err(reason) => skip(test, &reason),
    }
    None
}

/// Records that a test lacks root privileges or a package.
///
/// # Panics
/// If `STEADFAST_REQUIRE_LAB=1` is set, and where [`machine_lacks`] panics.
#[track_caller]
pub fn skip(test: &str, reason: &str) {
    let is_required = std::env::var_os("STEADFAST_REQUIRE_LAB").is_some_and(|value| value == "1");
    assert!(!is_required, "STEADFAST_REQUIRE_LAB=1 is set, but {test} cannot run: {reason}");
    record(test, reason);
}

/// Records that a test needs a feature that this kernel lacks.
///
/// # Panics
/// As [`machine_lacks`].
#[track_caller]
pub fn kernel_lacks(test: &str, feature: &str) {
    record(test, &format!("this kernel has no {feature}"));
}

/// Records that a test needs something that no package provides.
///
/// # Panics
/// If the test was not started by `cargo xtask test`. No list would show it, so it would count as passed.
#[track_caller]
pub fn machine_lacks(test: &str, requirement: &str) {
    record(test, &format!("this machine has no {requirement}"));
}

#[track_caller]
fn record(test: &str, reason: &str) {
    let Some(path) = std::env::var_os(SKIPPED_LOG) else {
        panic!("{test} cannot run: {reason}. Only `cargo xtask test` may skip a test, because it lists it");
    };
    let line = format!("SKIPPED {test}: {}\n", reason.replace('\n', " "));
    let log = OpenOptions::new().create(true).append(true).open(path);
    log.and_then(|mut log| log.write_all(line.as_bytes())).expect("the list of skipped tests is writable");
}

/// Creates a lab of one host, to find out whether this machine can create labs.
pub(crate) fn try_out() -> Result<(), LabError> {
    Lab::new(1).map(drop)
}
