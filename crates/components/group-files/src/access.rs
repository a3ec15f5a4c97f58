//! The owner, mode and extended attributes of a file: reads, compares and sets them.

use crate::accounts::Accounts;
use crate::error::{Context as _, FilesError};
use rustix::fs::{Mode, Stat, XattrFlags, fchmod, fchown, fgetxattr, fremovexattr, fsetxattr};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::path::Path;

/// The extended attributes that are published: those that decide who may use a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Attribute {
    SelinuxLabel,
    Acl,
    DefaultAcl,
    Capabilities,
}

impl Attribute {
    const ALL: [Self; 4] = [Self::SelinuxLabel, Self::Acl, Self::DefaultAcl, Self::Capabilities];

    /// Enough for an ACL with 500 entries.
    const BYTES_MAX: usize = 4 << 10;

    fn name(self) -> &'static str {
        match self {
            Self::SelinuxLabel => "security.selinux",
            Self::Acl => "system.posix_acl_access",
            Self::DefaultAcl => "system.posix_acl_default",
            Self::Capabilities => "security.capability",
        }
    }
}

/// The owner and the permissions of a file. A link has only an owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Access {
    pub(crate) mode: u32,
    /// A name, because IDs differ between nodes; or the ID if the local files have no name for it.
    pub(crate) user: String,
    pub(crate) group: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) attributes: BTreeMap<Attribute, Vec<u8>>,
}

impl Access {
    pub(crate) fn of_root(mode: u32) -> Self {
        Self { mode, user: "root".to_owned(), group: "root".to_owned(), attributes: BTreeMap::new() }
    }

    pub(crate) fn of_link(stat: &Stat, accounts: &Accounts) -> Self {
        let (user, group) = (accounts.users.name(stat.st_uid), accounts.groups.name(stat.st_gid));
        Self { mode: 0, user, group, attributes: BTreeMap::new() }
    }

    pub(crate) fn read(file: &impl AsFd, stat: &Stat, accounts: &Accounts) -> Self {
        let mut buffer = [0; Attribute::BYTES_MAX];
        let attributes = Attribute::ALL.into_iter().filter_map(|attribute| {
            let length = fgetxattr(file, attribute.name(), &mut buffer[..]).ok()?;
            Some((attribute, buffer.get(..length)?.to_vec()))
        });
        Self {
            mode: stat.st_mode & 0o7777,
            attributes: attributes.collect(),
            ..Self::of_link(stat, accounts)
        }
    }

    /// The type in the SELinux label. The user in a label depends on who created the file, and decides nothing.
    pub(crate) fn selinux_type(&self) -> Option<&[u8]> {
        self.attributes.get(&Attribute::SelinuxLabel)?.split(|byte| matches!(byte, b':' | 0)).nth(2)
    }

    /// Whether both grant the same. A missing label matches any, because not every node needs to have SELinux.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        let mut others = Attribute::ALL.iter().filter(|attribute| **attribute != Attribute::SelinuxLabel);
        (self.mode, &self.user, &self.group) == (other.mode, &other.user, &other.group)
            && self.selinux_type().zip(other.selinux_type()).is_none_or(|(own, other)| own == other)
            && others.all(|attribute| self.attributes.get(attribute) == other.attributes.get(attribute))
    }

    /// Applies the access to a file. Without a label of its own, the file gets that of the one that it replaces.
    pub(crate) fn apply(
        &self,
        file: &impl AsFd,
        path: &Path,
        replaced: Option<&Self>,
        accounts: &Accounts,
    ) -> Result<(), FilesError> {
        let (uid, gid) = accounts.resolve(self, path)?;
        // The owner comes first, because chown clears set-user-ID and capabilities.
        fchown(file, Some(uid), Some(gid)).context("set the owner of", path)?;
        for attribute in Attribute::ALL {
            let is_label = attribute == Attribute::SelinuxLabel;
            let inherited =
                replaced.filter(|_| is_label).and_then(|replaced| replaced.attributes.get(&attribute));
            match self.attributes.get(&attribute).or(inherited) {
                Some(value) => match fsetxattr(file, attribute.name(), value, XattrFlags::empty()) {
                    Err(Errno::OPNOTSUPP) if is_label => {}
                    result => result.context("set an extended attribute of", path)?,
                },
                None if is_label => {}
                // A new file inherits the default ACL of its directory. Usually there is nothing to remove.
                None => drop(fremovexattr(file, attribute.name())),
            }
        }
        fchmod(file, Mode::from_raw_mode(self.mode)).context("set the mode of", path)
    }
}

#[cfg(test)]
crate::golden::formats!("access": Access, Attribute);
