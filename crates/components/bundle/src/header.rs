//! Deterministic tar(5) headers: a member's header depends only on its name and size.

use model::ContentHash;

/// The tar block size. Headers and members occupy whole blocks.
pub(crate) const BLOCK: usize = 512;

/// Name of the first member.
pub(crate) const MANIFEST: &str = "manifest.json";

/// Returns the member name of a blob.
pub(crate) fn blob_name(hash: &ContentHash) -> String {
    format!("blobs/{hash}")
}

/// Builds the header of a member.
pub(crate) fn header(name: &str, size: u64) -> [u8; BLOCK] {
    let mut header = tar::Header::new_ustar();
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(size);
    header.set_cksum();
    *header.as_bytes()
}

/// Returns the number of padding bytes between a member and the next block boundary.
pub(crate) fn padding(size: u64) -> usize {
    let over = usize::try_from(size % BLOCK as u64).unwrap_or(0);
    (BLOCK - over) % BLOCK
}

/// Describes an unexpected header for an error message.
pub(crate) fn describe_header(block: &[u8; BLOCK]) -> String {
    let header = tar::Header::from_byte_slice(block);
    let kind = match header.entry_type() {
        tar::EntryType::Regular | tar::EntryType::Continuous => "a file",
        tar::EntryType::Symlink | tar::EntryType::Link => "a link",
        tar::EntryType::Directory => "a directory",
        tar::EntryType::Char | tar::EntryType::Block | tar::EntryType::Fifo => "a device",
        _ => "a special entry",
    };
    let name = &header.as_old().name;
    let name = name.split(|byte| *byte == 0).next().unwrap_or_default();
    let name: String = String::from_utf8_lossy(name).chars().filter(|c| !c.is_control()).collect();
    let size = header.entry_size().map_or_else(|_| "unknown size".to_owned(), |size| format!("{size} bytes"));
    format!("{kind} `{name}` of {size}")
}
