//! Encrypts and decrypts backups in the `age` format. Keys and passphrases stay in this process.

use crate::failure::CliError;
use crate::files;
use crate::out::Out;
use crate::prompt::read_without_echo;
use age::armor::ArmoredReader;
use age::secrecy::SecretString;
use age::{DecryptError, Decryptor, Encryptor, Identity, IdentityFile, Recipient};
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

/// The beginnings of the binary and the ASCII form.
const HEADERS: [&[u8]; 2] = [b"age-encryption.org/", b"-----BEGIN AGE ENCRYPTED FILE-----"];

/// The size limit of a file with keys or a passphrase.
const KEY_FILE_BYTES_MAX: u64 = 1 << 20;

/// The cost of scrypt as a power of two, in KiB of memory. It is the one that the program `age` uses.
const WORK_FACTOR: u8 = 18;

/// The highest cost that is accepted, 1 GiB. A fixed limit lets a slow machine read the file of a fast one.
const WORK_FACTOR_MAX: u8 = 20;

/// Returns whether a file begins like an encrypted one.
pub(crate) fn is_encrypted(start: &[u8]) -> bool {
    HEADERS.iter().any(|header| start.starts_with(header))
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
    /// Encrypt with the passphrase in the first line of this file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["recipient", "recipients_file"])]
    passphrase_file: Option<PathBuf>,
}

impl EncryptOptions {
    /// Reads the keys or the passphrase. Returns `None` if the backup is not to be encrypted.
    pub(crate) fn encryptor(&self, out: &mut Out) -> Result<Option<Encryptor>, CliError> {
        let mut recipients = self.read_recipients()?;
        let passphrase = match &self.passphrase_file {
            Some(path) => Some(read_passphrase(path)?),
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
        encryptor.map(Some).map_err(|error| CliError::usage("cannot encrypt to these keys").because(error))
    }

    fn read_recipients(&self) -> Result<Vec<Box<dyn Recipient>>, CliError> {
        let mut recipients = Vec::new();
        for key in &self.recipient {
            recipients.push(parse_recipient(key, "the value of --recipient")?);
        }
        for path in &self.recipients_file {
            let (text, count) =
                (files::read_text(path, "the public keys", KEY_FILE_BYTES_MAX)?, recipients.len());
            for (number, line) in (1..).zip(without_byte_order_mark(&text).lines().map(str::trim)) {
                if !line.is_empty() && !line.starts_with('#') {
                    recipients.push(parse_recipient(line, &format!("line {number} of {}", path.display()))?);
                }
            }
            if recipients.len() == count {
                return Err(
                    CliError::usage(format!("{} contains no public key", path.display())).next(KEY_ADVICE)
                );
            }
        }
        Ok(recipients)
    }
}

const KEY_ADVICE: &str =
    "`age-keygen -y IDENTITY_FILE` prints the public key; SSH keys and plug-ins are not supported";

fn without_byte_order_mark(text: &str) -> &str {
    text.trim_start_matches('\u{feff}')
}

/// The error does not quote `key`, which may be a private key.
#[expect(deprecated, reason = "X25519 keys are what most installed versions of `age-keygen` generate")]
fn parse_recipient(key: &str, place: &str) -> Result<Box<dyn Recipient>, CliError> {
    match (key.parse::<age::x25519::Recipient>(), key.parse::<age::pq::Recipient>()) {
        (Ok(recipient), _) => Ok(Box::new(recipient)),
        (_, Ok(recipient)) => Ok(Box::new(recipient)),
        _ => Err(CliError::usage(format!("{place} is not an age public key")).next(KEY_ADVICE)),
    }
}

fn read_passphrase(path: &Path) -> Result<String, CliError> {
    let text = files::read_text(path, "the passphrase", KEY_FILE_BYTES_MAX)?;
    let line = without_byte_order_mark(&text).lines().next().filter(|line| !line.is_empty());
    line.map(str::to_owned).ok_or_else(|| {
        CliError::usage(format!("the first line of {} is empty", path.display()))
            .next("write the passphrase into the first line")
    })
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
    /// Decrypt with the passphrase in the first line of this file, instead of asking for it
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
        let decryptor = Decryptor::new_buffered(ArmoredReader::new(file)).map_err(|error| damaged(&error))?;
        let identities = match (decryptor.is_scrypt(), self.identity.is_empty()) {
            (true, true) => vec![self.passphrase_identity(out)?],
            (false, false) => self.read_identities()?,
            (true, false) => {
                let next = "repeat the command without --identity, or with --passphrase-file FILE";
                return Err(failure().because("it is encrypted with a passphrase").next(next));
            }
            (false, true) => {
                let next = "repeat the command with --identity FILE";
                return Err(failure().because("it is encrypted to a public key").next(next));
            }
        };
        let wrong_key =
            |why: &str| failure().because(why).next("repeat the command with the right key or passphrase");
        match decryptor.decrypt(identities.iter().map(AsRef::as_ref)) {
            Ok(reader) => files::read_bounded(reader, bytes_max).map_err(|error| damaged(&error)),
            Err(DecryptError::NoMatchingKeys) => Err(wrong_key("it is not encrypted to any of these keys")),
            Err(DecryptError::DecryptionFailed) => Err(wrong_key("the passphrase is wrong")),
            Err(DecryptError::ExcessiveWork { .. }) => Err(failure()
                .because("its passphrase needs more than 1 GiB of memory")
                .next("age --decrypt FILE | steadfast restore -")),
            Err(error) => Err(damaged(&error)),
        }
    }

    fn passphrase_identity(&self, out: &mut Out) -> Result<Box<dyn Identity>, CliError> {
        let passphrase = match &self.passphrase_file {
            Some(path) => read_passphrase(path)?,
            None => ask_passphrase("enter the passphrase of the backup:", out)?,
        };
        let mut identity = age::scrypt::Identity::new(SecretString::from(passphrase));
        identity.set_max_work_factor(WORK_FACTOR_MAX);
        Ok(Box::new(identity))
    }

    fn read_identities(&self) -> Result<Vec<Box<dyn Identity>>, CliError> {
        let mut identities = Vec::new();
        for path in &self.identity {
            let text = files::read_text(path, "the private keys", KEY_FILE_BYTES_MAX)?;
            let file = IdentityFile::from_buffer(without_byte_order_mark(&text).as_bytes()).ok();
            let found = file.and_then(|file| file.into_identities().ok()).filter(|found| !found.is_empty());
            let found = found.ok_or_else(|| {
                CliError::usage(format!("{} is not a file of age private keys", path.display()))
                    .next("use the file that `age-keygen` wrote, or: age --decrypt -i KEY FILE | steadfast restore -")
            })?;
            identities.extend(found.into_iter().map(|identity| identity as Box<dyn Identity>));
        }
        Ok(identities)
    }
}
