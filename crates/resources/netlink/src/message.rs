//! Encodes requests and their attributes. Headers are in native byte order, and attributes are aligned to four bytes.

use rustix::io::Errno;
use std::io;

/// The size of `struct nlmsghdr`.
pub(crate) const NLMSG_HDRLEN: usize = 16;
/// The size of `struct nlattr`.
pub(crate) const NLA_HDRLEN: usize = 4;

const NLM_F_REQUEST: u16 = 0x1;
/// Replace the object if it exists.
pub const NLM_F_REPLACE: u16 = 0x100;
/// Fail if the object exists.
pub const NLM_F_EXCL: u16 = 0x200;
/// Create the object if it does not exist.
pub const NLM_F_CREATE: u16 = 0x400;
/// Append the object to the end of its list.
pub const NLM_F_APPEND: u16 = 0x800;

/// Marks an attribute that contains nested attributes.
const NLA_F_NESTED: u16 = 0x8000;

/// A request under construction. Sending it fails with `EMSGSIZE` if an attribute exceeds 65,535 bytes.
#[derive(Debug, Clone)]
pub struct Message {
    kind: u16,
    flags: u16,
    /// The family-specific header, followed by the attributes.
    payload: AttributeList,
}

impl Message {
    /// Creates a request of type `kind`. The length of `family_header` must be a multiple of four.
    pub fn new(kind: u16, flags: u16, family_header: &[u8]) -> Self {
        Self { kind, flags, payload: AttributeList { bytes: family_header.to_vec(), is_oversized: false } }
    }

    /// Appends an attribute.
    pub fn with_bytes(self, kind: u16, value: &[u8]) -> Self {
        Self { payload: self.payload.with_bytes(kind, value), ..self }
    }

    /// Appends a NUL-terminated string attribute.
    pub fn with_string(self, kind: u16, text: &str) -> Self {
        Self { payload: self.payload.with_string(kind, text), ..self }
    }

    /// Appends a nested attribute.
    pub fn with_nested(self, kind: u16, list: &AttributeList) -> Self {
        Self { payload: self.payload.with_nested(kind, list), ..self }
    }

    /// The encoded family-specific header and attributes.
    pub fn payload(&self) -> &[u8] {
        &self.payload.bytes
    }

    /// Encodes the message, including its netlink header.
    pub(crate) fn encode(&self, sequence: u32, extra_flags: u16) -> io::Result<Vec<u8>> {
        let length = u32::try_from(NLMSG_HDRLEN + self.payload().len()).map_err(|_| Errno::MSGSIZE)?;
        if self.payload.is_oversized {
            return Err(Errno::MSGSIZE.into());
        }
        let flags = NLM_F_REQUEST | self.flags | extra_flags;
        let port_id = [0; 4];
        let parts: [&[u8]; 6] = [
            &length.to_ne_bytes(),
            &self.kind.to_ne_bytes(),
            &flags.to_ne_bytes(),
            &sequence.to_ne_bytes(),
            &port_id,
            self.payload(),
        ];
        Ok(parts.concat())
    }
}

/// A list of attributes under construction.
#[derive(Debug, Default, Clone)]
pub struct AttributeList {
    bytes: Vec<u8>,
    /// Whether the length of an attribute overflowed its 16-bit field.
    is_oversized: bool,
}

impl AttributeList {
    /// Appends an attribute.
    pub fn with_bytes(mut self, kind: u16, value: &[u8]) -> Self {
        let Ok(length) = u16::try_from(NLA_HDRLEN + value.len()) else {
            return Self { is_oversized: true, ..self };
        };
        self.bytes.extend(length.to_ne_bytes());
        self.bytes.extend(kind.to_ne_bytes());
        self.bytes.extend(value);
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
        self
    }

    /// Appends a `u32` attribute in network byte order, as nftables requires.
    pub fn with_be32(self, kind: u16, value: u32) -> Self {
        self.with_bytes(kind, &value.to_be_bytes())
    }

    /// Appends a NUL-terminated string attribute.
    pub fn with_string(self, kind: u16, text: &str) -> Self {
        self.with_bytes(kind, &[text.as_bytes(), &[0]].concat())
    }

    /// Appends a nested attribute.
    pub fn with_nested(mut self, kind: u16, list: &Self) -> Self {
        self.is_oversized |= list.is_oversized;
        self.with_bytes(kind | NLA_F_NESTED, &list.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn encoding_matches_kernel_layout() {
        let inner = AttributeList::default().with_be32(1, 7);
        let message = Message::new(44, NLM_F_CREATE, &[9; 4]).with_string(1, "ab").with_nested(2, &inner);
        let expected: [&[u8]; 4] = [
            &[40, 0, 0, 0, 44, 0, 0x05, 0x04, 5, 0, 0, 0, 0, 0, 0, 0],
            &[9, 9, 9, 9],
            &[7, 0, 1, 0, b'a', b'b', 0, 0],
            &[12, 0, 2, 0x80, 8, 0, 1, 0, 0, 0, 0, 7],
        ];
        assert_eq!(message.encode(5, 0x4).unwrap(), expected.concat());
    }

    #[test]
    fn oversized_attribute_is_rejected() {
        let largest = vec![0; usize::from(u16::MAX) - NLA_HDRLEN];
        let oversized = vec![0; largest.len() + 1];
        let empty = || Message::new(44, 0, &[]);
        assert!(empty().with_bytes(1, &largest).encode(1, 0).is_ok());
        for message in [
            empty().with_bytes(1, &oversized).with_bytes(2, &[0]),
            empty().with_nested(1, &AttributeList::default().with_bytes(1, &oversized)),
            empty().with_nested(1, &AttributeList::default().with_bytes(1, &largest)),
        ] {
            assert_eq!(Errno::from_io_error(&message.encode(1, 0).unwrap_err()), Some(Errno::MSGSIZE));
        }
    }
}
