//! Parses the dynamic symbol table and the symbol version tables.

use super::read::Strings;
use super::{Definition, Image, NeededSymbol, NeededVersion};
use object::Endianness;
use object::elf;
use object::pod::slice_from_all_bytes;
use object::read::ReadRef as _;
use object::read::elf::{FileHeader, GnuHashTable, HashTable, Rel as _, Rela as _, Sym as _};
use std::collections::HashMap;

/// Maximum number of symbols read. The largest library that Debian ships has 200,000.
const SYMBOLS_MAX: usize = 4 << 20;

/// Maximum number of version definitions and requirements read. The offset of the next record is untrusted, so this
/// bounds the traversal. Debian's C library has about a hundred.
const RECORDS_MAX: usize = 65_536;

/// The bytes of a whole relocation table, by the format of its entries.
pub(super) enum Relocations<'data> {
    Rel(&'data [u8]),
    Rela(&'data [u8]),
}

impl Relocations<'_> {
    fn highest_symbol_index<Elf: FileHeader>(&self, endian: Elf::Endian) -> Option<u32> {
        /// That architecture orders the fields differently, and is not supported.
        const IS_MIPS64EL: bool = false;
        match self {
            Self::Rel(bytes) => {
                slice_from_all_bytes::<Elf::Rel>(bytes).ok()?.iter().map(|entry| entry.r_sym(endian)).max()
            }
            Self::Rela(bytes) => {
                let entries = slice_from_all_bytes::<Elf::Rela>(bytes).ok()?;
                entries.iter().map(|entry| entry.r_sym(endian, IS_MIPS64EL)).max()
            }
        }
    }
}

/// The tables of a file. Each plain slice extends from the start of the table to the end of its segment.
pub(super) struct Tables<'data> {
    pub(super) symbols: &'data [u8],
    pub(super) relocations: Vec<Relocations<'data>>,
    pub(super) hash: Option<&'data [u8]>,
    pub(super) gnu_hash: Option<&'data [u8]>,
    pub(super) versym: Option<&'data [u8]>,
    pub(super) verdef: Option<&'data [u8]>,
    pub(super) verneed: Option<&'data [u8]>,
    pub(super) strings: Strings<'data>,
}

/// The versions of a file, keyed by the index that its symbols use to refer to them.
type VersionsByIndex = HashMap<u16, NamedVersion>;

enum NamedVersion {
    Defined(String),
    Needed(NeededVersion),
}

pub(super) fn read<Elf: FileHeader<Endian = Endianness>>(
    image: &mut Image,
    tables: &Tables<'_>,
    endian: Endianness,
) -> Result<(), String> {
    let mut by_index = VersionsByIndex::new();
    read_version_definitions(image, &mut by_index, tables, endian)?;
    read_version_needs(image, &mut by_index, tables, endian)?;
    let count = count_symbols::<Elf>(tables, endian);
    let symbols: &[Elf::Sym] =
        tables.symbols.read_slice_at(0, count).map_err(|()| "its table of symbols is cut off")?;
    let versym: Option<&[elf::Versym<Endianness>]> = match tables.versym {
        None => None,
        Some(data) => Some(data.read_slice_at(0, count).map_err(|()| "its table of versions is cut off")?),
    };
    image.is_versioned = versym.is_some();
    for (at, symbol) in symbols.iter().enumerate().skip(1) {
        let bind = symbol.st_bind();
        if !matches!(bind, elf::STB_GLOBAL | elf::STB_WEAK | elf::STB_GNU_UNIQUE) {
            continue;
        }
        let Some(name) = tables.strings.at(symbol.st_name(endian).into()) else {
            return Err("the name of a symbol is not in it".to_owned());
        };
        let index = versym.and_then(|all| all.get(at)).map(|entry| entry.0.get(endian));
        let named = index.and_then(|index| by_index.get(&(index.0 & VERSION_INDEX_MASK)));
        if !symbol.is_undefined(endian) {
            let version = match named {
                Some(NamedVersion::Defined(version)) => Some(version.clone()),
                _ => None,
            };
            let hidden = index.is_some_and(|index| index.0 & !VERSION_INDEX_MASK != 0);
            image.defined.entry(name).or_default().push(Definition { version, hidden });
        } else if bind != elf::STB_WEAK && !name.is_empty() {
            let version = match named {
                Some(NamedVersion::Needed(needed)) => Some(needed.clone()),
                _ => None,
            };
            image.undefined.push(NeededSymbol { symbol: name, version });
        }
    }
    Ok(())
}

/// Mask for the version index in a `Versym` entry. The remaining bit is the hidden flag.
const VERSION_INDEX_MASK: u16 = 0x7fff;

fn read_version_definitions(
    image: &mut Image,
    by_index: &mut VersionsByIndex,
    tables: &Tables<'_>,
    endian: Endianness,
) -> Result<(), String> {
    let Some(data) = tables.verdef else { return Ok(()) };
    let broken = "a version that it defines is not in it";
    let mut at = 0_u64;
    for _ in 0..RECORDS_MAX {
        let record: &elf::Verdef<Endianness> = data.read_at(at).map_err(|()| broken)?;
        let name = at.saturating_add(record.vd_aux.get(endian).into());
        let name: &elf::Verdaux<Endianness> = data.read_at(name).map_err(|()| broken)?;
        let name = tables.strings.at(name.vda_name.get(endian).into()).ok_or(broken)?;
        let index = record.vd_ndx.get(endian).0;
        // The first definition is the name of the library itself.
        if index > 1 {
            image.versions.push(name.clone());
            by_index.insert(index & VERSION_INDEX_MASK, NamedVersion::Defined(name));
        }
        match record.vd_next.get(endian) {
            0 => break,
            next => at = at.saturating_add(next.into()),
        }
    }
    Ok(())
}

fn read_version_needs(
    image: &mut Image,
    by_index: &mut VersionsByIndex,
    tables: &Tables<'_>,
    endian: Endianness,
) -> Result<(), String> {
    let Some(data) = tables.verneed else { return Ok(()) };
    let broken = "a version that it needs is not in it";
    let mut at = 0_u64;
    for _ in 0..RECORDS_MAX {
        let record: &elf::Verneed<Endianness> = data.read_at(at).map_err(|()| broken)?;
        let library = tables.strings.at(record.vn_file.get(endian).into()).ok_or(broken)?;
        let mut part_at = at.saturating_add(record.vn_aux.get(endian).into());
        for _ in 0..record.vn_cnt.get(endian) {
            let part: &elf::Vernaux<Endianness> = data.read_at(part_at).map_err(|()| broken)?;
            if image.needs.len() >= RECORDS_MAX {
                return Err("it needs more versions than any library".to_owned());
            }
            let needed = NeededVersion {
                library: library.clone(),
                version: tables.strings.at(part.vna_name.get(endian).into()).ok_or(broken)?,
                weak: part.vna_flags.get(endian).0 & elf::VER_FLG_WEAK.0 != 0,
            };
            image.needs.push(needed.clone());
            by_index.insert(part.vna_other.get(endian).0 & VERSION_INDEX_MASK, NamedVersion::Needed(needed));
            match part.vna_next.get(endian) {
                0 => break,
                next => part_at = part_at.saturating_add(next.into()),
            }
        }
        match record.vn_next.get(endian) {
            0 => break,
            next => at = at.saturating_add(next.into()),
        }
    }
    Ok(())
}

/// Determines the number of symbols, which the symbol table does not record. Either hash table provides it, except
/// a GNU hash table if nothing is exported. The loader then reads only the symbols that relocations refer to.
fn count_symbols<Elf: FileHeader<Endian = Endianness>>(tables: &Tables<'_>, endian: Endianness) -> usize {
    let sysv = tables.hash.and_then(|data| HashTable::<Elf>::parse(endian, data).ok());
    let gnu = tables.gnu_hash.and_then(|data| GnuHashTable::<Elf>::parse(endian, data).ok());
    let hashed = sysv.map(|table| table.symbol_table_length());
    let hashed = hashed.or_else(|| gnu.and_then(|table| table.symbol_table_length(endian)));
    let relocated = || {
        let indexes = tables.relocations.iter().filter_map(|table| table.highest_symbol_index::<Elf>(endian));
        indexes.max().map(|index| index.saturating_add(1))
    };
    let count = hashed.or_else(relocated).and_then(|count| usize::try_from(count).ok());
    count.unwrap_or(0).min(SYMBOLS_MAX)
}
