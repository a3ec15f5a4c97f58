//! Detects private keys in PEM format, so that a new file that contains one is not readable by other users.

use std::io::{self, Read};

/// The permissions that a new file keeps if it contains a private key: those of the owner.
pub(crate) const PRIVATE_MODE_MASK: u32 = 0o700;

/// The number of bytes that are searched. In a combined file, the key follows a few certificates.
const SEARCHED_BYTES_MAX: u64 = 1 << 20;

/// The maximum distance from a `BEGIN` marker to the end of the first base64 line, which may follow header lines.
const HEADER_BYTES_MAX: usize = 512;

/// The minimum length of that line. It distinguishes a key from a script or comment that only mentions the marker.
const BASE64_LINE_MIN: usize = 60;

/// Returns whether a text file contains a private key. Binary files are excluded: TLS libraries embed test keys.
pub(crate) fn contains_private_key(from: impl Read) -> io::Result<bool> {
    let mut bytes = Vec::new();
    from.take(SEARCHED_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(!bytes.contains(&0) && String::from_utf8_lossy(&bytes).split("-----BEGIN ").skip(1).any(is_key_block))
}

/// `block` is the text after `-----BEGIN `.
fn is_key_block(block: &str) -> bool {
    let Some((label, body)) = block.split_once("-----") else { return false };
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    let start = &body.as_bytes()[..body.len().min(HEADER_BYTES_MAX)];
    label.contains("PRIVATE KEY")
        && start.split(|byte| !is_base64(byte)).any(|line| line.len() >= BASE64_LINE_MIN)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a PEM block with meaningless content.
    pub(crate) fn pem(label: &str) -> String {
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", "Ab+/".repeat(16))
    }

    #[test]
    fn keys_are_distinguished_from_other_files() {
        let is_key = |text: &str| contains_private_key(text.as_bytes()).unwrap();
        let (key, certificate) = (pem("PRIVATE KEY"), pem("CERTIFICATE"));
        for label in ["RSA PRIVATE KEY", "OPENSSH PRIVATE KEY", "PGP PRIVATE KEY BLOCK"] {
            assert!(is_key(&pem(label)), "{label}");
        }
        assert!(is_key(&format!("{certificate}{key}")));
        assert!(is_key(&key.replace('\n', "\r\n")));
        assert!(is_key(&key.replacen('\n', "\nProc-Type: 4,ENCRYPTED\n\n", 1)));
        assert!(is_key(&serde_json::json!({ "private_key": key }).to_string()));
        assert!(!is_key(&certificate) && !is_key(&pem("PUBLIC KEY")) && !is_key(""));
        assert!(!is_key(&format!("# Append -----BEGIN PRIVATE KEY----- here.\n{certificate}")));
        assert!(!is_key(&format!("\x7fELF\0{key}")));
    }
}
