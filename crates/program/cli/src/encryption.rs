//! Encrypts and decrypts backups in the `age` format. Keys and passphrases stay in this process.

mod key_files;

use crate::failure::CliError;
use crate::files;
use crate::out::Out;
use crate::prompt::read_without_echo;
use age::armor::ArmoredReader;
use age::secrecy::SecretString;
use age::{DecryptError, Decryptor, Encryptor, Identity, Recipient};
use std::borrow::Cow;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;

type Identities = Vec<Box<dyn Identity>>;

const BINARY_HEADER: &[u8] = b"age-encryption.org/";

const ARMOR_HEADER: &[u8] = b"-----BEGIN AGE ENCRYPTED FILE-----";

/// The smallest encrypted backup is larger, and an encrypted X25519 private key is smaller.
pub(crate) const ENCRYPTED_BACKUP_BYTES_MIN: u64 = 768;

/// The cost of scrypt as a power of two, in KiB of memory. It is the one that the program `age` uses.
const WORK_FACTOR: u8 = 18;

/// The highest cost that is accepted, 1 GiB. A fixed limit lets a slow machine read the file of a fast one.
const WORK_FACTOR_MAX: u8 = 20;

/// Returns whether a file begins like an encrypted one.
pub(crate) fn is_encrypted(start: &[u8]) -> bool {
    start.starts_with(BINARY_HEADER) || find_armor(start).is_some()
}

/// The ASCII armor of a file that has one, without a preceding byte order mark or white space.
fn find_armor(file: &[u8]) -> Option<&[u8]> {
    let text = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file).trim_ascii_start();
    text.starts_with(ARMOR_HEADER).then_some(text)
}

/// Removes the white space that editors and mail programs add to ASCII armor. The contents are authenticated.
fn normalize_armor(file: &[u8]) -> Cow<'_, [u8]> {
    let Some(armor) = find_armor(file) else { return Cow::Borrowed(file) };
    let lines = armor.split(|byte| b"\r\n".contains(byte)).map(<[u8]>::trim_ascii);
    let mut normalized = Vec::with_capacity(armor.len() + 1);
    for line in lines.filter(|line| !line.is_empty()) {
        normalized.extend_from_slice(line);
        normalized.push(b'\n');
    }
    Cow::Owned(normalized)
}

/// The options that encrypt a backup.
#[derive(Debug, clap::Args)]
pub(crate) struct EncryptOptions {
    /// Encrypt to this age public key (age1…); can be repeated
    #[arg(long, value_name = "KEY")]
    recipient: Vec<String>,
    /// Encrypt to the age public keys in this file, one per line; can be repeated
    #[arg(long, value_name = "FILE")]
    recipients_file: Vec<PathBuf>,
    /// Encrypt with a passphrase that is entered on the terminal
    #[arg(long, conflicts_with_all = ["recipient", "recipients_file", "passphrase_file"])]
    passphrase: bool,
    /// Encrypt with the passphrase in this file of one line
    #[arg(long, value_name = "FILE", conflicts_with_all = ["recipient", "recipients_file"])]
    passphrase_file: Option<PathBuf>,
}

impl EncryptOptions {
    /// Returns whether the backup is to be encrypted.
    pub(crate) fn are_given(&self) -> bool {
        let has_keys = !self.recipient.is_empty() || !self.recipients_file.is_empty();
        has_keys || self.passphrase || self.passphrase_file.is_some()
    }

    /// Returns whether the encrypted file that begins with `start` may be an earlier backup of this command. The file of
    /// a private key that a passphrase protects must not be mistaken for one.
    pub(crate) fn may_have_written(&self, start: &[u8]) -> bool {
        let has_passphrase = start.starts_with(b"age-encryption.org/v1\n-> scrypt ");
        start.starts_with(BINARY_HEADER)
            && start.len() as u64 >= ENCRYPTED_BACKUP_BYTES_MIN
            && (!has_passphrase || self.passphrase || self.passphrase_file.is_some())
    }

    /// Reads the keys or the passphrase. Returns `None` if the backup is not to be encrypted.
    pub(crate) fn encryptor(&self, out: &mut Out) -> Result<Option<Encryptor>, CliError> {
        let mut recipients = self.read_recipients()?;
        let passphrase = match &self.passphrase_file {
            Some(path) => Some(key_files::read_new_passphrase(path)?),
            None => self.passphrase.then(|| ask_new_passphrase(out)).transpose()?,
        };
        if let Some(passphrase) = passphrase {
            let mut recipient = age::scrypt::Recipient::new(SecretString::from(passphrase));
            recipient.set_work_factor(WORK_FACTOR);
            recipients.push(Box::new(recipient));
        }
        if recipients.is_empty() {
            return Ok(None);
        }
        let encryptor = Encryptor::with_recipients(recipients.iter().map(AsRef::as_ref));
        encryptor.map(Some).map_err(|error| {
            CliError::usage("cannot encrypt to these keys")
                .because(error)
                .next("repeat the command with only post-quantum keys (age1pq1…), or with none of them")
        })
    }

    fn read_recipients(&self) -> Result<Vec<Box<dyn Recipient>>, CliError> {
        let mut recipients = Vec::new();
        for key in &self.recipient {
            recipients.push(key_files::parse_recipient(key.trim(), "the value of --recipient")?);
        }
        for path in &self.recipients_file {
            recipients.extend(key_files::read_recipients(path)?);
        }
        Ok(recipients)
    }
}

fn ask_passphrase(prompt: &str, out: &mut Out) -> Result<String, CliError> {
    let failure =
        |why| CliError::new("no passphrase was entered").because(why).next("use --passphrase-file FILE");
    if !io::stdin().is_terminal() {
        return Err(failure("standard input is not a terminal"));
    }
    let line = read_without_echo(prompt, out)?.unwrap_or_default();
    let passphrase = line.lines().next().filter(|line| !line.is_empty());
    passphrase.map(str::to_owned).ok_or_else(|| failure("the input was empty, interrupted or not UTF-8"))
}

fn ask_new_passphrase(out: &mut Out) -> Result<String, CliError> {
    let passphrase = ask_passphrase("enter a passphrase for the backup:", out)?;
    match ask_passphrase("enter it again:", out)? == passphrase {
        true => Ok(passphrase),
        false => Err(CliError::new("the two passphrases differ").next("repeat the command")),
    }
}

pub(crate) fn encrypt(encryptor: Encryptor, plaintext: &[u8]) -> io::Result<Vec<u8>> {
    let mut writer = encryptor.wrap_output(Vec::new())?;
    writer.write_all(plaintext)?;
    writer.finish()
}

/// The options that decrypt a backup.
#[derive(Debug, clap::Args)]
pub(crate) struct DecryptOptions {
    /// Decrypt with the age private keys in this file; can be repeated
    #[arg(long, value_name = "FILE")]
    identity: Vec<PathBuf>,
    /// Decrypt with the passphrase in this file instead of prompting for it
    #[arg(long, value_name = "FILE", conflicts_with = "identity")]
    passphrase_file: Option<PathBuf>,
}

impl DecryptOptions {
    /// Returns whether the user expects an encrypted file.
    pub(crate) fn are_given(&self) -> bool {
        !self.identity.is_empty() || self.passphrase_file.is_some()
    }

    /// Decrypts the backup `name`. The result is longer than `bytes_max` if the plaintext is.
    pub(crate) fn decrypt(
        &self,
        file: &[u8],
        name: &str,
        bytes_max: u64,
        out: &mut Out,
    ) -> Result<Vec<u8>, CliError> {
        let failure = || CliError::new(format!("cannot decrypt the backup from {name}"));
        let damaged = |error: &dyn std::fmt::Display| {
            let why = format!("the file is truncated or damaged ({error})");
            failure().because(why).next("steadfast restore --verify-only FILE checks another backup")
        };
        if file.starts_with(b"age-encryption.org/v1\r") {
            let next = "copy the original file again in binary mode";
            return Err(failure()
                .because("its line endings were converted, but it is a binary file")
                .next(next));
        }
        let file = normalize_armor(file);
        let decryptor =
            Decryptor::new_buffered(ArmoredReader::new(&file[..])).map_err(|error| damaged(&error))?;
        let (identities, mismatch) = match (decryptor.is_scrypt(), self.identity.is_empty()) {
            (true, true) => self.passphrase_identity(out)?,
            (false, false) => (self.read_identities()?, "it is not encrypted to any of these keys"),
            (true, false) => {
                let next = "repeat the command without --identity, or with --passphrase-file FILE";
                return Err(failure().because("it is encrypted with a passphrase").next(next));
            }
            (false, true) => {
                let next = "repeat the command with --identity FILE";
                return Err(failure().because("it is encrypted to a public key").next(next));
            }
        };
        match decryptor.decrypt(identities.iter().map(AsRef::as_ref)) {
            Ok(reader) => files::read_bounded(reader, bytes_max).map_err(|error| damaged(&error)),
            Err(DecryptError::NoMatchingKeys | DecryptError::DecryptionFailed) => {
                Err(failure().because(mismatch).next("repeat the command with the right key or passphrase"))
            }
            Err(DecryptError::ExcessiveWork { .. }) => Err(failure()
                .because("its passphrase needs more than 1 GiB of memory")
                .next("age --decrypt FILE | steadfast restore -")),
            Err(error) => Err(damaged(&error)),
        }
    }

    /// Also returns the reason to report if the passphrase does not match.
    fn passphrase_identity(&self, out: &mut Out) -> Result<(Identities, &'static str), CliError> {
        let passphrase = match &self.passphrase_file {
            Some(path) => key_files::read_passphrase(path)?,
            None => ask_passphrase("enter the passphrase of the backup:", out)?,
        };
        let mismatch = match passphrase.trim() == passphrase {
            true => "the passphrase is wrong",
            false => "the passphrase is wrong; it begins or ends with white space",
        };
        let mut identity = age::scrypt::Identity::new(SecretString::from(passphrase));
        identity.set_max_work_factor(WORK_FACTOR_MAX);
        Ok((vec![Box::new(identity) as Box<dyn Identity>], mismatch))
    }

    fn read_identities(&self) -> Result<Identities, CliError> {
        let mut identities = Vec::new();
        for path in &self.identity {
            identities.extend(key_files::read_identities(path)?);
        }
        Ok(identities)
    }
}
