//! The record of what a started disk resource holds on this node: reserved disks, and an active volume group.
//!
//! It is a file in the monitor's runtime directory, so it survives a restart of the monitor but not a reboot. It
//! distinguishes a lost reservation, after which another node may have written, from a disk that was mounted without
//! one. The records of other resources show whether a disk or volume group is still needed.

use std::collections::BTreeSet;
use std::fs;

use std::path::{Path, PathBuf};

/// The contents of a record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Holdings {
    pub(super) disks: BTreeSet<PathBuf>,
    pub(super) volume_groups: BTreeSet<String>,
}

impl Holdings {
    fn parse(text: &str) -> Self {
        let values = |prefix: &'static str| text.lines().filter_map(move |line| line.strip_prefix(prefix));
        Self {
            disks: values("disk ").map(PathBuf::from).collect(),
            volume_groups: values("volume-group ").map(str::to_owned).collect(),
        }
    }

    fn to_text(&self) -> String {
        let disks = self.disks.iter().map(|disk| format!("disk {}\n", disk.display()));
        disks.chain(self.volume_groups.iter().map(|name| format!("volume-group {name}\n"))).collect()
    }
}

/// The record of one resource. Callers hold the lock of the resource's group.
pub(super) struct Record {
    directory: PathBuf,
    path: PathBuf,
}

impl Record {
    pub(super) fn new(run_dir: &Path, name: impl AsRef<Path>) -> Self {
        let directory = run_dir.join("reserved-disk");
        Self { path: directory.join(name), directory }
    }

    pub(super) fn read(&self) -> Result<Holdings, String> {
        Ok(Holdings::parse(&read_record(&self.path)?.unwrap_or_default()))
    }

    /// Whether the resource has reserved `disk`. Version 0.2.0 wrote an empty record for its only disk.
    pub(super) fn has_disk(&self, disk: &Path) -> Result<bool, String> {
        Ok(read_record(&self.path)?
            .is_some_and(|text| text.is_empty() || Holdings::parse(&text).disks.contains(disk)))
    }

    /// The holdings of all other resources.
    pub(super) fn others(&self) -> Result<Holdings, String> {
        let paths = optional_fs::list_dir(&self.directory).map_err(|error| error.to_string())?;
        let texts =
            paths.iter().filter(|path| **path != self.path).filter_map(|path| read_record(path).transpose());
        Ok(Holdings::parse(&texts.collect::<Result<String, String>>()?))
    }

    /// Changes the record, and removes it if it becomes empty.
    pub(super) fn update(&self, change: impl FnOnce(&mut Holdings)) -> Result<(), String> {
        let before = self.read()?;
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return Ok(());
        }
        if after == Holdings::default() {
            return self.remove();
        }
        let written =
            fs::create_dir_all(&self.directory).and_then(|()| fs::write(&self.path, after.to_text()));
        written.map_err(|error| format!("cannot write {}: {error}", self.path.display()))
    }

    pub(super) fn remove(&self) -> Result<(), String> {
        optional_fs::remove_if_present(&self.path).map_err(|error| error.to_string())
    }
}

fn read_record(path: &Path) -> Result<Option<String>, String> {
    optional_fs::read_text(path).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_see_each_others_holdings() {
        let run_dir = tempfile::tempdir().unwrap();
        let [data, logs] = ["data", "logs"].map(|name| Record::new(run_dir.path(), name));
        let held = Holdings { disks: ["/dev/sdb".into()].into(), volume_groups: ["shop".to_owned()].into() };
        data.update(|holdings| *holdings = held.clone()).unwrap();
        assert!(
            data.has_disk(Path::new("/dev/sdb")).unwrap() && !data.has_disk(Path::new("/dev/sdc")).unwrap()
        );
        assert_eq!((logs.others().unwrap(), data.others().unwrap()), (held, Holdings::default()));
        data.remove().unwrap();
        assert!(
            logs.others().unwrap() == Holdings::default() && !data.has_disk(Path::new("/dev/sdb")).unwrap()
        );
        fs::write(&data.path, "").unwrap();
        assert!(data.has_disk(Path::new("/dev/sdb")).unwrap(), "the record of an earlier version");
    }

    #[test]
    fn unreadable_record_is_not_one_without_holdings() {
        let run_dir = tempfile::tempdir().unwrap();
        let [data, logs] = ["data", "logs"].map(|name| Record::new(run_dir.path(), name));
        fs::create_dir_all(&data.path).unwrap();
        assert!(data.has_disk(Path::new("/dev/sdb")).is_err() && logs.others().is_err());
        assert!(data.update(|holdings| holdings.disks.clear()).is_err());
    }
}
