//! Reservation commands for an NVMe namespace (NVM Express Base Specification, "Reservations").
//!
//! A registration belongs to the host, so it covers all paths of the kernel's native multipathing. `IOC_PR_*` sends all
//! commands but two, which are passed through: most kernels have no ioctl for the report, and it sends an unregistration as a
//! replacement of the key with 0, which leaves the host registered.

use crate::error::ReservationError;
use crate::kernel;
use crate::key::Key;
use crate::path::{Command, DiskPath, Reply};
use crate::protocol::{Registrations, ReservationHolder};
use crate::unit::PathDevice;
use std::io;
use std::path::Path;

const RESERVATION_REGISTER: u8 = 0x0d;
const RESERVATION_REPORT: u8 = 0x0e;
const REPORT_NAME: &str = "Reservation Report";

/// The action of Reservation Register that removes the host's registration.
const UNREGISTER_ACTION: u32 = 1;

/// Status codes, including their type, and the mask that removes flags such as "do not retry".
const STATUS_MASK: i32 = 0x7ff;
const INVALID_OPCODE: i32 = 0x01;
const INVALID_FIELD: i32 = 0x02;
const HOST_ID_INCONSISTENT: i32 = 0x18;
const RESERVATION_CONFLICT: i32 = 0x83;

/// Since Linux 6.2, `IOC_PR_*` reports a conflict as `PR_STS_RESERVATION_CONFLICT`.
const PR_STS_RESERVATION_CONFLICT: i32 = 0x18;

/// The size of the report that is requested. It holds 255 controllers in the extended format.
const REPORT_BYTES: u32 = 16 << 10;

/// The SCSI codes of the NVMe reservation types 1 to 6.
const SCSI_TYPES: [u8; 6] = [1, 3, 5, 6, 7, 8];

/// The layout of a report, which depends on the length of the host identifier.
#[derive(Debug, Clone, Copy)]
struct ReportFormat {
    /// Command dword 11.
    selector: u32,
    /// The size of the header, and of each entry.
    entry_bytes: usize,
    key_offset: usize,
}

const EXTENDED: ReportFormat = ReportFormat { selector: 1, entry_bytes: 64, key_offset: 8 };
const BASIC: ReportFormat = ReportFormat { selector: 0, entry_bytes: 24, key_offset: 16 };

/// An NVMe namespace.
#[derive(Debug)]
pub(crate) struct NvmePath(pub(crate) PathDevice);

impl DiskPath for NvmePath {
    fn id(&self) -> &Path {
        &self.0.entry
    }

    fn registrations(&self) -> Result<Registrations, ReservationError> {
        let file = self.0.open(REPORT_NAME)?;
        self.read_report(|dwords, data| kernel::send_nvme_command(&file, RESERVATION_REPORT, dwords, data))
    }

    fn send(&self, command: Command) -> Result<Reply, ReservationError> {
        let file = self.0.open(command.name())?;
        let result = match command {
            Command::Unregister(key) => {
                let mut keys = [key.0.to_le_bytes(), [0; 8]].concat();
                kernel::send_nvme_command(&file, RESERVATION_REGISTER, [UNREGISTER_ACTION, 0], &mut keys)
            }
            _ => kernel::send_reservation_command(&file, command),
        };
        self.reply(command, result)
    }
}

impl NvmePath {
    fn reply(&self, command: Command, result: io::Result<i32>) -> Result<Reply, ReservationError> {
        let name = command.name();
        match result.map_err(|source| self.0.command_error(name, source))? {
            0 => Ok(Reply::Good),
            PR_STS_RESERVATION_CONFLICT => Ok(Reply::Conflict),
            status if status & STATUS_MASK == RESERVATION_CONFLICT => Ok(Reply::Conflict),
            // Newer kernels do not distinguish a rejection from other failures, so the outcome is unknown.
            status => Err(self.status_error(name, status)),
        }
    }

    /// Requests the report with `send`, in the extended format if the controller supports it.
    fn read_report(
        &self,
        send: impl Fn([u32; 2], &mut [u8]) -> io::Result<i32>,
    ) -> Result<Registrations, ReservationError> {
        let device = self.0.device.clone();
        for format in [EXTENDED, BASIC] {
            let mut report = vec![0; REPORT_BYTES as usize];
            let status = send([REPORT_BYTES / 4 - 1, format.selector], &mut report);
            let status = status.map_err(|source| self.0.system_error(REPORT_NAME, source))?;
            match status & STATUS_MASK {
                0 if status == 0 => {
                    let response = "no valid response".to_owned();
                    let malformed = ReservationError::Refused { device, command: REPORT_NAME, response };
                    return parse_report(&report, format).ok_or(malformed);
                }
                INVALID_OPCODE => break,
                INVALID_FIELD | HOST_ID_INCONSISTENT => {}
                _ => return Err(self.status_error(REPORT_NAME, status)),
            }
        }
        let why = format!("the disk does not support the NVMe command {REPORT_NAME}");
        Err(ReservationError::Unsupported { device, why })
    }

    fn status_error(&self, command: &'static str, status: i32) -> ReservationError {
        self.0.system_error(command, io::Error::other(format!("NVMe status {status:#x}")))
    }
}

/// Parses a Reservation Status data structure. `None` if it is malformed or truncated.
fn parse_report(report: &[u8], format: ReportFormat) -> Option<Registrations> {
    let &[_, _, _, _, kind, count_low, count_high] = report.first_chunk()?;
    let count = usize::from(u16::from_le_bytes([count_low, count_high]));
    let entries = report.get(format.entry_bytes..format.entry_bytes * (count + 1))?;
    let (mut found, mut holder) = (Registrations::default(), Key(0));
    for entry in entries.chunks_exact(format.entry_bytes) {
        let key = Key(u64::from_le_bytes(*entry.get(format.key_offset..)?.first_chunk()?));
        found.keys.insert(key);
        if entry.get(2)? & 1 == 1 {
            holder = key;
        }
    }
    if let Some(index) = usize::from(kind).checked_sub(1) {
        found.holder = Some(ReservationHolder { key: holder, kind: *SCSI_TYPES.get(index)? });
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DO_NOT_RETRY: i32 = 0x4000;

    fn namespace() -> NvmePath {
        NvmePath(PathDevice { device: "/dev/nvme0n1".into(), entry: "nvme0n1".into() })
    }

    /// A controller whose namespace has the keys 0x11 and 0x22, of which the second holds a reservation of type 3.
    fn controller(has_long_host_id: bool) -> impl Fn([u32; 2], &mut [u8]) -> io::Result<i32> {
        move |[dwords, extended], report| {
            assert_eq!((dwords as usize + 1) * 4, report.len());
            if (extended == 1) != has_long_host_id {
                return Ok(HOST_ID_INCONSISTENT | DO_NOT_RETRY);
            }
            let (first_key, second_status, second_key) =
                if has_long_host_id { (72, 130, 136) } else { (40, 50, 64) };
            for (offset, byte) in [(4, 3), (5, 2), (first_key, 0x11), (second_status, 1), (second_key, 0x22)]
            {
                report[offset] = byte;
            }
            Ok(0)
        }
    }

    #[test]
    fn report_is_read_in_both_formats() {
        let holder = Some(ReservationHolder { key: Key(0x22), kind: 5 });
        for has_long_host_id in [true, false] {
            let found = namespace().read_report(controller(has_long_host_id)).unwrap();
            assert_eq!(found, Registrations { keys: [Key(0x11), Key(0x22)].into(), holder });
        }
        assert_eq!(namespace().read_report(|_, _| Ok(0)).unwrap(), Registrations::default());
    }

    #[test]
    fn path_error_is_not_mistaken_for_missing_support() {
        let read = |status| namespace().read_report(|_, _| Ok(status)).unwrap_err();
        assert!(matches!(read(INVALID_OPCODE | DO_NOT_RETRY), ReservationError::Unsupported { .. }));
        assert!(matches!(read(0x370), ReservationError::System { .. }));
    }

    #[test]
    fn malformed_reports_are_rejected() {
        let header = |kind, count| [&[0, 0, 0, 0, kind, count][..], &[0; 58]].concat();
        for report in [vec![], vec![0; 6], header(3, 1), header(7, 0)] {
            assert_eq!(parse_report(&report, EXTENDED), None, "{report:?}");
        }
    }

    #[test]
    fn conflict_is_recognized_in_results_of_all_kernel_versions() {
        let reply = |status| namespace().reply(Command::Reserve(Key(1)), Ok(status)).ok();
        assert_eq!([0x18, 0x83, 0x4083].map(reply), [Some(Reply::Conflict); 3]);
        assert_eq!([0, 2, 0x1_0000].map(reply), [Some(Reply::Good), None, None]);
    }
}
