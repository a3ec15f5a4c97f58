//! A minimal FUSE server (linux/fuse.h) that serves a single file from this process.
//!
//! The file system has no directories: its root is the file, and it is mounted over a regular file. No lookups
//! are needed, so only seven request types are handled.

use crate::error::IoContext;
use crate::{Host, LabError};
use rustix::io::Errno;
use rustix::mount::{MountFlags, mount};
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::Path;

/// Implements the operations on the file. Errors are returned to the calling program.
pub(crate) trait FileHandler: Send + 'static {
    fn on_open(&self) -> Result<(), Errno>;
    fn on_write(&self, data: &[u8]);
    /// Called when the last descriptor is closed, including by process exit.
    fn on_release(&self);
    /// Called when the file is unmounted because its host went down.
    fn on_unmount(&self);
    /// Handles an ioctl, given its request code and input, and returns its output.
    fn on_ioctl(&self, request: u32, input: &[u8]) -> Result<Vec<u8>, Errno>;
}

const GETATTR: u32 = 3;
const SETATTR: u32 = 4;
const OPEN: u32 = 14;
const WRITE: u32 = 16;
const RELEASE: u32 = 18;
const INIT: u32 = 26;
const FORGET: u32 = 2;
const INTERRUPT: u32 = 36;
const IOCTL: u32 = 39;
const BATCH_FORGET: u32 = 42;

/// FUSE protocol version 7.31, which all later kernels support.
const VERSION: [u32; 2] = [7, 31];
const WRITE_MAX: u32 = 4096;
/// `FOPEN_DIRECT_IO` and `FOPEN_NONSEEKABLE`: each write is delivered immediately and separately.
const OPEN_FLAGS: u32 = 1 | 4;
const REGULAR_0600: u32 = 0o100_600;

/// The size of `fuse_in_header`: length, opcode, request ID, node ID and caller.
const REQUEST_HEADER_LEN: usize = 40;

impl Host {
    /// Mounts a file served by `handler` at `path`, until the host goes down.
    pub(crate) fn mount_fuse_file(&self, path: &Path, handler: impl FileHandler) -> Result<(), LabError> {
        let what = || format!("mount a FUSE file at {} on {}", path.display(), self.name());
        let kernel = File::options()
            .read(true)
            .write(true)
            .open("/dev/fuse")
            .with_context(|| "open /dev/fuse".to_owned())?;
        let options = format!("fd={},rootmode={REGULAR_0600:o},user_id=0,group_id=0", kernel.as_raw_fd());
        let options = std::ffi::CString::new(options).with_context(what)?;
        self.within(|| {
            fs::write(path, "").with_context(what)?;
            mount("lab", path, "fuse", MountFlags::empty(), Some(options.as_c_str())).with_context(what)
        })??;
        let serving =
            std::thread::Builder::new().name("fuse".to_owned()).spawn(move || serve(kernel, &handler));
        serving.map(drop).with_context(|| "start a thread".to_owned())
    }
}

/// Serves requests until the file is unmounted with its host.
fn serve(mut kernel: File, handler: &impl FileHandler) {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = match kernel.read(&mut buffer) {
            Ok(count) => count,
            // The request was interrupted.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NOENT) => continue,
            Err(_) => return handler.on_unmount(),
        };
        let Some((opcode, request_id, body)) = parse_request(&buffer[..count]) else {
            return handler.on_unmount();
        };
        if matches!(opcode, FORGET | BATCH_FORGET | INTERRUPT) {
            continue;
        }
        let (error, response) = match handle_request(opcode, body, handler) {
            Ok(response) => (0, response),
            Err(errno) => (-errno.raw_os_error(), Vec::new()),
        };
        let length = u32::try_from(16 + response.len()).unwrap_or(u32::MAX);
        let header = [&length.to_ne_bytes()[..], &error.to_ne_bytes(), &request_id.to_ne_bytes()].concat();
        // The kernel rejects the response to an interrupted request, which is harmless.
        let _ = kernel.write(&[header, response].concat());
    }
}

fn parse_request(bytes: &[u8]) -> Option<(u32, u64, &[u8])> {
    let request_id = u64::from_ne_bytes(bytes.get(8..16)?.try_into().ok()?);
    Some((read_u32(bytes, 4)?, request_id, bytes.get(REQUEST_HEADER_LEN..)?))
}

fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

fn handle_request(opcode: u32, body: &[u8], handler: &impl FileHandler) -> Result<Vec<u8>, Errno> {
    let field = |at| read_u32(body, at).ok_or(Errno::INVAL);
    match opcode {
        // Version, read-ahead, flags, background limits and maximum write size. The other fields are zero.
        INIT => Ok(encode_padded(&[VERSION[0], VERSION[1], 0, 0, 0, WRITE_MAX], 64)),
        // The attributes are not cached: inode 1, the mode and one link. SETATTR succeeds but changes nothing,
        // so `O_TRUNC` is silently ignored, as on a device.
        GETATTR | SETATTR => {
            let mut response = encode_padded(&[0, 0, 0, 0, 1], 104);
            response[16 + 60..16 + 64].copy_from_slice(&REGULAR_0600.to_ne_bytes());
            response[16 + 64..16 + 68].copy_from_slice(&1_u32.to_ne_bytes());
            Ok(response)
        }
        OPEN => handler.on_open().map(|()| encode_padded(&[0, 0, OPEN_FLAGS], 16)),
        WRITE => {
            let size = field(16)?;
            let data = usize::try_from(size).ok().and_then(|size| body.get(40..40 + size));
            handler.on_write(data.ok_or(Errno::INVAL)?);
            Ok(encode_padded(&[size], 8))
        }
        RELEASE => {
            handler.on_release();
            Ok(Vec::new())
        }
        IOCTL => {
            let input = body.get(32..).unwrap_or_default();
            let response = handler.on_ioctl(field(12)?, input)?;
            Ok([encode_padded(&[], 16), response].concat())
        }
        _ => Err(Errno::NOSYS),
    }
}

/// Encodes `first` and pads the result with zeros to `length` bytes.
fn encode_padded(first: &[u32], length: usize) -> Vec<u8> {
    let mut response: Vec<u8> = first.iter().flat_map(|word| word.to_ne_bytes()).collect();
    response.resize(length, 0);
    response
}
