//! Reads the TSIG key that signs updates, from a file in the format of BIND's `tsig-keygen`.
//!
//! The file contains the key's name, algorithm and secret, and the server reads the same file, so the two sides cannot
//! be configured differently. As with an SSH key, a file that other users can read is rejected. No part of its content
//! is ever printed.

use domain::tsig::{Algorithm, Key, KeyName};
use domain::utils::base64;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// A key file has about 100 bytes.
const FILE_MAX_BYTES: u64 = 16 << 10;

/// RFC 8945 recommends a secret as long as the digest, and tolerates half of the shortest digest.
const SECRET_MIN_BYTES: usize = 16;

/// The reason why a key cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeyError {
    #[error("cannot read the key file {path}: {source}; create one with `tsig-keygen NAME > {path}`")]
    Unreadable {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the key file {path} is accessible to other users (mode {mode:04o}); run `chmod 600 {path}`")]
    InsecureMode { path: PathBuf, mode: u32 },
    #[error("the key file {path} is owned by user {owner}; run `chown root {path}`")]
    WrongOwner { path: PathBuf, owner: u32 },
    #[error("{path} is not a key file in `tsig-keygen` format: {why}")]
    Malformed { path: PathBuf, why: &'static str },
}

/// Reads the key from `path`, after checking the file's owner and mode.
pub(super) fn read(path: &Path) -> Result<Key, KeyError> {
    let unreadable = |source| KeyError::Unreadable { path: path.to_owned(), source };
    let file = confined::open_file(path).map_err(unreadable)?;
    let metadata = file.metadata().map_err(unreadable)?;
    let mode = metadata.mode() & 0o7777;
    if mode & 0o077 != 0 {
        return Err(KeyError::InsecureMode { path: path.to_owned(), mode });
    }
    if metadata.uid() != 0 && metadata.uid() != rustix::process::geteuid().as_raw() {
        return Err(KeyError::WrongOwner { path: path.to_owned(), owner: metadata.uid() });
    }
    let mut text = String::new();
    file.take(FILE_MAX_BYTES).read_to_string(&mut text).map_err(unreadable)?;
    parse(&text).map_err(|why| KeyError::Malformed { path: path.to_owned(), why })
}

/// Parses `key "NAME" { algorithm ALGORITHM; secret "BASE64"; };`. Comments are allowed anywhere.
fn parse(text: &str) -> Result<Key, &'static str> {
    let words = tokenize(text)?;
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let (name, body) = match words.as_slice() {
        ["key", name, "{", body @ .., "}", ";"] => (*name, body),
        _ => return Err("expected one `key \"NAME\" { … };`"),
    };
    let (mut algorithm, mut secret) = (None, None);
    for setting in body.split(|word| *word == ";") {
        match setting {
            [] => {}
            ["algorithm", value] => algorithm = Some(*value),
            ["secret", value] => secret = Some(*value),
            _ => return Err("expected only `algorithm …;` and `secret …;` between the braces"),
        }
    }
    let algorithm = match algorithm.ok_or("`algorithm` is missing")?.to_ascii_lowercase().as_str() {
        "hmac-sha256" => Algorithm::Sha256,
        "hmac-sha384" => Algorithm::Sha384,
        "hmac-sha512" => Algorithm::Sha512,
        _ => return Err("the algorithm must be hmac-sha256, hmac-sha384 or hmac-sha512"),
    };
    let secret: Vec<u8> =
        base64::decode(secret.ok_or("`secret` is missing")?).map_err(|_| "the secret is not valid base64")?;
    if secret.len() < SECRET_MIN_BYTES {
        return Err("the secret is shorter than 16 bytes");
    }
    let name: KeyName = name.parse().map_err(|_| "the key name is not a valid DNS name")?;
    Key::new(algorithm, &secret, name, None, None).map_err(|_| "the secret cannot be used")
}

/// Splits the text into words, braces and semicolons. Removes quotes and comments.
fn tokenize(text: &str) -> Result<Vec<String>, &'static str> {
    let (mut words, mut rest) = (Vec::new(), text.trim_start());
    while let Some(first) = rest.chars().next() {
        let until = |end: &str, what| rest.split_once(end).map(|(_, rest)| rest).ok_or(what);
        if first == '#' || rest.starts_with("//") {
            rest = rest.split_once('\n').map_or("", |(_, rest)| rest);
        } else if rest.starts_with("/*") {
            rest = until("*/", "unterminated comment")?;
        } else if first == '"' {
            let (word, after) = rest[1..].split_once('"').ok_or("unterminated string")?;
            words.push(word.to_owned());
            rest = after;
        } else if matches!(first, '{' | '}' | ';') {
            words.push(first.to_string());
            rest = &rest[1..];
        } else {
            let end = |c: char| c.is_whitespace() || matches!(c, '{' | '}' | ';' | '"' | '#');
            let (word, after) = rest.split_at(rest.find(end).unwrap_or(rest.len()));
            words.push(word.to_owned());
            rest = after;
        }
        rest = rest.trim_start();
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    const SECRET: &str = "c2VjcmV0LXRoYXQtaXMtbG9uZy1lbm91Z2g=";

    #[test]
    fn parses_tsig_keygen_format_with_comments() {
        let plain = format!("key \"ha.example\" {{\n\talgorithm hmac-sha256;\n\tsecret \"{SECRET}\";\n}};\n");
        let odd =
            format!("# a\n// b\n/* c\n */ key ha.example{{secret {SECRET};algorithm HMAC-SHA512;}} ; # d");
        for (text, algorithm) in [(plain, Algorithm::Sha256), (odd, Algorithm::Sha512)] {
            let key = parse(&text).unwrap();
            assert_eq!((key.name().to_string().as_str(), key.algorithm()), ("ha.example", algorithm));
        }
    }

    #[test]
    fn parse_errors_name_the_problem_without_the_secret() {
        let with = |body: &str| format!("key k {{ {body} }};");
        let cases = [
            (String::new(), "expected one `key"),
            (SECRET.to_owned(), "expected one `key"),
            (with(&format!("secret {SECRET};")), "`algorithm` is missing"),
            (with("algorithm hmac-sha256;"), "`secret` is missing"),
            (with(&format!("algorithm hmac-md5; secret {SECRET};")), "must be hmac-sha256"),
            (with("algorithm hmac-sha256; secret \"?\";"), "base64"),
            (with("algorithm hmac-sha256; secret \"c2hvcnQ=\";"), "shorter than 16"),
            (with(&format!("algorithm hmac-sha256; secret {SECRET}; more a;")), "between the braces"),
            (format!("key a..b {{ algorithm hmac-sha256; secret {SECRET}; }};"), "not a valid DNS name"),
            ("key \"k".to_owned(), "unterminated string"),
            ("/* key".to_owned(), "unterminated comment"),
        ];
        for (text, expected) in cases {
            let why = parse(&text).unwrap_err();
            assert!(why.contains(expected) && !why.contains(SECRET), "{text}: {why}");
        }
    }

    #[test]
    fn key_readable_by_others_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("dns.key");
        assert!(read(&path).unwrap_err().to_string().contains("tsig-keygen"));
        std::fs::write(&path, format!("key k {{ algorithm hmac-sha256; secret {SECRET}; }};")).unwrap();
        for (mode, good) in [(0o644, false), (0o640, false), (0o604, false), (0o400, true), (0o600, true)] {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            match read(&path) {
                Ok(_) => assert!(good, "{mode:o}"),
                Err(why) => assert!(!good && why.to_string().contains("chmod 600"), "{mode:o}: {why}"),
            }
        }
        std::fs::write(&path, [0xff, 0xfe]).unwrap();
        assert!(read(&path).unwrap_err().to_string().starts_with("cannot read the key"));
    }
}
