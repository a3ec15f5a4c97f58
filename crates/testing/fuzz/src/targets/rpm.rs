//! RPM packages, which bundles can contain.

use super::{Target, ensure};
use packages::System;
use packages::archive::{Archive, Entry, file_name, parse_file_name};
use std::io::Cursor;

/// A package that is not installed yet.
pub(super) const RPM: Target = Target {
    name: "rpm",
    description: "an untrusted RPM package",
    run: |bytes| {
        const UNPACKED_BYTES_MAX: u64 = 1 << 20;
        let file = &mut Cursor::new(bytes);
        let (mut are_inside, mut unpacked) = (true, 0);
        let read = Archive::read(file).and_then(|archive| {
            let package = archive.package();
            let name = file_name(&package, archive.architecture());
            are_inside = !name.contains('/') && parse_file_name(&name) == Some(package);
            archive.for_each_entry(file, &System::default(), UNPACKED_BYTES_MAX, |path, _, entry| {
                let is_plain = path.is_absolute() && !path.components().any(|part| part.as_os_str() == "..");
                are_inside &= is_plain;
                if let Entry::File(from) = entry {
                    unpacked += std::io::copy(from, &mut std::io::sink())?;
                }
                Ok(())
            })
        });
        ensure(are_inside, "a file name or path allows directory traversal")?;
        ensure(unpacked <= UNPACKED_BYTES_MAX, "the unpacked size exceeds the limit")?;
        match read {
            Ok(()) => Ok(()),
            Err(error) => ensure(!error.to_string().is_empty(), "the error message is empty"),
        }
    },
    seeds: || vec![seed(false), seed(true)],
    dictionary: &[
        "\u{1}\0\0\0",
        "070701",
        "07070X",
        "TRAILER!!!",
        "../",
        "\0\0\u{4}]",
        "gzip",
        "cpio",
        "mail",
    ],
};

/// Builds a package with two hard links to one file and a symbolic link, as rpmbuild writes it. The payload has
/// full cpio headers, or the stripped form without names if `is_short` is true.
fn seed(is_short: bool) -> Vec<u8> {
    let texts = |all: &[&str]| all.iter().flat_map(|text| text.bytes().chain([0])).collect::<Vec<u8>>();
    let longs = |all: &[u32]| all.iter().flat_map(|number| number.to_be_bytes()).collect::<Vec<u8>>();
    let header = header(&[
        (1000, 6, 1, texts(&["x"])),
        (1001, 6, 1, texts(&["1.0"])),
        (1002, 6, 1, texts(&["1"])),
        (1022, 6, 1, texts(&["noarch"])),
        (1117, 8, 3, texts(&["a", "b", "c"])),
        (1118, 8, 1, texts(&["/usr/lib/"])),
        (1039, 8, 3, texts(&["root", "root", "root"])),
        (1040, 8, 3, texts(&["root", "root", "root"])),
        (1036, 8, 3, texts(&["", "", "a"])),
        (1030, 3, 3, vec![0x81, 0xa4, 0x81, 0xa4, 0xa1, 0xff]),
        // Padding that aligns the integers that follow.
        (0, 2, 1, vec![0]),
        (1116, 4, 3, longs(&[0, 0, 0])),
        (1028, 4, 3, longs(&[4, 4, 1])),
        (1037, 4, 3, longs(&[0, 0, 0])),
        (1095, 4, 3, longs(&[1, 1, 1])),
        (1096, 4, 3, longs(&[1, 1, 2])),
    ]);
    let mut out = vec![0xed, 0xab, 0xee, 0xdb, 3, 0];
    out.resize(96, 0);
    out.extend(self::header(&[]));
    out.extend(header);
    for (at, (name, content)) in [("a", ""), ("b", "four"), ("c", "a")].into_iter().enumerate() {
        match is_short {
            true => out.extend(format!("07070X{at:08x}\0\0").bytes()),
            false => push_cpio_header(&mut out, &format!("./usr/lib/{name}"), content.len()),
        }
        out.extend(content.bytes());
        out.resize(out.len() + content.len().next_multiple_of(4) - content.len(), 0);
    }
    push_cpio_header(&mut out, "TRAILER!!!", 0);
    out
}

fn header(values: &[(u32, u32, u32, Vec<u8>)]) -> Vec<u8> {
    let (mut list, mut bytes) = (Vec::new(), Vec::new());
    for (tag, kind, count, value) in values {
        let offset = u32::try_from(bytes.len()).unwrap_or_default();
        list.extend([*tag, *kind, offset, *count].into_iter().flat_map(u32::to_be_bytes));
        bytes.extend_from_slice(value);
    }
    let lengths =
        [values.len(), bytes.len()].map(|length| u32::try_from(length).unwrap_or_default().to_be_bytes());
    [&[0x8e, 0xad, 0xe8, 1, 0, 0, 0, 0][..], &lengths.concat(), &list, &bytes].concat()
}

/// Appends a cpio(5) member header and the member's name.
fn push_cpio_header(out: &mut Vec<u8>, name: &str, length: usize) {
    let mut fields = [0; 13];
    (fields[6], fields[11]) = (length, name.len() + 1);
    let fields: String = fields.iter().map(|field| format!("{field:08x}")).collect();
    out.extend(format!("070701{fields}{name}\0").bytes());
    let length = 110 + name.len() + 1;
    out.resize(out.len() + length.next_multiple_of(4) - length, 0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_packages() {
        for is_short in [false, true] {
            let (bytes, mut paths) = (seed(is_short), Vec::new());
            let file = &mut Cursor::new(&bytes);
            let archive = Archive::read(file).unwrap();
            let seen = |path, _, _: Entry<'_>| {
                paths.push(path);
                Ok(())
            };
            archive.for_each_entry(file, &System::default(), 1 << 20, seen).unwrap();
            assert_eq!(paths.len(), 3);
        }
    }
}
