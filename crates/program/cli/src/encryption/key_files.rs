//! Reads public keys, private keys and passphrases from files. No error quotes them, because any line may be a secret.

use super::is_encrypted;
use crate::failure::CliError;
use crate::files;
use age::{Identity, IdentityFile, Recipient};
use std::fs::File;
use std::path::Path;

const FILE_BYTES_MAX: u64 = 1 << 20;

const PRIVATE_KEY_PREFIX: &str = "AGE-SECRET-KEY-";

const PUBLIC_KEY_ADVICE: &str =
    "`age-keygen -y IDENTITY_FILE` prints the public key; SSH keys and plug-ins are not supported";

const PRIVATE_KEY_ADVICE: &str = "repeat the command with the file that `age-keygen` wrote; with an SSH key or a \
                                  plug-in: age --decrypt -i KEY FILE | steadfast restore -";

const PASSPHRASE_ADVICE: &str =
    "repeat the command with a file that contains only the passphrase, in one line";

/// Reads a text file without its byte order mark, and converts its line endings to LF.
fn read_text(path: &Path, what: &str, advice: &str) -> Result<String, CliError> {
    let failure = |why: &dyn std::fmt::Display| {
        CliError::new(format!("cannot read {what} {}", path.display())).because(why)
    };
    if path.to_string_lossy().contains(PRIVATE_KEY_PREFIX) {
        return Err(CliError::usage("a private key was given instead of a file name").next(advice));
    }
    let bytes = File::open(path).and_then(|file| files::read_bounded(file, FILE_BYTES_MAX));
    let bytes = bytes.map_err(|error| failure(&error).next(advice))?;
    let instead = |filter| format!("repeat the command with <({filter} {}) as the file", path.display());
    if is_encrypted(&bytes) {
        return Err(failure(&"the file is encrypted").next(instead("age --decrypt")));
    }
    if matches!(bytes[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
        return Err(failure(&"the file is encoded in UTF-16").next(instead("iconv -f UTF-16 -t UTF-8")));
    }
    let text = files::decode_text(Ok(bytes), &format!("{what} {}", path.display()), FILE_BYTES_MAX);
    let text = text.map_err(|error| error.next(advice))?;
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}

/// The lines that are neither blank nor comments, each with its position for messages.
fn key_lines<'a>(text: &'a str, path: &'a Path) -> impl Iterator<Item = (String, &'a str)> {
    let lines = (1..).zip(text.lines().map(str::trim));
    let keys = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    keys.map(move |(number, line)| (format!("line {number} of {}", path.display()), line))
}

pub(super) fn read_recipients(path: &Path) -> Result<Vec<Box<dyn Recipient>>, CliError> {
    let text = read_text(path, "the public keys", PUBLIC_KEY_ADVICE)?;
    let recipients = key_lines(&text, path).map(|(position, key)| parse_recipient(key, &position));
    let recipients = recipients.collect::<Result<Vec<_>, _>>()?;
    if recipients.is_empty() {
        return Err(
            CliError::usage(format!("{} contains no public key", path.display())).next(PUBLIC_KEY_ADVICE)
        );
    }
    Ok(recipients)
}

#[expect(deprecated, reason = "X25519 keys are what most installed versions of `age-keygen` generate")]
pub(super) fn parse_recipient(key: &str, position: &str) -> Result<Box<dyn Recipient>, CliError> {
    match (key.parse::<age::x25519::Recipient>(), key.parse::<age::pq::Recipient>()) {
        (Ok(recipient), _) => Ok(Box::new(recipient)),
        (_, Ok(recipient)) => Ok(Box::new(recipient)),
        _ => Err(CliError::usage(format!("{position} is not an age public key")).next(PUBLIC_KEY_ADVICE)),
    }
}

pub(super) fn read_identities(path: &Path) -> Result<Vec<Box<dyn Identity>>, CliError> {
    let text = read_text(path, "the private keys", PRIVATE_KEY_ADVICE)?;
    let mut identities = Vec::new();
    for (position, key) in key_lines(&text, path) {
        let parsed =
            IdentityFile::from_buffer(key.as_bytes()).ok().and_then(|file| file.into_identities().ok());
        let parsed = parsed.ok_or_else(|| {
            CliError::usage(format!("{position} is not an age private key ({PRIVATE_KEY_PREFIX}…)"))
                .next(PRIVATE_KEY_ADVICE)
        })?;
        identities.extend(parsed.into_iter().map(|identity| identity as Box<dyn Identity>));
    }
    if identities.is_empty() {
        return Err(
            CliError::usage(format!("{} contains no private key", path.display())).next(PRIVATE_KEY_ADVICE)
        );
    }
    Ok(identities)
}

/// Rejects a second line: the first one is then more likely a comment or the header of a key than a secret.
pub(super) fn read_passphrase(path: &Path) -> Result<String, CliError> {
    let text = read_text(path, "the passphrase", PASSPHRASE_ADVICE)?;
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    let problem = match (lines.next(), lines.next()) {
        (Some(passphrase), None) => return Ok(passphrase.to_owned()),
        (None, _) => "is empty",
        _ => "has more than one line",
    };
    Err(CliError::usage(format!("the passphrase file {} {problem}", path.display())).next(PASSPHRASE_ADVICE))
}

/// Also rejects surrounding white space, which a person who reads the file and types the passphrase would omit.
pub(super) fn read_new_passphrase(path: &Path) -> Result<String, CliError> {
    let passphrase = read_passphrase(path)?;
    if passphrase.trim() != passphrase {
        let what = format!("the passphrase in {} begins or ends with white space", path.display());
        return Err(CliError::usage(what).next("remove the white space, and repeat the command"));
    }
    Ok(passphrase)
}
