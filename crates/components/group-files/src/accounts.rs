//! Translates between the IDs and the names of owners, with `/etc/passwd` and `/etc/group`.
//!
//! An account of a directory service has the same ID on all nodes, so it needs no name.

use crate::access::Access;
use crate::archive::Archive;
use crate::error::{Context as _, FilesError};
use rustix::fs::{Gid, Uid};
use std::path::Path;

/// Enough for half a million accounts.
const FILE_BYTES_MAX: usize = 64 << 20;

/// The local users and groups.
#[derive(Debug, Default)]
pub struct Accounts {
    pub(crate) users: NameTable,
    pub(crate) groups: NameTable,
}

/// Names and IDs, in the order of the file.
#[derive(Debug, Default)]
pub(crate) struct NameTable(Vec<(String, u32)>);

impl NameTable {
    pub(crate) fn parse(text: &str) -> Self {
        let row = |line: &str| {
            let mut fields = line.split(':');
            Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
        };
        Self(text.lines().filter_map(row).collect())
    }

    pub(crate) fn name(&self, id: u32) -> String {
        self.0.iter().find(|(_, known)| *known == id).map_or_else(|| id.to_string(), |(name, _)| name.clone())
    }

    fn id(&self, name: &str) -> Option<u32> {
        let known = self.0.iter().find(|(known, _)| known == name).map(|(_, id)| *id);
        // To chown, the highest ID means "unchanged".
        known.or_else(|| name.parse().ok()).filter(|id| *id != u32::MAX)
    }

    fn localize(&self, name: &mut String) {
        if let Some(id) = self.id(name) {
            *name = self.name(id);
        }
    }
}

impl Accounts {
    /// Reads the accounts of this node. A missing file has none.
    pub fn read() -> Result<Self, FilesError> {
        let table = |path: &str| -> Result<_, FilesError> {
            let bytes = confined::if_found(confined::read_file(path.as_ref(), FILE_BYTES_MAX));
            Ok(NameTable::parse(&String::from_utf8_lossy(
                &bytes.context("read", path.as_ref())?.unwrap_or_default(),
            )))
        };
        Ok(Self { users: table("/etc/passwd")?, groups: table("/etc/group")? })
    }

    pub(crate) fn resolve(&self, access: &Access, path: &Path) -> Result<(Uid, Gid), FilesError> {
        let unknown = |kind, name: &String| FilesError::UnknownOwner {
            path: path.to_owned(),
            kind,
            name: name.clone(),
        };
        let uid = self.users.id(&access.user).ok_or_else(|| unknown("user", &access.user))?;
        let gid = self.groups.id(&access.group).ok_or_else(|| unknown("group", &access.group))?;
        Ok((Uid::from_raw(uid), Gid::from_raw(gid)))
    }

    /// Checks that this node has every owner of the files.
    pub fn check_owners(&self, archive: &Archive) -> Result<(), FilesError> {
        archive
            .entries_in(&archive.scope)
            .try_for_each(|(path, entry)| self.resolve(&entry.access, path.as_path()).map(drop))
    }

    /// Gives each owner the name that a scan of this node would report for its ID.
    pub(crate) fn localize(&self, archive: &mut Archive) {
        for entry in archive.entries.values_mut() {
            self.users.localize(&mut entry.access.user);
            self.groups.localize(&mut entry.access.group);
        }
    }
}
