//! Forwards the notes that the package manager guard writes to the event log.

use model::stored::{GuardDeed, GuardNote, PackageVersion};
use node_data::EventLog;
use package_guard::guard_dir::GuardDir;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;

/// Forwards the guard notes of one node.
pub(super) struct NoteForwarder {
    dir: GuardDir,
    /// Notes whose event has been raised, but is not durable yet or whose file could not be removed.
    raised: BTreeSet<PathBuf>,
}

impl NoteForwarder {
    pub(super) fn new(dir: GuardDir) -> Self {
        Self { dir, raised: BTreeSet::new() }
    }

    /// Raises an event for each new note. A note is removed only after its event is on disk. If the daemon crashes in
    /// between, the event is raised again: a duplicate is better than a blocked installation that is never reported.
    ///
    /// `written` is polled after the events have been raised, and returns whether they are on disk. The function
    /// returns whether all notes have been removed.
    pub(super) async fn forward(&mut self, log: &EventLog, written: impl Future<Output = bool>) -> bool {
        let dir = self.dir.clone();
        let notes = scheduling::run_at_normal_priority(move || dir.notes()).await.unwrap_or_default();
        for (path, note) in notes {
            if self.raised.insert(path) {
                raise_event(log, &note);
            }
        }
        if self.raised.is_empty() {
            return true;
        }
        if !written.await {
            return false;
        }
        self.raised.retain(|path| match std::fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                tracing::warn!(%error, path = %path.display(), "could not remove a guard note");
                true
            }
            _ => false,
        });
        self.raised.is_empty()
    }
}

fn raise_event(log: &EventLog, note: &GuardNote) {
    let installer = note.installer.clone();
    match &note.what {
        GuardDeed::Refused { packages, reasons } => {
            let (packages, reasons) = (package_list(packages), reasons.join("; "));
            log.raise(events::InstallationRefused { installer, packages, reasons });
        }
        GuardDeed::Permitted { packages, by } => {
            let (packages, by) = (package_list(packages), by.join("; "));
            log.raise(events::InstallationLetThrough { installer, packages, by });
        }
        GuardDeed::Allowed(permit) => {
            let package = match &permit.version {
                Some(version) => format!("{} {version}", permit.package),
                None => permit.package.clone(),
            };
            let (until, by, reason) = (permit.until.to_string(), permit.by.clone(), permit.reason.clone());
            log.raise(events::InstallationAllowed { package, until, by, reason });
        }
    }
}

fn package_list(packages: &[PackageVersion]) -> String {
    let describe = |package: &PackageVersion| format!("{} {}", package.name, package.version);
    packages.iter().map(describe).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{NodeName, Timestamp};

    #[tokio::test]
    async fn note_is_kept_until_event_is_durable_and_raised_once() {
        let dir = tempfile::tempdir().unwrap();
        let log = EventLog::open(&dir.path().join("events.redb"), NodeName::new("n1").unwrap()).unwrap();
        let guard_dir = GuardDir::in_data_dir(dir.path());
        guard_dir
            .write_note(&GuardNote {
                at: Timestamp::from_unix_ms(5),
                installer: "dpkg".to_owned(),
                what: GuardDeed::Refused { packages: Vec::new(), reasons: vec!["older".to_owned()] },
            })
            .unwrap();
        let mut notes = NoteForwarder::new(guard_dir.clone());

        assert!(!notes.forward(&log, async { false }).await, "the disk cannot be written");
        assert_eq!(guard_dir.notes().len(), 1, "its event may still be lost");

        assert!(notes.forward(&log, log.flush()).await);
        assert_eq!(guard_dir.notes().len(), 0);
        let logged = log.query(0, 100, |event| event.name == "INSTALLATION_REFUSED").unwrap();
        assert_eq!(logged.len(), 1);
    }
}
