//! The commands to suggest when an input cannot be imported.

use std::path::Path;

/// The magic number of each compression format, and the program that decompresses it.
const COMPRESSION_FORMATS: [(&[u8], &str); 4] =
    [(b"\x1f\x8b", "gzip"), (b"BZh", "bzip2"), (b"\xfd7zXZ\0", "xz"), (b"\x28\xb5\x2f\xfd", "zstd")];

/// The command that imports a compressed input; `None` if the input is not compressed.
pub fn decompression_step(bytes: &[u8], path: &Path) -> Option<String> {
    let (_, program) = COMPRESSION_FORMATS.iter().find(|(magic, _)| bytes.starts_with(magic))?;
    Some(format!("{program} -dc {} | steadfast import -", shell_argument(path)))
}

/// The command to suggest after [`import`](crate::import) has failed on this text, which was read from `path`.
pub fn next_step(text: &str, path: &Path) -> String {
    let has_keepalived_keyword =
        ["vrrp_", "virtual_server", "global_defs"].iter().any(|keyword| text.contains(keyword));
    if text.trim().is_empty() && path != Path::new("-") {
        format!("ls -l {}", shell_argument(path))
    } else if has_keepalived_keyword && !text.trim_start().starts_with('<') {
        format!("keepalived --config-test --use-file {}", shell_argument(path))
    } else if crate::is_pcs_listing(text) {
        "pcs cluster cib > cib.xml; steadfast import cib.xml".to_owned()
    } else {
        "cibadmin -Q > cib.xml; steadfast import cib.xml".to_owned()
    }
}

/// The path, quoted for a shell if necessary. Standard input has no path, so it is shown as `FILE`.
fn shell_argument(path: &Path) -> String {
    let text = path.to_string_lossy();
    if text == "-" {
        "FILE".to_owned()
    } else if text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        text.into_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}
