//! Reservation logic without I/O: parses the responses of a disk and decides the next step of a takeover.

use crate::key::Key;
use std::collections::BTreeSet;

/// The SCSI type code of "Write Exclusive, Registrants Only" (SPC-4, table 50).
pub(crate) const WRITE_EXCLUSIVE_REGISTRANTS_ONLY: u8 = 5;

/// READ KEYS and READ RESERVATION responses start with a generation and a length, 4 bytes each.
const HEADER_BYTES: usize = 8;

/// The holder of a reservation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReservationHolder {
    /// The holder's reservation key.
    pub key: Key,
    /// The type of the reservation: 1 to 8, as the SCSI standard numbers them.
    pub kind: u8,
}

/// The registered keys of a disk, and the holder of its reservation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Registrations {
    /// The distinct keys. The disk lists a node's key once for each path on which it is registered.
    pub keys: BTreeSet<Key>,
    /// The holder, if the disk is reserved.
    pub holder: Option<ReservationHolder>,
}

/// A response could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ResponseError {
    /// The response was truncated; its full length is this many bytes.
    NeedsBytes(usize),
    /// The response does not have the expected format.
    Malformed,
}

/// Parses the keys in a READ KEYS response.
pub(crate) fn parse_keys(response: &[u8]) -> Result<BTreeSet<Key>, ResponseError> {
    let (keys, rest) = response_payload(response)?.as_chunks::<8>();
    if !rest.is_empty() {
        return Err(ResponseError::Malformed);
    }
    Ok(keys.iter().map(|key| Key(u64::from_be_bytes(*key))).collect())
}

/// Parses the holder in a READ RESERVATION response.
pub(crate) fn parse_holder(response: &[u8]) -> Result<Option<ReservationHolder>, ResponseError> {
    // Key, four obsolete bytes, one reserved byte, scope and type, two obsolete bytes.
    match response_payload(response)? {
        [] => Ok(None),
        [key @ .., _, _, _, _, _, scope_and_type, _, _] if key.len() == 8 => {
            let key = key.iter().fold(0, |all, byte| all << 8 | u64::from(*byte));
            Ok(Some(ReservationHolder { key: Key(key), kind: scope_and_type & 0x0f }))
        }
        _ => Err(ResponseError::Malformed),
    }
}

/// Returns the payload after the header, with the length that the header specifies.
fn response_payload(response: &[u8]) -> Result<&[u8], ResponseError> {
    let length = response.get(4..HEADER_BYTES).and_then(|length| length.try_into().ok());
    let length = length.map(u32::from_be_bytes).and_then(|length| usize::try_from(length).ok());
    let end = length.and_then(|length| length.checked_add(HEADER_BYTES)).ok_or(ResponseError::Malformed)?;
    response.get(HEADER_BYTES..end).ok_or(ResponseError::NeedsBytes(end))
}

/// The error that a disk describes in its sense data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sense {
    /// The sense key: 0 to 15.
    pub(crate) key: u8,
    /// The additional sense code (ASC) and its qualifier (ASCQ).
    pub(crate) code: (u8, u8),
}

impl Sense {
    /// The disk's state changed since the last command, for example because a reservation was preempted. The disk
    /// reports this once and does not execute the command.
    pub(crate) const UNIT_ATTENTION: u8 = 6;
    /// COMPARE AND WRITE found different contents.
    pub(crate) const MISCOMPARE: u8 = 14;
    /// The disk does not support the command.
    pub(crate) const ILLEGAL_REQUEST: u8 = 5;

    /// Parses sense data in fixed or descriptor format.
    pub(crate) fn parse(sense: &[u8]) -> Option<Self> {
        let byte = |at: usize| sense.get(at).copied();
        match byte(0)? & 0x7f {
            0x70 | 0x71 => {
                let code = (byte(12).unwrap_or_default(), byte(13).unwrap_or_default());
                Some(Self { key: byte(2)? & 0x0f, code })
            }
            0x72 | 0x73 => {
                let code = (byte(2).unwrap_or_default(), byte(3).unwrap_or_default());
                Some(Self { key: byte(1)? & 0x0f, code })
            }
            _ => None,
        }
    }
}

/// The next step for a node that has registered its key and wants exclusive write access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Remove this key, abort the commands of its node, and take over its reservation if it has one.
    Preempt(Key),
    /// Reserve the disk, which has no reservation.
    Reserve,
    /// Release this node's reservation, which has the wrong type.
    Release(ReservationHolder),
    /// This node holds the reservation, and no rival is registered.
    Finished,
    /// The reservation is held by a key that does not belong to a rival.
    Foreign(Key),
    /// Another node has removed this node's key.
    Preempted,
}

/// Decides the next step for the node with the key `own`. Only the keys of rivals are ever preempted.
pub(crate) fn next_step(found: &Registrations, own: Key, is_rival: impl Fn(Key) -> bool) -> Step {
    let foreign = found.holder.filter(|holder| holder.key != own && !is_rival(holder.key));
    if let Some(holder) = foreign {
        return Step::Foreign(holder.key);
    }
    if !found.keys.contains(&own) {
        return Step::Preempted;
    }
    // The holder comes last, because Linux's NVMe target removes no key at the request of the holder.
    let rivals = found.keys.iter().filter(|key| **key != own && is_rival(**key));
    if let Some(rival) = rivals.min_by_key(|key| found.holder.is_some_and(|holder| holder.key == **key)) {
        return Step::Preempt(*rival);
    }
    match found.holder {
        None => Step::Reserve,
        Some(holder) if holder.key == own && holder.kind != WRITE_EXCLUSIVE_REGISTRANTS_ONLY => {
            Step::Release(holder)
        }
        Some(_) => Step::Finished,
    }
}

#[cfg(test)]
mod tests;
