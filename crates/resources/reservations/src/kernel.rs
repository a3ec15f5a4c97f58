//! Kernel interface: the reservation ioctls (linux/pr.h), and `SG_IO` (scsi/sg.h) and the NVMe passthrough
//! (linux/nvme_ioctl.h) for commands that they do not cover.
#![allow(
    unsafe_code,
    reason = "ioctl(2) reads and writes the memory that its argument describes, which the compiler cannot check"
)]

use crate::key::Key;
use crate::path::Command;
use std::ffi::{c_int, c_uint, c_ushort, c_void};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::ptr;
use std::time::Duration;

/// The kernel's `enum pr_type` numbers the reservation types differently from the SCSI standard.
const PR_WRITE_EXCLUSIVE_REG_ONLY: u32 = 3;

/// Registers without having to supply the previously registered key.
const PR_FL_IGNORE_KEY: u32 = 1;

/// `struct pr_registration`.
#[repr(C)]
struct PrRegistration {
    old_key: u64,
    new_key: u64,
    flags: u32,
    padding: u32,
}

/// `struct pr_reservation`.
#[repr(C)]
struct PrReservation {
    key: u64,
    kind: u32,
    flags: u32,
}

/// `struct pr_preempt`. The SCSI and NVMe drivers take the sender's key from `old_key` and the key to remove from
/// `new_key`.
#[repr(C)]
struct PrPreempt {
    old_key: u64,
    new_key: u64,
    kind: u32,
    flags: u32,
}

const IOC_PR_REGISTER: libc::Ioctl = libc::_IOW::<PrRegistration>(b'p' as u32, 200);
const IOC_PR_RESERVE: libc::Ioctl = libc::_IOW::<PrReservation>(b'p' as u32, 201);
const IOC_PR_RELEASE: libc::Ioctl = libc::_IOW::<PrReservation>(b'p' as u32, 202);
const IOC_PR_PREEMPT_ABORT: libc::Ioctl = libc::_IOW::<PrPreempt>(b'p' as u32, 204);

/// A SCSI status code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Status(pub(crate) c_int);

impl Status {
    pub(crate) const GOOD: Self = Self(0);
    /// The disk describes the error in sense data, which the reservation ioctls do not return.
    pub(crate) const CHECK_CONDITION: Self = Self(0x02);
    /// The sender is not registered, or not with this key.
    pub(crate) const RESERVATION_CONFLICT: Self = Self(0x18);
}

/// Sends a command with the matching `IOC_PR_*` ioctl. The meaning of the result depends on the driver.
pub(crate) fn send_reservation_command(disk: &File, command: Command) -> io::Result<c_int> {
    match command {
        Command::Register(key) => register(disk, Key(0), key, PR_FL_IGNORE_KEY),
        Command::Replace { old, new } => register(disk, old, new, 0),
        Command::Unregister(key) => register(disk, key, Key(0), 0),
        Command::Reserve(key) => reserve(disk, key),
        Command::Release(held) => release(disk, held.key, held.kind),
        Command::Preempt { own, other } => preempt_and_abort(disk, own, other),
    }
}

/// Extracts the status from the result of a reservation ioctl on a SCSI disk. Before Linux 6.2, the result also contains
/// the host status in its third byte, and internal flags in the second and fourth.
pub(crate) fn scsi_status(result: c_int) -> io::Result<Status> {
    let [status, _, host_status, _] = result.to_le_bytes();
    match Status(c_int::from(status)) {
        Status::RESERVATION_CONFLICT => Ok(Status::RESERVATION_CONFLICT),
        Status::GOOD if result != 0 => {
            Err(io::Error::other(format!("no response from the disk (result {result:#x})")))
        }
        _ => disk_status(status, host_status.into(), 0),
    }
}

fn register(disk: &File, old: Key, new: Key, flags: u32) -> io::Result<c_int> {
    let registration = PrRegistration { old_key: old.0, new_key: new.0, flags, padding: 0 };
    // SAFETY: `IOC_PR_REGISTER` reads one `struct pr_registration`, which `registration` is.
    ioctl_status(unsafe { libc::ioctl(disk.as_raw_fd(), IOC_PR_REGISTER, &raw const registration) })
}

/// Reserves the disk for this node, which has registered `key`.
fn reserve(disk: &File, key: Key) -> io::Result<c_int> {
    let reservation = PrReservation { key: key.0, kind: PR_WRITE_EXCLUSIVE_REG_ONLY, flags: 0 };
    // SAFETY: `IOC_PR_RESERVE` reads one `struct pr_reservation`, which `reservation` is.
    ioctl_status(unsafe { libc::ioctl(disk.as_raw_fd(), IOC_PR_RESERVE, &raw const reservation) })
}

/// Releases this node's reservation. `kind` is the reservation type in the numbering of the SCSI standard.
fn release(disk: &File, key: Key, kind: u8) -> io::Result<c_int> {
    // Convert to `enum pr_type`, which is contiguous; the SCSI standard leaves out 2 and 4.
    let kind = match kind {
        1 => 1,
        3 => 2,
        5 => PR_WRITE_EXCLUSIVE_REG_ONLY,
        6 => 4,
        7 => 5,
        8 => 6,
        other => return Err(io::Error::other(format!("unknown reservation type {other}"))),
    };
    let reservation = PrReservation { key: key.0, kind, flags: 0 };
    // SAFETY: `IOC_PR_RELEASE` reads one `struct pr_reservation`, which `reservation` is.
    ioctl_status(unsafe { libc::ioctl(disk.as_raw_fd(), IOC_PR_RELEASE, &raw const reservation) })
}

/// Removes the registrations with the key `other`, aborts the commands of their node, and takes its reservation over.
fn preempt_and_abort(disk: &File, own: Key, other: Key) -> io::Result<c_int> {
    let preemption =
        PrPreempt { old_key: own.0, new_key: other.0, kind: PR_WRITE_EXCLUSIVE_REG_ONLY, flags: 0 };
    // SAFETY: `IOC_PR_PREEMPT_ABORT` reads one `struct pr_preempt`, which `preemption` is.
    ioctl_status(unsafe { libc::ioctl(disk.as_raw_fd(), IOC_PR_PREEMPT_ABORT, &raw const preemption) })
}

fn ioctl_status(returned: c_int) -> io::Result<c_int> {
    if returned < 0 { Err(io::Error::last_os_error()) } else { Ok(returned) }
}

/// Sends one SCSI command and waits for its response.
const SG_IO: libc::Ioctl = 0x2285;

/// Data transfer directions.
const SG_DXFER_FROM_DEV: c_int = -3;
const SG_DXFER_TO_DEV: c_int = -2;

/// A disk that has not responded within this time is treated as failed.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Size of the sense buffer. This crate uses nothing beyond it.
const SENSE_BYTES: u8 = 64;

/// `struct sg_io_hdr`.
#[repr(C)]
struct SgIoHdr {
    interface_id: c_int,
    dxfer_direction: c_int,
    cmd_len: u8,
    mx_sb_len: u8,
    iovec_count: c_ushort,
    dxfer_len: c_uint,
    dxferp: *mut c_void,
    cmdp: *const u8,
    sbp: *mut u8,
    timeout_ms: c_uint,
    flags: c_uint,
    pack_id: c_int,
    usr_ptr: *mut c_void,
    status: u8,
    masked_status: u8,
    msg_status: u8,
    sb_len_wr: u8,
    host_status: c_ushort,
    driver_status: c_ushort,
    resid: c_int,
    duration_ms: c_uint,
    info: c_uint,
}

/// Sense data is present. The only nonzero `driver_status` that is not a failure.
const DRIVER_SENSE: c_ushort = 0x08;

/// A disk's response to a SCSI command. A transport failure is reported as an `io::Error` instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ScsiResponse {
    pub(crate) status: Status,
    pub(crate) sense: Vec<u8>,
    pub(crate) data: Vec<u8>,
}

/// Sends a command that reads at most `bytes_max`.
pub(crate) fn send_read_command(disk: &File, command: &[u8], bytes_max: usize) -> io::Result<ScsiResponse> {
    send_sg_io(disk, command, SG_DXFER_FROM_DEV, vec![0; bytes_max])
}

/// Sends a command that writes `data` to the disk.
pub(crate) fn send_write_command(disk: &File, command: &[u8], data: Vec<u8>) -> io::Result<ScsiResponse> {
    send_sg_io(disk, command, SG_DXFER_TO_DEV, data)
}

fn send_sg_io(disk: &File, command: &[u8], direction: c_int, mut data: Vec<u8>) -> io::Result<ScsiResponse> {
    let too_long = |_| io::Error::from(io::ErrorKind::InvalidInput);
    let data_bytes = c_uint::try_from(data.len()).map_err(too_long)?;
    let command_bytes = u8::try_from(command.len()).map_err(too_long)?;
    let mut sense = vec![0; usize::from(SENSE_BYTES)];
    let mut request = SgIoHdr {
        interface_id: c_int::from(b'S'),
        dxfer_direction: direction,
        cmd_len: command_bytes,
        mx_sb_len: SENSE_BYTES,
        iovec_count: 0,
        dxfer_len: data_bytes,
        dxferp: data.as_mut_ptr().cast(),
        cmdp: command.as_ptr(),
        sbp: sense.as_mut_ptr(),
        timeout_ms: c_uint::try_from(COMMAND_TIMEOUT.as_millis()).unwrap_or(c_uint::MAX),
        flags: 0,
        pack_id: 0,
        usr_ptr: ptr::null_mut(),
        status: 0,
        masked_status: 0,
        msg_status: 0,
        sb_len_wr: 0,
        host_status: 0,
        driver_status: 0,
        resid: 0,
        duration_ms: 0,
        info: 0,
    };
    // SAFETY: the kernel reads the request and its command, and reads or writes no more of `data` and `sense` than the
    // lengths in the request. All of them outlive the call, which returns only after the command has completed.
    ioctl_status(unsafe { libc::ioctl(disk.as_raw_fd(), SG_IO, &raw mut request) })?;
    let residual = usize::try_from(request.resid).unwrap_or(0);
    data.truncate(data.len().saturating_sub(residual));
    sense.truncate(usize::from(request.sb_len_wr));
    let status = disk_status(request.status, request.host_status, request.driver_status)?;
    Ok(ScsiResponse { status, sense, data })
}

/// The status that the disk returned. After a transport error `SG_IO` succeeds and leaves `status` at 0, which reads as
/// GOOD; only the other two fields show that the outcome of the command is unknown.
fn disk_status(status: u8, host_status: c_ushort, driver_status: c_ushort) -> io::Result<Status> {
    if host_status != 0 || driver_status & !DRIVER_SENSE != 0 {
        return Err(io::Error::other(format!(
            "no response from the disk (host status {host_status:#x}, driver status {driver_status:#x})"
        )));
    }
    Ok(Status(c_int::from(status)))
}

/// `struct nvme_passthru_cmd`.
#[repr(C)]
#[derive(Default)]
struct NvmePassthruCmd {
    opcode: u8,
    flags: u8,
    reserved: u16,
    nsid: u32,
    cdw2_and_3: [u32; 2],
    metadata: u64,
    addr: u64,
    metadata_len: u32,
    data_len: u32,
    cdw10_and_11: [u32; 2],
    cdw12_to_15: [u32; 4],
    timeout_ms: u32,
    result: u32,
}

const NVME_IOCTL_ID: libc::Ioctl = libc::_IO(b'N' as u32, 0x40);
const NVME_IOCTL_IO_CMD: libc::Ioctl = libc::_IOWR::<NvmePassthruCmd>(b'N' as u32, 0x43);

/// Sends an I/O command with the command dwords 10 and 11 to an NVMe namespace, and returns its status. The lowest bit of
/// `opcode` selects the direction of `data`.
pub(crate) fn send_nvme_command(
    disk: &File,
    opcode: u8,
    dwords: [u32; 2],
    data: &mut [u8],
) -> io::Result<c_int> {
    // SAFETY: `NVME_IOCTL_ID` has no argument.
    let namespace = ioctl_status(unsafe { libc::ioctl(disk.as_raw_fd(), NVME_IOCTL_ID) })?;
    // The timeout is the driver's default, because its expiry resets the controller.
    let mut request = NvmePassthruCmd {
        opcode,
        nsid: namespace.unsigned_abs(),
        data_len: u32::try_from(data.len()).map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?,
        addr: data.as_mut_ptr().expose_provenance() as u64,
        cdw10_and_11: dwords,
        ..NvmePassthruCmd::default()
    };
    // SAFETY: the kernel reads and writes the request, and at most `data_len` bytes of `data`. Both outlive the call,
    // which returns only after the command has completed.
    ioctl_status(unsafe { libc::ioctl(disk.as_raw_fd(), NVME_IOCTL_IO_CMD, &raw mut request) })
}

/// Whether an error means that the device's driver does not support SCSI commands at all.
pub(crate) fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOTTY | libc::EINVAL | libc::EOPNOTSUPP))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ioctl_numbers_and_sizes_match_kernel() {
        // As `gcc` prints them for linux/pr.h and scsi/sg.h on x86-64 and arm64.
        assert_eq!([IOC_PR_REGISTER, IOC_PR_RESERVE], [0x4018_70c8, 0x4010_70c9]);
        assert_eq!([IOC_PR_RELEASE, IOC_PR_PREEMPT_ABORT], [0x4010_70ca, 0x4018_70cc]);
        assert_eq!(size_of::<SgIoHdr>(), 88);
        assert_eq!([NVME_IOCTL_ID, NVME_IOCTL_IO_CMD].map(|number| number as u32), [0x4e40, 0xc048_4e43]);
    }

    #[test]
    fn transport_error_is_never_good_status() {
        // DID_NO_CONNECT, DID_TIME_OUT, DID_TRANSPORT_FAILFAST; DRIVER_TIMEOUT of kernels before 5.14.
        for (host_status, driver_status) in [(0x01, 0), (0x03, 0), (0x0f, 0), (0, 0x06)] {
            let error = disk_status(0, host_status, driver_status).unwrap_err();
            assert!(error.to_string().contains("no response") && !is_unsupported(&error), "{error}");
        }
        assert_eq!(disk_status(0, 0, 0).unwrap(), Status::GOOD);
        assert_eq!(disk_status(0x02, 0, DRIVER_SENSE).unwrap(), Status::CHECK_CONDITION);
    }

    #[test]
    fn status_is_extracted_from_results_of_all_kernel_versions() {
        for conflict in [0x18, 0x118, 0x11_0018] {
            assert_eq!(scsi_status(conflict).unwrap(), Status::RESERVATION_CONFLICT);
        }
        assert_eq!(scsi_status(0x0800_0002).unwrap(), Status::CHECK_CONDITION);
        assert_eq!(scsi_status(0).unwrap(), Status::GOOD);
        assert!(
            [0x1_0000, 0xe_0000, 0xf_0000, 0x0600_0000]
                .into_iter()
                .all(|result| scsi_status(result).is_err())
        );
    }

    #[test]
    fn ioctls_fail_on_regular_file() {
        let file = tempfile::tempfile().unwrap();
        assert!(send_reservation_command(&file, Command::Register(Key(1))).is_err());
        assert!(send_nvme_command(&file, 0x0e, [0, 0], &mut [0; 4]).is_err());
        assert!(send_read_command(&file, &[0; 10], 8).is_err());
        assert!(send_write_command(&file, &[0; 16], vec![0; 512]).is_err());
    }
}
