//! Detects private keys, so that they are neither shown nor readable by other users.
//!
//! [`has_pem_private_key`] requires a complete key, and suits programs and scripts, which often mention one.
//! [`may_have_private_key`] accepts any sign of a key, and suits configuration files.

use model::AbsolutePath;
use std::io::{self, Read};

/// Texts, in lower case, that identify the keys of PEM, OpenSSH, OpenPGP, OpenVPN, WireGuard, PuTTY, JWK, DNSSEC, TSIG, age
/// and kubeconfig. The last is a PEM header in base64, as in the secrets of Kubernetes.
const KEY_MARKERS: [&str; 11] = [
    "private key-----",
    "private key block-----",
    "static key v1-----",
    "privatekey",
    "putty-user-key-file",
    "\"kty\"",
    "private-key-format",
    "algorithm hmac-",
    "age-secret-key-",
    "client-key-data",
    "ls0tls1crudjti",
];

const KEY_SUFFIXES: [&str; 5] = ["key", ".p12", ".pfx", ".jks", ".keytab"];

/// A file that has only words of base64 of at least this length is a bare key, such as TLS ticket keys.
const BARE_KEY_LENGTH_MIN: usize = 32;

/// The number of bytes that are searched. In a combined file, the key follows a few certificates.
const SEARCHED_BYTES_MAX: u64 = 1 << 20;

/// The maximum distance from a `BEGIN` marker to the end of the first base64 line, which may follow header lines.
const HEADER_BYTES_MAX: usize = 512;

/// The minimum length of that line. It distinguishes a key from a script or comment that only mentions the marker.
const BASE64_LINE_MIN: usize = 60;

/// Returns whether the name or the contents of a file indicate a private key in any common format.
pub fn may_have_private_key(path: &AbsolutePath, bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes).to_ascii_lowercase();
    let is_bare_key = |word: &str| {
        word.len() >= BARE_KEY_LENGTH_MIN && word.bytes().all(|byte| is_base64(&byte) || byte == b'=')
    };
    KEY_MARKERS.iter().any(|marker| text.contains(marker))
        || KEY_SUFFIXES.iter().any(|suffix| path.to_string().ends_with(suffix))
        || !text.trim().is_empty() && text.split_whitespace().all(is_bare_key)
}

/// Returns whether a text file contains a PEM private key. Binary files are excluded: TLS libraries embed test keys.
pub fn has_pem_private_key(from: impl Read) -> io::Result<bool> {
    let mut bytes = Vec::new();
    from.take(SEARCHED_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(!bytes.contains(&0) && String::from_utf8_lossy(&bytes).split("-----BEGIN ").skip(1).any(is_key_block))
}

/// `block` is the text after `-----BEGIN `.
fn is_key_block(block: &str) -> bool {
    let Some((label, body)) = block.split_once("-----") else { return false };
    let start = &body.as_bytes()[..body.len().min(HEADER_BYTES_MAX)];
    label.contains("PRIVATE KEY")
        && start.split(|byte| !is_base64(byte)).any(|line| line.len() >= BASE64_LINE_MIN)
}

fn is_base64(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a PEM block with meaningless content.
    fn pem(label: &str) -> String {
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", "Ab+/".repeat(16))
    }

    #[test]
    fn keys_are_distinguished_from_other_files() {
        let is_key = |text: &str| {
            let has_pem_key = has_pem_private_key(text.as_bytes()).unwrap();
            assert!(
                !has_pem_key || may_have_private_key(&"/etc/a".parse().unwrap(), text.as_bytes()),
                "{text}"
            );
            has_pem_key
        };
        let (key, certificate) = (pem("PRIVATE KEY"), pem("CERTIFICATE"));
        for label in ["RSA PRIVATE KEY", "OPENSSH PRIVATE KEY", "PGP PRIVATE KEY BLOCK"] {
            assert!(is_key(&pem(label)), "{label}");
        }
        assert!(is_key(&format!("{certificate}{key}")));
        assert!(is_key(&key.replace('\n', "\r\n")));
        assert!(is_key(&key.replacen('\n', "\nProc-Type: 4,ENCRYPTED\n\n", 1)));
        assert!(is_key(&format!("{{\"private_key\": {key:?}}}")));
        assert!(!is_key(&certificate) && !is_key(&pem("PUBLIC KEY")) && !is_key(""));
        assert!(!is_key(&format!("# Append -----BEGIN PRIVATE KEY----- here.\n{certificate}")));
        assert!(!is_key(&format!("\x7fELF\0{key}")));
    }
}
