//! Safe wrappers for the `bpf(2)` commands that the gate uses.
//!
//! Each command takes a `union bpf_attr`, some of whose fields are pointers to buffers. It is built only in this file,
//! from slices whose lengths are checked, so that code outside this file cannot pass an invalid pointer.
#![allow(unsafe_code, reason = "bpf(2) reads and writes buffers through addresses in its argument")]

use super::instruction::Instruction;
use crate::error::is;
use rustix::io::Errno;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd};

/// Size of `union bpf_attr` in Linux 6.6. A kernel with a larger union treats the missing bytes as zero.
const BLOCK: usize = 64 + 64 + 16;

/// Size of the name of a program or map: 15 bytes and a terminating NUL.
const NAME: usize = 16;

/// The kernel allows at most 64 programs on a hook, and 64 maps in a program.
const MANY: usize = 64;

/// `enum bpf_cmd`.
#[derive(Debug, Clone, Copy)]
enum Command {
    MapCreate = 0,
    MapLookup = 1,
    MapUpdate = 2,
    MapDelete = 3,
    MapNextKey = 4,
    ProgramLoad = 5,
    Attach = 8,
    Detach = 9,
    #[cfg(test)]
    TestRun = 10,
    #[cfg(test)]
    ProgramNext = 11,
    #[cfg(test)]
    MapNext = 12,
    ProgramById = 13,
    MapById = 14,
    Info = 15,
    Query = 16,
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
    Interface = 3,
    /// `BPF_PROG_TYPE_CGROUP_SKB`: runs on the packets of the sockets in a cgroup.
    Cgroup = 8,
}

/// `enum bpf_attach_type`: `BPF_CGROUP_INET_INGRESS`, `BPF_CGROUP_INET_EGRESS`, `BPF_TCX_INGRESS`, `BPF_TCX_EGRESS`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hook {
    CgroupIn = 0,
    CgroupOut = 1,
    /// The tcx hooks run before the tc filters of an interface (Linux 6.6 and later).
    InterfaceIn = 46,
    InterfaceOut = 47,
}

/// The position of a program relative to those already attached.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Beside<'a> {
    /// Before all other programs.
    First,
    /// In addition to the other programs. For cgroups, where order is irrelevant because all must accept a packet.
    Others,
    /// Atomically replacing this program.
    InsteadOf(BorrowedFd<'a>),
}

/// The bytes of a `union bpf_attr`. Fields are addressed by byte offset.
struct Block([u8; BLOCK]);

impl Block {
    fn new() -> Self {
        Self([0; BLOCK])
    }

    fn number(mut self, offset: usize, value: u32) -> Self {
        self.0[offset..offset + 4].copy_from_slice(&value.to_ne_bytes());
        self
    }

    fn long(mut self, offset: usize, value: u64) -> Self {
        self.0[offset..offset + 8].copy_from_slice(&value.to_ne_bytes());
        self
    }

    fn descriptor(self, offset: usize, value: impl AsFd) -> Self {
        self.number(offset, value.as_fd().as_raw_fd().cast_unsigned())
    }

    fn name(mut self, offset: usize, name: &str) -> Self {
        let bytes = &name.as_bytes()[..name.len().min(NAME - 1)];
        self.0[offset..offset + bytes.len()].copy_from_slice(bytes);
        self
    }

    /// Stores a pointer to a buffer that the kernel reads.
    fn read_from(self, offset: usize, buffer: &[u8]) -> Self {
        self.long(offset, buffer.as_ptr().expose_provenance() as u64)
    }

    /// Stores a pointer to a buffer that the kernel writes.
    fn write_to(self, offset: usize, buffer: &mut [u8]) -> Self {
        self.long(offset, buffer.as_mut_ptr().expose_provenance() as u64)
    }

    fn number_at(&self, offset: usize) -> u32 {
        number(&self.0, offset)
    }

    /// Invokes `bpf(2)`.
    ///
    /// # Safety
    /// Every pointer in the attribute must refer to a buffer that lives until this call returns, is at least as long
    /// as the command reads or writes, and is borrowed mutably if it is written.
    unsafe fn call(&mut self, command: Command) -> io::Result<i32> {
        // SAFETY: the attribute is `BPF_ATTR_BYTES` long, and the caller guarantees that the pointers in it are valid.
        let result =
            unsafe { libc::syscall(libc::SYS_bpf, command as libc::c_int, self.0.as_mut_ptr(), BLOCK) };
        if result < 0 {
            return Err(io::Error::last_os_error());
        }
        i32::try_from(result).map_err(io::Error::other)
    }

    /// Invokes a command that returns a new file descriptor.
    ///
    /// # Safety
    /// As for [`BpfAttr::call`].
    unsafe fn open(&mut self, command: Command) -> io::Result<OwnedFd> {
        // SAFETY: the caller upholds the contract of `call`.
        let descriptor: RawFd = unsafe { self.call(command)? };
        // SAFETY: these commands return a newly opened descriptor, which has no other owner.
        Ok(unsafe { OwnedFd::from_raw_fd(descriptor) })
    }
}

fn number(bytes: &[u8], offset: usize) -> u32 {
    let mut field = [0; 4];
    field.copy_from_slice(&bytes[offset..offset + 4]);
    u32::from_ne_bytes(field)
}

/// Every map value is a deadline, stored as a `u64`.
const VALUE: u32 = 8;

/// An eBPF map. Records the key size that the kernel reports, so that no key buffer can be too short.
#[derive(Debug)]
pub(crate) struct Map {
    descriptor: OwnedFd,
    key_bytes: usize,
}

impl Map {
    /// Creates a map.
    pub(crate) fn create(kind: MapKind, key_bytes: u32, entries_max: u32, name: &str) -> io::Result<Self> {
        let attr = Block::new().number(0, kind as u32).number(4, key_bytes).number(8, VALUE);
        // SAFETY: the attribute contains no pointers.
        Self::new(unsafe { attr.number(12, entries_max).name(28, name).open(Command::MapCreate)? })
    }

    /// Wraps a map descriptor. Queries the key and value sizes, and rejects a map whose values are not 8 bytes long.
    pub(crate) fn new(descriptor: OwnedFd) -> io::Result<Self> {
        let info = info(descriptor.as_fd(), &mut [0; 80])?;
        if number(&info, 12) != VALUE {
            return Err(io::Error::other("the values of the eBPF map do not have the size of a deadline"));
        }
        let key_bytes = usize::try_from(number(&info, 8)).map_err(io::Error::other)?;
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
        let mut attr = self.element(key)?.read_from(16, &value);
        // SAFETY: the key has the map's key size (checked by `element_attr`), and the value its value size (by `new`).
        unsafe { attr.call(Command::MapUpdate) }.map(drop)
    }

    /// Looks up a value. Returns `None` if the key does not exist.
    pub(crate) fn get(&self, key: &[u8]) -> io::Result<Option<u64>> {
        let mut value = [0; VALUE as usize];
        let mut attr = self.element(key)?.write_to(16, &mut value);
        // SAFETY: the key has the map's key size (checked by `element_attr`), and the value its value size (by `new`).
        // `value` is not accessed until the call returns.
        match unsafe { attr.call(Command::MapLookup) } {
            Ok(_) => Ok(Some(u64::from_ne_bytes(value))),
            Err(error) if is(&error, Errno::NOENT) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Removes a key. A missing key is not an error.
    pub(crate) fn remove(&self, key: &[u8]) -> io::Result<()> {
        let mut attr = self.element(key)?;
        // SAFETY: the key has the map's key size (checked by `element_attr`).
        match unsafe { attr.call(Command::MapDelete) } {
            Err(error) if !is(&error, Errno::NOENT) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns all keys. The map does not change during the iteration, because there is only one daemon.
    pub(crate) fn keys(&self) -> io::Result<Vec<Vec<u8>>> {
        let mut all: Vec<Vec<u8>> = Vec::new();
        loop {
            let mut next = vec![0; self.key_bytes];
            let mut attr = match all.last() {
                Some(last) => self.element(last)?,
                None => Block::new().descriptor(0, &self.descriptor),
            };
            attr = attr.write_to(16, &mut next);
            // SAFETY: both buffers have the map's key size, and `next` is not accessed until the call returns.
            match unsafe { attr.call(Command::MapNextKey) } {
                Ok(_) => all.push(next),
                Err(error) if is(&error, Errno::NOENT) => return Ok(all),
                Err(error) => return Err(error),
            }
        }
    }

    /// Builds the attribute of a command on one element. Fails unless `key` has the map's key size.
    fn element(&self, key: &[u8]) -> io::Result<Block> {
        if key.len() != self.key_bytes {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        Ok(Block::new().descriptor(0, &self.descriptor).read_from(8, key))
    }
}

/// Loads a program into the kernel. If the verifier rejects it, the error includes the verifier's last message.
pub(crate) fn load(kind: ProgramKind, program: &[Instruction], name: &str) -> io::Result<OwnedFd> {
    let mut code = Vec::new();
    for instruction in program {
        instruction.encode(&mut code);
    }
    match load_code(kind, &code, name, &mut []) {
        Err(error) if is(&error, Errno::INVAL) || is(&error, Errno::ACCESS) => {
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
    let mut attr = Block::new()
        .number(0, kind as u32)
        .number(4, length(code.len() / 8)?)
        .read_from(8, code)
        .read_from(16, b"MIT OR Apache-2.0\0")
        .name(48, name);
    if !log.is_empty() {
        attr = attr.number(24, 1).number(28, length(log.len())?).write_to(32, log);
    }
    // SAFETY: the instruction count and the log size match their buffers, and the license is NUL-terminated. `log` is
    // not accessed until the call returns.
    unsafe { attr.open(Command::ProgramLoad) }
}

/// Attaches a program. `target` is a cgroup's file descriptor or an interface index.
pub(crate) fn attach(target: u32, hook: Hook, program: BorrowedFd<'_>, position: Beside<'_>) -> io::Result<()> {
    let is_cgroup = matches!(hook, Hook::CgroupIn | Hook::CgroupOut);
    // BPF_F_ALLOW_MULTI = 2, BPF_F_REPLACE = 4, BPF_F_BEFORE = 8.
    let allow_multi = if is_cgroup { 2 } else { 0 };
    let flags = match position {
        Beside::First => allow_multi | 8,
        Beside::Others => allow_multi,
        Beside::InsteadOf(_) => allow_multi | 4,
    };
    let mut attr =
        Block::new().number(0, target).descriptor(4, program).number(8, hook as u32).number(12, flags);
    if let Beside::InsteadOf(old) = position {
        attr = attr.descriptor(16, old);
    }
    // SAFETY: the attribute contains no pointers.
    unsafe { attr.call(Command::Attach) }.map(drop)
}

/// Detaches a program from a hook.
pub(crate) fn detach(target: u32, hook: Hook, program: BorrowedFd<'_>) -> io::Result<()> {
    let mut attr = Block::new().number(0, target).descriptor(4, program).number(8, hook as u32);
    // SAFETY: the attribute contains no pointers.
    unsafe { attr.call(Command::Detach) }.map(drop)
}

/// Returns the IDs of the programs attached to a hook.
pub(crate) fn query(target: u32, hook: Hook) -> io::Result<Vec<u32>> {
    let mut ids = [0; MANY * 4];
    let mut attr = Block::new().number(0, target).number(4, hook as u32);
    attr = attr.write_to(16, &mut ids).number(24, 64);
    // SAFETY: `ids` has room for the 64 IDs requested (`IDS_MAX` is 64), and is not accessed until the call returns.
    unsafe { attr.call(Command::Query)? };
    let count = usize::try_from(attr.number_at(24)).unwrap_or(MANY).min(MANY);
    Ok((0..count).map(|index| number(&ids, index * 4)).collect())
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
pub(crate) fn program(id: u32) -> io::Result<Option<Program>> {
    let mut attr = Block::new().number(0, id);
    // SAFETY: the attribute contains no pointers.
    match unsafe { attr.open(Command::ProgramById) } {
        Ok(descriptor) => described(descriptor).map(Some),
        Err(error) if is(&error, Errno::NOENT) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads the ID, name and map IDs of a program from its `struct bpf_prog_info`.
pub(crate) fn described(descriptor: OwnedFd) -> io::Result<Program> {
    let mut maps = [0; MANY * 4];
    let mut request = [0; 80];
    request[52..56].copy_from_slice(&64_u32.to_ne_bytes());
    let address = maps.as_mut_ptr().expose_provenance() as u64;
    request[56..64].copy_from_slice(&address.to_ne_bytes());
    let info = info(descriptor.as_fd(), &mut request)?;
    let name = info[64..80].split(|byte| *byte == 0).next().unwrap_or_default();
    let count = usize::try_from(number(&info, 52)).unwrap_or(MANY).min(MANY);
    Ok(Program {
        id: number(&info, 4),
        name: String::from_utf8_lossy(name).into_owned(),
        maps: (0..count).map(|index| number(&maps, index * 4)).collect(),
        descriptor,
    })
}

/// Opens the map with this ID.
pub(crate) fn map(id: u32) -> io::Result<Map> {
    let mut attr = Block::new().number(0, id);
    // SAFETY: the attribute contains no pointers.
    Map::new(unsafe { attr.open(Command::MapById)? })
}

/// Returns the first 80 bytes of an object's `struct bpf_prog_info` or `struct bpf_map_info`.
fn info(object: BorrowedFd<'_>, request: &mut [u8; 80]) -> io::Result<[u8; 80]> {
    let mut attr = Block::new().descriptor(0, object).number(4, 80).write_to(8, request);
    // SAFETY: `request` is 80 bytes long, as declared. The only pointer that it can contain is the map ID buffer of
    // `describe_program`, which has room for the count given there and lives until this call returns.
    unsafe { attr.call(Command::Info)? };
    Ok(*request)
}

/// Runs a program on a frame in the kernel (`BPF_PROG_TEST_RUN`), and returns its verdict.
#[cfg(test)]
pub(crate) fn run(program: BorrowedFd<'_>, frame: &[u8]) -> io::Result<i32> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    let mut attr = Block::new().descriptor(0, program).number(8, length).read_from(16, frame);
    // SAFETY: `length` is the length of `frame`, and no output buffer is passed.
    unsafe { attr.call(Command::TestRun)? };
    Ok(attr.number_at(4).cast_signed())
}

/// The names of all programs and maps loaded in the kernel.
#[cfg(test)]
pub(crate) fn all_names() -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for (next, open, name_offset) in
        [(Command::ProgramNext, Command::ProgramById, 64), (Command::MapNext, Command::MapById, 24)]
    {
        let mut id = 0;
        loop {
            let mut attr = Block::new().number(0, id);
            // SAFETY: the attribute contains no pointers.
            match unsafe { attr.call(next) } {
                Ok(_) => id = attr.number_at(4),
                Err(error) if is(&error, Errno::NOENT) => break,
                Err(error) => return Err(error),
            }
            // SAFETY: the attribute contains no pointers.
            let Ok(object) = (unsafe { Block::new().number(0, id).open(open) }) else { continue };
            let info = info(object.as_fd(), &mut [0; 80])?;
            let name = info[name_offset..name_offset + NAME].split(|byte| *byte == 0).next().unwrap_or_default();
            names.push(String::from_utf8_lossy(name).into_owned());
        }
    }
    Ok(names)
}
