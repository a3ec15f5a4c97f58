//! The D-Bus wire format: encodes the few value types that are sent, and decodes all types.
//!
//! Input is untrusted: lengths must stay within the message, nesting within the specification's limit, padding must be
//! zero, and strings must be UTF-8. Both byte orders are decoded; output is little-endian. Unused values are validated
//! and skipped.

/// "The maximum depth of container type nesting is 32 array type codes and 32 open parentheses."
const NESTING_DEPTH_MAX: usize = 64;

/// The reason why a message is malformed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid D-Bus message: {0}")]
pub(super) struct DecodeError(pub(super) &'static str);

type Result<T> = std::result::Result<T, DecodeError>;

/// A decoded value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) enum Value {
    /// A string with its type code: `s`, `o` or `g`.
    Text(u8, String),
    /// Any integer of at most 32 bits.
    Number(i64),
    /// `t`.
    Unsigned64(u64),
    /// `b`.
    Flag(bool),
    /// An array. Its elements have one type.
    Array(Vec<Value>),
    /// The fields of a struct.
    Struct(Vec<Value>),
    /// A well-formed value of any other type.
    Other,
}

/// An argument of a call.
#[derive(Debug, Clone, Copy)]
pub(in super::super) enum Arg<'a> {
    /// `s`.
    Text(&'a str),
    /// `as`, with one element.
    List(&'a str),
    /// `i`.
    Number(i32),
}

/// Encodes values in little-endian order.
#[derive(Debug, Default)]
pub(super) struct Writer {
    pub(super) bytes: Vec<u8>,
}

impl Writer {
    pub(super) fn align(&mut self, to: usize) {
        self.bytes.resize(self.bytes.len().next_multiple_of(to), 0);
    }

    pub(super) fn u32(&mut self, value: u32) {
        self.align(4);
        self.bytes.extend(value.to_le_bytes());
    }

    /// `s` or `o`.
    pub(super) fn text(&mut self, text: &str) {
        self.u32(length(text.as_bytes()));
        self.bytes.extend(text.bytes());
        self.bytes.push(0);
    }

    /// Writes a signature. Those used here have only a few characters.
    pub(super) fn signature(&mut self, letters: &str) {
        self.bytes.push(u8::try_from(letters.len()).unwrap_or(u8::MAX));
        self.bytes.extend(letters.bytes());
        self.bytes.push(0);
    }

    pub(super) fn arg(&mut self, arg: Arg<'_>) {
        match arg {
            Arg::Text(text) => self.text(text),
            Arg::List(text) => {
                // The element consists of its length, its bytes and a terminator.
                self.u32(length(text.as_bytes()).saturating_add(5));
                self.text(text);
            }
            Arg::Number(number) => self.u32(number.cast_unsigned()),
        }
    }
}

/// Returns the length of outgoing data. That consists of names and paths, far below 4 GiB.
pub(super) fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).unwrap_or(u32::MAX)
}

/// Decodes values with bounds checks.
pub(super) struct Reader<'a> {
    bytes: &'a [u8],
    position: usize,
    big: bool,
}

impl<'a> Reader<'a> {
    /// Creates a reader. `bytes` must start at a multiple of eight within the message.
    pub(super) fn new(bytes: &'a [u8], big_endian: bool) -> Self {
        Self { bytes, position: 0, big: big_endian }
    }

    pub(super) fn position(&self) -> usize {
        self.position
    }

    pub(super) fn align(&mut self, to: usize) -> Result<()> {
        let padding = self.take(self.position.next_multiple_of(to) - self.position)?;
        if padding.iter().any(|byte| *byte != 0) {
            return Err(DecodeError("non-zero padding"));
        }
        Ok(())
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        let end = self.position.checked_add(count).ok_or(DecodeError("length overflow"))?;
        let taken = self.bytes.get(self.position..end).ok_or(DecodeError("unexpected end of data"))?;
        self.position = end;
        Ok(taken)
    }

    pub(super) fn byte(&mut self) -> Result<u8> {
        self.take(1)?.first().copied().ok_or(DecodeError("unexpected end of data"))
    }

    pub(super) fn u32(&mut self) -> Result<u32> {
        self.align(4)?;
        let bytes = self.take(4)?.try_into().map_err(|_| DecodeError("unexpected end of data"))?;
        Ok(if self.big { u32::from_be_bytes(bytes) } else { u32::from_le_bytes(bytes) })
    }

    fn u16(&mut self) -> Result<u16> {
        self.align(2)?;
        let bytes = self.take(2)?.try_into().map_err(|_| DecodeError("unexpected end of data"))?;
        Ok(if self.big { u16::from_be_bytes(bytes) } else { u16::from_le_bytes(bytes) })
    }

    fn read_length(&mut self) -> Result<usize> {
        usize::try_from(self.u32()?).map_err(|_| DecodeError("length overflow"))
    }

    fn read_string(&mut self, length: usize) -> Result<&'a str> {
        let text = std::str::from_utf8(self.take(length)?).map_err(|_| DecodeError("string is not UTF-8"))?;
        if self.byte()? != 0 || text.contains('\0') {
            return Err(DecodeError("string terminator does not match its length"));
        }
        Ok(text)
    }

    fn signature(&mut self) -> Result<&'a str> {
        let length = usize::from(self.byte()?);
        self.read_string(length)
    }

    /// Reads a variant: a signature followed by one value.
    pub(super) fn variant(&mut self) -> Result<Value> {
        self.variant_at(0)
    }

    fn variant_at(&mut self, depth: usize) -> Result<Value> {
        let signature = self.signature()?.as_bytes();
        match split_signature(signature, 0)? {
            (single_type, []) => self.value(single_type, depth),
            _ => Err(DecodeError("variant contains more than one value")),
        }
    }

    /// Reads the values of `signature`, which must consume all remaining bytes.
    pub(super) fn values(&mut self, mut signature: &[u8]) -> Result<Vec<Value>> {
        let mut values = Vec::new();
        while !signature.is_empty() {
            let (single_type, rest) = split_signature(signature, 0)?;
            values.push(self.value(single_type, 0)?);
            signature = rest;
        }
        if self.position != self.bytes.len() {
            return Err(DecodeError("trailing data after the last value"));
        }
        Ok(values)
    }

    /// Reads a value of a single complete type.
    fn value(&mut self, kind: &[u8], depth: usize) -> Result<Value> {
        if depth > NESTING_DEPTH_MAX {
            return Err(DecodeError("values are nested too deeply"));
        }
        let (first, rest) = kind.split_first().ok_or(DecodeError("value has no type"))?;
        Ok(match first {
            b'y' => Value::Number(self.byte()?.into()),
            b'n' => Value::Number(self.u16()?.cast_signed().into()),
            b'q' => Value::Number(self.u16()?.into()),
            b'i' => Value::Number(self.u32()?.cast_signed().into()),
            b'u' | b'h' => Value::Number(self.u32()?.into()),
            b't' => {
                self.align(8)?;
                let (first, second) = (u64::from(self.u32()?), u64::from(self.u32()?));
                Value::Unsigned64(if self.big { first << 32 | second } else { second << 32 | first })
            }
            b'x' | b'd' => {
                self.align(8)?;
                self.take(8)?;
                Value::Other
            }
            b'b' => match self.u32()? {
                bit @ (0 | 1) => Value::Flag(bit == 1),
                _ => return Err(DecodeError("boolean is neither 0 nor 1")),
            },
            b's' | b'o' => {
                let length = self.read_length()?;
                Value::Text(*first, self.read_string(length)?.to_owned())
            }
            b'g' => Value::Text(b'g', self.signature()?.to_owned()),
            b'v' => self.variant_at(depth + 1)?,
            b'a' => Value::Array(self.array(rest, depth + 1)?),
            // A struct or dictionary entry; `split_signature` has verified its closing bracket.
            _ => {
                self.align(8)?;
                let mut inner = rest.get(..rest.len().saturating_sub(1)).unwrap_or_default();
                let mut fields = Vec::new();
                while !inner.is_empty() {
                    let (single_type, rest) = split_signature(inner, 0)?;
                    fields.push(self.value(single_type, depth + 1)?);
                    inner = rest;
                }
                if *first == b'(' { Value::Struct(fields) } else { Value::Other }
            }
        })
    }

    fn array(&mut self, kind: &[u8], depth: usize) -> Result<Vec<Value>> {
        let length = self.read_length()?;
        self.align(match kind.first() {
            Some(b'y' | b'g' | b'v') => 1,
            Some(b'n' | b'q') => 2,
            Some(b'x' | b't' | b'd' | b'(' | b'{') => 8,
            _ => 4,
        })?;
        if length > self.bytes.len() - self.position {
            return Err(DecodeError("array is longer than the message"));
        }
        let end = self.position + length;
        let mut values = Vec::new();
        while self.position < end {
            // Every value consumes at least one byte, so the loop terminates.
            match self.value(kind, depth)? {
                Value::Other => {}
                value => values.push(value),
            }
        }
        if self.position != end {
            return Err(DecodeError("array elements exceed the declared length"));
        }
        Ok(values)
    }
}

/// Splits a signature into its first complete type and the rest.
fn split_signature(signature: &[u8], depth: usize) -> Result<(&[u8], &[u8])> {
    let invalid = DecodeError("invalid signature");
    if depth > NESTING_DEPTH_MAX {
        return Err(DecodeError("types are nested too deeply"));
    }
    let (first, mut rest) = signature.split_first().ok_or(invalid.clone())?;
    match first {
        b'y' | b'n' | b'q' | b'i' | b'u' | b'h' | b'x' | b't' | b'd' | b'b' | b's' | b'o' | b'g' | b'v' => {}
        b'a' => rest = split_signature(rest, depth + 1)?.1,
        b'(' | b'{' => {
            let close = if *first == b'(' { b')' } else { b'}' };
            let mut count = 0;
            while rest.first() != Some(&close) {
                rest = split_signature(rest, depth + 1)?.1;
                count += 1;
            }
            if count == 0 || (close == b'}' && count != 2) {
                return Err(invalid);
            }
            rest = rest.get(1..).unwrap_or_default();
        }
        _ => return Err(invalid),
    }
    Ok(signature.split_at(signature.len() - rest.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_numbers_and_arrays_match_specification() {
        let mut writer = Writer::default();
        writer.arg(Arg::Text("foo"));
        writer.arg(Arg::Number(-2));
        assert_eq!(writer.bytes, b"\x03\0\0\0foo\0\xfe\xff\xff\xff");
        let read = Reader::new(&writer.bytes, false).values(b"si");
        assert_eq!(read, Ok(vec![Value::Text(b's', "foo".to_owned()), Value::Number(-2)]));
        let big_endian = b"\0\0\0\x03foo\0\0\0\0\x01";
        let read = Reader::new(big_endian, true).values(b"ob");
        assert_eq!(read, Ok(vec![Value::Text(b'o', "foo".to_owned()), Value::Flag(true)]));
        for (is_big_endian, number) in [(false, 0x0807_0605_0403_0201), (true, 0x0102_0304_0506_0708)] {
            let read = Reader::new(&[1, 2, 3, 4, 5, 6, 7, 8], is_big_endian).values(b"t");
            assert_eq!(read, Ok(vec![Value::Unsigned64(number)]));
        }
        let list = b"\x02as\0\x0d\0\0\0\x01\0\0\0a\0\0\0\x00\0\0\0\0";
        let all = vec![Value::Text(b's', "a".to_owned()), Value::Text(b's', String::new())];
        assert_eq!(Reader::new(list, false).values(b"v"), Ok(vec![Value::Array(all)]));
        // A dictionary, as in PropertiesChanged.
        let entry = b"\x10\0\0\0\0\0\0\0\x01\0\0\0k\0\x01u\0\0\0\0\x07\0\0\0";
        assert_eq!(entry.len(), 24);
        assert_eq!(Reader::new(entry, false).values(b"a{sv}"), Ok(vec![Value::Array(Vec::new())]));
        let mut longer = entry.to_vec();
        longer[0] = 17;
        assert!(Reader::new(&longer, false).values(b"a{sv}").is_err());
    }

    #[test]
    fn truncated_and_malformed_values_are_rejected() {
        let good = b"\x02as\0\x0d\0\0\0\x01\0\0\0a\0\0\0\x00\0\0\0\0";
        for end in 0..good.len() {
            assert!(Reader::new(&good[..end], false).values(b"v").is_err(), "{end}");
        }
        for at in 0..good.len() {
            for byte in [0, 1, 0x7f, 0xff] {
                let mut bad = good.to_vec();
                bad[at] = byte;
                // Any result is acceptable, as long as decoding terminates without a panic.
                let _ = Reader::new(&bad, false).values(b"v");
                let _ = Reader::new(&bad, true).values(b"v");
            }
        }
        for (bytes, signature) in [
            (&b"\x02\0\0\0"[..], &b"b"[..]),
            (b"\xff\xff\xff\xff", b"s"),
            (b"\xff\xff\xff\xff", b"as"),
            (b"\x01\0\0\0\xff\0", b"s"),
            (b"\x01\0\0\0ab", b"s"),
            (b"\x01\x01\0\0\x01\0\0\0", b"yu"),
            (b"\0\0\0\0\0", b"u"),
        ] {
            assert!(Reader::new(bytes, false).values(signature).is_err(), "{bytes:?}");
        }
        for signature in ["(", ")", "()", "a", "{ss}x(", "a{s}", "a{sss}", "z", "(s"] {
            assert!(Reader::new(&[0; 64], false).values(signature.as_bytes()).is_err(), "{signature}");
        }
    }

    #[test]
    fn nesting_depth_is_limited() {
        for signature in ["a".repeat(255), "(".repeat(255), format!("{}s", "a".repeat(70))] {
            assert!(Reader::new(&[0; 64], false).values(signature.as_bytes()).is_err());
        }
        // Nested variants.
        let deep = b"\x01v\0".repeat(10_000);
        let error = DecodeError("values are nested too deeply");
        assert_eq!(Reader::new(&deep, false).values(b"v"), Err(error));
    }
}
