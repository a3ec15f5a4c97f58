//! The agent's wire format: a kind byte, a big-endian 32-bit length, and that many bytes.

use std::io::{self, Read, Write};

/// The largest payload, in bytes. It is above the kernel's limit for one argument.
pub(super) const PAYLOAD_MAX: usize = 256 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The path of a Unix socket. The rest of the connection is unframed data of that socket.
    Connect,
    /// The program, and then each of its arguments.
    Argument,
    /// `NAME=VALUE`.
    Variable,
    /// Starts the program. The payload is its working directory.
    Start,
    /// An empty payload is the end of the input.
    Stdin,
    Stdout,
    Stderr,
    /// One byte: the exit code, or 128 plus the signal.
    Exit,
}

const KINDS: [Kind; 8] = {
    use Kind::{Argument, Connect, Exit, Start, Stderr, Stdin, Stdout, Variable};
    [Connect, Argument, Variable, Start, Stdin, Stdout, Stderr, Exit]
};

pub(super) fn write(stream: &mut impl Write, kind: Kind, payload: &[u8]) -> io::Result<()> {
    let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
    stream.write_all(&[&[kind as u8][..], &length.to_be_bytes(), payload].concat())
}

pub(super) fn read(stream: &mut impl Read) -> io::Result<(Kind, Vec<u8>)> {
    let mut header = [0; 5];
    stream.read_exact(&mut header)?;
    let [code, length @ ..] = header;
    let length = u32::from_be_bytes(length) as usize;
    let kind = KINDS.into_iter().find(|kind| *kind as u8 == code).filter(|_| length <= PAYLOAD_MAX);
    let kind = kind.ok_or_else(|| io::Error::other(format!("invalid frame header {header:?}")))?;
    let mut payload = vec![0; length];
    stream.read_exact(&mut payload)?;
    Ok((kind, payload))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_survives_a_round_trip() {
        for kind in KINDS {
            let mut bytes = Vec::new();
            write(&mut bytes, kind, b"a\0b").unwrap();
            assert_eq!(read(&mut &bytes[..]).unwrap(), (kind, b"a\0b".to_vec()));
        }
    }

    #[test]
    fn unknown_oversized_and_truncated_frames_are_errors() {
        let mut oversized = Vec::new();
        write(&mut oversized, Kind::Stdin, &vec![0; PAYLOAD_MAX + 1]).unwrap();
        for bytes in [&[99, 0, 0, 0, 0][..], &oversized, &[0, 0, 0, 0, 2, 1], &[0]] {
            assert!(read(&mut &bytes[..]).is_err(), "a frame of {} bytes", bytes.len());
        }
    }
}
