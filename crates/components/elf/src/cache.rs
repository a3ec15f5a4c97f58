//! Parses the dynamic loader's cache, `/etc/ld.so.cache`, which maps library names to files.
//!
//! The format is the one that glibc has written since 2.2: a header, fixed-size entries, and a string table. A cache
//! in the older format may precede it and is skipped. Malformed entries are ignored.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

const MAGIC: &[u8] = b"glibc-ld.so.cache1.1";
const HEADER_BYTES: usize = 48;
const ENTRY_BYTES: usize = 24;
/// Maximum number of entries read. Real caches have a few thousand.
const ENTRIES_MAX: usize = 1 << 20;

/// The files for each library name, in cache order.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cache(HashMap<String, Vec<PathBuf>>);

impl Cache {
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let begin = bytes.windows(MAGIC.len()).position(|window| window == MAGIC)?;
        let bytes = bytes.get(begin..)?;
        let count = read_u32(bytes, MAGIC.len())?.min(ENTRIES_MAX);
        let mut all = HashMap::<String, Vec<PathBuf>>::new();
        for entry in 0..count {
            let Some(entry) = bytes.get(HEADER_BYTES + entry * ENTRY_BYTES..) else { break };
            let capabilities = entry.get(16..ENTRY_BYTES);
            // Skip hwcaps variants for newer CPUs; the generic library has its own entry.
            if capabilities.is_none_or(|bits| bits.iter().any(|byte| *byte != 0)) {
                continue;
            }
            let (Some(name), Some(path)) = (read_u32(entry, 4), read_u32(entry, 8)) else { break };
            let (Some(name), Some(path)) = (read_c_string(bytes, name), read_c_string(bytes, path)) else {
                continue;
            };
            all.entry(name).or_default().push(PathBuf::from(path));
        }
        Some(Self(all))
    }

    pub(crate) fn files(&self, name: &str) -> impl Iterator<Item = &Path> {
        self.0.get(name).into_iter().flatten().map(PathBuf::as_path)
    }
}

fn read_u32(bytes: &[u8], at: usize) -> Option<usize> {
    let word = bytes.get(at..)?.first_chunk::<4>()?;
    usize::try_from(u32::from_ne_bytes(*word)).ok()
}

fn read_c_string(bytes: &[u8], at: usize) -> Option<String> {
    let rest = bytes.get(at..)?;
    let end = rest.iter().take(4096).position(|byte| *byte == 0)?;
    Some(String::from_utf8_lossy(&rest[..end]).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "cargo xtask test"]
    fn system_cache_lists_libc_and_corrupt_cache_does_not_panic() {
        let Ok(whole) = std::fs::read("/etc/ld.so.cache") else {
            let test = "system_cache_lists_libc_and_corrupt_cache_does_not_panic";
            return lab::machine_lacks(test, "/etc/ld.so.cache");
        };
        let cache = Cache::parse(&whole).unwrap();
        assert!(cache.files("libc.so.6").any(Path::exists));
        for cut in (0..whole.len().min(4096)).step_by(7) {
            let _ = Cache::parse(&whole[..cut]);
            let mut damaged = whole.clone();
            damaged[cut] ^= 0xff;
            let _ = Cache::parse(&damaged);
        }
        assert!(Cache::parse(b"nonsense").is_none());
    }
}
