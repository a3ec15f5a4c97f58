//! Encodes D-Bus method calls and decodes incoming messages.
//!
//! Follows the section "Message Protocol" of the D-Bus specification. Unused header fields are validated and discarded.

use super::wire::{Arg, DecodeError, Reader, Value, Writer, length};

/// The specification allows 128 MiB, but systemd's largest message here, the properties of one unit, has a few
/// kilobytes. A larger announced length is treated as a protocol error.
const MESSAGE_MAX_BYTES: usize = 16 << 20;

/// The size of the fixed header, which determines the length of the message.
pub(super) const FIXED_HEADER_BYTES: usize = 16;

/// The destination of calls. On its private socket systemd accepts any name; this is its well-known one.
const DESTINATION: &str = "org.freedesktop.systemd1";

/// The message type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The result of a call.
    Return,
    /// The error response to a call.
    Error,
    Signal,
    /// A method call or an unknown type. Both are ignored.
    Other,
}

/// A received message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) kind: Kind,
    pub(super) path: String,
    pub(super) member: String,
    pub(super) error: String,
    pub(super) reply_serial: u32,
    pub(super) body: Vec<Value>,
}

/// Encodes a method call. `serial` must not be zero.
pub(super) fn encode_call(
    serial: u32,
    path: &str,
    interface: &str,
    member: &str,
    args: &[Arg<'_>],
) -> Vec<u8> {
    let mut body = Writer::default();
    let mut signature = String::new();
    for arg in args {
        signature.push_str(match arg {
            Arg::Text(_) => "s",
            Arg::List(_) => "as",
            Arg::Number(_) => "i",
        });
        body.arg(*arg);
    }
    let mut fields = Writer::default();
    let texts = [(1, "o", path), (2, "s", interface), (3, "s", member), (6, "s", DESTINATION)];
    for (code, kind, text) in texts {
        fields.align(8);
        fields.bytes.push(code);
        fields.signature(kind);
        fields.text(text);
    }
    if !signature.is_empty() {
        fields.align(8);
        fields.bytes.push(8);
        fields.signature("g");
        fields.signature(&signature);
    }
    let mut message = Writer { bytes: vec![b'l', 1, 0, 1] };
    message.u32(length(&body.bytes));
    message.u32(serial);
    // The fields start at offset 16, so their alignment is preserved in the message.
    message.u32(length(&fields.bytes));
    message.bytes.extend(fields.bytes);
    message.align(8);
    message.bytes.extend(body.bytes);
    message.bytes
}

/// Returns the total length of the message with this fixed header.
pub(super) fn message_length(header: &[u8; FIXED_HEADER_BYTES]) -> Result<usize, DecodeError> {
    let big_endian = is_big_endian(header)?;
    if header[3] != 1 {
        return Err(DecodeError("unsupported protocol version"));
    }
    let mut reader = Reader::new(header, big_endian);
    reader.u32()?;
    let body = reader.u32()?;
    reader.u32()?;
    let fields = reader.u32()?;
    let total = FIXED_HEADER_BYTES as u64 + u64::from(fields).next_multiple_of(8) + u64::from(body);
    usize::try_from(total)
        .ok()
        .filter(|total| *total <= MESSAGE_MAX_BYTES)
        .ok_or(DecodeError("message too long"))
}

/// Whether the message is big-endian.
fn is_big_endian(bytes: &[u8]) -> Result<bool, DecodeError> {
    match bytes.first() {
        Some(b'l') => Ok(false),
        Some(b'B') => Ok(true),
        _ => Err(DecodeError("invalid byte order mark")),
    }
}

impl Message {
    /// Decodes a complete message.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let header: &[u8; FIXED_HEADER_BYTES] =
            bytes.first_chunk().ok_or(DecodeError("unexpected end of data"))?;
        if message_length(header)? != bytes.len() {
            return Err(DecodeError("message length does not match the header"));
        }
        let big_endian = is_big_endian(bytes)?;
        let mut reader = Reader::new(bytes, big_endian);
        reader.u32()?;
        reader.u32()?;
        if reader.u32()? == 0 {
            return Err(DecodeError("serial is zero"));
        }
        let kind = match header[1] {
            2 => Kind::Return,
            3 => Kind::Error,
            4 => Kind::Signal,
            _ => Kind::Other,
        };
        let (path, member, error) = (String::new(), String::new(), String::new());
        let mut message = Self { kind, path, member, error, reply_serial: 0, body: Vec::new() };
        let signature = message.read_header_fields(&mut reader)?;
        reader.align(8)?;
        let body = bytes.get(reader.position()..).unwrap_or_default();
        message.body = Reader::new(body, big_endian).values(signature.as_bytes())?;
        Ok(message)
    }

    /// Reads the header fields and returns the signature of the body.
    fn read_header_fields(&mut self, reader: &mut Reader<'_>) -> Result<String, DecodeError> {
        let length = reader.u32()?;
        let end = usize::try_from(length).ok().and_then(|length| reader.position().checked_add(length));
        let end = end.ok_or(DecodeError("length overflow"))?;
        let mut signature = String::new();
        while reader.position() < end {
            reader.align(8)?;
            let code = reader.byte()?;
            match (code, reader.variant()?) {
                (1, Value::Text(b'o', text)) => self.path = text,
                (3, Value::Text(b's', text)) => self.member = text,
                (4, Value::Text(b's', text)) => self.error = text,
                (5, Value::Number(number)) => {
                    self.reply_serial =
                        u32::try_from(number).map_err(|_| DecodeError("negative reply serial"))?;
                }
                (8, Value::Text(b'g', text)) => signature = text,
                (1 | 3 | 4 | 5 | 8, _) => return Err(DecodeError("header field has the wrong type")),
                _ => {}
            }
        }
        if reader.position() != end {
            return Err(DecodeError("header fields exceed their declared length"));
        }
        Ok(signature)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds the signal `JobRemoved(u, o, s, s)` as systemd sends it, in either byte order.
    fn signal(big_endian: bool) -> Vec<u8> {
        let u32 = |value: u32| if big_endian { value.to_be_bytes() } else { value.to_le_bytes() };
        let text = |text: &str| [&u32(length(text.as_bytes()))[..], text.as_bytes(), b"\0"].concat();
        let pad = |mut bytes: Vec<u8>, to| {
            bytes.resize(bytes.len().next_multiple_of(to), 0);
            bytes
        };
        let mut fields = [b"\x01\x01o\0", &text("/a")[..]].concat();
        fields = [&pad(fields, 8)[..], b"\x03\x01s\0", &text("JobRemoved")[..]].concat();
        fields = [&pad(fields, 8)[..], b"\x08\x01g\0\x04uoss\0"].concat();
        let mut body = [&u32(7)[..], &text("/job/7")[..]].concat();
        body = [pad(body, 4), text("x.service")].concat();
        body = [pad(body, 4), text("done")].concat();
        let start = [if big_endian { b'B' } else { b'l' }, 4, 1, 1];
        let head = [start, u32(length(&body)), u32(5), u32(length(&fields))].concat();
        [pad([head, fields].concat(), 8), body].concat()
    }

    #[test]
    fn call_encoding_matches_specification() {
        let bytes = encode_call(1, "/p", "a.b", "M", &[Arg::Text("x"), Arg::Number(9)]);
        let mut expected = b"l\x01\0\x01\x0c\0\0\0\x01\0\0\0\x5f\0\0\0".to_vec();
        expected.extend(b"\x01\x01o\0\x02\0\0\0/p\0\0\0\0\0\0");
        expected.extend(b"\x02\x01s\0\x03\0\0\0a.b\0\0\0\0\0");
        expected.extend(b"\x03\x01s\0\x01\0\0\0M\0\0\0\0\0\0\0");
        expected.extend(b"\x06\x01s\0\x18\0\0\0org.freedesktop.systemd1\0\0\0\0\0\0\0\0");
        expected.extend(b"\x08\x01g\0\x02si\0");
        expected.extend(b"\x01\0\0\0x\0\0\0\x09\0\0\0");
        // The header fields are four strings and the signature, without trailing padding.
        let fields = expected.len() - FIXED_HEADER_BYTES - 12;
        expected[12] = u8::try_from(fields).unwrap();
        assert_eq!(bytes, expected);
        assert_eq!(message_length(bytes.first_chunk().unwrap()), Ok(bytes.len()));
        assert_eq!(
            Message::decode(&bytes).map(|read| (read.kind, read.path)),
            Ok((Kind::Other, "/p".to_owned()))
        );
    }

    #[test]
    fn signal_decodes_in_both_byte_orders_at_exact_length() {
        for big_endian in [false, true] {
            let bytes = signal(big_endian);
            let read = Message::decode(&bytes).unwrap();
            assert_eq!((read.kind, read.member.as_str()), (Kind::Signal, "JobRemoved"));
            assert_eq!(read.body.first(), Some(&Value::Number(7)));
            assert_eq!(read.body.last(), Some(&Value::Text(b's', "done".to_owned())));
            for end in 0..bytes.len() {
                assert!(Message::decode(&bytes[..end]).is_err(), "{end}");
            }
            assert!(Message::decode(&[&bytes[..], b"\0"].concat()).is_err());
            for at in 0..bytes.len() {
                for byte in 0..=u8::MAX {
                    let mut other = bytes.clone();
                    other[at] = byte;
                    // Any result is acceptable, as long as decoding terminates without a panic.
                    let _ = Message::decode(&other);
                }
            }
        }
    }

    #[test]
    fn oversized_length_is_rejected_before_reading() {
        for at in [4, 12] {
            let mut header: [u8; FIXED_HEADER_BYTES] = *signal(false).first_chunk().unwrap();
            header[at..at + 4].copy_from_slice(&[0xff; 4]);
            assert!(message_length(&header).is_err());
        }
        let mut zero = signal(false);
        zero[8..12].fill(0);
        assert_eq!(Message::decode(&zero), Err(DecodeError("serial is zero")));
    }
}
