//! The notes that the guard of package managers leaves, on their way into the event log.

use model::stored::{GuardDeed, GuardNote, PackageVersion};
use node_data::EventLog;
use package_guard::folder::Folder;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;

/// The notes of a node.
pub(super) struct Notes {
    folder: Folder,
    /// Those whose event is on its way, or on disk while they cannot be removed.
    raised: BTreeSet<PathBuf>,
}

impl Notes {
    pub(super) fn new(folder: Folder) -> Self {
        Self { folder, raised: BTreeSet::new() }
    }

    /// Raises an event for each new note. A note is removed when its event is on disk, and not before: a daemon that
    /// dies in between raises it again, and a refusal that nobody hears of would be the worse of the two.
    ///
    /// `written` is polled after the events were raised, and says whether they are on disk. Returns whether no note is
    /// left.
    pub(super) async fn pass_on(&mut self, log: &EventLog, written: impl Future<Output = bool>) -> bool {
        let folder = self.folder.clone();
        let notes = scheduling::run_ordinary(move || folder.notes()).await.unwrap_or_default();
        for (path, note) in notes {
            if self.raised.insert(path) {
                raise(log, &note);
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
                tracing::warn!(%error, path = %path.display(), "a note of the guard stays");
                true
            }
            _ => false,
        });
        self.raised.is_empty()
    }
}

fn raise(log: &EventLog, note: &GuardNote) {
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
    let one = |package: &PackageVersion| format!("{} {}", package.name, package.version);
    packages.iter().map(one).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{NodeName, Timestamp};

    #[tokio::test]
    async fn a_note_stays_until_its_event_is_on_disk_and_is_raised_once() {
        let dir = tempfile::tempdir().unwrap();
        let log = EventLog::open(&dir.path().join("events.redb"), NodeName::new("n1").unwrap()).unwrap();
        let folder = Folder::in_data_dir(dir.path());
        folder
            .note(&GuardNote {
                at: Timestamp::from_unix_ms(5),
                installer: "dpkg".to_owned(),
                what: GuardDeed::Refused { packages: Vec::new(), reasons: vec!["older".to_owned()] },
            })
            .unwrap();
        let mut notes = Notes::new(folder.clone());

        assert!(!notes.pass_on(&log, async { false }).await, "the disk cannot be written");
        assert_eq!(folder.notes().len(), 1, "its event may still be lost");

        assert!(notes.pass_on(&log, log.flush()).await);
        assert_eq!(folder.notes().len(), 0);
        let told = log.query(0, 100, |event| event.name == "INSTALLATION_REFUSED").unwrap();
        assert_eq!(told.len(), 1);
    }
}
