//! Parses bytes into an [`Image`].

use super::symbols::{self, Relocations, Tables};
use super::{Image, Machine};
use object::elf::{self, DynamicTag};
use object::read::elf::{Dyn as _, FileHeader, ProgramHeader as _};
use object::{Endianness, StringTable};

/// Maximum number of dynamic table entries read. Real files have a few dozen.
const ENTRIES_MAX: usize = 65_536;

/// Maximum number of `DT_NEEDED` entries read. Real files have a few dozen.
const NEEDED_MAX: usize = 1_024;

/// Longer names are truncated: they are not plausible, and would be repeated in every message.
const NAME_MAX_BYTES: usize = 4 << 10;

pub(super) fn machine(head: &[u8]) -> Option<Machine> {
    let [0x7f, b'E', b'L', b'F', class @ 1..=2, order @ 1..=2, ..] = *head else { return None };
    let number = [*head.get(18)?, *head.get(19)?];
    let big_endian = order == 2;
    let number = if big_endian { u16::from_be_bytes(number) } else { u16::from_le_bytes(number) };
    Some(Machine { is_64: class == 2, big_endian, number })
}

pub(super) fn parse(bytes: &[u8]) -> Result<Image, String> {
    let Some(machine) = machine(bytes) else {
        return Err(match bytes {
            [] => "it is empty".to_owned(),
            _ => "it does not begin as an ELF file does".to_owned(),
        });
    };
    match machine.is_64 {
        true => parse_image::<elf::FileHeader64<Endianness>>(bytes, machine),
        false => parse_image::<elf::FileHeader32<Endianness>>(bytes, machine),
    }
}

/// The loadable segments of a file, accessed by virtual address.
pub(super) struct Segments<'data, Elf: FileHeader> {
    data: &'data [u8],
    endian: Elf::Endian,
    headers: &'data [Elf::ProgramHeader],
}

impl<'data, Elf: FileHeader> Segments<'data, Elf> {
    /// Returns the bytes from `address` to the end of the segment that contains it.
    pub(super) fn from(&self, address: u64) -> Option<&'data [u8]> {
        self.headers.iter().filter(|header| header.p_type(self.endian) == elf::PT_LOAD).find_map(|header| {
            let begin: u64 = header.p_vaddr(self.endian).into();
            let part = header.data(self.endian, self.data).ok()?;
            let skipped = usize::try_from(address.checked_sub(begin)?).ok()?;
            part.get(skipped..).filter(|rest| !rest.is_empty())
        })
    }
}

/// Returns the entries of the dynamic table that precede `DT_NULL`.
fn dynamic_entries<Elf: FileHeader<Endian = Endianness>>(
    dynamic: &[Elf::Dyn],
    endian: Endianness,
) -> Vec<(DynamicTag, u64)> {
    let entries = dynamic.iter().take(ENTRIES_MAX);
    let entries = entries.map(|entry| (entry.d_tag(endian), entry.d_val(endian).into()));
    entries.take_while(|(tag, _)| *tag != elf::DT_NULL).collect()
}

fn parse_image<Elf: FileHeader<Endian = Endianness>>(
    bytes: &[u8],
    machine: Machine,
) -> Result<Image, String> {
    let broken = |what: &str, error: object::read::Error| format!("its {what} cannot be read ({error})");
    let header = Elf::parse(bytes).map_err(|error| broken("header", error))?;
    let endian = header.endian().map_err(|error| broken("header", error))?;
    if !matches!(header.e_type(endian), elf::ET_DYN | elf::ET_EXEC) {
        return Err("it is neither a library nor a program".to_owned());
    }
    let headers = header.program_headers(endian, bytes).map_err(|error| broken("program headers", error))?;
    let tables = headers.iter().filter_map(|header| header.dynamic(endian, bytes).transpose());
    let tables = tables.collect::<Result<Vec<_>, _>>().map_err(|error| broken("dynamic table", error))?;
    let Some(dynamic) = tables.first() else { return Err(super::NO_DYNAMIC_TABLE.to_owned()) };
    let memory = Segments::<Elf> { data: bytes, endian, headers };
    let entries = dynamic_entries::<Elf>(dynamic, endian);
    let value =
        |target_tag| entries.iter().rev().find(|(tag, _)| *tag == target_tag).map(|(_, value)| *value);
    let at = |tag| value(tag).and_then(|address| memory.from(address));
    let strings = at(elf::DT_STRTAB).ok_or("its table of names is not in it: it may be cut off")?;
    let strings = string_table(strings, value(elf::DT_STRSZ))?;
    let string_of = |target_tag| value(target_tag).and_then(|offset| strings.at(offset));
    let needed = entries.iter().filter(|(tag, _)| *tag == elf::DT_NEEDED).take(NEEDED_MAX);
    let needed = needed.map(|(_, offset)| strings.at(*offset).ok_or("the name of a library is not in it"));
    let mut image = Image {
        machine,
        interpreter: read_interpreter::<Elf>(headers, bytes, endian),
        soname: string_of(elf::DT_SONAME),
        needed: needed.collect::<Result<_, _>>()?,
        rpath: string_of(elf::DT_RPATH),
        runpath: string_of(elf::DT_RUNPATH),
        needs: Vec::new(),
        versions: Vec::new(),
        is_versioned: false,
        undefined: Vec::new(),
        defined: std::collections::HashMap::new(),
    };
    let tables = Tables {
        symbols: at(elf::DT_SYMTAB).ok_or("its table of symbols is not in it: it may be cut off")?,
        relocations: relocation_tables(&memory, value),
        hash: at(elf::DT_HASH),
        gnu_hash: at(elf::DT_GNU_HASH),
        versym: at(elf::DT_VERSYM),
        verdef: at(elf::DT_VERDEF),
        verneed: at(elf::DT_VERNEED),
        strings,
    };
    symbols::read::<Elf>(&mut image, &tables, endian)?;
    Ok(image)
}

/// `value` looks up an entry of the dynamic table.
fn relocation_tables<'data, Elf: FileHeader>(
    memory: &Segments<'data, Elf>,
    value: impl Fn(DynamicTag) -> Option<u64>,
) -> Vec<Relocations<'data>> {
    let bytes = |address, size| memory.from(value(address)?)?.get(..usize::try_from(value(size)?).ok()?);
    let has_addends = value(elf::DT_PLTREL) == u64::try_from(elf::DT_RELA.0).ok();
    let tables = [
        bytes(elf::DT_REL, elf::DT_RELSZ).map(Relocations::Rel),
        bytes(elf::DT_RELA, elf::DT_RELASZ).map(Relocations::Rela),
        bytes(elf::DT_JMPREL, elf::DT_PLTRELSZ).map(if has_addends {
            Relocations::Rela
        } else {
            Relocations::Rel
        }),
    ];
    tables.into_iter().flatten().collect()
}

/// The string table at the start of `bytes`. `size` is the value of `DT_STRSZ`.
fn string_table(bytes: &[u8], size: Option<u64>) -> Result<Strings<'_>, String> {
    let length = size.and_then(|size| usize::try_from(size).ok()).unwrap_or(0);
    let strings = bytes.get(..length).ok_or("its table of names is longer than the file")?;
    Ok(Strings(StringTable::new(strings)))
}

/// Returns the path in `PT_INTERP`.
fn read_interpreter<Elf: FileHeader<Endian = Endianness>>(
    headers: &[Elf::ProgramHeader],
    bytes: &[u8],
    endian: Endianness,
) -> Option<String> {
    let path = headers.iter().find_map(|header| header.interpreter(endian, bytes).ok()?)?;
    (path.len() <= NAME_MAX_BYTES).then(|| String::from_utf8_lossy(path).into_owned())
}

/// The dynamic string table.
pub(super) struct Strings<'data>(StringTable<'data>);

impl Strings<'_> {
    /// Returns the string at `offset`. Invalid UTF-8 is replaced; names are compared only with names decoded likewise.
    pub(super) fn at(&self, offset: u64) -> Option<String> {
        let bytes = self.0.get(u32::try_from(offset).ok()?).ok()?;
        let bytes = bytes.get(..NAME_MAX_BYTES).unwrap_or(bytes);
        Some(String::from_utf8_lossy(bytes).into_owned())
    }
}
