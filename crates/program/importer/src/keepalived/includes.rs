//! Finds and reads the files of an `include` directive.

use regex_lite::Regex;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

const FILE_BYTES_MAX: u64 = 4 << 20;
const FILES_MAX: usize = 4_096;

/// Whether the word is `include` or one of its variants, which differ only in the errors that they report.
pub(super) fn is_keyword(word: &str) -> bool {
    word.strip_prefix("include").is_some_and(|variant| ["", "r", "m", "w", "b", "a"].contains(&variant))
}

/// The paths that match a pattern with wildcards, sorted. A path without wildcards is returned even if it is missing.
pub(super) fn find_files(directory: &Path, pattern: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = vec![directory.to_owned()];
    let mut has_wildcard = false;
    for component in pattern {
        let text = component.to_string_lossy();
        if !text.contains(['*', '?', '[', '{']) {
            paths.iter_mut().for_each(|path| path.push(component));
            paths.retain(|path| !has_wildcard || path.exists());
            continue;
        }
        let wildcard = compile_wildcard(&text).ok_or(io::ErrorKind::InvalidInput)?;
        let mut matches = Vec::new();
        for path in paths.iter().filter(|path| !has_wildcard || path.is_dir()) {
            let entries = std::fs::read_dir(path)?.flatten().map(|entry| entry.file_name());
            let is_match =
                |name: &str| wildcard.is_match(name) && name.starts_with('.') == text.starts_with('.');
            matches
                .extend(entries.filter(|name| is_match(&name.to_string_lossy())).map(|name| path.join(name)));
            if matches.len() > FILES_MAX {
                return Err(io::Error::other("too many files match"));
            }
        }
        matches.sort();
        (paths, has_wildcard) = (matches, true);
    }
    paths.retain(|path| !has_wildcard || !path.is_dir());
    Ok(paths)
}

/// Converts a file name with `*`, `?`, `[...]` and `{a,b}` to a regular expression.
fn compile_wildcard(name: &str) -> Option<Regex> {
    let (mut pattern, mut braces, mut is_in_class) = (String::new(), 0_u32, false);
    for char in name.chars() {
        match char {
            '[' | ']' => {
                is_in_class = char == '[';
                pattern.push(char);
            }
            '!' if pattern.ends_with('[') => pattern.push('^'),
            _ if is_in_class => pattern.push(char),
            '*' => pattern.push_str(".*"),
            '?' => pattern.push('.'),
            '{' => {
                braces += 1;
                pattern.push('(');
            }
            '}' => {
                braces = braces.checked_sub(1)?;
                pattern.push(')');
            }
            ',' if braces > 0 => pattern.push('|'),
            _ => pattern.push_str(&regex_lite::escape(&char.to_string())),
        }
    }
    Regex::new(&format!("^{pattern}$")).ok()
}

/// Reads a regular file. Opening anything else could block.
pub(super) fn read_file(path: &Path) -> io::Result<String> {
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("not a regular file of at most {} MiB", FILE_BYTES_MAX >> 20)));
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(crate::decode(&bytes))
}
