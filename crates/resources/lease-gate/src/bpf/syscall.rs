//! Safe wrappers for the `bpf(2)` commands that the gate uses.
//!
//! Each command takes a `union bpf_attr`, some of whose fields are pointers to buffers. It is built only in this file,
//! from slices whose lengths are checked, so that code outside this file cannot pass an invalid pointer.
#![allow(unsafe_code, reason = "bpf(2) reads and writes buffers through addresses in its argument")]

use super::instruction::Instruction;
use crate::error::is_errno;
use rustix::io::Errno;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd};

/// Size of `union bpf_attr` in Linux 6.6. A kernel with a larger union treats the missing bytes as zero.
const BPF_ATTR_BYTES: usize = 64 + 64 + 16;

/// Size of the name of a program or map: 15 bytes and a terminating NUL.
const BPF_OBJ_NAME_LEN: usize = 16;

/// The kernel allows at most 64 programs on a hook, and 64 maps in a program.
const IDS_MAX: usize = 64;

/// `enum bpf_cmd`.
#[derive(Debug, Clone, Copy)]
enum Command {
    MapCreate = 0,
    MapLookupElem = 1,
    MapUpdateElem = 2,
    MapDeleteElem = 3,
    MapGetNextKey = 4,
    ProgLoad = 5,
    ProgAttach = 8,
    ProgDetach = 9,
    #[cfg(test)]
    ProgTestRun = 10,
    #[cfg(test)]
    ProgGetNextId = 11,
    #[cfg(test)]
    MapGetNextId = 12,
    ProgGetFdById = 13,
    MapGetFdById = 14,
    ObjGetInfoByFd = 15,
    ProgQuery = 16,
}

/// `enum bpf_map_type`: `BPF_MAP_TYPE_HASH` and `BPF_MAP_TYPE_ARRAY`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum MapKind {
    Hash = 1,
    Array = 2,
}

/// `enum bpf_prog_type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProgramKind {
    /// `BPF_PROG_TYPE_SCHED_CLS`: runs on the ingress or egress hook of an interface.
    SchedCls = 3,
    /// `BPF_PROG_TYPE_CGROUP_SKB`: runs on the packets of the sockets in a cgroup.
    CgroupSkb = 8,
}

/// `enum bpf_attach_type`: `BPF_CGROUP_INET_INGRESS`, `BPF_CGROUP_INET_EGRESS`, `BPF_TCX_INGRESS`, `BPF_TCX_EGRESS`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hook {
    CgroupInetIngress = 0,
    CgroupInetEgress = 1,
    /// The tcx hooks run before the tc filters of an interface (Linux 6.6 and later).
    TcxIngress = 46,
    TcxEgress = 47,
}

/// The position of a program relative to those already attached.
#[derive(Debug, Clone, Copy)]
pub(crate) enum AttachPosition<'a> {
    /// Before all other programs.
    First,
    /// In addition to the other programs. For cgroups, where order is irrelevant because all must accept a packet.
    Any,
    /// Atomically replacing this program.
    Replace(BorrowedFd<'a>),
}

/// The bytes of a `union bpf_attr`. Fields are addressed by byte offset.
struct BpfAttr([u8; BPF_ATTR_BYTES]);

impl BpfAttr {
    fn new() -> Self {
        Self([0; BPF_ATTR_BYTES])
    }

    fn with_u32(mut self, offset: usize, value: u32) -> Self {
        self.0[offset..offset + 4].copy_from_slice(&value.to_ne_bytes());
        self
    }

    fn with_u64(mut self, offset: usize, value: u64) -> Self {
        self.0[offset..offset + 8].copy_from_slice(&value.to_ne_bytes());
        self
    }

    fn with_fd(self, offset: usize, value: impl AsFd) -> Self {
        self.with_u32(offset, value.as_fd().as_raw_fd().cast_unsigned())
    }

    fn with_name(mut self, offset: usize, name: &str) -> Self {
        let bytes = &name.as_bytes()[..name.len().min(BPF_OBJ_NAME_LEN - 1)];
        self.0[offset..offset + bytes.len()].copy_from_slice(bytes);
        self
    }

    /// Stores a pointer to a buffer that the kernel reads.
    fn with_input_buffer(self, offset: usize, buffer: &[u8]) -> Self {
        self.with_u64(offset, buffer.as_ptr().expose_provenance() as u64)
    }

    /// Stores a pointer to a buffer that the kernel writes.
    fn with_output_buffer(self, offset: usize, buffer: &mut [u8]) -> Self {
        self.with_u64(offset, buffer.as_mut_ptr().expose_provenance() as u64)
    }

    fn u32_at(&self, offset: usize) -> u32 {
        read_u32(&self.0, offset)
    }

    /// Invokes `bpf(2)`.
    ///
    /// # Safety
    /// Every pointer in the attribute must refer to a buffer that lives until this call returns, is at least as long
    /// as the command reads or writes, and is borrowed mutably if it is written.
    unsafe fn call(&mut self, command: Command) -> io::Result<i32> {
        // SAFETY: the attribute is `BPF_ATTR_BYTES` long, and the caller guarantees that the pointers in it are valid.
        let result = unsafe {
            libc::syscall(libc::SYS_bpf, command as libc::c_int, self.0.as_mut_ptr(), BPF_ATTR_BYTES)
        };
        if result < 0 {
            return Err(io::Error::last_os_error());
        }
        i32::try_from(result).map_err(io::Error::other)
    }

    /// Invokes a command that returns a new file descriptor.
    ///
    /// # Safety
    /// As for [`BpfAttr::call`].
    unsafe fn call_returning_fd(&mut self, command: Command) -> io::Result<OwnedFd> {
        // SAFETY: the caller upholds the contract of `call`.
        let descriptor: RawFd = unsafe { self.call(command)? };
        // SAFETY: these commands return a newly opened descriptor, which has no other owner.
        Ok(unsafe { OwnedFd::from_raw_fd(descriptor) })
    }
}

fn read_u32(bytes: &[u8], offset: usize) -> u32 {
    let mut field = [0; 4];
    field.copy_from_slice(&bytes[offset..offset + 4]);
    u32::from_ne_bytes(field)
}

/// Every map value is a deadline, stored as a `u64`.
const VALUE_BYTES: u32 = 8;

/// An eBPF map. Records the key size that the kernel reports, so that no key buffer can be too short.
#[derive(Debug)]
pub(crate) struct Map {
    descriptor: OwnedFd,
    key_bytes: usize,
}

impl Map {
    pub(crate) fn create(kind: MapKind, key_bytes: u32, entries_max: u32, name: &str) -> io::Result<Self> {
        let attr = BpfAttr::new().with_u32(0, kind as u32).with_u32(4, key_bytes).with_u32(8, VALUE_BYTES);
        // SAFETY: the attribute contains no pointers.
        Self::new(unsafe {
            attr.with_u32(12, entries_max).with_name(28, name).call_returning_fd(Command::MapCreate)?
        })
    }

    /// Wraps a map descriptor. Queries the key and value sizes, and rejects a map whose values are not 8 bytes long.
    pub(crate) fn new(descriptor: OwnedFd) -> io::Result<Self> {
        let info = object_info(descriptor.as_fd(), &mut [0; 80])?;
        if read_u32(&info, 12) != VALUE_BYTES {
            return Err(io::Error::other("the values of the eBPF map do not have the size of a deadline"));
        }
        let key_bytes = usize::try_from(read_u32(&info, 8)).map_err(io::Error::other)?;
        Ok(Self { descriptor, key_bytes })
    }

    pub(crate) fn key_bytes(&self) -> usize {
        self.key_bytes
    }

    pub(crate) fn descriptor(&self) -> i32 {
        self.descriptor.as_raw_fd()
    }

    /// Inserts or updates a value.
    pub(crate) fn set(&self, key: &[u8], value: u64) -> io::Result<()> {
        let value = value.to_ne_bytes();
        let mut attr = self.element_attr(key)?.with_input_buffer(16, &value);
        // SAFETY: the key has the map's key size (checked by `element_attr`), and the value its value size (by `new`).
        unsafe { attr.call(Command::MapUpdateElem) }.map(drop)
    }

    /// Looks up a value. Returns `None` if the key does not exist.
    pub(crate) fn get(&self, key: &[u8]) -> io::Result<Option<u64>> {
        let mut value = [0; VALUE_BYTES as usize];
        let mut attr = self.element_attr(key)?.with_output_buffer(16, &mut value);
        // SAFETY: the key has the map's key size (checked by `element_attr`), and the value its value size (by `new`).
        // `value` is not accessed until the call returns.
        match unsafe { attr.call(Command::MapLookupElem) } {
            Ok(_) => Ok(Some(u64::from_ne_bytes(value))),
            Err(error) if is_errno(&error, Errno::NOENT) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Removes a key. A missing key is not an error.
    pub(crate) fn remove(&self, key: &[u8]) -> io::Result<()> {
        let mut attr = self.element_attr(key)?;
        // SAFETY: the key has the map's key size (checked by `element_attr`).
        match unsafe { attr.call(Command::MapDeleteElem) } {
            Err(error) if !is_errno(&error, Errno::NOENT) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns all keys. The map does not change during the iteration, because there is only one daemon.
    pub(crate) fn keys(&self) -> io::Result<Vec<Vec<u8>>> {
        let mut all: Vec<Vec<u8>> = Vec::new();
        loop {
            let mut next = vec![0; self.key_bytes];
            let mut attr = match all.last() {
                Some(last) => self.element_attr(last)?,
                None => BpfAttr::new().with_fd(0, &self.descriptor),
            };
            attr = attr.with_output_buffer(16, &mut next);
            // SAFETY: both buffers have the map's key size, and `next` is not accessed until the call returns.
            match unsafe { attr.call(Command::MapGetNextKey) } {
                Ok(_) => all.push(next),
                Err(error) if is_errno(&error, Errno::NOENT) => return Ok(all),
                Err(error) => return Err(error),
            }
        }
    }

    /// Builds the attribute of a command on one element. Fails unless `key` has the map's key size.
    fn element_attr(&self, key: &[u8]) -> io::Result<BpfAttr> {
        if key.len() != self.key_bytes {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        Ok(BpfAttr::new().with_fd(0, &self.descriptor).with_input_buffer(8, key))
    }
}

/// Loads a program into the kernel. If the verifier rejects it, the error includes the verifier's last message.
pub(crate) fn load_program(kind: ProgramKind, program: &[Instruction], name: &str) -> io::Result<OwnedFd> {
    let mut code = Vec::new();
    for instruction in program {
        instruction.encode(&mut code);
    }
    match load_code(kind, &code, name, &mut []) {
        Err(error) if is_errno(&error, Errno::INVAL) || is_errno(&error, Errno::ACCESS) => {
            let mut log = vec![0; 64 << 10];
            load_code(kind, &code, name, &mut log).map_err(|error| {
                let text = String::from_utf8_lossy(&log);
                let last =
                    text.trim_end_matches('\0').lines().rev().find(|line| !line.starts_with("processed"));
                io::Error::new(
                    error.kind(),
                    format!("{error} ({})", last.unwrap_or("the verifier log is empty")),
                )
            })
        }
        other => other,
    }
}

fn load_code(kind: ProgramKind, code: &[u8], name: &str, log: &mut [u8]) -> io::Result<OwnedFd> {
    let length = |bytes: usize| u32::try_from(bytes).map_err(io::Error::other);
    let mut attr = BpfAttr::new()
        .with_u32(0, kind as u32)
        .with_u32(4, length(code.len() / 8)?)
        .with_input_buffer(8, code)
        .with_input_buffer(16, b"MIT OR Apache-2.0\0")
        .with_name(48, name);
    if !log.is_empty() {
        attr = attr.with_u32(24, 1).with_u32(28, length(log.len())?).with_output_buffer(32, log);
    }
    // SAFETY: the instruction count and the log size match their buffers, and the license is NUL-terminated. `log` is
    // not accessed until the call returns.
    unsafe { attr.call_returning_fd(Command::ProgLoad) }
}

/// Attaches a program. `target` is a cgroup's file descriptor or an interface index.
pub(crate) fn attach(
    target: u32,
    hook: Hook,
    program: BorrowedFd<'_>,
    position: AttachPosition<'_>,
) -> io::Result<()> {
    let is_cgroup = matches!(hook, Hook::CgroupInetIngress | Hook::CgroupInetEgress);
    // BPF_F_ALLOW_MULTI = 2, BPF_F_REPLACE = 4, BPF_F_BEFORE = 8.
    let allow_multi = if is_cgroup { 2 } else { 0 };
    let flags = match position {
        AttachPosition::First => allow_multi | 8,
        AttachPosition::Any => allow_multi,
        AttachPosition::Replace(_) => allow_multi | 4,
    };
    let mut attr =
        BpfAttr::new().with_u32(0, target).with_fd(4, program).with_u32(8, hook as u32).with_u32(12, flags);
    if let AttachPosition::Replace(old) = position {
        attr = attr.with_fd(16, old);
    }
    // SAFETY: the attribute contains no pointers.
    unsafe { attr.call(Command::ProgAttach) }.map(drop)
}

/// Detaches a program from a hook.
pub(crate) fn detach(target: u32, hook: Hook, program: BorrowedFd<'_>) -> io::Result<()> {
    let mut attr = BpfAttr::new().with_u32(0, target).with_fd(4, program).with_u32(8, hook as u32);
    // SAFETY: the attribute contains no pointers.
    unsafe { attr.call(Command::ProgDetach) }.map(drop)
}

/// Returns the IDs of the programs attached to a hook.
pub(crate) fn query_program_ids(target: u32, hook: Hook) -> io::Result<Vec<u32>> {
    let mut ids = [0; IDS_MAX * 4];
    let mut attr = BpfAttr::new().with_u32(0, target).with_u32(4, hook as u32);
    attr = attr.with_output_buffer(16, &mut ids).with_u32(24, 64);
    // SAFETY: `ids` has room for the 64 IDs requested (`IDS_MAX` is 64), and is not accessed until the call returns.
    unsafe { attr.call(Command::ProgQuery)? };
    let count = usize::try_from(attr.u32_at(24)).unwrap_or(IDS_MAX).min(IDS_MAX);
    Ok((0..count).map(|index| read_u32(&ids, index * 4)).collect())
}

/// A loaded program, with the IDs of its maps.
#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) descriptor: OwnedFd,
    pub(crate) id: u32,
    pub(crate) name: String,
    pub(crate) maps: Vec<u32>,
}

/// Opens the program with this ID. Returns `None` if it has been unloaded.
pub(crate) fn open_program(id: u32) -> io::Result<Option<Program>> {
    let mut attr = BpfAttr::new().with_u32(0, id);
    // SAFETY: the attribute contains no pointers.
    match unsafe { attr.call_returning_fd(Command::ProgGetFdById) } {
        Ok(descriptor) => describe_program(descriptor).map(Some),
        Err(error) if is_errno(&error, Errno::NOENT) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads the ID, name and map IDs of a program from its `struct bpf_prog_info`.
pub(crate) fn describe_program(descriptor: OwnedFd) -> io::Result<Program> {
    let mut maps = [0; IDS_MAX * 4];
    let mut request = [0; 80];
    request[52..56].copy_from_slice(&64_u32.to_ne_bytes());
    let address = maps.as_mut_ptr().expose_provenance() as u64;
    request[56..64].copy_from_slice(&address.to_ne_bytes());
    let info = object_info(descriptor.as_fd(), &mut request)?;
    let name = info[64..80].split(|byte| *byte == 0).next().unwrap_or_default();
    let count = usize::try_from(read_u32(&info, 52)).unwrap_or(IDS_MAX).min(IDS_MAX);
    Ok(Program {
        id: read_u32(&info, 4),
        name: String::from_utf8_lossy(name).into_owned(),
        maps: (0..count).map(|index| read_u32(&maps, index * 4)).collect(),
        descriptor,
    })
}

/// Opens the map with this ID.
pub(crate) fn open_map(id: u32) -> io::Result<Map> {
    let mut attr = BpfAttr::new().with_u32(0, id);
    // SAFETY: the attribute contains no pointers.
    Map::new(unsafe { attr.call_returning_fd(Command::MapGetFdById)? })
}

/// Returns the first 80 bytes of an object's `struct bpf_prog_info` or `struct bpf_map_info`.
fn object_info(object: BorrowedFd<'_>, request: &mut [u8; 80]) -> io::Result<[u8; 80]> {
    let mut attr = BpfAttr::new().with_fd(0, object).with_u32(4, 80).with_output_buffer(8, request);
    // SAFETY: `request` is 80 bytes long, as declared. The only pointer that it can contain is the map ID buffer of
    // `describe_program`, which has room for the count given there and lives until this call returns.
    unsafe { attr.call(Command::ObjGetInfoByFd)? };
    Ok(*request)
}

/// Runs a program on a frame in the kernel (`BPF_PROG_TEST_RUN`), and returns its verdict.
#[cfg(test)]
pub(crate) fn test_run(program: BorrowedFd<'_>, frame: &[u8]) -> io::Result<i32> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    let mut attr = BpfAttr::new().with_fd(0, program).with_u32(8, length).with_input_buffer(16, frame);
    // SAFETY: `length` is the length of `frame`, and no output buffer is passed.
    unsafe { attr.call(Command::ProgTestRun)? };
    Ok(attr.u32_at(4).cast_signed())
}

/// The names of all programs and maps loaded in the kernel.
#[cfg(test)]
pub(crate) fn all_names() -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for (next, open, name_offset) in [
        (Command::ProgGetNextId, Command::ProgGetFdById, 64),
        (Command::MapGetNextId, Command::MapGetFdById, 24),
    ] {
        let mut id = 0;
        loop {
            let mut attr = BpfAttr::new().with_u32(0, id);
            // SAFETY: the attribute contains no pointers.
            match unsafe { attr.call(next) } {
                Ok(_) => id = attr.u32_at(4),
                Err(error) if is_errno(&error, Errno::NOENT) => break,
                Err(error) => return Err(error),
            }
            // SAFETY: the attribute contains no pointers.
            let Ok(object) = (unsafe { BpfAttr::new().with_u32(0, id).call_returning_fd(open) }) else {
                continue;
            };
            let info = object_info(object.as_fd(), &mut [0; 80])?;
            let name = info[name_offset..name_offset + BPF_OBJ_NAME_LEN]
                .split(|byte| *byte == 0)
                .next()
                .unwrap_or_default();
            names.push(String::from_utf8_lossy(name).into_owned());
        }
    }
    Ok(names)
}
