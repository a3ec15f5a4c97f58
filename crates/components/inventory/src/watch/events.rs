//! Parses fanotify events: `struct fanotify_event_metadata` and the information records after it (fanotify(7)).

use super::Change;
use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStringExt as _;

/// Size of `struct fanotify_event_metadata`.
const METADATA_LEN: usize = 24;

/// The supported `FANOTIFY_METADATA_VERSION`.
const METADATA_VERSION: u8 = 3;

const FAN_Q_OVERFLOW: u64 = 0x4000;
const FAN_MODIFY: u64 = 0x2;
const FAN_CREATE: u64 = 0x100;
const FAN_MOVED_FROM: u64 = 0x40;
const FAN_DELETE: u64 = 0x200;
/// Events that usually precede others: a new file is then written, and a removed one is recreated, as tar does.
const IN_PROGRESS_MASK: u64 = FAN_MODIFY | FAN_CREATE | FAN_MOVED_FROM | FAN_DELETE;

/// The record type that holds a directory handle and a name.
const FAN_EVENT_INFO_TYPE_DFID_NAME: u8 = 2;

/// Size of the read buffer, in bytes.
const BUFFER_SIZE: usize = 64 << 10;

/// Maximum number of consecutive reads, so that a fast writer cannot delay the next scan. The rest is read afterwards.
const READS_MAX: usize = 64;

/// A parsed fanotify event.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event {
    Change(Change),
    Overflow,
}

/// Reads the pending events, up to [`READS_MAX`] buffers.
pub(super) fn read_all(fd: &OwnedFd) -> io::Result<Vec<Event>> {
    let mut events = Vec::new();
    let mut buffer = vec![0; BUFFER_SIZE];
    for _ in 0..READS_MAX {
        match rustix::io::read(fd, &mut buffer) {
            Ok(0) => break,
            Ok(length) => parse(&buffer[..length], &mut events),
            Err(rustix::io::Errno::AGAIN) => break,
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(events)
}

fn read_array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at.checked_add(N)?)?.try_into().ok()
}

/// Parses a buffer of events. Malformed data ends parsing and is reported as an overflow, which triggers a full scan.
pub(super) fn parse(mut bytes: &[u8], events: &mut Vec<Event>) {
    while !bytes.is_empty() {
        let Some((event, length)) = parse_event(bytes) else {
            events.push(Event::Overflow);
            return;
        };
        events.push(event);
        bytes = &bytes[length..];
    }
}

fn parse_event(bytes: &[u8]) -> Option<(Event, usize)> {
    let length = u32::from_ne_bytes(read_array(bytes, 0)?) as usize;
    let version = *bytes.get(4)?;
    let head = usize::from(u16::from_ne_bytes(read_array(bytes, 6)?));
    let mask = u64::from_ne_bytes(read_array(bytes, 8)?);
    let process = i32::from_ne_bytes(read_array(bytes, 20)?);
    if version != METADATA_VERSION
        || length < METADATA_LEN
        || head < METADATA_LEN
        || length > bytes.len()
        || head > length
    {
        return None;
    }
    if mask & FAN_Q_OVERFLOW != 0 {
        return Some((Event::Overflow, length));
    }
    let is_in_progress = mask & !IN_PROGRESS_MASK == 0;
    Some((Event::Change(Change { name: parse_name(&bytes[head..length]), process, is_in_progress }), length))
}

/// Extracts the file name from an event's information records.
fn parse_name(mut records: &[u8]) -> Option<OsString> {
    loop {
        let kind = *records.first()?;
        let length = usize::from(u16::from_ne_bytes(read_array(records, 2)?));
        if length < 4 || length > records.len() {
            return None;
        }
        if kind == FAN_EVENT_INFO_TYPE_DFID_NAME {
            // Layout: file system ID, file handle (length, type, data), name.
            let handle = u32::from_ne_bytes(read_array(records, 12)?) as usize;
            let rest = records.get(20_usize.checked_add(handle)?..length)?;
            let end = rest.iter().position(|byte| *byte == 0).unwrap_or(rest.len());
            let name = &rest[..end];
            return (!name.is_empty() && name != b".").then(|| OsString::from_vec(name.to_vec()));
        }
        records = &records[length..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(mask: u64, record: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0; METADATA_LEN];
        bytes[0..4].copy_from_slice(&((METADATA_LEN + record.len()) as u32).to_ne_bytes());
        bytes[4] = METADATA_VERSION;
        bytes[6..8].copy_from_slice(&(METADATA_LEN as u16).to_ne_bytes());
        bytes[8..16].copy_from_slice(&mask.to_ne_bytes());
        bytes[20..24].copy_from_slice(&77_i32.to_ne_bytes());
        bytes.extend(record);
        bytes
    }

    fn record(name: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0; 20 + 8];
        bytes[0] = FAN_EVENT_INFO_TYPE_DFID_NAME;
        bytes[12..16].copy_from_slice(&8_u32.to_ne_bytes());
        bytes.extend(name);
        bytes.push(0);
        let length = bytes.len() as u16;
        bytes[2..4].copy_from_slice(&length.to_ne_bytes());
        bytes
    }

    fn read(bytes: &[u8]) -> Vec<Event> {
        let mut events = Vec::new();
        parse(bytes, &mut events);
        events
    }

    #[test]
    fn names_pids_and_overflow_are_parsed() {
        let mut bytes = event(0x8, &record(b"libx.so.4"));
        bytes.extend(event(FAN_MODIFY, &[]));
        bytes.extend(event(FAN_Q_OVERFLOW, &[]));
        let change = |name: Option<&str>, is_in_progress| {
            Event::Change(Change { name: name.map(OsString::from), process: 77, is_in_progress })
        };
        assert_eq!(read(&bytes), [change(Some("libx.so.4"), false), change(None, true), Event::Overflow]);
    }

    #[test]
    fn malformed_input_always_yields_event() {
        let good = event(0x8, &record(b"libx.so.4"));
        for length in 1..good.len() {
            assert_eq!(read(&good[..length]), [Event::Overflow], "cut at {length}");
        }
        for at in 0..good.len() {
            for value in [0, 1, 0x7f, 0xff] {
                let mut bytes = good.clone();
                bytes[at] = value;
                assert!(!read(&bytes).is_empty());
            }
        }
    }
}
