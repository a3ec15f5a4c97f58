//! C strings exchanged with foreign code.
#![allow(unsafe_code, reason = "strings are read through pointers from foreign code")]

use std::ffi::{CStr, c_char};

/// The maximum length of a string in bytes. Names have a few dozen bytes, and error messages a few hundred.
pub(crate) const TEXT_MAX_BYTES: usize = 4 << 10;

/// Reads a C string. The error is a predicate such as "is null", without a subject.
///
/// # Safety
/// `ptr` must be null, null-terminated, or readable for [`TEXT_MAX_BYTES`] + 1 bytes.
pub(crate) unsafe fn read(ptr: *const c_char) -> Result<String, &'static str> {
    if ptr.is_null() {
        return Err("is null");
    }
    // SAFETY: the pointer is not null, and the caller guarantees that it is readable as far as `strnlen` reads.
    let length = unsafe { libc::strnlen(ptr, TEXT_MAX_BYTES + 1) };
    if length > TEXT_MAX_BYTES {
        return Err("is longer than 4096 bytes");
    }
    // SAFETY: `strnlen` has just read `length` non-zero bytes followed by the terminator.
    let text = unsafe { CStr::from_ptr(ptr) };
    text.to_str().map(str::to_owned).map_err(|_| "is not UTF-8")
}

/// Like `read`, but returns a placeholder instead of an error. Intended for log output.
///
/// # Safety
/// Same requirements as `read`.
pub(crate) unsafe fn read_lossy(ptr: *const c_char) -> String {
    // SAFETY: guaranteed by the caller.
    match unsafe { read(ptr) } {
        Ok(text) => text,
        Err(reason) => format!("(string {reason})"),
    }
}

/// A buffer into which a plug-in function may write a message.
pub(crate) struct TextBuffer(Vec<u8>);

impl TextBuffer {
    pub(crate) fn new() -> Self {
        Self(vec![0; TEXT_MAX_BYTES])
    }

    /// The pointer and size to pass to the function, which must not write beyond that size.
    pub(crate) fn as_raw_parts(&mut self) -> (*mut c_char, usize) {
        (self.0.as_mut_ptr().cast(), self.0.len())
    }

    /// The message, trimmed, with invalid UTF-8 replaced. A missing terminator is tolerated.
    pub(crate) fn text(&self) -> String {
        let written = self.0.split(|byte| *byte == 0).next().unwrap_or_default();
        String::from_utf8_lossy(written).trim().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_strings_are_rejected() {
        let read = |bytes: &[u8]| {
            // SAFETY: each input is null-terminated, or longer than `read` ever reads.
            unsafe { read(bytes.as_ptr().cast()) }
        };
        assert_eq!(read(b"text\0"), Ok("text".to_owned()));
        assert_eq!(read(b"\xff\0"), Err("is not UTF-8"));
        assert_eq!(read(&vec![b'x'; TEXT_MAX_BYTES + 1]), Err("is longer than 4096 bytes"));
        // SAFETY: null is allowed.
        assert_eq!(unsafe { super::read(std::ptr::null()) }, Err("is null"));
    }

    #[test]
    fn full_buffer_without_terminator_is_readable() {
        let mut buffer = TextBuffer::new();
        assert_eq!(buffer.text(), "");
        buffer.0.fill(b'x');
        assert_eq!(buffer.text().len(), TEXT_MAX_BYTES);
        buffer.0[..6].copy_from_slice(b" a\xff \n\0");
        assert_eq!(buffer.text(), "a\u{fffd}");
    }
}
