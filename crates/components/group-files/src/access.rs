//! The owner, mode and extended attributes of a file: reads, compares and sets them.

use crate::accounts::Accounts;
use crate::error::{Context as _, FilesError};
use rustix::fs::{Mode, XattrFlags, fchmod, fchown, fgetxattr, fremovexattr, fsetxattr};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The tags of the ACL entries that correspond to the mode (`linux/posix_acl.h`).
const ACL_USER_OBJ: u16 = 0x01;
const ACL_GROUP_OBJ: u16 = 0x04;
const ACL_MASK: u16 = 0x10;
const ACL_OTHER: u16 = 0x20;

/// An ACL is a version number and its entries. Each has a tag, permissions and an ID, all little-endian.
const ACL_HEADER_BYTES: usize = 4;
const ACL_ENTRY_BYTES: usize = 8;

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

    fn read_value(self, file: &File) -> io::Result<Option<Vec<u8>>> {
        let mut buffer = [0; Self::BYTES_MAX];
        match fgetxattr(file, self.name(), &mut buffer[..]) {
            Err(Errno::NODATA | Errno::OPNOTSUPP) => Ok(None),
            length => Ok(buffer.get(..length?).map(<[u8]>::to_vec)),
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

    pub(crate) fn of_link(stat: &Metadata, accounts: &Accounts) -> Self {
        let (user, group) = (accounts.users.name(stat.uid()), accounts.groups.name(stat.gid()));
        Self { mode: 0, user, group, attributes: BTreeMap::new() }
    }

    pub(crate) fn read(file: &File, accounts: &Accounts) -> io::Result<Self> {
        let (stat, mut attributes) = (file.metadata()?, BTreeMap::new());
        for attribute in Attribute::ALL {
            attributes.extend(attribute.read_value(file)?.map(|value| (attribute, value)));
        }
        Ok(Self { mode: stat.mode() & 0o7777, attributes, ..Self::of_link(&stat, accounts) })
    }

    /// Changes the ACL as chmod(2) does, so that a file with this access compares equal to it (acl(5)).
    pub(crate) fn apply_mode_to_acl(&mut self) {
        let acl = self.attributes.get_mut(&Attribute::Acl).and_then(|acl| acl.get_mut(ACL_HEADER_BYTES..));
        let (entries, _) = acl.unwrap_or_default().as_chunks_mut::<ACL_ENTRY_BYTES>();
        let tag_of = |entry: &[u8; ACL_ENTRY_BYTES]| u16::from_le_bytes([entry[0], entry[1]]);
        let group_tag =
            if entries.iter().any(|entry| tag_of(entry) == ACL_MASK) { ACL_MASK } else { ACL_GROUP_OBJ };
        for (tag, shift) in [(ACL_USER_OBJ, 6), (group_tag, 3), (ACL_OTHER, 0)] {
            for entry in entries.iter_mut().filter(|entry| tag_of(entry) == tag) {
                entry[2] = ((self.mode >> shift) & 0o7) as u8;
            }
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
        file: &File,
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
                None if attribute.read_value(file).context("read", path)?.is_none() => {}
                None => {
                    fremovexattr(file, attribute.name()).context("remove an extended attribute of", path)?;
                }
            }
        }
        fchmod(file, Mode::from_raw_mode(self.mode)).context("set the mode of", path)
    }
}

#[cfg(test)]
crate::golden::formats!("access": Access, Attribute);
