//! Parses datagrams and attributes. Every length is checked, and parsing stops at the first malformed item.

use crate::message::{NLA_HDRLEN, NLMSG_HDRLEN};

pub(crate) const NLMSG_ERROR: u16 = 2;
pub(crate) const NLMSG_DONE: u16 = 3;

/// Set in a response if the data changed during the dump, which may therefore be incomplete.
pub(crate) const NLM_F_DUMP_INTR: u16 = 0x10;

/// Removes the flags `NLA_F_NESTED` and `NLA_F_NET_BYTEORDER` from the type of an attribute.
const NLA_TYPE_MASK: u16 = 0x3fff;

/// A response or notification from the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// The message type (`nlmsg_type`).
    pub kind: u16,
    /// The family-specific header, followed by the attributes.
    pub body: Vec<u8>,
}

impl Reply {
    /// Iterates over the attributes that follow a family-specific header of `header_bytes` bytes.
    pub fn attributes(&self, header_bytes: usize) -> impl Iterator<Item = (u16, &[u8])> {
        attributes(self.body.get(header_bytes..).unwrap_or_default())
    }

    /// Returns the value of the first attribute of type `wanted`.
    pub fn find_attribute(&self, header_bytes: usize, attribute_type: u16) -> Option<&[u8]> {
        self.attributes(header_bytes).find_map(|(kind, value)| (kind == attribute_type).then_some(value))
    }

    /// If this message ends a response, returns zero or the error number.
    pub(crate) fn final_errno(&self) -> Option<i32> {
        // An acknowledgement is an error message with code 0. Error codes are negative.
        let code = match self.kind {
            NLMSG_ERROR => read_u32(&self.body, 0)?,
            NLMSG_DONE => read_u32(&self.body, 0).unwrap_or(0),
            _ => return None,
        };
        Some(code.cast_signed().wrapping_neg())
    }
}

/// A message with the header fields that relate it to a request.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) sequence: u32,
    pub(crate) is_interrupted: bool,
    pub(crate) reply: Reply,
}

/// Parses the messages in a datagram. Stops at the first truncated or malformed message.
pub(crate) fn parse_datagram(mut bytes: &[u8]) -> Vec<Received> {
    let mut messages = Vec::new();
    while let (Some(length), Some(kind), Some(flags), Some(sequence)) =
        (read_u32(bytes, 0), read_u16(bytes, 4), read_u16(bytes, 6), read_u32(bytes, 8))
    {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let Some(body) = bytes.get(NLMSG_HDRLEN..length) else { break };
        let reply = Reply { kind, body: body.to_vec() };
        messages.push(Received { sequence, is_interrupted: flags & NLM_F_DUMP_INTR != 0, reply });
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    messages
}

/// Iterates over the types and values in a list of attributes. Stops at the first truncated or malformed attribute.
pub fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let (length, kind) = (usize::from(read_u16(bytes, 0)?), read_u16(bytes, 2)?);
        let value = bytes.get(NLA_HDRLEN..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((kind & NLA_TYPE_MASK, value))
    })
}

/// Decodes a string attribute, without its terminating NUL. Invalid UTF-8 is replaced with U+FFFD.
pub fn read_string(value: &[u8]) -> String {
    String::from_utf8_lossy(value.strip_suffix(&[0]).unwrap_or(value)).into_owned()
}

/// Reads a `u16` in native byte order. Returns `None` if it is out of bounds.
pub fn read_u16(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

/// Reads a `u32` in native byte order. Returns `None` if it is out of bounds.
pub fn read_u32(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AttributeList, Message};

    fn sample_message() -> Vec<u8> {
        let inner = AttributeList::default().with_be32(1, 7).with_string(2, "x");
        Message::new(44, 0, &[9; 4]).with_bytes(1, &[1, 2, 3]).with_nested(2, &inner).encode(5, 0).unwrap()
    }

    #[test]
    fn message_round_trips() {
        let received = parse_datagram(&sample_message()).remove(0);
        assert_eq!((received.sequence, received.reply.kind, received.is_interrupted), (5, 44, false));
        assert_eq!(received.reply.find_attribute(4, 1), Some(&[1, 2, 3][..]));
        assert_eq!(received.reply.find_attribute(4, 3), None);
        let inner: Vec<_> = attributes(received.reply.find_attribute(4, 2).unwrap()).collect();
        assert_eq!(inner, [(1, &[0, 0, 0, 7][..]), (2, &b"x\0"[..])]);
    }

    #[test]
    fn truncated_message_is_dropped() {
        let whole = sample_message();
        for length in 0..whole.len() {
            assert!(parse_datagram(&whole[..length]).is_empty(), "{length}");
            assert_eq!(parse_datagram(&[&whole, &whole[..length]].concat()).len(), 1, "{length}");
        }
    }

    #[test]
    fn invalid_message_length_ends_datagram() {
        let valid = sample_message();
        for length in (0..16).chain([1_000, u32::MAX]) {
            let mut invalid = valid.clone();
            invalid[..4].copy_from_slice(&length.to_ne_bytes());
            assert_eq!(parse_datagram(&[&valid[..], &invalid, &valid].concat()).len(), 1, "{length}");
        }
    }

    #[test]
    fn invalid_attribute_length_ends_list() {
        let attribute = |length: u16| [length.to_ne_bytes(), 1_u16.to_ne_bytes(), [7; 2], [7; 2]].concat();
        for length in [0, 1, 2, 3, 17, u16::MAX] {
            let list = [attribute(8), attribute(length), attribute(8)].concat();
            assert_eq!(attributes(&list).collect::<Vec<_>>(), [(1, &[7; 4][..])], "{length}");
        }
        assert_eq!(attributes(&attribute(5)[..5]).count(), 1, "the last attribute needs no padding");
    }

    #[test]
    fn corrupted_byte_yields_no_more_data_than_received() {
        let whole = sample_message();
        for offset in 0..whole.len() {
            for byte in 0..=u8::MAX {
                let mut corrupted = whole.clone();
                corrupted[offset] = byte;
                for Received { reply, .. } in parse_datagram(&corrupted) {
                    let total: usize = reply.attributes(4).map(|(_, value)| NLA_HDRLEN + value.len()).sum();
                    assert!(NLMSG_HDRLEN + total <= whole.len(), "{byte} at {offset}");
                }
            }
        }
    }

    #[test]
    fn out_of_bounds_reads_return_nothing() {
        for offset in [3, 4, 5, usize::MAX] {
            assert_eq!((read_u16(&[0; 4], offset), read_u32(&[0; 4], offset)), (None, None), "{offset}");
        }
        assert_eq!(Reply { kind: 44, body: vec![0; 3] }.attributes(4).count(), 0);
    }

    #[test]
    fn malformed_strings_are_decoded() {
        assert_eq!([&b""[..], b"lo", b"lo\0", b"\xff\0"].map(read_string), ["", "lo", "lo", "\u{fffd}"]);
    }

    #[test]
    fn truncated_error_is_not_an_acknowledgement() {
        let errno = |kind, body: &[u8]| Reply { kind, body: body.to_vec() }.final_errno();
        assert_eq!(errno(NLMSG_ERROR, &[0; 3]), None);
        assert_eq!(errno(NLMSG_ERROR, &[0; 4]), Some(0));
        assert_eq!(errno(NLMSG_ERROR, &i32::MIN.to_ne_bytes()), Some(i32::MIN));
        assert_eq!(errno(NLMSG_DONE, &[]), Some(0));
        assert_eq!(errno(NLMSG_DONE, &(-2_i32).to_ne_bytes()), Some(2));
    }
}
